using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Watch;

/// <summary>Tells this node's clients which keys change: drives Protocol's WatchHub, which follows the members' logs.</summary>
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
    private Pace? _pace; // while somebody watches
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
        // What has come together is answered together.
        _flushing = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // Members write here, and clients by way of ClientsActor, which lets through questions only.
    private void OnFrame(Frame frame, long now)
    {
        if (!_node.TryDecode(frame, out var message) || message is not (WatchQuestion or ChangesAnswer))
            _node.Counters.CountBadFrame();
        else if (message is WatchQuestion && Sender.Equals(Context.System.DeadLetters))
            _node.Counters.CountBadFrame(); // it would count as one of this node's own clients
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
            // Many who are told the same cost one encoding.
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
