using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Aborts the attempt that uses a commit slot unless it has committed, and then reads the slot.</summary>
/// <param name="slot">The name of the slot.</param>
/// <param name="version">The version that the slot must have for the attempt to commit.</param>
internal sealed class SlotFence(UInt128 slot, RecordVersion version)
{
    /// <summary>Gets a value indicating whether the attempt's outcome is final and <see cref="Value"/> is valid.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Gets the value of the slot after the fence, or null if the slot has been deleted.</summary>
    public byte[]? Value { get; private set; }

    /// <param name="getTimeoutMs">Returns the timeout of the next phase, in milliseconds.</param>
    /// <param name="writes">False to only read the slot, which is a mutation for tests.</param>
    public IEnumerable<Phase> Run(Func<long> getTimeoutMs, bool writes)
    {
        var key = TransactionKeys.ForSlot(slot);
        var result = new OperationResult(ResultKind.Done);
        if (writes)
        {
            var abort = new Phase([(key, Operation.CompareAndSet(version, CommitRecord.Empty))], getTimeoutMs())
            {
                IsUrgent = true,
            };
            yield return abort;
            result = abort.Results[0] is { Outcome: Outcome.Applied } applied
                ? applied with
                {
                    Value = CommitRecord.Empty,
                    ValueKnown = true,
                }
                : abort.Results[0];
        }
        if (result is { Kind: ResultKind.Done, ValueKnown: false })
        {
            var read = new Phase([(key, Operation.Get)], getTimeoutMs()) { IsUrgent = true };
            yield return read;
            result = read.Results[0];
        }
        (IsDone, Value) = (result.Kind == ResultKind.Done, result.Value);
    }
}
