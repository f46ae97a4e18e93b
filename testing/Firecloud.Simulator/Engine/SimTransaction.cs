using Firecloud.Common.Primitives;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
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

    /// <summary>Gets the extent with which a transaction without keys reads its range as a plain snapshot, or null.</summary>
    public RangeExtent? SnapshotExtent { get; init; }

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
            if (phase.Range is not { } range || SnapshotExtent is not { } extent)
            {
                yield return phase;
                continue;
            }
            var snapshot = new Phase([], phase.TimeoutMs) { Range = range with { Extent = extent, Transaction = null } };
            yield return snapshot;
            phase.RangeResult = snapshot.RangeResult;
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
        + string.Concat(transaction.Ranges.Select(range => $"; range {range.Interval}, limit {range.Limit}"))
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
        foreach (var (key, result) in ReadRanges())
            _reads.Add(CreateStep(key, Operation.Get, result));
        foreach (var (key, operation) in transaction.Keys.Zip(operations))
        {
            _reads.Add(CreateStep(key.Key, Operation.Get, key.Read));
            if (operation.IsGet)
                continue;
            _writes.Add(CreateStep(key.Key, operation, key.Run(operation, MaxValueBytes)));
            HasWrites |= key.Write is not null;
            // The result of the operation has no version, so an additional read tells the checker the version of the new value.
            if (key.Write is { Value: not null } write)
                _writes.Add(CreateStep(key.Key, Operation.Get, key.Read with { Value = write.Value, Version = write.Version }));
        }
        simulation.Log?.Add($"{simulation.NowMs, 7} {this} is evaluated");

        ClientOperation CreateStep(Key key, Operation operation, in OperationResult result) =>
            new(-1, endpoint, key, operation)
            {
                CalledAt = _calledAt,
                ReturnedAt = now,
                Result = result,
            };
    }

    // A listing counts as a read of every key that it covers, so the checker finds a phantom as it finds any stale read.
    private IEnumerable<(Key Key, OperationResult Result)> ReadRanges()
    {
        if (transaction.RangeResults is not [var listing, ..])
            yield break;
        var range = transaction.Ranges[0];
        var order = new RangeOrder(range.IsReverse, IsByLeaf: false, Shards: 0);
        Key[] covered =
        [
            .. simulation
                .Keys.Where(key => order.Contains(range.Interval, key) && !order.Contains(listing.Remaining, key))
                .Order(Comparer<Key>.Create(order.Compare)),
        ];
        var entries = listing.Entries.ToDictionary(entry => entry.Key);
        Invariant.That(listing.IsSnapshot && entries.Count <= range.Limit);
        Invariant.That(covered.Where(entries.ContainsKey).SequenceEqual(listing.Entries.Select(entry => entry.Key)));
        Invariant.That(SnapshotExtent is not null || listing.Remaining is null || entries.Count == range.Limit);
        // The second range counts the same keys.
        Invariant.That(
            transaction.RangeResults is not [_, { Remaining: null } count]
                || listing.Remaining is not null
                || count.Count == listing.Count
        );
        foreach (var key in covered)
            yield return (
                key,
                entries.TryGetValue(key, out var entry) ? entry.ToResult() : new(ResultKind.Done) { ValueKnown = true }
            );
    }
}
