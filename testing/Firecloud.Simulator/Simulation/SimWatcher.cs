// A simulated client that watches all keys and fails over between nodes, as the client library does. At the end of the run, the
// values that it has received must match the stored values.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimWatcher(Simulation world)
{
    private const int StepMs = 20;
    private const int PatienceMs = 4000;
    private const int QuietMs = 5000;
    private const int MostDoubts = 3;
    private const int SilentMs = 2500; // A node responds to a watch request at least every two seconds.

    // The latest known state of each key, including deleted keys.
    private readonly Dictionary<Key, (EntryVersion Version, string Value)> _known = [];
    private readonly HashSet<Key> _toRead = [];
    private readonly WatchReader _reader = new(new WatchQuestion([], 0, 0, null), world.Rules);
    private int _at = -1;
    private int _life;
    private bool _isListing;
    private long _heardMs = -SilentMs; // The time of the last response from the current node.
    private int _reads; // Incremented to ignore the results of reads that were started earlier or at another node.
    private int _doubts;
    private int _questions;
    private long _askedMs = -1;
    private long _quietSinceMs = -1;
    private List<Key>? _truth; // The keys that the final verification has not compared yet.

    /// <summary>Gets a description of the first missed or incorrect notification, or null if there was none.</summary>
    public string? Wrong { get; private set; }

    /// <summary>Gets a value indicating whether the watcher has verified that its known values match the stored values.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Gets the number of gap events that the watcher has received.</summary>
    public int Gaps { get; private set; }

    private bool IsTold => world.NowMs - _heardMs < SilentMs;

    public void Begin() => world.After(StepMs, new SimEvent(EventKind.Watch, 0, 0, null, -1));

    public void Step()
    {
        Begin();
        var isOff = world.IsHealed && _at >= 0 && !world.Workload.Healthy[_at];
        if (_at < 0 || isOff || !world.Nodes[_at].IsUp || world.Nodes[_at].Life != _life)
            Move();
        if (_at < 0 || IsDone)
            return;
        if (_truth is null && IsTold && world.Workload.IsFinished && _toRead.Count == 0)
            Compare();
        if (_askedMs >= 0 && world.NowMs - _askedMs > PatienceMs)
            Move();
        else if (_askedMs < 0 && _toRead.Count == 0)
            Ask();
    }

    /// <summary>Handles a node's response to a watch request. Responses to all but the latest request are ignored.</summary>
    public void OnAnswer(int question, object answer)
    {
        if (_askedMs < 0 || question != _questions)
            return;
        _askedMs = -1;
        if (answer is not WatchAnswer told)
        {
            Move();
            return;
        }
        world.Log?.Add(
            $"{world.NowMs, 7} watcher received: {string.Join(' ', told.States.Select(s => $"{s.Key}={PacketText.Value(s.Value)}"))} {told}"
        );
        _heardMs = world.NowMs;
        world.Invariants?.Sent(told);
        var (news, toRead) = _reader.Take(told, world.NowMs);
        foreach (var state in news)
            Learn(state.Key, state.Version, state.Value);
        _isListing = _reader.MustList(told);
        if (_isListing)
        {
            _known.Clear();
            Gaps++;
            toRead = world.Keys;
        }
        _toRead.UnionWith(toRead);
        if (_toRead.Count > 0)
            Read();
    }

    // Connects to a random running node and resumes the watch there.
    private void Move()
    {
        var up = world.Nodes.Where(n => n.IsUp && n.Place >= 0 && (!world.IsHealed || world.Workload.Healthy[n.Id])).ToArray();
        (_at, _askedMs) = (up.Length == 0 ? -1 : up[world.Random.Next(up.Length)].Id, -1);
        (_heardMs, _quietSinceMs, _truth) = (-SilentMs, -1, null);
        if (_at < 0)
            return;
        _life = world.Nodes[_at].Life;
        if (_toRead.Count > 0)
            Read();
    }

    private void Ask()
    {
        _askedMs = world.NowMs;
        _questions++;
        world.Nodes[_at].Replica.Hub!.Ask(_reader.Question, (this, _questions));
    }

    private void Read()
    {
        _reads++;
        _truth = null; // Cancel the final verification, because the results of its pending reads are now ignored.
        foreach (var key in _toRead.ToArray())
            Get(key, _reads, OnRead);
    }

    private void OnRead(Key key, OperationResult result)
    {
        if (!_toRead.Remove(key))
            return;
        var version = result.Value is null ? result.Chosen : result.Version;
        Learn(key, version, result.Value);
        if (!_isListing)
            _reader.OnRead(key, version, world.NowMs);
        else if (_toRead.Count == 0)
            _reader.OnListed(world.NowMs);
    }

    private void Learn(Key key, EntryVersion version, byte[]? value)
    {
        if (_known.TryGetValue(key, out var known) && !version.IsNone && version < known.Version)
            Wrong ??= $"The watcher received version {version} of key {key} after the newer version {known.Version}.";
        world.Log?.Add($"{world.NowMs, 7} watcher knows {key}={PacketText.Value(value)} at {version}");
        if (known.Value != PacketText.Value(value))
            _quietSinceMs = -1;
        _known[key] = (version, PacketText.Value(value));
    }

    // The final verification reads every key twice, because the first read can complete an undecided write, which causes another
    // notification.
    private void Compare()
    {
        if (_quietSinceMs < 0)
        {
            _quietSinceMs = world.NowMs;
            foreach (var key in world.Keys)
                Get(key, _reads, (_, _) => { });
        }
        if (world.NowMs - _quietSinceMs < QuietMs || !IsTold)
            return;
        _truth = [.. world.Keys];
        foreach (var key in world.Keys)
            Get(key, _reads, OnTruth);
    }

    private void OnTruth(Key key, OperationResult result)
    {
        if (_truth is null)
            return;
        if (!IsTold)
        {
            _truth = null; // The node has been silent for too long, so restart the verification.
            return;
        }
        var (version, value) = _known.GetValueOrDefault(key, (EntryVersion.None, "-"));
        if (value != PacketText.Value(result.Value))
        {
            // This read may itself have completed an undecided write, whose notification is still to come. Report an error only
            // after repeated mismatches.
            (_truth, _quietSinceMs) = (null, -1);
            if (++_doubts == MostDoubts)
                Wrong ??=
                    $"The watcher's last value of key {key} is {value} at version {version}, but the stored value is {PacketText.Value(result.Value)} at version {result.Version}.";
            return;
        }
        _truth.Remove(key);
        IsDone = _truth.Count == 0;
    }

    private void Get(Key key, int reads, Action<Key, OperationResult> got)
    {
        if (_at >= 0 && world.Nodes[_at].IsUp)
            world.Nodes[_at].Submit(new Reading(key, result => Complete(result)));

        void Complete(OperationResult result)
        {
            if (reads != _reads)
                return;
            if (result.Kind == ResultKind.Done)
                got(key, result);
            else
                world.After(StepMs, new SimEvent(EventKind.WatchAgain, 0, 0, (Action)Again, -1));
        }

        // Retries a failed read at a newly chosen node, as the client library does.
        void Again()
        {
            if (reads != _reads)
                return;
            Move();
            if (reads == _reads)
                Get(key, reads, got);
        }
    }

    private sealed class Reading(Key key, Action<OperationResult> done) : PendingRequest(key, Operation.Get, 2000)
    {
        public override void Complete(in OperationResult result) => done(result);
    }
}
