// Scan requests come from operations that read all keys, such as SCAN and re-replication. This actor passes one request at a
// time to the replica, so that scans delay a Paxos request by at most one page read. The actor also encodes the pages, which
// keeps that work off the replica's thread.
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Transport.Remoting;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>Queues scan requests and passes them to the local replica one at a time.</summary>
internal sealed class ScanActor(NodeContext node, IActorRef replica) : UntypedActor
{
    private const int MaxWaiting = 64;

    // A replica whose store has failed or was recreated may never respond to a pending scan request, so the request must time
    // out.
    private const int ReplicaTimeoutMs = 5000;

    // The pending scan requests. The first request is the one that the local replica is currently processing.
    private readonly Queue<(IActorRef Requester, ScanRequest Request)> _queue = new();
    private NodeContext _node = node;
    private ulong _currentNonce;
    private long _requestSentMs;

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Frame frame:
                OnFrame(frame);
                break;
            case ConfigurationInstalled installed:
                _node = _node.WithConfiguration(installed.Record);
                break;
            // The nonce identifies the current request. A page with a different nonce belongs to an earlier request and may be
            // stale.
            case ScanResponse page when page.Nonce == _currentNonce && _queue.Count > 0:
                Respond(page with { Nonce = _queue.Peek().Request.Nonce });
                break;
            case ScanResponse:
                break;
            case AdminReply refusal when _queue.Count > 0:
                Respond(refusal);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    private void OnFrame(Frame frame)
    {
        if (!_node.TryDecode(frame, out var message) || message is not ScanRequest request)
        {
            _node.Counters.CountBadFrame();
            return;
        }
        var reason =
            request.Epoch != _node.Configuration.Epoch
                ? $"{_node.GetMemberAddress(_node.Self)} is at configuration epoch {_node.Configuration.Epoch}, but the scan request is for epoch {request.Epoch}. Restart the scan."
            : _queue.Count >= MaxWaiting
                ? $"{_node.GetMemberAddress(_node.Self)} has reached the limit of {MaxWaiting} queued scan requests. "
                    + "Run fewer scans concurrently."
            : null;
        if (reason is not null)
        {
            Sender.Tell(_node.Encode(new AdminReply(false, reason)), Self);
            return;
        }
        _queue.Enqueue((Sender, request));
        if (_queue.Count == 1)
            SendNextRequest();
        else if (_node.Time.MonotonicMs() - _requestSentMs > ReplicaTimeoutMs)
            Respond(
                new AdminReply(
                    false,
                    $"The store of {_node.GetMemberAddress(_node.Self)} is not responding. Check the status of that node."
                )
            );
    }

    private void Respond(object response)
    {
        _queue.Dequeue().Requester.Tell(_node.Encode(response), Self);
        SendNextRequest();
    }

    private void SendNextRequest()
    {
        if (!_queue.TryPeek(out var next))
            return;
        _requestSentMs = _node.Time.MonotonicMs();
        replica.Tell(next.Request with { Nonce = ++_currentNonce }, Self);
    }
}
