namespace Firecloud.Protocol.Model;

/// <summary>
/// Evaluates a sequence of operations on one key locally and combines their effects into one conditional write.
/// </summary>
internal sealed class KeyTransaction
{
    private readonly OperationResult _initial;
    private Record _record;

    // The most recent expiration rule that an operation in the transaction set. A relative expiration is measured from the time
    // at which the shard owner applies the write.
    private ExpiryRule _expiry = ExpiryRule.Keep;
    private Operation _expiryOperation = Operation.Get;

    /// <param name="initial">The state of the key as it was read, including its value and expiration.</param>
    public KeyTransaction(in OperationResult initial)
    {
        _initial = initial;
        _record = CreateRecord(initial.Value, initial.ValueKind, initial.ExpiresAt, initial.LeaseMs);
    }

    /// <summary>Gets the state of the key before the first operation.</summary>
    public ref readonly OperationResult Initial => ref _initial;

    /// <summary>Gets the value and the expiration that the operations have produced so far.</summary>
    public Record Current => _record;

    /// <summary>
    /// Gets a value indicating whether <see cref="Current"/> must be written. Creating a key and deleting it again also counts as
    /// a change, because that must abort the transactions that watch the key.
    /// </summary>
    public bool HasChanges { get; private set; }

    /// <summary>
    /// Gets or sets the root of the modified B+-tree, or null if no tree was modified. While the root is set, the value in
    /// <see cref="Current"/> is only a placeholder.
    /// </summary>
    public TreeRoot? ChangedTree { get; set; }

    /// <summary>Gets a value indicating whether the key is absent both before and after the operations.</summary>
    public bool StaysAbsent => _initial.Value is null && _record.Value is null;

    /// <summary>Gets the number of bytes by which the value or the collection grows, which is negative if it shrinks.</summary>
    public long GrowthBytes =>
        (ChangedTree?.Bytes ?? TreeRoot.GetDataBytes(_record.ValueKind, _record.Value))
        - TreeRoot.GetDataBytes(_initial.ValueKind, _initial.Value);

    /// <summary>Gets a value indicating whether the operations have only set an expiration.</summary>
    public bool OnlySetsExpiry => _expiry == ExpiryRule.At && ChangedTree is null && _record.Value == _initial.Value;

    /// <summary>Gets a value indicating whether the operations have edited an existing stream without adding entries.</summary>
    public bool OnlyConsumesStream =>
        _record.ValueKind == ValueKind.Stream && ChangedTree is { HasNewEntries: false } tree && tree.Id != 0;

    /// <summary>Gets the conditional update that commits the changes, or null if the key's state stays the same.</summary>
    public Operation? CommitOperation
    {
        get
        {
            if (!HasChanges || StaysAbsent)
                return null;
            var update = new Update
            {
                If = UpdateCondition.VersionEquals,
                Change = _record.Value is null ? UpdateChange.Delete : UpdateChange.Set,
                Expiry = _record.Value is null ? ExpiryRule.Keep : _expiry,
            };
            return Operation.FromUpdate(update, _record.Value) with
            {
                ValueKind = _record.ValueKind,
                ExpectedVersion = _initial.Version,
                ExpiresAt = update.Expiry == ExpiryRule.At ? _expiryOperation.ExpiresAt : 0,
                ExpiresFromNow = update.Expiry == ExpiryRule.At && _expiryOperation.ExpiresFromNow,
                ReturnsExpiry = true,
                FreesSpace = GrowthBytes < 0 || OnlySetsExpiry,
            };
        }
    }

    /// <summary>Returns the current state, which <see cref="Restore"/> can bring back.</summary>
    public KeyTransaction Save() => (KeyTransaction)MemberwiseClone();

    /// <summary>Undoes the operations since a call of <see cref="Save"/>.</summary>
    public void Restore(KeyTransaction saved)
    {
        _record = saved._record;
        HasChanges = saved.HasChanges;
        _expiry = saved._expiry;
        _expiryOperation = saved._expiryOperation;
        ChangedTree = saved.ChangedTree;
    }

    /// <summary>
    /// Sets the current value to the encoded root of <see cref="ChangedTree"/>, replacing the placeholder value.
    /// </summary>
    public void SetEncodedTree(byte[] root)
    {
        _record = CreateRecord(root, _record.ValueKind, _record.ExpiresAt, _record.LeaseMs);
        ChangedTree = null;
    }

    /// <summary>Evaluates the next operation against the transaction's local state.</summary>
    /// <param name="operation">
    /// The operation to evaluate. It must not refer to a version, because intermediate states have no version.
    /// </param>
    /// <param name="maxValueBytes">The maximum length of the resulting value, in bytes.</param>
    /// <param name="wallMs">
    /// The owner's wall-clock time in Unix milliseconds, which is used to evaluate expirations that the transaction itself sets.
    /// </param>
    /// <returns>The result that the operation would have returned outside a transaction, but without a version.</returns>
    public OperationResult Run(Operation operation, int maxValueBytes, long wallMs)
    {
        if (HasSetPastExpiry(wallMs))
        {
            _record = Record.None;
            _expiry = ExpiryRule.None;
            ChangedTree = null;
        }
        var before = _record;
        var decision = operation.IsRead ? Decision.NoChange(Outcome.Applied) : operation.Decide(before, maxValueBytes, wallMs);
        if (decision.Writes)
        {
            HasChanges |= before.Value is not null || decision.Value is not null;
            _record = CreateRecord(decision.Value, decision.ValueKind, decision.ExpiresAt, decision.LeaseMs);
            if (decision.Value != before.Value)
                ChangedTree = null;
            UpdateExpiry(operation);
        }
        var returnsNew = !decision.Writes || operation.Update is { ReturnsNew: true };
        var isValueKnown = returnsNew || decision.KeepsPrevious;
        var returned =
            !isValueKnown ? Record.None
            : returnsNew ? _record
            : before;
        var result = new OperationResult(ResultKind.Done)
        {
            Outcome = decision.Outcome,
            Value = isValueKnown && !returnsNew ? decision.Removed ?? before.Value : returned.Value,
            ValueKind = returned.ValueKind,
            ValueKnown = isValueKnown,
            Number = decision.Number,
            ExpiresAt = operation.ReturnsExpiry ? _record.ExpiresAt : 0,
            LeaseMs = operation.ReturnsExpiry ? _record.LeaseMs : 0,
        };
        var returnsTime = operation.IsRead && !operation.IsGet;
        return returnsTime ? result with { OwnerWallMs = wallMs, ClockUncertaintyMs = _initial.ClockUncertaintyMs } : result;
    }

    private void UpdateExpiry(Operation operation)
    {
        var rule = operation.Kind switch
        {
            OperationKind.Put when operation.ExpiresAt != 0 => ExpiryRule.At,
            OperationKind.Increment => ExpiryRule.Keep,
            OperationKind.Update => operation.Update!.Expiry,
            _ => ExpiryRule.None,
        };
        if (_record.Value is null)
        {
            _expiry = ExpiryRule.None;
        }
        else if (rule != ExpiryRule.Keep)
        {
            _expiry = rule;
            _expiryOperation = operation;
        }
    }

    private static Record CreateRecord(byte[]? value, ValueKind valueKind, long expiresAt, long leaseMs) =>
        value is null
            ? Record.None
            : new Record
            {
                Value = value,
                ValueKind = valueKind,
                ExpiresAt = expiresAt,
                LeaseMs = leaseMs,
            };

    /// <summary>Returns true if the next operation would find a value.</summary>
    public bool HasValue(long wallMs) => _record.Value is not null && !HasSetPastExpiry(wallMs);

    // The value counts as absent if an earlier operation of this transaction set an expiration time that has already passed.
    private bool HasSetPastExpiry(long wallMs) =>
        _expiry == ExpiryRule.At
        && _record.EffectiveExpiresAt != 0
        && _record.EffectiveExpiresAt <= wallMs - _initial.ClockUncertaintyMs;
}
