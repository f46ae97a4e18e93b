// Simulation.cs - four nodes, their clients and the network between them, on virtual time, from one seed.
//
// WHAT     the real Protocol classes and the real batching; a network that loses, repeats, delays and reorders (SimNetwork);
//          crashes, pauses, lost memory, unsynced disks, wrong beliefs about who can be reached (FaultInjector); callers with
//          time-outs
//          and second tries (Workload). Then everything stops but a healthy quorum, which has to finish all that is under way.
// CHECKS   the history with the linearizability checker, every invariant of the product, and that the healthy quorum finished.
// REPLAY   all chance comes from SimRandom and all time from the queue: one seed, one run. TraceHash says whether two were the
//          same.
using System.Collections.Concurrent;
using Firecloud.Protocol;

namespace Firecloud.Simulator.Simulation;

internal sealed partial class Simulation
{
    public const int MaxPlaces = Votes.MaxMembers + Spares + 2;

    /// <summary>Machines that an operator may add, where members change.</summary>
    private const int Spares = 2;

    /// <summary>After the healing everything has to end within this time.</summary>
    private const int PatienceMs = 30_000;

    /// <summary>Runs have some thousand events. One with so many goes round in circles.</summary>
    private const int MostEvents = 3_000_000;

    private static readonly ConcurrentDictionary<string, Configuration> Configurations = [];
    private static readonly Key[] AllKeys = [new("a"), new("b"), new("c"), new("d"), new("e"), new("f"), new("g"), new("h")];

    private readonly PriorityQueue<SimEvent, ulong> _queue = new();
    private readonly Workload _workload;
    private readonly FaultInjector _faults;
    private ulong _order;
    private long _healedAtMs = -1;

    /// <summary>The world of a seed.</summary>
    /// <param name="seed">All chance comes from it.</param>
    /// <param name="swarm">The kind of world; the seed's own where null.</param>
    /// <param name="rules">The protocol's where null.</param>
    public Simulation(ulong seed, Swarm? swarm = null, Rules? rules = null)
        : this(seed, new SimRandom(seed), null, swarm ?? Swarm.Of(seed), rules) { }

    /// <summary>A world made by hand.</summary>
    public Simulation(ulong seed, SimOptions options, Rules? rules = null)
        : this(seed, new SimRandom(seed), options, Swarm.Broad, rules) { }

    private Simulation(ulong seed, SimRandom random, SimOptions? options, Swarm swarm, Rules? rules)
    {
        Seed = seed;
        (Random, Swarm) = (random, swarm);
        Options = options
            ?? swarm.Of(
                SimOptions
                    .Draw(Random)
                    .WithExpiry(seed)
                    .WithBatchWindows(seed)
                    .WithSuspicions(seed)
                    .WithLargeValues(seed)
                    .WithLittleMemory(seed)
                    .WithHedges(seed)
                    .WithReclaims(seed),
                seed
            );
        Rules = rules ?? Rules.Protocol;
        Configuration = Configurations.GetOrAdd($"{string.Join(',', Options.Votes)}/{Options.Shards}", _ => Configure(Options));
        Limits = new CoordinatorLimits(Options.Gateway, Options.Proposer, Options.MaxGateways, Options.FrameSize);
        Group = new SimGroup(this, Configuration);
        Invariants = new StateInvariants(Group.Of) { IsLeaseRunning = id => Workload.IsLeaseRunning(id) };
        Network = new SimNetwork(this, Options, Members + Options.Clients);
        Keys = AllKeys.AsMemory(0, Options.Keys).ToArray();
        Nodes = [.. Enumerable.Range(0, Members).Select(i => new SimNode(this, i))];
        Places = new ISimPlace[Members + Options.Clients];
        for (var i = 0; i < Places.Length; i++)
            Places[i] = i < Members ? Nodes[i] : new SimClient(this, i);
        _workload = new Workload(this);
        _faults = new FaultInjector(this);
        Watcher = Options.Watches ? new SimWatcher(this) : null;
        foreach (var node in Nodes)
            node.Start();
        foreach (var place in Places)
        {
            if (place.IsUp)
                place.SetView(Configuration.Votes.AllMembers);
        }
    }

    public ulong Seed { get; }
    public SimRandom Random { get; }
    public Swarm Swarm { get; }
    public SimOptions Options { get; }
    public Rules Rules { get; }

    /// <summary>The first one.</summary>
    public Configuration Configuration { get; }

    /// <summary>Who is member, and was.</summary>
    public SimGroup Group { get; }

    /// <summary>How many nodes there are; their places come first, then those of clients.</summary>
    public int Members => Options.Votes.Length + (Options.Changes ? Spares : 0);

    public CoordinatorLimits Limits { get; }
    public SimNetwork Network { get; }

    /// <summary>What has to hold at every moment; null where a test wants only what callers see.</summary>
    public StateInvariants? Invariants { get; init; }
    public Key[] Keys { get; }
    public SimNode[] Nodes { get; }
    public ISimPlace[] Places { get; }
    public Workload Workload => _workload;

    /// <summary>Null where nobody watches.</summary>
    public SimWatcher? Watcher { get; }

    /// <summary>From here on a healthy quorum has to finish everything.</summary>
    public bool IsHealed => _healedAtMs >= 0;

    public long NowMs { get; private set; }

    /// <summary>
    /// The true time as wall clocks have it; each of theirs is wrong by up to <see cref="SimOptions.ClockSkew"/>.
    /// </summary>
    public long WallMs => WallAtStart + NowMs;

    public const long WallAtStart = 1_000_000_000;
    public long Events { get; private set; }

    /// <summary>When the first of <see cref="Invariants"/> did not hold any more; -1 where all did.</summary>
    public long BrokenAtMs { get; private set; } = -1;
    public ulong TraceHash { get; private set; } = 14695981039346656037UL;

    /// <summary>Every event as a line, where wanted.</summary>
    public List<string>? Log { get; init; }

    public SimResult Run()
    {
        string? broken = null;
        try
        {
            _workload.Begin();
            _faults.Begin();
            Watcher?.Begin();
            while (!IsOver() && Step()) { }
        }
        catch (Exception e) when (e is InvariantViolationException or InvalidOperationException)
        {
            broken = e.ToString();
        }
        return SimResult.Of(this, broken, _healedAtMs >= 0);
    }

    public void After(long delay, in SimEvent what)
    {
        // Where order is not promised, events of one moment come in any order. A healthy link promises it.
        var tie = Options.Fifo || Network.IsHealthy ? ++_order : Random.NextUInt64();
        _queue.Enqueue(what, (ulong)(NowMs + delay) << 24 | tie & 0xFFFFFF);
    }

    /// <param name="delay">Until it comes.</param>
    /// <param name="packet">The message.</param>
    /// <param name="life">The life of the receiver that it is for, or <see cref="Packet.AnyLife"/>.</param>
    public void DeliverAfter(long delay, Packet packet, int life) =>
        After(delay, new SimEvent(EventKind.Deliver, packet.From, packet.To, packet.Message, life) { Epoch = packet.Epoch });

    public void Completed(SimCall call, in OperationResult result)
    {
        Log?.Add(
            $"{NowMs, 7} {call.Asked.Number} told at {call.Place}: {result.Kind} {result.Outcome} {PacketText.Value(result.Value)} "
                + $"{result.Version} {result.Reason}"
        );
        Note((ulong)call.Asked.Number << 8 | (ulong)result.Kind);
        _workload.Completed(call, result);
    }

    public void NoticeLinksSoon() => _faults.NoticeLinks();

    /// <summary>Some node may know less than before.</summary>
    public void CheckMemories()
    {
        var configuration = Group.Newest.Configuration;
        Invariants?.CheckMemories(
            Group.Places(configuration, n => n.HasMemoryOf(configuration)),
            configuration.Votes,
            (place, shard, key) => Nodes[SimGroup.NodeAt(configuration, place)].Store.Get(shard, key).Record.Version
        );
    }

    /// <summary>An operator starts a new machine.</summary>
    public void StartSoon(SimNode node, ConfigurationRecord record)
    {
        node.Invite(record);
        if (!node.IsUp)
            After(1 + Random.Next(200), new SimEvent(EventKind.Restart, node.Id, node.Id, null, node.Life));
    }

    /// <summary>A node finds that it is no member any more.</summary>
    public void Remove(SimNode node)
    {
        node.Crash();
        _workload.Leave(node.Id);
        _faults.NoticeLinks();
    }

    /// <summary>Members greet each other when their configuration changes.</summary>
    public void NoticeSoon()
    {
        foreach (var place in Places)
            After(1 + Random.Next(10), new SimEvent(EventKind.NoticeLinks, place.Id, place.Id, null, -1));
    }

    /// <summary>What this place would find if it looked at its links now.</summary>
    public uint TrueView(int place)
    {
        var configuration = Places[place].Configuration;
        return Group.Places(configuration, Reaches);

        // A node of another epoch answers none of this one's questions.
        bool Reaches(SimNode node) =>
            node is { IsUp: true, HasMemory: true }
            && (place >= Members || node.Configuration.Epoch == configuration.Epoch)
            && (node.Id == place || Network.IsUpBothWays(place, node.Id));
    }

    /// <summary>Members whose disk has no room for new values, as a node would know.</summary>
    public uint FullDisks(SimNode node) => Group.Places(node.Configuration, n => n.Room.IsFull);

    /// <summary>False where a step that was under way at the healing has left the healthy nodes without a quorum.</summary>
    public bool HasHealthyQuorum { get; private set; } = true;

    /// <summary>Another configuration holds somewhere.</summary>
    public void ConfigurationChanged() => HasHealthyQuorum &= _healedAtMs < 0 || Group.IsQuorum(n => _workload.Healthy[n.Id]);

    private static Configuration Configure(SimOptions options) =>
        new([.. options.Votes.Select((_, i) => SimGroup.MachineOf(i))], new Votes(options.Votes), options.Shards);

    private bool IsOver()
    {
        if (_healedAtMs < 0)
            return false;
        return NowMs > _healedAtMs + PatienceMs
            || !_faults.CanBeLive
            || (_workload.IsFinished && Watcher is not { IsDone: false });
    }

    private bool Step()
    {
        if (!_queue.TryDequeue(out var what, out var key))
            return false;
        NowMs = (long)(key >> 24);
        var place = what.To < Places.Length ? Places[what.To] : null;
        if (what.Life >= 0 && place is not null && place.Life != what.Life)
            return true;
        if (place is SimNode node && node.PausedUntilMs > NowMs && what.Kind <= EventKind.Call)
        {
            After(node.PausedUntilMs - NowMs, what);
            return true;
        }
        if (++Events > MostEvents)
            throw new InvalidOperationException($"{MostEvents} events, and no end.");
        Note((ulong)NowMs << 16 | (ulong)what.Kind << 8 | (uint)(what.From << 4) | (uint)what.To);
        Log?.Add($"{NowMs, 7} {Describe(what)}");
        Happen(what, place);
        if (BrokenAtMs < 0 && Invariants?.Broken is { } broken)
        {
            BrokenAtMs = NowMs;
            Log?.Add($"{NowMs, 7} {broken} does not hold: {Invariants.What}");
        }
        return true;
    }

    private void Happen(in SimEvent what, ISimPlace? place)
    {
        switch (what.Kind)
        {
            case EventKind.Deliver:
                if (place!.IsUp && !Network.IsOfOldSession(what.From, what.Subject))
                    place.Deliver(what.From, what.Subject!, what.Epoch);
                break;
            case EventKind.Tick:
                place!.Tick();
                break;
            case EventKind.Flush:
                place!.Flush();
                break;
            case EventKind.Synced:
                Nodes[what.To].Synced(what.Subject!, what.Number);
                break;
            case EventKind.Call:
                _workload.CallNext();
                break;
            case EventKind.Repeat:
                _workload.Repeat((Asked)what.Subject!);
                break;
            case EventKind.Cancel:
                _workload.Cancel((SimCall)what.Subject!);
                break;
            case EventKind.Ask:
                _workload.Ask((Asked)what.Subject!);
                break;
            case EventKind.Watch:
                Watcher!.Step();
                break;
            case EventKind.WatchAgain:
                ((Action)what.Subject!)();
                break;
            case EventKind.Fault:
                if (_healedAtMs < 0)
                    _faults.Strike();
                break;
            case EventKind.Restart:
                _faults.Restart(Nodes[what.To]);
                break;
            case EventKind.NoticeLinks:
                NoticeLinks(place!);
                break;
            case EventKind.Heal when Network.StalledUntilMs > NowMs:
                After(Network.StalledUntilMs - NowMs, what);
                break;
            case EventKind.Heal:
                _healedAtMs = NowMs;
                _faults.Heal();
                break;
        }
    }

    /// <summary>A place looks at its links, and hears what the others know of the configuration: greetings tell both.</summary>
    public void Greet(ISimPlace place)
    {
        if (!place.IsUp)
            return;
        place.SetView(TrueView(place.Id));
        if (!Options.Changes)
            return;
        foreach (var node in Nodes)
        {
            var knowsMore =
                node.IsUp && node.Configuration.Epoch > place.Configuration.Epoch && Network.IsUpBothWays(place.Id, node.Id);
            if (knowsMore)
                Network.Send(node.Id, place.Id, new ConfigurationNews(node.Adopted), node.Configuration.Epoch);
        }
    }

    private void NoticeLinks(ISimPlace place)
    {
        if (Options.Changes)
            Greet(place);
        var view = TrueView(place.Id);
        if (place.IsUp && (place.View != view || place.Suspected != 0))
            place.SetView(view);
        if (place is SimNode { IsUp: true } node && node.Full != FullDisks(node))
            node.SetFull(FullDisks(node));
    }

    private void Note(ulong value) => TraceHash = (TraceHash ^ value) * 0x9E3779B97F4A7C15UL ^ TraceHash >> 29;

    private static string Describe(in SimEvent what) =>
        what.Kind switch
        {
            EventKind.Deliver => new Packet(what.From, what.To, what.Subject!, what.Epoch).ToString(),
            EventKind.Fault => "fault",
            _ => $"{what.Kind} at {what.To}{(what.Subject is null ? "" : $": {what.Subject}")}",
        };
}
