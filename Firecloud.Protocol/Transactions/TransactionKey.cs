using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>One key of a <see cref="Transaction"/>, with its state in the current attempt.</summary>
/// <param name="key">The key.</param>
/// <param name="mayWrite">True if the transaction may write the key.</param>
internal sealed class TransactionKey(Key key, bool mayWrite)
{
    private KeyTransaction? _changes;

    public Key Key => key;

    public bool MayWrite => mayWrite;

    /// <summary>Gets the state of the key at the instant of the transaction, including its version and expiration.</summary>
    public OperationResult Read { get; private set; }

    /// <summary>Gets the version that the key's value receives if the transaction writes it.</summary>
    public RecordVersion NewVersion => Read.Chosen;

    /// <summary>Gets the transaction's copy of the key, on which operations are evaluated.</summary>
    public KeyTransaction Changes => _changes ??= new KeyTransaction(Read);

    /// <summary>Gets the owner's time at the read, in Unix milliseconds. Relative expirations count from it.</summary>
    public long WallMs => Read.Number;

    /// <summary>Gets the key's change, or null if the operations have left it unchanged.</summary>
    public TransactionWrite? Write =>
        _changes is { HasChanges: true, Current: var record }
            ? new TransactionWrite(key, NewVersion, record.Value, record.ValueKind, record.ExpiresAt, record.LeaseMs)
            : null;

    /// <summary>Gets or sets a value indicating whether the key is locked although it is only read.</summary>
    internal bool IsContended { get; set; }

    internal bool NeedsLock => mayWrite || IsContended;

    /// <summary>Gets or sets a value indicating whether the current attempt's Lock has been or may be applied.</summary>
    internal bool MayBeLocked { get; set; }

    /// <summary>Evaluates an operation against the key's state, including the changes of earlier operations.</summary>
    /// <param name="operation">The operation, which must be a get unless <see cref="MayWrite"/> is true.</param>
    /// <param name="maxValueBytes">The maximum length of the resulting value, in bytes.</param>
    /// <returns>The result, which has no version.</returns>
    public OperationResult Run(Operation operation, int maxValueBytes)
    {
        Invariant.That(mayWrite || operation.IsGet);
        return Changes.Run(operation, maxValueBytes, WallMs);
    }

    internal void Reset(in OperationResult read) => (Read, _changes) = (read, null);
}
