// ScanActor.cs - /user/firecloud/scans: answers those who read all keys (backup, export). It hands the replica one question at a
// time, however many read at once, so that a vote waits for one page at most; and turns pages into bytes beside the replica's
// thread.
using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Node;

/// <summary>A queue of questions for pages before the replica.</summary>
internal sealed class ScanActor(NodeContext node, IActorRef replica) : UntypedActor
{
    private const int MaxWaiting = 64;
    private const int PatienceMs = 5000; // a replica whose store failed or began anew answers nothing

    private readonly Queue<(IActorRef Asker, ScanQuestion Question)> _waiting = new(); // the first one is at the replica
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
            // By the own number: a page that was read before the question came must not answer it.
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
                ? $"{_node.Name(_node.Self)} is at epoch {_node.Configuration.Epoch} of the configuration, the question is of epoch {question.Epoch}. Begin anew."
            : _waiting.Count >= MaxWaiting
                ? $"{_node.Name(_node.Self)} has {MaxWaiting} questions for pages to answer, which is the limit. Take fewer backups at a time."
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
            Answer(new AdminReply(false, $"The store of {_node.Name(_node.Self)} does not answer; see its status."));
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
