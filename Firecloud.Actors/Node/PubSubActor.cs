using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.PubSub;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>
/// Exchanges published messages with the other members by hosting a <see cref="PublishOutbox"/> and a <see cref="PublishInbox"/>.
/// The actor runs on the thread pool, so that it never delays the thread that receives replication traffic.
/// </summary>
internal sealed class PubSubActor : UntypedActor, IWithTimers
{
    /// <summary>The name of the actor.</summary>
    public const string Name = "pubsub";

    private const int TickMs = 50;

    private readonly PublishOutbox _outbox;
    private readonly PublishInbox _inbox;
    private readonly long _startedMs;
    private NodeContext _node;
    private bool _isTicking;

    public PubSubActor(NodeContext node)
    {
        (_node, _startedMs) = (node, node.Time.MonotonicMs());
        _outbox = new PublishOutbox(node.Self, node.Boot, node.Settings.FrameSize);
        _outbox.SetConfiguration(node.Configuration);
        _inbox = new PublishInbox(
            (user, messages, followsLoss) =>
                node.Subscribers?.Invoke(user, messages, followsLoss) ?? Task.FromResult(new int[messages.Count])
        );
    }

    public ITimerScheduler Timers { get; set; } = null!;

    protected override void OnReceive(object message)
    {
        var now = _node.Time.MonotonicMs();
        switch (message)
        {
            case Publication publication:
                _node.Counters.MessagesPublished += publication.Messages.Count;
                _outbox.Publish(publication, now);
                StartTicking();
                break;
            case Frame frame:
                OnFrame(frame, now);
                break;
            case MembershipViewChanged view:
                _outbox.SetView(view.Reachable, view.Suspected, now);
                break;
            case ConfigurationInstalled installed:
                _node = _node.WithConfiguration(installed.Record);
                _outbox.SetConfiguration(_node.Configuration);
                break;
            case Tick:
                _isTicking = false;
                _outbox.OnTick(now);
                _node.Counters.MessagesDropped = _outbox.Dropped;
                if (!_outbox.IsIdle)
                    StartTicking();
                break;
            default:
                Unhandled(message);
                return;
        }
        foreach (var (member, batch) in _outbox.Output)
            _node.EncodeToSend(batch).SendTo(_node.Peers[member].PubSub, Self);
        _outbox.Output.Clear();
    }

    private void StartTicking()
    {
        if (!_isTicking)
            Timers.StartSingleTimer(Tick.Instance, Tick.Instance, TimeSpan.FromMilliseconds(TickMs));
        _isTicking = true;
    }

    // A new member is ignored until this node has installed the configuration that contains it. The member retransmits.
    private void OnFrame(Frame frame, long now)
    {
        if (!_node.TryDecode(frame, out var message) || message is not (PublishBatch or PublishAck or PublishRejection))
            _node.Counters.CountBadFrame();
        else if (Caller.Identify(_node, Context.System, Sender, frame) is not { IsMember: true })
            return;
        else if (message is PublishAck ack)
            _outbox.OnAck(ack, now);
        else if (message is PublishRejection rejection)
            _outbox.OnRejection(rejection, now);
        else
            OnBatch((PublishBatch)message, now);
    }

    private void OnBatch(PublishBatch batch, long now)
    {
        var (node, id, sender) = (_node, batch.Id, FrameFastPath.For(Context.System).Wrap(Sender));
        if (batch.ReceiverBoot != node.Boot || _inbox.IsDelivering(batch))
            sender.Tell(node.Encode(new PublishRejection(node.Self, id, node.Boot, now - _startedMs)), Self);
        else
            _ = _inbox.OnBatch(batch)?.PipeTo(sender, Self, receivers => node.Encode(new PublishAck(node.Self, id, receivers)));
    }
}
