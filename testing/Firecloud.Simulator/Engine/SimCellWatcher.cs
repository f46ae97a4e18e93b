// A simulated client that watches one key or all keys across cells. It drives the real WatchCoverage and WatchReader, in place of
// the asynchronous code in WatchEventStream and CellWatch. The client sometimes stops, and resumes from its last token.
//
// The client keeps a local copy of the keys. A watch that lists existing keys takes the values from its events. A changes-only
// watch rereads a key after each event, as a cache does. After all moves and writes, the copy must converge to the stored values.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Engine;

internal sealed class SimCellWatcher(Simulation simulation, ClusterMap firstMap)
{
    private const int StepMs = 20;
    private const int AttemptTimeoutMs = 4000;
    private const int MaxResponseDelayMs = 400;
    private const int VerifyIntervalMs = 200;
    private const int MaxStaleMs = 12_000; // A lost poll, a failover and a read can each take several seconds.

    private readonly SimRandom _random = simulation.Random;
    private readonly bool _onlyChanges = simulation.Random.OneIn(2);
    private readonly bool _isExactKey = simulation.Random.OneIn(4);
    private readonly bool _skipsStalledCells = simulation.Random.OneIn(4);
    private readonly int _slowCell = simulation.Random.Pick(-1, 0, 0, 1);
    private readonly List<Follower> _followers = [];
    private readonly Dictionary<Key, RecordVersion> _copy = []; // The version of each value, or none if the key is absent.
    private readonly Dictionary<Key, int> _invalidations = [];
    private readonly Dictionary<Key, (RecordVersion Version, bool IsDeleted)> _lastValues = [];
    private ClusterMap _map = firstMap;
    private WatchCoverage? _coverage; // Null while the client is stopped.
    private string? _token;
    private bool _isListing;
    private long _stoppedUntilMs;
    private long _nextVerifyMs;
    private long? _staleSinceMs;
    private long? _loggedSinceMs;

    /// <summary>Gets a description of the first missed or incorrect event, or null if there was none.</summary>
    public string? Violation { get; private set; }

    public bool IsDone { get; private set; }

    private Key[] Keys => _isExactKey ? simulation.Keys[..1] : simulation.Keys;

    private WatchRequest Request => new(_isExactKey ? Keys[0].Bytes : [], 0, 0, null) { IsExactKey = _isExactKey };

    private long NowMs => simulation.NowMs;

    public void Step()
    {
        Schedule(StepMs, Step);
        if (_random.OneIn(2))
            LearnMap(_random.Pick(simulation.Nodes));
        var mayStop = !simulation.IsHealed && _token is not null && simulation.Options.WatcherAbsenceMs > 0;
        if (mayStop && _coverage is not null && _random.OneIn(3))
            Stop();
        var hasSettled = simulation.IsHealed && _map.Includes(simulation.Cells!.Map) && _map.Shards.All(at => at.Source is null);
        if (NowMs < _stoppedUntilMs && !hasSettled)
            return;
        _coverage ??= new(_isExactKey ? Keys[0] : null, _map, WatchTokens.Parse(Request, _token), simulation.Rules)
        {
            OnlyChanges = _onlyChanges,
        };
        Advance();
        if (hasSettled && NowMs >= _nextVerifyMs && !_isListing && !_coverage.NeedsFullRead && simulation.Workload.IsFinished)
            Verify();
    }

    private void Stop()
    {
        (_coverage, _stoppedUntilMs) = (null, NowMs + _random.Next(simulation.Options.WatcherAbsenceMs));
        simulation.Log?.Add($"{NowMs, 7} watcher stops until {_stoppedUntilMs}");
        _followers.Clear();
        _lastValues.Clear();
    }

    private void Advance()
    {
        if (_isListing || _coverage is not { } coverage)
            return;
        foreach (var follower in _followers)
            EndStep(follower, coverage);
        coverage.SetMap(_map);
        _followers.RemoveAll(follower => !coverage.Cells.Contains(follower.Cell));
        foreach (var cell in coverage.Cells.Where(cell => !_followers.Exists(follower => follower.Cell == cell)))
            _followers.Add(new Follower(cell, new WatchReader(Request with { Token = coverage.GetToken(cell) })));
        // A server-side watch does not wait for a stalled cell. Simulate this at random, because any cell may appear stalled.
        var maySkip = _onlyChanges && _skipsStalledCells;
        if (coverage.IsCovered ? coverage.NeedsFullRead : maySkip && coverage.HasUnreportedGap && _random.OneIn(20))
            ReadAll(coverage);
        if (!_isListing)
            _followers.ForEach(SendRequest);
    }

    private void SendRequest(Follower follower)
    {
        var hasNode = follower.Node is { } node && IsUsable(node) && node.Replica.Hub == follower.Hub;
        if (follower.KeysToRead is not null || (hasNode && NowMs - follower.SentMs < AttemptTimeoutMs))
            return;
        if (!hasNode || follower.SentMs is not null)
            follower.Node = _random.Pick(simulation.Groups[follower.Cell].Nodes);
        var number = ++follower.RequestNumber;
        (follower.Hub, follower.SentMs) = (IsUsable(follower.Node!) ? follower.Node!.Replica.Hub : null, NowMs);
        follower.Hub?.HandleWatchRequest(follower.Reader.NextRequest, response =>
        {
            var isLate = !simulation.IsHealed && follower.Cell == _slowCell && response is WatchResponse { States.Count: > 0 };
            Schedule(1 + _random.Next(isLate ? MaxResponseDelayMs : 2), () => Receive(response));
        });

        void Receive(object response)
        {
            if (number != follower.RequestNumber)
                return;
            if (response is not WatchResponse served)
            {
                follower.Node = null;
                return;
            }
            follower.Arrived = (served, NowMs);
            Advance();
        }
    }

    private void EndStep(Follower follower, WatchCoverage coverage)
    {
        if (follower.Arrived is not var (response, arrivedMs))
            return;
        (follower.Arrived, follower.SentMs) = (null, null);
        simulation.Log?.Add($"{NowMs, 7} watcher received from node {follower.Node!.Id}: {response}");
        var (changes, keys) = coverage.ProcessResponse(follower.Cell, follower.Reader, response, arrivedMs, NowMs);
        if (!coverage.IsConfirmed(follower.Cell))
            LearnMap(follower.Node!);
        foreach (var state in changes)
            Deliver(state.Key, state.Version, state.Value);
        Read(follower.KeysToRead = keys, results =>
        {
            if (follower.KeysToRead != keys || !_followers.Contains(follower))
                return;
            follower.KeysToRead = null;
            foreach (var (key, result) in results)
            {
                follower.Reader.OnRead(key, result, NowMs);
                if (!follower.Reader.IsBeingCreated(key, result))
                    Deliver(key, result.Version, result.Value);
            }
            if (response.Token is { } token)
                coverage.SetToken(follower.Cell, token);
            SaveToken(coverage);
        });
    }

    private void ReadAll(WatchCoverage coverage)
    {
        simulation.Log?.Add($"{NowMs, 7} watcher reports a gap");
        var maySeeOlderStates = coverage.OnFullRead();
        (_isListing, _token) = (true, null);
        foreach (var follower in _followers)
        {
            follower.KeysToRead = null;
            if (follower.Reader.NextRequest.Token is { } token)
                coverage.SetToken(follower.Cell, token);
        }
        if (_onlyChanges)
            Array.ForEach(Keys, Invalidate);
        Read(_onlyChanges ? [] : Keys, results =>
        {
            foreach (var (key, result) in results)
                Deliver(key, result.Version, result.Value);
            if (maySeeOlderStates)
                _followers.ForEach(follower => follower.Reader.OnListed(NowMs));
            _isListing = false;
            SaveToken(coverage);
        });
    }

    private void SaveToken(WatchCoverage coverage) =>
        _token = coverage.CreateResumeToken() is { } parts ? WatchTokens.Format(Request, parts) : _token;

    private void Deliver(Key key, RecordVersion version, byte[]? value)
    {
        simulation.Log?.Add($"{NowMs, 7} watcher reports {key}={PacketFormatter.FormatValue(value)} at {version}");
        var last = _lastValues.GetValueOrDefault(key);
        if (value is not null && (version < last.Version || (version == last.Version && last.IsDeleted)))
            Fail($"The watcher received version {version} of key {key} after a newer state.");
        if (value?.SequenceEqual(simulation.Cells!.Invariants.FindWrittenValue(key, version) ?? []) == false)
            Fail($"The watcher received a value of key {key} that was not written at version {version}.");
        _lastValues[key] = value is null ? (last.Version, true) : (version, false);
        if (_onlyChanges)
            Invalidate(key);
        else
            _copy[key] = value is null ? RecordVersion.None : version;
    }

    private void Invalidate(Key key)
    {
        var number = _invalidations[key] = _invalidations.GetValueOrDefault(key) + 1;
        Get(key, result =>
        {
            if (_invalidations[key] == number)
                _copy[key] = result.Version;
        });
    }

    private void Verify()
    {
        // The reads would cause a replay, and so hide a commit that no replica reports.
        if (Array.Find(simulation.Nodes, KeepsCommit) is { } node)
        {
            if (NowMs - (_loggedSinceMs ??= NowMs) >= MaxStaleMs)
                Fail($"The watcher may have missed a commit, because it stays in the log of node {node.Id}.");
            return;
        }
        _nextVerifyMs = long.MaxValue;
        Read(Keys, results =>
        {
            _nextVerifyMs = NowMs + VerifyIntervalMs;
            if (results.FindAll(read => _copy.GetValueOrDefault(read.Key) != read.Result.Version) is not [var (key, stored), ..])
                IsDone = true;
            else if (NowMs - (_staleSinceMs ??= NowMs) >= MaxStaleMs)
                Fail($"The watcher has version {_copy.GetValueOrDefault(key)} of key {key}, but {stored.Version} is stored.");
        });
    }

    private bool KeepsCommit(SimNode node) =>
        simulation.Workload.Healthy[node.Id]
        && SimGroup.SlotOf(node.Group.Newest.Configuration, node.Id) >= 0
        && SimCells.StoresLoggedCommit(node);

    private void Read(Key[] keys, Action<List<(Key Key, OperationResult Result)>> onDone)
    {
        var results = new List<(Key, OperationResult)>();
        if (keys.Length == 0)
            onDone(results);
        foreach (var key in keys)
        {
            Get(key, result =>
            {
                results.Add((key, result));
                if (results.Count == keys.Length)
                    onDone(results);
            });
        }
    }

    // The last endpoint is a client, which never crashes.
    private void Get(Key key, Action<OperationResult> onDone)
    {
        simulation.Endpoints[^1].Submit(new ReadRequest(key, OnCompleted));

        void OnCompleted(OperationResult result)
        {
            if (result.Kind == ResultKind.Done)
                Schedule(0, () => onDone(result));
            else
                Schedule(5 * StepMs, () => Get(key, onDone));
        }
    }

    private void LearnMap(SimNode node)
    {
        if (IsUsable(node) && node.Configuration.Placement.Map.IsOfSameCluster(_map))
            _map = _map.Merge(node.Configuration.Placement.Map);
    }

    private bool IsUsable(SimNode node) =>
        node.IsUp && node.PausedUntilMs <= NowMs && simulation.Network.IsUpBothWays(node.Id, simulation.Endpoints[^1].Id);

    private void Schedule(long delayMs, Action step)
    {
        if (!IsDone)
            simulation.Schedule(delayMs, new SimEvent(EventKind.CellStep, 0, 0, step, -1));
    }

    private void Fail(string violation) => (Violation, IsDone) = (Violation ?? violation, true);

    private sealed class Follower(int cell, WatchReader reader)
    {
        public int Cell => cell;
        public WatchReader Reader => reader;
        public SimNode? Node { get; set; }
        public SimHub? Hub { get; set; }
        public int RequestNumber { get; set; }
        public long? SentMs { get; set; }
        public (WatchResponse Response, long AtMs)? Arrived { get; set; }
        public Key[]? KeysToRead { get; set; }
    }

    private sealed class ReadRequest(Key key, Action<OperationResult> onCompleted) : PendingRequest(key, Operation.Get, 2000)
    {
        public override void Complete(in OperationResult result) => onCompleted(result);
    }
}
