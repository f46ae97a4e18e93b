// The pub/sub actor delivers published messages to the subscribers of every node. Every member runs one.
//
//   Receives                        From              Sends
//   Publication                     the Redis server  PublishBatch to the members of all cells
//   PublishBatch                    other nodes       PublishAck after the delivery, or PublishRejection
//   PublishAck, PublishRejection    other nodes       the next PublishBatch
//   SubscriptionSurvey              the Redis server  SubscriptionQuery to the members of all cells
//   SubscriptionQuery               other nodes       SubscriptionReport
//   SubscriptionReport              other nodes       nothing; the last report completes the survey
//   MembershipViewChanged           NodeActor         the batches that waited for a member
//   ConfigurationInstalled          NodeActor         nothing
//   PeerReachable, PeerUnreachable  the transport     the batches that waited for a member of another cell
//   PeerSuspected                   the transport     nothing
//   Tick                            its timer         retransmissions
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Services;

/// <summary>
/// Exchanges published messages with the members of all cells by hosting a <see cref="PublishRouter"/>.
/// The actor runs on the thread pool, so that it never delays the thread that receives replication traffic.
/// </summary>
internal sealed class PubSubActor : UntypedActor, IWithTimers
{
    /// <summary>The name of the actor.</summary>
    public const string Name = "pubsub";

    private const int TickMs = 50;

    private readonly PublishRouter _router;
    private readonly SubscriptionSurveys _surveys;
    private readonly RemoteActors _otherCells = new(Context.System, Context.System.Name, $"user/{ActorNames.Node}/{Name}");
    private readonly HashSet<Member> _suspected = [];
    private readonly long _startedMs;
    private NodeContext _node;
    private bool _isTicking;

    public PubSubActor(NodeContext node)
    {
        _node = node;
        _startedMs = node.Time.MonotonicMs();
        _router = new PublishRouter(
            node.Self,
            node.Boot,
            node.Settings.FrameSize,
            node.Settings.Memory.PublishBytes,
            (user, messages, followsLoss) =>
                node.Shared.Subscribers?.Invoke(user, messages, followsLoss) ?? Task.FromResult(new int[messages.Count])
        );
        _surveys = new SubscriptionSurveys(_router, node.Boot);
    }

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void PreStart() => InstallConfiguration(_startedMs);

    protected override void PostStop() => _surveys.CompleteAll();

    protected override void OnReceive(object message)
    {
        var now = _node.Time.MonotonicMs();
        switch (message)
        {
            case Publication publication:
                _node.Counters.MessagesPublished += publication.Messages.Count;
                _router.Publish(publication, now);
                StartTicking();
                break;
            case SubscriptionSurvey survey:
                _surveys.Start(survey, now);
                StartTicking();
                break;
            case Frame frame:
                OnFrame(frame, now);
                break;
            case MembershipViewChanged view:
                _router.Home.Outbox.SetView(view.Reachable, view.Avoided, now);
                break;
            case ConfigurationInstalled installed:
                _node = _node.WithConfiguration(installed.Record);
                InstallConfiguration(now);
                break;
            case PeerReachable peer:
                OnLinkChanged(peer.Peer, isSuspected: false, now);
                break;
            case PeerUnreachable peer:
                OnLinkChanged(peer.Peer, isSuspected: false, now);
                break;
            case PeerSuspected peer:
                OnLinkChanged(peer.Peer, peer.Suspected, now);
                break;
            case Tick:
                _isTicking = false;
                _router.OnTick(now);
                _surveys.OnTick(now);
                _node.Counters.MessagesDropped = _router.Dropped;
                if (!_router.IsIdle || !_surveys.IsIdle)
                    StartTicking();
                break;
            default:
                Unhandled(message);
                return;
        }
        foreach (var cell in _router.Others.Prepend(_router.Home))
        {
            foreach (var (member, batch) in cell.Outbox.Output)
                Send(cell, member, batch);
            cell.Outbox.Output.Clear();
        }
        foreach (var (cell, member, query) in _surveys.Output)
            Send(cell, member, query);
        _surveys.Output.Clear();
    }

    private void Send(CellExchange cell, int member, object message)
    {
        if (cell == _router.Home)
            _node.Codec.EncodeToSend(message).SendTo(_node.Peers[member].PubSub, Self);
        else
            _otherCells
                .Get(cell.Members[member].Host, cell.Members[member].Port)
                .Tell(_node.Codec.EncodeWithoutClusterId(message), Self);
    }

    private static Member ToMember(Address address) => new(address.Host ?? "", address.Port ?? 0);

    private void InstallConfiguration(long now)
    {
        _router.SetConfiguration(_node.Configuration);
        if (!_node.Configuration.Placement.HasOtherCells)
            return;
        // Track the reachability of other cells through transport events. No heartbeats are needed here, because the coordinator
        // keeps the sessions to those cells open.
        foreach (var type in (Type[])[typeof(PeerReachable), typeof(PeerUnreachable), typeof(PeerSuspected)])
            Context.System.EventStream.Subscribe(Self, type);
        UpdateLinkStates(now);
    }

    private void OnLinkChanged(Address address, bool isSuspected, long now)
    {
        var peer = ToMember(address);
        _suspected.Remove(peer);
        if (_router.FindOther(peer) is null)
            return;
        if (isSuspected)
            _suspected.Add(peer);
        UpdateLinkStates(now);
    }

    private void UpdateLinkStates(long now) =>
        _router.SetLinkStates(
            m => _otherCells.IsLinkUp(m.Host, m.Port),
            m => _suspected.Contains(new Member(m.Host, m.Port)),
            now
        );

    private void StartTicking()
    {
        if (!_isTicking)
            Timers.StartSingleTimer(Tick.Instance, Tick.Instance, TimeSpan.FromMilliseconds(TickMs));
        _isTicking = true;
    }

    // Frames from a new member are dropped until this node's configuration includes it. That member will retransmit them.
    private void OnFrame(Frame frame, long now)
    {
        if (
            !_node.Codec.TryDecode(frame, out var message)
            || message is not (PublishBatch or PublishAck or PublishRejection or SubscriptionQuery or SubscriptionReport)
        )
            _node.Counters.CountBadFrame();
        else if (Caller.Identify(_node, Context.System, Sender, frame) is not { IsMember: true } || FindSender() is not { } cell)
            return;
        else if (message is PublishAck ack)
            cell.Outbox.OnAck(ack, now);
        else if (message is PublishRejection rejection)
            cell.Outbox.OnRejection(rejection, now);
        else if (message is SubscriptionQuery query)
            OnQuery(cell, query);
        else if (message is SubscriptionReport report)
            _surveys.OnReport(cell, report);
        else
            OnBatch(cell, (PublishBatch)message, now);
    }

    private CellExchange? FindSender() =>
        _router.Others.Count == 0 || _node.Peers.IsMemberAddress(Sender.Path.Address)
            ? _router.Home
            : _router.FindOther(ToMember(Sender.Path.Address));

    private void OnQuery(CellExchange cell, SubscriptionQuery query)
    {
        var report = new SubscriptionReport(
            _node.Self,
            query.Nonce,
            _node.Shared.Subscriptions?.Invoke(query) ?? SubscriptionResult.Empty
        );
        var frame = cell == _router.Home ? _node.Codec.Encode(report) : _node.Codec.EncodeWithoutClusterId(report);
        FrameFastPath.For(Context.System).Wrap(Sender).Tell(frame, Self);
    }

    private void OnBatch(CellExchange cell, PublishBatch batch, long now)
    {
        var node = _node;
        var id = batch.Id;
        var sender = FrameFastPath.For(Context.System).Wrap(Sender);
        var isHome = ReferenceEquals(cell, _router.Home);
        if (batch.ReceiverBoot != node.Boot || cell.Inbox.IsDelivering(batch))
            sender.Tell(Encode(new PublishRejection(node.Self, id, node.Boot, now - _startedMs)), Self);
        else
            _ = cell.Inbox.OnBatch(batch)?.PipeTo(sender, Self, receivers => Encode(new PublishAck(node.Self, id, receivers)));

        Frame Encode(object response) => isHome ? node.Codec.Encode(response) : node.Codec.EncodeWithoutClusterId(response);
    }
}
