// SimWatcher.cs - somebody who watches all keys, at one node after the other, as the client library does. In the end he has to
// know what is there.
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed class SimWatcher(Simulation world)
{
    private const int StepMs = 20;
    private const int PatienceMs = 4000;
    private const int QuietMs = 5000;
    private const int MostDoubts = 3;
    private const int SilentMs = 2500; // a node says something every two seconds

    private readonly Dictionary<Key, (EntryVersion Version, string Value)> _known = []; // also of what was removed
    private readonly HashSet<Key> _toRead = [];
    private readonly WatchReader _reader = new(new WatchQuestion([], 0, 0, null), world.Rules);
    private int _at = -1;
    private int _life;
    private bool _isListing;
    private long _heardMs = -SilentMs; // from the node where he is
    private int _reads; // those of an earlier node, or an earlier try, count no more
    private int _doubts;
    private int _questions;
    private long _askedMs = -1;
    private long _quietSinceMs = -1;
    private List<Key>? _truth; // keys that still have to be compared

    /// <summary>What he was not told, or told wrongly; null where all is well.</summary>
    public string? Wrong { get; private set; }

    /// <summary>He has compared what he knows with what is there.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Gaps that he was told of.</summary>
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

    /// <summary>A node answers; only the last question counts.</summary>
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
            $"{world.NowMs, 7} told: {string.Join(' ', told.States.Select(s => $"{s.Key}={PacketText.Value(s.Value)}"))} {told}"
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

    // Whoever comes to another node, or finds that his own was away, goes on there.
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
        _truth = null; // what was under way for it counts no more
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
            Wrong ??= $"A watcher was told {key} at {version} after {known.Version}.";
        world.Log?.Add($"{world.NowMs, 7} watcher knows {key}={PacketText.Value(value)} at {version}");
        if (known.Value != PacketText.Value(value))
            _quietSinceMs = -1;
        _known[key] = (version, PacketText.Value(value));
    }

    // What is there is read twice: the first time may decide what was under way, and that is told, too.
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
            _truth = null; // it took long: once more
            return;
        }
        var (version, value) = _known.GetValueOrDefault(key, (EntryVersion.None, "-"));
        if (value != PacketText.Value(result.Value))
        {
            // This very read may have decided a write that was under way; then he is told in a moment.
            (_truth, _quietSinceMs) = (null, -1);
            if (++_doubts == MostDoubts)
                Wrong ??=
                    $"A watcher knows {key} as {value} at {version}; it is {PacketText.Value(result.Value)} at {result.Version}.";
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

        // A client asks another node.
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
