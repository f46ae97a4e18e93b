// The watch actor finds changed keys for the watchers of its node. Every member runs one.
//
//   Receives                From                   Sends
//   WatchRequest            a client or a server   ChangesRequest to replicas, WatchResponse, or AdminReply if denied
//   ChangesResponse         the replicas           PendingRequest to the local coordinator, to read the changed keys
//   GetCompleted            the local coordinator  WatchResponse
//   MembershipViewChanged   NodeActor              nothing
//   ConfigurationInstalled  NodeActor              nothing
//   PeerReachable           the transport          the WatchResponse messages that the peer has missed
//   Tick                    its timer              ChangesRequest, and WatchResponse to requests that have waited too long
//   Flush                   itself                 the output that the other messages have queued
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Watch;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Services;

/// <summary>
/// Notifies this node's clients of changed keys. This actor hosts the <c>WatchHub</c> state machine, which polls the change logs
/// of the members.
/// </summary>
internal sealed class WatchActor(NodeContext node) : UntypedActor, IWithTimers
{
    private const int BusyTickMs = 5;
    private const int IdleTickMs = 1000;
    private const int GetTimeoutMs = 3000;

    private readonly DenialAudit _denials = new(Context.System);
    private readonly PeerDirectory _peers = PeerDirectory.For(Context.System);
    private readonly UndeliveredResponses _undelivered = new();
    private readonly WatchHub _hub = new(node.Configuration, node.Self, node.Settings.Watches, Random.Shared);
    private NodeContext _node = node;
    private AdaptiveTicker? _ticker; // The ticker is null while there are no watchers.
    private bool _isFlushScheduled;

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => _node.Time.MonotonicMs();

    protected override void PreStart() => Context.System.EventStream.Subscribe(Self, typeof(PeerReachable));

    protected override void OnReceive(object message)
    {
        var now = NowMs;
        switch (message)
        {
            case ChangesResponse localResponse:
                _hub.OnChangesResponse(localResponse, now);
                break;
            case Frame frame:
                OnFrame(frame, now);
                frame.Release();
                break;
            case GetCompleted completed:
                _hub.OnReadCompleted(completed.Key, completed.Result, now);
                break;
            case MembershipViewChanged view when view.Epoch == _node.Configuration.Epoch:
                _hub.SetReachable(view.Usable);
                break;
            case MembershipViewChanged:
                break;
            case ConfigurationInstalled installed:
                _node = _node.WithConfiguration(installed.Record);
                _hub.SetConfiguration(_node.Configuration, now);
                break;
            case PeerReachable reachable:
                _undelivered.Resend(reachable.Peer, (client, response) =>
                    client.Tell(_node.Codec.EncodeForVersion(response, _peers.GetVersion(client)), Self)
                );
                return;
            case Tick:
                _hub.OnTick(now);
                break;
            case Flush:
                _isFlushScheduled = false;
                Send(now);
                return;
            default:
                Unhandled(message);
                return;
        }
        if (_isFlushScheduled)
            return;
        // Queue the flush behind the messages that are already in the mailbox, so that all their responses are sent in one batch.
        _isFlushScheduled = true;
        Self.Tell(Flush.Instance, ActorRefs.NoSender);
    }

    // A frame is either a change log response from another member or a watch request from a client.
    private void OnFrame(Frame frame, long now)
    {
        if (!_node.Codec.TryDecode(frame, out var message) || message is not (WatchRequest or ChangesResponse))
            _node.Counters.CountBadFrame();
        else if (message is WatchRequest && Sender.Equals(Context.System.DeadLetters))
            // A remote request without a sender is rejected, because it would be mistaken for a request from a local client.
            _node.Counters.CountBadFrame();
        else if (message is ChangesResponse changes)
            _hub.OnChangesResponse(changes, now);
        else if (Caller.Identify(_node, Context.System, Sender, frame) is { } caller)
            OnClientRequest((WatchRequest)message, caller, now);
    }

    // Access control narrows the watch request to the keys that the caller may read. Responses need no filtering, because they
    // are shared only between requests that select the same keys.
    private void OnClientRequest(WatchRequest request, Caller caller, long now)
    {
        if (caller.Restrict(ref request) is { } denial)
        {
            _denials.Log(_node, caller, "Watch", request.Filter is [var first, ..] ? first : request.Prefix);
            Sender.Tell(_node.Codec.Encode(AdminReply.Denied(denial)), Self);
        }
        else
            _hub.OnRequest(request, new ReplyTarget(new Watcher(Sender, caller.Principal.Credential)), now, caller.Requester);
    }

    private void Send(long now)
    {
        _hub.Flush(now);
        object? lastResponse = null;
        byte lastVersion = 0;
        Frame? frame = null;
        foreach (var (replyTo, response) in _hub.Responses)
        {
            var watcher = replyTo.GetAddress<Watcher>();
            // Withhold the response if the credential was revoked while the request waited. The client's retry is authorized
            // again.
            if (watcher.Credential is { IsRevoked: true })
                continue;
            var address = watcher.Actor.Path.Address;
            // Encode a response only once if consecutive watchers receive the same instance.
            var version = _peers.GetVersion(watcher.Actor);
            if (!ReferenceEquals(response, lastResponse) || version != lastVersion)
            {
                lastResponse = response;
                lastVersion = version;
                frame = _node.Codec.EncodeForVersion(response, version);
            }
            watcher.Actor.Tell(frame!, Self);
            if (address.HasGlobalScope && !_peers.IsReachable(address))
                _undelivered.Add(watcher.Actor, watcher.Credential, response, now);
        }
        _hub.Responses.Clear();
        _undelivered.Expire(now);
        if (_hub.IsIdle && _undelivered.IsEmpty)
        {
            Timers.CancelAll();
            _ticker = null;
            return;
        }
        _ticker ??= new AdaptiveTicker(Timers, BusyTickMs, IdleTickMs);
        _ticker.IsBusy = _hub.IsBusy;
        foreach (var (member, request) in _hub.PollRequests)
            _node.Peers[member].Replica.Tell(member == _node.Self ? request : _node.Codec.Encode(request), Self);
        _hub.PollRequests.Clear();
        if (_hub.KeysToRead.Count > 0)
        {
            var self = Self;
            PendingRequest[] gets =
            [
                .. _hub.KeysToRead.Select(key => new WatchedGet(key, self) { IsInternal = true, Flow = Flow.Watches }),
            ];
            _hub.KeysToRead.Clear();
            _node.Peers[_node.Self].Coordinator.Tell((IReadOnlyList<PendingRequest>)gets, Self);
        }
    }

    private sealed class WatchedGet(Key key, IActorRef hub)
        : PendingRequest(key, Operation.Get with { ReturnsExpiry = true }, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => hub.Tell(new GetCompleted(Key, result), ActorRefs.NoSender);
    }

    private sealed record GetCompleted(Key Key, OperationResult Result);

    private sealed record Watcher(IActorRef Actor, Credential? Credential);
}
