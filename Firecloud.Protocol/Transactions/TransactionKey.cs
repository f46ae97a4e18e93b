using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Transactions;

/// <summary>One key of a <see cref="Transaction"/>, with its state in the current attempt.</summary>
/// <param name="key">The key.</param>
/// <param name="mayWrite">True if the transaction may write the key.</param>
internal class TransactionKey(Key key, bool mayWrite)
{
    private KeyTransaction? _changes;

    public Key Key => key;

    public bool MayWrite { get; internal set; } = mayWrite;

    /// <summary>Gets or sets a value indicating whether a write has been evaluated on the key, even without effect.</summary>
    public bool HasAttemptedWrite { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the transaction needs the key's value, and not only its metadata.
    /// </summary>
    public bool NeedsValue { get; set; }

    /// <summary>Gets the state of the key as the transaction read it, including its version and expiration.</summary>
    public OperationResult Read { get; private set; }

    /// <summary>Gets the version that the key's value receives if the transaction writes it.</summary>
    public RecordVersion NewVersion => Read.Chosen;

    /// <summary>Gets the transaction's copy of the key, on which operations are evaluated.</summary>
    public KeyTransaction Changes
    {
        get => _changes ??= new KeyTransaction(Read);
        internal set => _changes = value;
    }

    /// <summary>Gets a value indicating whether the operations have changed the key.</summary>
    public bool HasChanges => _changes is { HasChanges: true };

    /// <summary>
    /// Gets the shard owner's clock time when the key was read, in Unix milliseconds. Relative expirations start at this time.
    /// </summary>
    public long WallMs => Read.OwnerWallMs;

    /// <summary>Gets the key's change, or null if the operations have left it unchanged.</summary>
    public TransactionWrite? Write =>
        _changes is { HasChanges: true, Current: var record }
            ? new TransactionWrite(key, NewVersion, record.Value, record.ValueKind, record.ExpiresAt, record.LeaseMs)
            : null;

    /// <summary>Gets or sets a value indicating whether the key is locked although it is only read.</summary>
    internal bool IsContended { get; set; }

    /// <summary>Gets the <see cref="TransactionPart.Id"/> of the transaction part that contains the key.</summary>
    internal int Part { get; init; } = TransactionPart.Whole;

    internal bool NeedsLock => MayWrite || IsContended;

    /// <summary>Gets or sets a value indicating whether the current attempt has read the key, and locked it if needed.</summary>
    internal bool IsAcquired { get; set; }

    /// <summary>Gets or sets a value indicating whether the current attempt may have locked the key.</summary>
    internal bool MayBeLocked { get; set; }

    /// <summary>Evaluates an operation against the key's state, including the changes of earlier operations.</summary>
    /// <param name="operation">The operation, which must be a read unless <see cref="MayWrite"/> is true.</param>
    /// <param name="maxValueBytes">The maximum length of the resulting value, in bytes.</param>
    /// <returns>The result, which has no version.</returns>
    public OperationResult Run(Operation operation, int maxValueBytes)
    {
        Invariant.That(MayWrite || operation.IsRead);
        return Changes.Run(operation, maxValueBytes, WallMs);
    }

    /// <summary>Returns true if the transaction's result is final only when the owner has settled the key.</summary>
    internal bool MustSettle(Rules rules)
    {
        var hasReplicatedLock = MayBeLocked && !Read.IsSpeculative; // Storing the lock has settled the key.
        return !hasReplicatedLock && rules.Settlement.MustSettle(MayWrite || HasAttemptedWrite, HasChanges);
    }

    /// <summary>Records the version of a write that was committed without a lock, which normally supplies the version.</summary>
    internal void SetNewVersion(RecordVersion version) => Read = Read with { Chosen = version };

    internal void Reset(in OperationResult read)
    {
        Read = read;
        _changes = null;
    }
}
