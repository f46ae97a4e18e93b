// A holder whose lock has ended can attach no further key, so its buckets no longer change and the removal is idempotent. The
// holder, its successor and a node may therefore all run it at the same time. See docs/internals/coordination.md.
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>The state machines that remove the keys of a lock that has ended, and prune the buckets of a held one.</summary>
/// <param name="context">The state that the transactions share.</param>
/// <param name="lockName">The name of the lock.</param>
/// <param name="timeoutMs">The timeout of each read and each transaction, in milliseconds.</param>
/// <param name="priority">The result of <see cref="TransactionContext.CreatePriority"/>.</param>
internal sealed class AttachmentCleanup(TransactionContext context, byte[] lockName, int timeoutMs, long priority)
{
    /// <summary>The number of attached keys that one transaction removes, which leaves room for the buckets.</summary>
    public const int MaxKeysPerTransaction = 8000;

    private readonly Key _head = AttachmentKeys.ForHead(lockName);

    /// <summary>Gets the result of the step that has failed, or null.</summary>
    public OperationResult? Failure { get; private set; }

    /// <summary>Gets the expiration time of the lock if the holder of the attached keys still has it, or null.</summary>
    public long? HeldUntil { get; private set; }

    /// <summary>Removes the attached keys, unless their holder still has the lock.</summary>
    public IEnumerable<Phase> RemoveIfEnded()
    {
        var head = Read([_head]);
        yield return head;
        // A node that rejects the head has accepted no attachment either.
        var isRejected = head.Results[0].Reason is RefusalCode.BadRequest or RefusalCode.PermissionDenied;
        if (isRejected || !HasSucceeded(head) || head.Results[0].Value is not { } holder)
            yield break;
        var current = Read([new Key(LockNames.ToKey(lockName))]);
        yield return current;
        if (!HasSucceeded(current))
            yield break;
        if (current.Results[0].Value is { } currentHolder && currentHolder.SequenceEqual(holder))
        {
            HeldUntil = current.Results[0].ExpiresAt;
            yield break;
        }
        foreach (var phase in Remove(holder))
            yield return phase;
    }

    /// <summary>Drops the keys from a bucket that are no longer attached.</summary>
    public IEnumerable<Phase> Prune(Key bucket)
    {
        var read = Read([bucket]);
        yield return read;
        if (!HasSucceeded(read) || !AttachmentBucket.NeedsPruning(read.Results[0].Value))
            yield break;
        var head = new TransactionKey(_head, mayWrite: false);
        var list = new TransactionKey(bucket, mayWrite: true);
        TransactionKey[] keys = [.. GetListed(read).Take(MaxKeysPerTransaction).Select(key => new TransactionKey(key, false))];
        foreach (var phase in Transact([head, list, .. keys], Evaluate))
            yield return phase;

        void Evaluate()
        {
            var mark = AttachedExpiry.GetMark(lockName, head.Read.Value);
            var detached = keys.Where(key => key.Read.ExpiresAt != mark).Select(key => key.Key);
            var pruned = AttachmentBucket.Encode(AttachmentBucket.Decode(list.Read.Value).Except(detached));
            list.Run(pruned is null ? Operation.Delete() : Operation.Put(pruned), int.MaxValue);
        }
    }

    private IEnumerable<Phase> Remove(byte[] holder)
    {
        var buckets = Read(Enumerable.Range(0, AttachmentKeys.BucketCount).Select(i => AttachmentKeys.ForBucket(lockName, i)));
        yield return buckets;
        if (!HasSucceeded(buckets))
            yield break;
        var mark = AttachedExpiry.GetMark(lockName, holder);
        Key[][] batches = [.. GetListed(buckets).Chunk(MaxKeysPerTransaction).DefaultIfEmpty([])];
        Key[] index = [_head, .. buckets.Requests.Where((_, i) => buckets.Results[i].Value is not null).Select(get => get.Key)];
        for (var i = 0; i < batches.Length && Failure is null; i++)
        {
            var keys = Array.ConvertAll(batches[i], key => new TransactionKey(key, mayWrite: true));
            var indexKeys = Array.ConvertAll(i == batches.Length - 1 ? index : [], key => new TransactionKey(key, true));
            foreach (var phase in Transact([.. indexKeys, .. keys], Evaluate))
                yield return phase;

            void Evaluate()
            {
                // After another removal, the buckets may already belong to the next holder.
                var ownsIndex = indexKeys is [var head, ..] && head.Read.Value.AsSpan().SequenceEqual(holder);
                foreach (var key in keys.Where(key => key.Read.ExpiresAt == mark).Concat(ownsIndex ? indexKeys : []))
                    key.Run(Operation.Delete(), int.MaxValue);
            }
        }
    }

    private IEnumerable<Key> GetListed(Phase buckets) =>
        buckets
            .Results.SelectMany(bucket => AttachmentBucket.Decode(bucket.Value))
            .Where(key => context.Limits.ValidateStored(key.Span, valueLength: 0) is null)
            .Distinct();

    private Phase Read(IEnumerable<Key> keys) =>
        new([.. keys.Select(key => (key, Operation.Get with { ReturnsExpiry = true }))], timeoutMs);

    private bool HasSucceeded(Phase phase)
    {
        Failure = phase.IsDone ? null : Array.Find(phase.Results, result => result.Kind != ResultKind.Done);
        return Failure is null;
    }

    private IEnumerable<Phase> Transact(TransactionKey[] keys, Action evaluate)
    {
        var transaction = new Transaction(context, keys, timeoutMs, priority);
        foreach (var phase in transaction.Run())
        {
            if (phase == Phase.Evaluation)
            {
                evaluate();
                continue;
            }
            phase.Filter = DiscardValue;
            yield return phase;
        }
        Failure = transaction.Result is { Kind: ResultKind.Done } ? null : transaction.Result;
    }

    // Only the marks of the attached keys matter, and their values could take gigabytes.
    private static OperationResult DiscardValue(Key key, OperationResult result) =>
        result is { Value: not null, ValueKind: ValueKind.String } && !ReservedKeys.Contains(key)
            ? result with
            {
                Value = [],
            }
            : result;
}
