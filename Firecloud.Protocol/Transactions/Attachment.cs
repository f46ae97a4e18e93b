using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Attaches keys to one holder of a lock. See docs/internals/coordination.md.</summary>
/// <param name="lockName">The name of the lock.</param>
/// <param name="holder">The unique name of the holder.</param>
internal sealed class Attachment(byte[] lockName, byte[] holder)
{
    /// <summary>The result of a write whose lock has ended.</summary>
    public static readonly OperationResult LockLost = OperationResult.Refused(
        RefusalCode.BadRequest,
        "The lock or lease is no longer held, so no key can be attached to it. Nothing was written. Acquire a new one."
    );

    private static readonly Operation GetWithExpiry = Operation.Get with { ReturnsExpiry = true };

    private readonly Key _lock = new(LockNames.ToKey(lockName));
    private readonly Key _head = AttachmentKeys.ForHead(lockName);

    /// <summary>Gets the expiration time that a write must give the attached value.</summary>
    public long Mark { get; } = AttachedExpiry.GetMark(lockName, holder);

    /// <summary>Returns the reserved keys that a transaction needs to attach a key.</summary>
    public KeyUse[] GetKeys(Key key) =>
        [
            new(_lock, MayWrite: false, NeedsValue: true),
            new(_head, MayWrite: true, NeedsValue: true),
            new(GetBucket(key), MayWrite: true, NeedsValue: true),
        ];

    /// <summary>Lists a key under the lock if the transaction's write has left it with the <see cref="Mark"/>.</summary>
    /// <param name="key">The key that the transaction has written.</param>
    /// <param name="run">Evaluates an operation in the transaction.</param>
    /// <returns>The result with which the transaction must abort, or null.</returns>
    public OperationResult? Register(Key key, Func<Key, Operation, OperationResult> run)
    {
        if (!run(_lock, Operation.Get).Value.AsSpan().SequenceEqual(holder))
            return LockLost;
        if (run(key, GetWithExpiry).ExpiresAt != Mark)
            return null;
        if (!run(_head, Operation.Get).Value.AsSpan().SequenceEqual(holder))
            run(_head, Operation.Put(holder));
        var bucket = GetBucket(key);
        var listed = run(bucket, Operation.Get).Value;
        if (!AttachmentBucket.Contains(listed, key))
            run(bucket, Operation.Put(AttachmentBucket.Add(listed, key)));
        return null;
    }

    // The leaf depends on the whole key, so keys with the same hash tag still spread over all buckets.
    private Key GetBucket(Key key) => AttachmentKeys.ForBucket(lockName, key.Leaf % AttachmentKeys.BucketCount);
}
