using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Watch;

/// <summary>
/// Notifies this node's clients of changed keys. This actor hosts the <c>WatchHub</c> state machine, which polls the change logs
/// of the members.
/// </summary>
internal sealed class WatchActor(NodeContext node) : UntypedActor, IWithTimers
{
    private const long Bytes = 64 << 20;
    private const int BusyTickMs = 5;
    private const int IdleTickMs = 1000;
    private const int GetTimeoutMs = 3000;

    private readonly WatchHub _hub = new(
        node.Configuration,
        node.Self,
        new WatchLimits(Bytes) { Prefix = node.Settings.Limits.Key },
        Random.Shared
    );
    private NodeContext _node = node;
    private Pace? _pace; // The ticker is null while there are no watchers.
    private bool _flushing;

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    protected override void OnReceive(object message)
    {
        var now = NowMs;
        switch (message)
        {
            case ChangesAnswer own:
                _hub.OnChanges(own, now);
                break;
            case Frame frame:
                OnFrame(frame, now);
                break;
            case Got got:
                _hub.OnGot(got.Key, got.Result, now);
                break;
            case LinksChanged links when links.Epoch == _node.Configuration.Epoch:
                _hub.SetReachable(links.Usable);
                break;
            case LinksChanged:
                break;
            case RecordAdopted adopted:
                _node = _node.Next(adopted.Record);
                _hub.Adopt(_node.Configuration, now);
                break;
            case Tick:
                _hub.OnTick(now);
                break;
            case Flush:
                _flushing = false;
                Send(now);
                return;
            default:
                Unhandled(message);
                return;
        }
        if (_flushing)
            return;
        // Defer the flush behind the queued messages, so that their responses are batched.
        _flushing = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // Frames come from other members, and from clients through the client router, which forwards only watch requests.
    private void OnFrame(Frame frame, long now)
    {
        if (!_node.TryDecode(frame, out var message) || message is not (WatchQuestion or ChangesAnswer))
            _node.Counters.CountBadFrame();
        else if (message is WatchQuestion && Sender.Equals(Context.System.DeadLetters))
            // A remote request without a sender is rejected, because it would be mistaken for a request from a local client.
            _node.Counters.CountBadFrame();
        else if (message is WatchQuestion question)
            _hub.OnQuestion(
                question,
                Sender,
                now,
                new Requester(Sender.Path.Address, Sender.Path.Address.Host, IsTrusted: false)
            );
        else
            _hub.OnChanges((ChangesAnswer)message, now);
    }

    private void Send(long now)
    {
        _hub.Flush(now);
        var (last, bytes) = (default(object), default(Frame));
        foreach (var (asker, answer) in _hub.Answers)
        {
            // Encode a response only once if consecutive watchers receive the same instance.
            if (!ReferenceEquals(answer, last))
                (last, bytes) = (answer, _node.Encode(answer));
            ((IActorRef)asker).Tell(bytes!, Self);
        }
        _hub.Answers.Clear();
        if (_hub.IsIdle)
        {
            Timers.CancelAll();
            _pace = null;
            return;
        }
        _pace ??= new Pace(Timers, BusyTickMs, IdleTickMs);
        _pace.IsBusy = _hub.IsBusy;
        foreach (var (member, question) in _hub.Questions)
            _node.Peers[member].Replica.Tell(member == _node.Self ? question : _node.Encode(question), Self);
        _hub.Questions.Clear();
        if (_hub.Gets.Count > 0)
        {
            var self = Self;
            PendingRequest[] gets = [.. _hub.Gets.Select(key => new WatchedGet(key, self))];
            _hub.Gets.Clear();
            _node.Peers[_node.Self].Coordinator.Tell((IReadOnlyList<PendingRequest>)gets, Self);
        }
    }

    private sealed class WatchedGet(Key key, IActorRef hub)
        : PendingRequest(key, Operation.Get with { ReturnsExpiry = true }, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => hub.Tell(new Got(Key, result), ActorRefs.NoSender);
    }

    private sealed record Got(Key Key, OperationResult Result);
}
