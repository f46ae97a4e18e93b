// A store keeps the page balance of each key: the number of its stored pages minus the number of pages in its tree. Only the
// balances other than 0 are stored, so finding garbage costs nothing for the trees that have none.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage;

/// <summary>The page counts of all collections that one store holds as B+-trees.</summary>
/// <param name="Records">The number of records of pages, including tombstones.</param>
/// <param name="Garbage">The number of surplus pages, summed over the keys that store more pages than their trees use.</param>
internal readonly record struct PageTotals(long Records, long Garbage)
{
    /// <summary>Returns the totals after a change of a key that had the given balance.</summary>
    public PageTotals Apply(in PageChange change, long balance) =>
        new(Records + change.Records, Garbage - Math.Max(0, balance) + Math.Max(0, balance + change.Balance));
}

/// <summary>The effect of replacing the record of a page or a root.</summary>
/// <param name="Key">The key of the collection.</param>
/// <param name="Records">The change of <see cref="PageTotals.Records"/>.</param>
/// <param name="Balance">The change of the key's page balance.</param>
internal readonly record struct PageChange(Key Key, int Records, long Balance)
{
    /// <summary>Returns the effect of a replacement, or null if it does not involve pages.</summary>
    public static PageChange? From(Key key, in RecordMetadata before, in RecordMetadata after) =>
        PageKeys.TryParse(key.Span, out var collection, out _, out _)
            ? new(collection, GetChange(before.Exists, after.Exists), GetChange(before.HasValue, after.HasValue))
        : before.TreePages != after.TreePages ? new PageChange(key, 0, before.TreePages - after.TreePages)
        : null;

    private static int GetChange(bool was, bool isNow) => (isNow ? 1 : 0) - (was ? 1 : 0);
}
