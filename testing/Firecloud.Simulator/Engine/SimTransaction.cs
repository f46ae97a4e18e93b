using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Checked = Firecloud.TestSupport.Checker;

namespace Firecloud.Simulator.Engine;

/// <summary>One transaction of a simulation run, which runs one operation on each of its keys and records what it sees.</summary>
/// <param name="simulation">The simulation run.</param>
/// <param name="endpoint">The endpoint whose gateway sends the requests.</param>
/// <param name="transaction">The state machine.</param>
/// <param name="operations">The operation for each key of the transaction.</param>
internal sealed class SimTransaction(Simulation simulation, int endpoint, Transaction transaction, Operation[] operations)
{
    private const int MaxValueBytes = 1000;

    private readonly long _calledAt = simulation.Workload.NextTimestamp();

    // The reads of earlier evaluations. They must be consistent too, although their attempts did not commit.
    private readonly List<List<ClientOperation>> _earlierReads = [];
    private List<ClientOperation> _reads = [];
    private List<ClientOperation> _writes = [];
    private bool _areReadsChecked;
    private long _returnedAt = Checked.Operation.Never;

    /// <summary>Gets the result that the caller has received, or null if it has received none.</summary>
    public OperationResult? Result { get; private set; }

    /// <summary>Gets the list that receives the transaction's requests.</summary>
    public List<PendingRequest> Requests { get; } = [];

    /// <summary>Gets a value indicating whether the latest evaluation changed a key.</summary>
    public bool HasWrites { get; private set; }

    /// <summary>Gets the reads of the latest evaluation, and its writes unless they certainly had no effect.</summary>
    public IEnumerable<ClientOperation> Steps => Result is { Kind: ResultKind.Refused } ? CheckedReads : _reads.Concat(_writes);

    // Speculative reads need to be consistent only if the attempt commits.
    private List<ClientOperation> CheckedReads => _areReadsChecked ? _reads : [];

    /// <summary>
    /// Runs the transaction and yields its request phases. As in the client library, the result is reported before the locks are
    /// released.
    /// </summary>
    public IEnumerable<Phase> Run()
    {
        foreach (var phase in transaction.Run())
        {
            if (phase == Phase.Evaluation)
            {
                Evaluate();
                continue;
            }
            ReturnResult();
            yield return phase;
        }
        ReturnResult();
    }

    /// <summary>
    /// Converts the transaction to history entries. Each attempt that is not known to have committed adds a read-only
    /// transaction, so that its reads are checked too.
    /// </summary>
    public IEnumerable<Checked.HistoryTransaction> ToHistory()
    {
        var isDone = Result is { Kind: ResultKind.Done };
        foreach (var reads in isDone || CheckedReads.Count == 0 ? _earlierReads : _earlierReads.Append(_reads))
            yield return new([.. reads.Select(SimHistory.ToHistory)], Checked.Outcome.Done, _calledAt, reads[0].ReturnedAt);
        var outcome = isDone ? Checked.Outcome.Done : Checked.Outcome.Unknown;
        yield return new([.. Steps.Select(SimHistory.ToHistory)], outcome, _calledAt, _returnedAt)
        {
            GivenUpAt = Math.Max(Result is null ? _calledAt : _returnedAt, simulation.Lifetimes.GetGivenUpAt(Requests)),
        };
    }

    public override string ToString() =>
        $"transaction {_calledAt} at {endpoint} ("
        + string.Join("; ", transaction.Keys.Select((key, i) => $"{key.Key} {PacketFormatter.Format(operations[i])}"))
        + $") -> {Result?.Kind} {Result?.Reason} {Result?.Message}";

    private void ReturnResult()
    {
        if (Result is not null || transaction.Result is null)
            return;
        (Result, _returnedAt) = (transaction.Result, simulation.Workload.NextTimestamp());
        simulation.Log?.Add($"{simulation.NowMs, 7} {this}");
        if (Result is { Kind: ResultKind.Unknown })
            simulation.Undo.OnUnknownOutcome(transaction.Keys[0].Key, endpoint);
    }

    private void Evaluate()
    {
        if (CheckedReads.Count > 0)
            _earlierReads.Add(_reads);
        _areReadsChecked = transaction.NeedsValidatedReads || transaction.Attempt!.Mode != CommitMode.Log;
        (_reads, _writes, HasWrites) = ([], [], false);
        var now = simulation.Workload.NextTimestamp();
        foreach (var (key, operation) in transaction.Keys.Zip(operations))
        {
            _reads.Add(CreateStep(key, Operation.Get, key.Read));
            if (operation.IsGet)
                continue;
            _writes.Add(CreateStep(key, operation, key.Run(operation, MaxValueBytes)));
            HasWrites |= key.Write is not null;
            // The result of the operation has no version, so an additional read tells the checker the version of the new value.
            if (key.Write is { Value: not null } write)
                _writes.Add(CreateStep(key, Operation.Get, key.Read with { Value = write.Value, Version = write.Version }));
        }
        simulation.Log?.Add($"{simulation.NowMs, 7} {this} is evaluated");

        ClientOperation CreateStep(TransactionKey key, Operation operation, in OperationResult result) =>
            new(-1, endpoint, key.Key, operation)
            {
                CalledAt = _calledAt,
                ReturnedAt = now,
                Result = result,
            };
    }
}
