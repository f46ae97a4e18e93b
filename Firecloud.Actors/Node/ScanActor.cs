// Scan requests come from operations that read all keys, such as backup and export. This actor passes one request at a time to
// the replica, so that a vote is delayed by at most one page read. The actor also encodes the pages, which keeps that work off
// the replica's thread.
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>Queues scan requests and passes them to the local replica one at a time.</summary>
internal sealed class ScanActor(NodeContext node, IActorRef replica) : UntypedActor
{
    private const int MaxWaiting = 64;
    // A timeout is needed because a replica never responds if its store has failed or was recreated.
    private const int PatienceMs = 5000;

    // The replica is processing the request at the head of the queue.
    private readonly Queue<(IActorRef Asker, ScanQuestion Question)> _waiting = new();
    private NodeContext _node = node;
    private ulong _ticket;
    private long _askedMs;

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Frame frame:
                OnFrame(frame);
                break;
            case RecordAdopted adopted:
                _node = _node.Next(adopted.Record);
                break;
            // Match on the locally generated nonce, so that a page read before a request arrived is never used as the response to
            // that request.
            case ScanAnswer page when page.Nonce == _ticket && _waiting.Count > 0:
                Answer(page with { Nonce = _waiting.Peek().Question.Nonce });
                break;
            case ScanAnswer:
                break;
            case AdminReply no when _waiting.Count > 0:
                Answer(no);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    private void OnFrame(Frame frame)
    {
        if (!_node.TryDecode(frame, out var message) || message is not ScanQuestion question)
        {
            _node.Counters.CountBadFrame();
            return;
        }
        var why =
            question.Epoch != _node.Configuration.Epoch
                ? $"{_node.Name(_node.Self)} is at configuration epoch {_node.Configuration.Epoch}, but the scan request is for epoch {question.Epoch}. Restart the scan."
            : _waiting.Count >= MaxWaiting
                ? $"{_node.Name(_node.Self)} has reached the limit of {MaxWaiting} queued scan requests. Run fewer backups concurrently."
            : null;
        if (why is not null)
        {
            Sender.Tell(_node.Encode(new AdminReply(false, why)), Self);
            return;
        }
        _waiting.Enqueue((Sender, question));
        if (_waiting.Count == 1)
            Ask();
        else if (_node.Time.MonotonicMs() - _askedMs > PatienceMs)
            Answer(new AdminReply(false, $"The store of {_node.Name(_node.Self)} is not responding. Check the status of that node."));
    }

    private void Answer(object answer)
    {
        _waiting.Dequeue().Asker.Tell(_node.Encode(answer), Self);
        Ask();
    }

    private void Ask()
    {
        if (!_waiting.TryPeek(out var next))
            return;
        _askedMs = _node.Time.MonotonicMs();
        replica.Tell(next.Question with { Nonce = ++_ticket }, Self);
    }
}
