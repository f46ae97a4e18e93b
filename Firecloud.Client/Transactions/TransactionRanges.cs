using Firecloud.Client.Calls;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>Creates the range reads of transactions, and merges their responses with a transaction's own writes.</summary>
internal static class TransactionRanges
{
    public const string AllKeysError = "The range contains every key, so it cannot be deleted. Specify a prefix or an end.";

    /// <summary>Returns a read that still finds enough keys if the transaction has deleted some of them.</summary>
    public static RangeRequest ForEntries(KeyRange range, int? limit, int maxDeletes) =>
        new(range.Remaining, int.CreateSaturating((long)(limit ?? int.MaxValue) + maxDeletes), TimeoutMs: 0)
        {
            IsReverse = range.IsReverse,
            WithValues = true,
        };

    public static RangeRequest ForCount(KeyRange range) => new(range.Remaining, int.MaxValue, TimeoutMs: 0) { IsCount = true };

    /// <summary>
    /// Returns a read of the keys to delete. One more than a transaction can write shows that there are too many.
    /// </summary>
    public static RangeRequest ForDeletion(KeyRange range) => new(range.Remaining, Transaction.MaxKeys + 1, TimeoutMs: 0);

    /// <summary>Returns true if a range contains every key, which is probably the result of an empty prefix.</summary>
    public static bool HasAllKeys(KeyRange range) => range.Remaining is { Start: [] or [0], End: null };

    public static void ThrowIfAllKeys(KeyRange range)
    {
        if (HasAllKeys(range))
            throw new ArgumentException(AllKeysError, nameof(range));
    }

    /// <summary>Returns true if two responses to the same request have the same keys and versions.</summary>
    public static bool AreEqual(RangeResponse first, RangeResponse second) =>
        first.Count == second.Count
        && first
            .Entries.Select(entry => (entry.Key, entry.Version))
            .SequenceEqual(second.Entries.Select(entry => (entry.Key, entry.Version)));

    /// <summary>Returns the first entries of a range as the transaction sees them.</summary>
    /// <param name="range">The range.</param>
    /// <param name="limit">The maximum number of entries, or null.</param>
    /// <param name="stored">The response to <see cref="ForEntries"/>.</param>
    /// <param name="writes">The keys of the range that the transaction has written. The entry of a deleted key is null.</param>
    public static List<KeyValuePair<StoreKey, Entry>> Merge(
        KeyRange range,
        int? limit,
        RangeResponse stored,
        IEnumerable<(Key Key, Entry? Entry)> writes
    ) =>
        [
            .. new RangeOrder(range.IsReverse, IsByLeaf: false, Shards: 0)
                .Overlay(stored.Entries.Select(entry => (entry.Key, ResultConverter.ToEntry(entry.ToResult()))), writes)
                .Where(item => item.Value is not null)
                .Take(limit ?? int.MaxValue)
                .Select(item => KeyValuePair.Create<StoreKey, Entry>(item.Key.Span.ToArray(), item.Value!)),
        ];
}
