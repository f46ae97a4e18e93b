// A simulated client that watches all keys and fails over between nodes, as the client library does. At the end of the run, the
// values that it has received must match the stored values.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;

namespace Firecloud.Simulator.Engine;

internal sealed class SimWatcher(Simulation simulation)
{
    private const int StepMs = 20;
    private const int TimeoutMs = 4000;
    private const int QuietMs = 5000;
    private const int MaxMismatches = 3;
    private const int MaxSilenceMs = 2500; // A node responds to a watch request at least every two seconds.

    // The latest known state of each key, including deleted keys.
    private readonly Dictionary<Key, (RecordVersion Version, string Value)> _known = [];
    private readonly Dictionary<Key, int> _expirations = [];
    private readonly HashSet<Key> _toRead = [];
    private readonly WatchReader _reader = new(new WatchRequest([], 0, 0, null));
    private int _nodeIndex = -1;
    private int _incarnation;
    private bool _isListing;
    private long _lastResponseMs = -MaxSilenceMs; // The time of the last response from the current node.

    // Incremented for each new set of reads, so that results from previous sets are ignored.
    private int _readGeneration;
    private int _mismatches;
    private int _requestNumber;
    private long _requestSentMs = -1;
    private long _absentUntilMs;
    private long _lastGapMs;
    private long _quietSinceMs = -1;
    private List<Key>? _unverifiedKeys; // The keys that the final verification has not compared yet.

    /// <summary>Gets a description of the first missed or incorrect notification, or null if there was none.</summary>
    public string? Violation { get; private set; }

    /// <summary>Gets a value indicating whether the watcher has verified that its known values match the stored values.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Gets the number of times that the watcher was notified that it may have missed changes.</summary>
    public int Gaps { get; private set; }

    private bool IsReceivingUpdates => simulation.NowMs - _lastResponseMs < MaxSilenceMs;

    public void ScheduleStep() => simulation.Schedule(StepMs, new SimEvent(EventKind.Watch, 0, 0, null, -1));

    public void Step()
    {
        ScheduleStep();
        var isNodeUnhealthy = simulation.IsHealed && _nodeIndex >= 0 && !simulation.Workload.Healthy[_nodeIndex];
        if (
            _nodeIndex < 0
            || isNodeUnhealthy
            || !simulation.Nodes[_nodeIndex].IsUp
            || simulation.Nodes[_nodeIndex].Incarnation != _incarnation
        )
            Reconnect();
        if (_nodeIndex < 0 || IsDone)
            return;
        if (_unverifiedKeys is null && IsReceivingUpdates && simulation.Workload.IsFinished && _toRead.Count == 0)
            VerifyFinalState();
        if (_requestSentMs >= 0 && simulation.NowMs - _requestSentMs > TimeoutMs)
            Reconnect();
        else if (_requestSentMs < 0 && _toRead.Count == 0 && simulation.NowMs >= _absentUntilMs)
            SendWatchRequest();
    }

    // Handles a node's response to a watch request. Responses to all but the latest request are ignored.
    private void OnResponse(int requestNumber, object response)
    {
        if (_requestSentMs < 0 || requestNumber != _requestNumber)
            return;
        _requestSentMs = -1;
        if (response is not WatchResponse watchResponse)
        {
            Reconnect();
            return;
        }
        simulation.Log?.Add(
            $"{simulation.NowMs, 7} watcher received: {string.Join(' ', watchResponse.States.Select(s => $"{s.Key}={PacketFormatter.FormatValue(s.Value)}"))} {watchResponse}"
        );
        _lastResponseMs = simulation.NowMs;
        simulation.Invariants?.OnMessageSent(watchResponse);
        var (changes, toRead) = _reader.ProcessResponse(watchResponse, simulation.NowMs);
        foreach (var state in changes)
        {
            RecordState(state.Key, state.Version, state.Value);
            if (!state.Exists)
                VerifyDeletion(state.Key);
            CountExpirations(state.Key, state.SkippedExpirations, state.HasExpired);
        }
        _isListing = WatchReader.RequiresFullRead(watchResponse);
        if (_isListing)
        {
            _known.Clear();
            Gaps++;
            _lastGapMs = simulation.NowMs;
            toRead = simulation.Keys;
        }
        _toRead.UnionWith(toRead);
        if (simulation.Options.WatcherSwitchesNodes && !simulation.Workload.IsFinished && simulation.Random.OneIn(2))
        {
            _absentUntilMs = simulation.NowMs + simulation.Options.WatcherAbsenceMs;
            Reconnect();
        }
        else if (_toRead.Count > 0)
            ReadPendingKeys();
    }

    // Connects to a random running node and resumes the watch there.
    private void Reconnect()
    {
        var candidates = simulation
            .Nodes.Where(n => n.IsUp && n.Slot >= 0 && (!simulation.IsHealed || simulation.Workload.Healthy[n.Id]))
            .ToArray();
        (_nodeIndex, _requestSentMs) = (
            candidates.Length == 0 ? -1 : candidates[simulation.Random.Next(candidates.Length)].Id,
            -1
        );
        (_lastResponseMs, _quietSinceMs, _unverifiedKeys) = (-MaxSilenceMs, -1, null);
        if (_nodeIndex < 0)
            return;
        _incarnation = simulation.Nodes[_nodeIndex].Incarnation;
        if (_toRead.Count > 0)
            ReadPendingKeys();
    }

    private void SendWatchRequest()
    {
        _requestSentMs = simulation.NowMs;
        var number = ++_requestNumber;
        simulation
            .Nodes[_nodeIndex]
            .Replica.Hub!.HandleWatchRequest(_reader.NextRequest, response => OnResponse(number, response));
    }

    private void ReadPendingKeys()
    {
        _readGeneration++;
        _unverifiedKeys = null; // Cancel the final verification, because the results of its pending reads are now ignored.
        foreach (var key in _toRead.ToArray())
            Get(key, _readGeneration, OnRead);
    }

    private void OnRead(Key key, OperationResult result)
    {
        if (!_toRead.Remove(key))
            return;
        var version = result.Value is null ? result.Chosen : result.Version;
        // A watcher reports no event for a key that is being created, and so keeps its earlier state.
        var isReported = _isListing || !_reader.IsBeingCreated(key, result);
        if (isReported)
            RecordState(key, version, result.Value);
        if (isReported && !_isListing && result.Value is null)
            VerifyDeletion(key);
        if (!_isListing)
            CountExpirations(key, _reader.OnRead(key, result, simulation.NowMs), result.HasExpired);
        else if (_toRead.Count == 0)
            _reader.OnListed(simulation.NowMs);
    }

    private void VerifyDeletion(Key key)
    {
        if (simulation.Invariants?.MayHaveBeenDeleted(key) == false)
            Violation ??= $"The watcher received a deletion of key {key}, which has only been created.";
    }

    private void CountExpirations(Key key, int skipped, bool hasExpired) =>
        _expirations[key] = _expirations.GetValueOrDefault(key) + skipped + (hasExpired ? 1 : 0);

    private void RecordState(Key key, RecordVersion version, byte[]? value)
    {
        if (_known.TryGetValue(key, out var known) && !version.IsNone && version < known.Version)
            Violation ??= $"The watcher received version {version} of key {key} after the newer version {known.Version}.";
        simulation.Log?.Add($"{simulation.NowMs, 7} watcher knows {key}={PacketFormatter.FormatValue(value)} at {version}");
        if (known.Value != PacketFormatter.FormatValue(value))
            _quietSinceMs = -1;
        _known[key] = (version, PacketFormatter.FormatValue(value));
    }

    // Compares the values that the watcher has received with the stored values. Each key is read twice, because the first read
    // can complete an interrupted write and so trigger another notification.
    private void VerifyFinalState()
    {
        if (_quietSinceMs < 0)
        {
            _quietSinceMs = simulation.NowMs;
            foreach (var key in simulation.Keys)
                Get(key, _readGeneration, (_, _) => { });
        }
        if (simulation.NowMs - _quietSinceMs < QuietMs || !IsReceivingUpdates)
            return;
        _unverifiedKeys = [.. simulation.Keys];
        foreach (var key in simulation.Keys)
            Get(key, _readGeneration, OnVerificationRead);
    }

    private void OnVerificationRead(Key key, OperationResult result)
    {
        if (_unverifiedKeys is null)
            return;
        if (!IsReceivingUpdates)
        {
            _unverifiedKeys = null; // The node has been silent for too long, so restart the verification.
            return;
        }
        var (version, value) = _known.GetValueOrDefault(key, (RecordVersion.None, "-"));
        if (value != PacketFormatter.FormatValue(result.Value))
        {
            // The read may have completed an interrupted write whose notification has not arrived yet. Report an error only after
            // repeated mismatches.
            (_unverifiedKeys, _quietSinceMs) = (null, -1);
            if (++_mismatches == MaxMismatches)
                Violation ??=
                    $"The watcher's last value of key {key} is {value} at version {version}, but the stored value is {PacketFormatter.FormatValue(result.Value)} at version {result.Version}.";
            return;
        }
        if (simulation.Options.CountsExpirations)
            VerifyExpirations(key);
        _unverifiedKeys.Remove(key);
        IsDone = _unverifiedKeys.Count == 0;
    }

    // Every value has expired by now, unless one of the final puts has replaced it first.
    private void VerifyExpirations(Key key)
    {
        var writes = simulation.Workload.Operations.Where(a => a.Key == key && a.Operation.ExpiresAt != 0).ToList();
        var max = writes.Count(a => a.Result is not { Kind: ResultKind.Done, Outcome: Outcome.NotMatched });
        var firstPutMs = simulation
            .Workload.Operations.Where(a => a.Key == key && a.Operation.Kind == OperationKind.Put)
            .Min(a => (long?)(a.CalledAt >> SimHistory.SequenceBits));
        var min = writes.Count(a => a.Result is { Kind: ResultKind.Done, Outcome: Outcome.Applied } && MustBeReported(a));
        var reported = _expirations.GetValueOrDefault(key);
        if (reported < min || reported > max)
            Violation ??= $"The watcher received {reported} expirations of key {key}, but {min} to {max} values have expired.";

        bool MustBeReported(ClientOperation write)
        {
            var expiredByMs = (write.ReturnedAt >> SimHistory.SequenceBits) + write.Operation.ExpiresAt;
            var mayBeReplaced = expiredByMs + (2 * simulation.Options.MaxClockSkewMs) >= firstPutMs;
            return write.CalledAt >> SimHistory.SequenceBits > _lastGapMs && !mayBeReplaced;
        }
    }

    private void Get(Key key, int generation, Action<Key, OperationResult> onResult)
    {
        if (_nodeIndex >= 0 && simulation.Nodes[_nodeIndex].IsUp)
            simulation.Nodes[_nodeIndex].Submit(new ReadRequest(key, result => Complete(result)));

        void Complete(OperationResult result)
        {
            if (generation != _readGeneration)
                return;
            if (result.Kind == ResultKind.Done)
                onResult(key, result);
            else
                simulation.Schedule(StepMs, new SimEvent(EventKind.RetryWatchRead, 0, 0, (Action)Retry, -1));
        }

        // Retries a failed read at a newly chosen node, as the client library does.
        void Retry()
        {
            if (generation != _readGeneration)
                return;
            Reconnect();
            if (generation == _readGeneration)
                Get(key, generation, onResult);
        }
    }

    private sealed class ReadRequest(Key key, Action<OperationResult> onCompleted) : PendingRequest(key, Operation.Get, 2000)
    {
        public override void Complete(in OperationResult result) => onCompleted(result);
    }
}
