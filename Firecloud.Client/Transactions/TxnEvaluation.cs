using Firecloud.Client.Calls;
using Firecloud.Client.Entries;
using Firecloud.Client.Keys;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Client.Transactions;

/// <summary>Runs the conditions and operations of a <see cref="Txn"/> on the state that a transaction has read.</summary>
internal sealed class TxnEvaluation
{
    private const int BytesPerListedKey = 64;

    private readonly Txn _txn;
    private readonly TransactionRunner _runner;
    private readonly Dictionary<(IReadOnlyList<TxnOperation> Branch, int Index), RangeRequest> _reads = [];
    private Dictionary<Key, TransactionKey> _keys = [];
    private Dictionary<RangeRequest, RangeResponse> _ranges = [];

    public TxnEvaluation(Txn txn, TransactionRunner runner)
    {
        _txn = txn;
        _runner = runner;
        TxnOperation[] steps = [.. txn.ThenOperations, .. txn.ElseOperations];
        KeyInterval[] deleted =
        [
            .. steps
                .Select(step => step.Range)
                .Where(range => range?.Action == RangeAction.Delete)
                .Select(range => range!.Keys.Remaining)
                .Distinct(),
        ];
        foreach (var condition in txn.Conditions.Where(condition => condition.Range is null))
            Declare(condition.Key, isWritten: false);
        foreach (var step in steps.Where(step => step.Range is null))
        {
            Declare(step.Key, !step.Operation.IsGet);
            foreach (var use in (step.Operation as AttachedOperation)?.Attachment.GetKeys(step.Key) ?? [])
                Declare(use.Key, use.MayWrite);
        }
        Keys = [.. _keys.Values];
        AddReads(txn.ThenOperations);
        AddReads(txn.ElseOperations);
        var counts = txn.Conditions.Select(condition => condition.Range).OfType<KeyRange>().Select(TransactionRanges.ForCount);
        Ranges = [.. counts.Concat(_reads.Values).Distinct()];

        void Declare(Key key, bool isWritten) =>
            _keys[key] = new TransactionKey(
                key,
                isWritten || _keys.GetValueOrDefault(key) is { MayWrite: true } || IsDeleted(key)
            );

        bool IsDeleted(Key key) => deleted.Length > 0 && deleted.Any(range => Contains(range, key));
    }

    /// <summary>Gets the keys that the transaction names.</summary>
    public TransactionKey[] Keys { get; }

    /// <summary>Gets the distinct range reads of the conditions and of both branches.</summary>
    public RangeRequest[] Ranges { get; }

    /// <summary>Gets the limit for the sum of <see cref="GetListedBytes"/> over the operations.</summary>
    public long MaxListedBytes { get; init; } = long.MaxValue;

    private int MaxValueBytes => _runner.Limits.MaxValueBytes;

    /// <summary>Evaluates the conditions and one branch.</summary>
    /// <param name="transaction">
    /// The transaction, or null if <see cref="Keys"/> have been read atomically and are not written.
    /// </param>
    /// <returns>The result, or null if the transaction has been aborted or must first lock further keys.</returns>
    public TxnResult? Run(Transaction? transaction)
    {
        if (Ranges.Length > 0)
        {
            _keys = transaction!.Keys.ToDictionary(key => key.Key);
            _ranges = Ranges.Zip(transaction.RangeResults).ToDictionary();
        }
        var succeeded = _txn.Conditions.All(Holds);
        var steps = _txn.GetBranch(succeeded);
        if (Ranges.Length > 0 && !HasDeletedKeys(transaction!, steps))
            return null;
        List<Entry?> entries = [];
        List<TxnRangeResult> ranges = [];
        var listedBytes = 0L;
        foreach (var (index, step) in steps.Index())
        {
            if (step.Range is { } range)
            {
                entries.Add(null);
                ranges.Add(Run(range, _ranges[_reads[(steps, index)]]));
                listedBytes += GetListedBytes(ranges[^1]);
                if (listedBytes > MaxListedBytes)
                {
                    transaction!.Abort(CreateListingRefusal());
                    return null;
                }
                continue;
            }
            var key = _keys[step.Key];
            var before = GetEntry(key);
            if (Apply(step) is { } failed)
            {
                transaction!.Abort(failed);
                return null;
            }
            entries.Add(step.Operation.IsGet || step.Operation.DeletesKey ? before : GetEntry(key));
        }
        return new TxnResult(succeeded, entries) { Ranges = ranges.Count == 0 ? [] : ranges };
    }

    /// <summary>Returns the approximate size of a listing in a response.</summary>
    public static long GetListedBytes(TxnRangeResult result) =>
        result.Entries.Sum(row => (long)BytesPerListedKey + row.Key.Bytes.Length + row.Value.StoredBytes.Length);

    // Returns how many keys of a range a step may delete. A put with a past expiration also deletes its key.
    private static int GetMaxDeletes(TxnOperation step, KeyInterval range) =>
        step.Operation.IsGet ? 0
        : step.Range is not { } deleted ? (range.Contains(step.Key.Span) ? 1 : 0)
        : deleted.Keys.Remaining.Intersect(range) is null ? 0
        : Transaction.MaxKeys;

    // The key of a lock condition lies within an unbounded interval, but belongs to no range.
    private static bool Contains(KeyInterval range, Key key) => range.Contains(key.Span) && !ReservedKeys.Contains(key.Span);

    private void AddReads(IReadOnlyList<TxnOperation> steps)
    {
        for (var i = 0; i < steps.Count; i++)
        {
            if (steps[i].Range is not var (action, keys, limit))
                continue;
            var maxDeletes = Math.Min(Transaction.MaxKeys, steps.Take(i).Sum(earlier => GetMaxDeletes(earlier, keys.Remaining)));
            _reads[(steps, i)] = action switch
            {
                RangeAction.List => TransactionRanges.ForEntries(keys, limit, maxDeletes),
                RangeAction.Count => TransactionRanges.ForCount(keys),
                _ => TransactionRanges.ForDeletion(keys),
            };
        }
    }

    // Returns the result with which the transaction must abort, or null.
    private OperationResult? Apply(TxnOperation step)
    {
        var result = RunOnKey(step.Key, step.Operation);
        return result.Outcome is Outcome.NotANumber or Outcome.TooLarge
            ? result
            : (step.Operation as AttachedOperation)?.Attachment.Register(step.Key, RunOnKey);
    }

    private OperationResult RunOnKey(Key key, Operation operation) => _keys[key].Run(operation, MaxValueBytes);

    private OperationResult CreateListingRefusal() =>
        OperationResult.Refused(
            RefusalCode.BadRequest,
            $"The listings of the transaction exceed the limit of {MaxListedBytes} bytes. Nothing was written. Specify a lower limit."
        );

    private bool Holds(TxnCondition condition) =>
        condition.Range is { } range
            ? condition.Holds(_ranges[TransactionRanges.ForCount(range)].Count)
            : condition.Holds(_keys[condition.Key].Read);

    // Returns true if the transaction has locked every key of the ranges to delete. Otherwise, it adds the missing keys.
    private bool HasDeletedKeys(Transaction transaction, IReadOnlyList<TxnOperation> steps)
    {
        var ranges = steps.Select(step => step.Range).Where(range => range?.Action == RangeAction.Delete);
        var deletions = ranges.Select(range => TransactionRanges.ForDeletion(range!.Keys)).Distinct();
        Key[] missing = [.. deletions.SelectMany(read => _ranges[read].Entries).Select(entry => entry.Key).Except(_keys.Keys)];
        if (Transaction.ValidateKeyCount(_keys.Count + missing.Length) is { } refusal)
        {
            transaction.Abort(refusal);
            return false;
        }
        foreach (var key in missing)
            transaction.Acquire(new TransactionKey(key, mayWrite: true));
        return missing.Length == 0;
    }

    private TxnRangeResult Run(RangeOperation range, RangeResponse stored)
    {
        TransactionKey[] keys = [.. _keys.Values.Where(key => key.MayWrite && Contains(range.Keys.Remaining, key.Key))];
        if (range.Action == RangeAction.List)
        {
            var entries = TransactionRanges.Merge(range.Keys, range.Limit, stored, keys.Select(key => (key.Key, GetEntry(key))));
            return new TxnRangeResult(entries.Count, entries);
        }
        var existing = Array.FindAll(keys, key => key.Changes.HasValue(key.WallMs));
        if (range.Action == RangeAction.Count)
            return new TxnRangeResult(stored.Count - keys.Count(key => key.Read.Value is not null) + existing.Length, []);
        foreach (var key in existing)
            key.Run(ClientOperations.Delete, MaxValueBytes);
        return new TxnRangeResult(existing.Length, []);
    }

    private Entry? GetEntry(TransactionKey key) =>
        ResultConverter.ToEntry(
            key.Write is null ? key.Read : key.Run(ClientOperations.Get, MaxValueBytes) with { Version = key.NewVersion }
        );
}
