using System.Reflection;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Shared;

/// <summary>Where one member's actors are.</summary>
/// <param name="Replica">Its replica.</param>
/// <param name="Coordinator">Its coordinator.</param>
/// <param name="Links">Its greeter.</param>
/// <param name="Scans">Who tells what it holds.</param>
/// <param name="Watch">Who tells its clients what changes.</param>
internal sealed record Peer(IActorRef Replica, IActorRef Coordinator, IActorRef Links, IActorRef Scans, IActorRef Watch)
{
    /// <summary>In a place where no member is.</summary>
    public static readonly Peer Nobody = new(
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody,
        ActorRefs.Nobody
    );
}

/// <summary>The state that all actors of a node share, regardless of each actor's epoch. Thread-safe.</summary>
/// <param name="log">The log for messages that cannot be decoded.</param>
/// <param name="time">The clock of the node.</param>
internal sealed class NodeWide(ILoggingAdapter log, TimeProvider time)
{
    private const long SaidEveryMs = 60_000;

    private readonly ManualResetEventSlim _hasPeerResolver = new();
    private Func<Configuration, IReadOnlyList<Peer>>? _peerResolver;
    private long _saidAt = -SaidEveryMs;

    /// <summary>See <see cref="NodeContext.ClusterId"/>.</summary>
    public ulong ClusterId;

    /// <summary>See <see cref="NodeContext.IsWarmingUp"/>.</summary>
    public volatile bool IsWarmingUp;

    public NodeCounters Counters { get; } = new();

    public TimeProvider Time => time;

    /// <summary>Sets the function that finds the actors of all members. Call this method only once.</summary>
    public void SetPeerResolver(Func<Configuration, IReadOnlyList<Peer>> resolver)
    {
        _peerResolver = resolver;
        _hasPeerResolver.Set();
    }

    /// <summary>Returns the actors of each member of a configuration.</summary>
    /// <remarks>
    /// The supervisor can provide the resolver only after it has created its children, and a child may receive a message or a
    /// timer tick before then. Such a child waits here until the supervisor has finished.
    /// </remarks>
    public IReadOnlyList<Peer> PeersOf(Configuration configuration) =>
        _hasPeerResolver.Wait(TimeSpan.FromMinutes(1))
            ? _peerResolver!(configuration)
            : throw new InvalidOperationException("The node's supervisor did not finish starting within one minute.");

    public void SayUnreadable(string why)
    {
        var (now, before) = (time.MonotonicMs(), Volatile.Read(ref _saidAt));
        if (now - before < SaidEveryMs || Interlocked.CompareExchange(ref _saidAt, now, before) != before)
            return;
        log.Warning(
            "F216 A message was dropped, for this build can't read it: {0} If members or clients run a newer version, bring this node up to date.",
            why
        );
    }
}

/// <summary>
/// What an actor of a node works by, in one epoch. When another one begins each takes <see cref="Next"/> for itself, the replica first.
/// </summary>
internal sealed class NodeContext
{
    private readonly NodeWide _wide;
    private readonly Codec _codec;
    private readonly Lazy<IReadOnlyList<Peer>> _peers;
    private readonly Lazy<IReadOnlyList<Peer>> _others;

    /// <param name="settings">The node's.</param>
    /// <param name="record">What the cluster has decided of its members last; null where that is not known yet.</param>
    /// <param name="boot">See <see cref="Boot"/>.</param>
    /// <param name="log">Any thread writes to it.</param>
    /// <param name="time">See <see cref="Time"/>.</param>
    public NodeContext(NodeSettings settings, ConfigurationRecord? record, ulong boot, ILoggingAdapter log, TimeProvider time)
        : this(settings, record ?? new ConfigurationRecord(settings.Configuration), boot, new NodeWide(log, time)) { }

    private NodeContext(NodeSettings settings, ConfigurationRecord record, ulong boot, NodeWide wide)
    {
        (Settings, Record, Boot, _wide) = (settings, record, boot, wide);
        var configuration = record.Configuration;
        _codec = new Codec(configuration.Members.Count, configuration.Shards, configuration.Epoch);
        _peers = new(() => wide.PeersOf(configuration));
        _others = new(() => [.. Peers.Where((p, i) => i != Self && p != Peer.Nobody)]);
    }

    /// <summary>Firecloud's own, without the commit.</summary>
    public static string ProgramVersion { get; } =
        typeof(NodeContext)
            .Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()
            ?.InformationalVersion.Split('+')[0]
        ?? "";

    public NodeSettings Settings { get; }

    /// <summary>What the cluster has decided of its members.</summary>
    public ConfigurationRecord Record { get; }

    public Configuration Configuration => Record.Configuration;

    /// <summary>This node's place, for as long as it runs.</summary>
    public int Self => Settings.Self;

    /// <summary>Drawn at random at every start: no ballot and no request id of an earlier life is used again.</summary>
    public ulong Boot { get; }

    public NodeCounters Counters => _wide.Counters;

    /// <summary>The clock of the node. The same clock drives the timers of the actors.</summary>
    public TimeProvider Time => _wide.Time;

    /// <summary>By place; the own entry holds local references.</summary>
    public IReadOnlyList<Peer> Peers => _peers.Value;

    /// <summary>Every member but this node, and free places.</summary>
    public IReadOnlyList<Peer> Others => _others.Value;

    /// <summary>The same node when the cluster has decided anew.</summary>
    public NodeContext Next(ConfigurationRecord record) => new(Settings, record, Boot, _wide);

    /// <summary>Whether a member's actors are there.</summary>
    public bool IsMember(Address address) => Others.Any(p => p.Coordinator.Path.Address == address);

    public string Name(int member) => Configuration.Members[member].ToString();

    /// <summary>Sets what finds the peers, once, when the node's own actors are there.</summary>
    /// <param name="peersOf">By place, of any configuration.</param>
    public void SetPeers(Func<Configuration, IReadOnlyList<Peer>> peersOf) => _wide.SetPeerResolver(peersOf);

    /// <summary>The cluster that this node belongs to; 0 while it belongs to none. Set once.</summary>
    public ulong ClusterId
    {
        get => Volatile.Read(ref _wide.ClusterId);
        set => Volatile.Write(ref _wide.ClusterId, value);
    }

    /// <summary>The node has not answered its own first requests yet.</summary>
    public bool IsWarmingUp
    {
        get => _wide.IsWarmingUp;
        set => _wide.IsWarmingUp = value;
    }

    public Frame Encode(object message) => new(_codec.Encode(message, ClusterId));

    /// <summary>The same for what is sent before this thread encodes anything else: no copy is made.</summary>
    public OutgoingFrame EncodeToSend(object message) => new(_codec.EncodeToSpan(message, ClusterId));

    /// <summary>Encodes what also members of no cluster, and of another one, have to understand.</summary>
    public Frame EncodeForAll(object message) => new(_codec.Encode(message));

    /// <summary>A frame of another epoch: nothing in it counts here (protocol.md section 9).</summary>
    public bool IsOfOtherEpoch(Frame frame) =>
        Codec.EpochOf(frame.Bytes.Span) is not 0 and var epoch && epoch != Configuration.Epoch;

    /// <summary>Decodes a frame; false for bytes that are not a message, and for nodes of another cluster or epoch.</summary>
    public bool TryDecode(Frame frame, out object message)
    {
        message = "";
        var theirs = Codec.ClusterOf(frame.Bytes.Span);
        if ((theirs != 0 && ClusterId != 0 && theirs != ClusterId) || IsOfOtherEpoch(frame))
            return false;
        try
        {
            message = _codec.Decode(frame.Bytes.Span);
            return true;
        }
        catch (MalformedBytesException e)
        {
            _wide.SayUnreadable(e.Message);
            return false;
        }
    }
}
