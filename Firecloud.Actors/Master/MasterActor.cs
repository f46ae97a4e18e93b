// This actor runs on every node and does not make its node the master. The master is the member with the most votes, whose
// replica breaks ties.
using Akka.Actor;
using Firecloud.Actors.Settings;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;
using Cluster = Akka.Cluster.Cluster;

namespace Firecloud.Actors.Master;

/// <summary>
/// Serves status requests, cluster configuration requests from clients, and admin commands, including membership changes.
/// </summary>
internal sealed class MasterActor : UntypedActor, IWithTimers
{
    private sealed record Answer(IActorRef To, bool AsFrame, TransportStatistics? Transport);

    private const int MaxClients = 100;

    private const int TickMs = 50;
    private const int IdleTickMs = 1000;

    // The reply to a command that timed out. It reports an unknown outcome, because the command is still queued and may take
    // effect later.
    private static readonly AdminReply TimedOut = new(
        false,
        "The node did not complete the command in time. Run 'firecloud status' to check whether the command took effect."
    )
    {
        IsUnknown = true,
    };

    private readonly long _startedMs;
    private NodeContext _node;
    private MemberChanges _changes = null!;
    private Pace _pace = null!;
    private LinksChanged? _links;

    public MasterActor(NodeContext node) => (_node, _startedMs) = (node, node.Time.MonotonicMs());

    public ITimerScheduler Timers { get; set; } = null!;

    private uint Whole => _links is { } links ? links.Usable & ~links.Suspected : 0;

    protected override void PreStart()
    {
        _changes = new MemberChanges(_node, Self);
        _pace = new Pace(Timers, TickMs, IdleTickMs) { IsBusy = _changes.IsUnderWay };
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case LinksChanged links when links.Epoch == _node.Configuration.Epoch:
                _links = links;
                break;
            case LinksChanged:
                break; // Ignore the view because it belongs to a different epoch, whose members may differ.
            case RecordAdopted adopted:
                _node = _node.Next(adopted.Record);
                _links = _links?.Epoch == _node.Configuration.Epoch ? _links : null;
                _changes.OnAdopted(adopted);
                _pace.IsBusy = _changes.IsUnderWay;
                break;
            case MemberChanges.Answered answered:
                _changes.OnAnswered(answered);
                break;
            case Tick:
                _changes.OnTick(Whole);
                break;
            case MemberRequest request:
                Order(request, reply => reply);
                break;
            case StatusRequest:
                AskTransport(frame: false);
                break;
            case Answer answer:
                answer.To.Tell(
                    answer.AsFrame ? _node.Encode(new StatusReply(Status(answer.Transport).ToJson())) : Status(answer.Transport),
                    Self
                );
                break;
            case Frame frame:
                OnFrame(frame);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    private void OnFrame(Frame frame)
    {
        var isMessage = _node.TryDecode(frame, out var message);
        if (isMessage && message is AdminRequest or MemberRequest && !MayAdminister(Sender))
        {
            var reply = new AdminReply(false, "Admin commands require the members' secret (--secret-file). Nothing was changed.");
            Sender.Tell(_node.Encode(reply), Self);
            return;
        }
        if (isMessage && message is AdminRequest order)
        {
            Context
                .Parent.Ask<AdminReply>(order, TimeSpan.FromSeconds(5))
                .PipeTo(Sender, Self, reply => _node.Encode(reply), _ => _node.Encode(TimedOut));
            return;
        }
        switch (isMessage ? message : null)
        {
            case MemberRequest request:
                var node = _node;
                Order(request, reply => node.Encode(reply));
                break;
            case ScanAnswer page:
                _changes.OnPage(page);
                break;
            case AdminReply:
                break; // The member could not return a page. The re-replication retries the request.
            case StatusRequest:
                AskTransport(frame: true);
                break;
            case ConfigurationRequest:
                Sender.Tell(_node.Encode(Configuration()), Self);
                break;
            default:
                _node.Counters.CountBadFrame();
                break;
        }
    }

    // Local actors may always send admin commands. The dead-letter actor is not treated as local, because Akka reports it as the
    // sender of a remote message that has no sender.
    private bool MayAdminister(IActorRef sender)
    {
        if (sender.Path.Address == Self.Path.Address && !sender.Equals(Context.System.DeadLetters))
            return true;
        var principal = _node.Settings.Access.ForPeer(UdpTransport.PeerOf(Context.System, sender.Path.Address));
        return AccessPolicy.Authorize(principal, AccessLevel.Admin) == AccessDecision.Allowed;
    }

    private void Order(MemberRequest request, Func<AdminReply, object> written)
    {
        var asker = Sender;
        _changes.OnTick(Whole);
        _changes.Order(request, reply => asker.Tell(written(reply), ActorRefs.NoSender));
    }

    // Queries the transport for every status request, so that the status shows the current routes.
    private void AskTransport(bool frame)
    {
        var to = Sender;
        UdpTransport
            .StatisticsOf(Context.System)
            .PipeTo(Self, Self, transport => new Answer(to, frame, transport), _ => new Answer(to, frame, null));
    }

    private ConfigurationReply Configuration()
    {
        var configuration = _node.Configuration;
        var votes = configuration.Votes.ToArray();
        var limits = _node.Settings.Limits;
        return new ConfigurationReply(
            _node.Self,
            configuration.Epoch,
            configuration.Shards,
            [.. configuration.Members.Select((m, i) => m == Member.Nobody ? ConfigurationReply.FreePlace(i) : m.ToString())],
            votes,
            limits.Key,
            limits.Value,
            _links?.State == NodeState.Voting && !_node.IsWarmingUp
        );
    }

    private NodeStatus Status(TransportStatistics? transport)
    {
        var (configuration, links) = (_node.Configuration, _links);
        var usable = links?.Usable ?? 0;
        return new NodeStatus
        {
            Node = _node.Self,
            Address = _node.Name(_node.Self),
            State = links?.State switch
            {
                NodeState.Voting => "voting",
                NodeState.LostMemory => "recovering",
                NodeState.StoreFailed => "failed",
                _ => "waiting",
            },
            Why = links is null ? "The node is starting." : links.WhyNotVoting,
            Cluster = links is { ClusterId: not 0 } ? links.ClusterId.ToString("x", null) : null,
            Epoch = configuration.Epoch,
            Revision = _node.Record.Revision,
            Goal = _node.Record.Goal is { } goal ? MemberChange.Members(goal) : null,
            Change = _changes.Progress,
            Shards = configuration.Shards,
            VotesReachable = configuration.Votes.Of(usable),
            VotesNeeded = configuration.Votes.Quorum,
            Serving = configuration.Votes.IsQuorum(usable) && !_node.IsWarmingUp,
            Store = _node.Counters.Store,
            Members =
            [
                .. configuration
                    .Members.Select(
                        (m, i) =>
                            m == Member.Nobody
                                ? null
                                : new MemberStatus(
                                    i,
                                    m.ToString(),
                                    configuration.Votes[i],
                                    i == configuration.Votes.Master,
                                    ((links?.Reachable ?? 0) >> i & 1) != 0,
                                    ((links?.Voting ?? 0) >> i & 1) != 0,
                                    ((links?.Full ?? 0) >> i & 1) != 0,
                                    RouteTo(i, transport),
                                    transport?.Peers.Any(p => p.Member == i && p.Heard) ?? false,
                                    i < _node.Counters.Differing.Count ? _node.Counters.Differing[i] : 0,
                                    LinkTo(i, transport)
                                )
                    )
                    .OfType<MemberStatus>(),
            ],
            Clients = Clients(transport),
            Counters = Counters(transport),
            Operations = _node.Counters.Operations,
            Version = NodeContext.ProgramVersion,
            MaxKeyBytes = _node.Settings.Limits.Key,
            MaxValueBytes = _node.Settings.Limits.Value,
            MemoryBytes = Environment.WorkingSet,
            ClockMs = _node.Time.UnixMs(),
            UptimeMs = _node.Time.MonotonicMs() - _startedMs,
            AkkaCluster = _node.Settings.JoinsCluster ? AkkaMembers() : [],
        };
    }

    private static ClientStatus[] Clients(TransportStatistics? transport) =>
        transport is null
            ? []
            :
            [
                .. transport
                    .Peers.Where(p => p is { Client: not null, Peer: not null })
                    .OrderByDescending(p => p.HeldBytes)
                    .Take(MaxClients)
                    .Select(p => new ClientStatus(p.Client!, $"{p.Peer!.Host}:{p.Peer.Port}", p.HeldBytes)),
            ];

    private static LinkStatus? LinkTo(int member, TransportStatistics? transport) =>
        transport?.Peers.FirstOrDefault(p => p.Member == member) is { } peer
            ? new LinkStatus(peer.RoundTripMicros, peer.DatagramsOut, peer.Lost, peer.Retransmitted, peer.BytesIn, peer.BytesOut)
            : null;

    private string? RouteTo(int member, TransportStatistics? transport)
    {
        if (member == _node.Self)
            return null;
        var peer = transport?.Peers.FirstOrDefault(p => p.Member == member);
        return peer is not { RouteKnown: true } ? "none"
            : peer.Relays.Count == 0 ? "direct"
            : "via " + string.Join(" and ", peer.Relays);
    }

    private SortedDictionary<string, long> Counters(TransportStatistics? transport)
    {
        var counters = _node.Counters;
        return new SortedDictionary<string, long>(StringComparer.Ordinal)
        {
            ["badFrames"] = counters.BadFrames,
            ["behind"] = counters.Behind,
            ["messagesRefused"] = transport?.MessagesRefused ?? 0,
            ["datagramsDroppedByKernel"] = transport?.KernelDrops ?? -1,
            ["datagramsForged"] = transport?.Forged ?? 0,
            ["datagramsMalformed"] = transport?.Malformed ?? 0,
            ["datagramsReplayed"] = transport?.Replayed ?? 0,
            ["datagramsUnsealed"] = transport?.Unsealed ?? 0,
            ["clientBytes"] = transport?.ClientBytes ?? 0,
            ["clients"] = transport?.Peers.Count(p => p.Client is not null) ?? 0,
            ["datagramsWrongVersion"] = transport?.WrongVersion ?? 0,
            ["datagramsWrongKey"] = transport?.WrongKey ?? 0,
            ["divergent"] = counters.Divergent,
            ["heard"] = counters.Heard,
            ["keys"] = counters.Keys,
            ["questionsRefused"] = counters.QuestionsRefused,
            ["recovered"] = counters.RecordsRecovered,
            ["relayed"] = transport?.Relayed ?? 0,
            ["replicaAnswersReceived"] = counters.ReplicaAnswersReceived,
            ["replicaRequestsHandled"] = counters.ReplicaRequestsHandled,
            ["replicaRequestsSent"] = counters.ReplicaRequestsSent,
            ["requestsForwarded"] = counters.RequestsForwarded,
            ["requestsPending"] = counters.RequestsPending,
            ["requestsTaken"] = counters.RequestsTaken,
            ["routeChanges"] = transport?.RouteChanges ?? 0,
            ["shardsHeld"] = counters.ShardsHeld,
            ["suspicions"] = transport?.Suspicions ?? 0,
        };
    }

    private static string[] AkkaMembers()
    {
        var state = Cluster.Get(Context.System).State;
        return [.. state.Members.Select(m => $"{m.Address} {m.Status}{(state.Unreachable.Contains(m) ? " unreachable" : "")}")];
    }
}
