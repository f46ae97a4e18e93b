using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;

namespace Firecloud.Actors.Node;

/// <summary>
/// Serves key listing requests from remote clients by scanning the replicas. The number of concurrent scans is limited.
/// </summary>
internal sealed class KeysActor(NodeContext node) : UntypedActor
{
    // Each client is also limited to one scan, so that a single client cannot starve the others.
    private const int MostAtOnce = 8;
    private const int MostKeys = 1024;
    private const int MostBytes = 1 << 20; // This is the approximate size limit of one response.
    private const int RoundsPerAnswer = 4;

    private readonly CancellationTokenSource _stopping = new();
    private readonly HashSet<Address> _underWay = [];

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Frame frame:
                OnFrame(frame);
                break;
            case Ended ended:
                _underWay.Remove(ended.Asker);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    protected override void PostStop() => _stopping.Cancel();

    private void OnFrame(Frame frame)
    {
        if (!node.TryDecode(frame, out var message) || message is not KeysQuestion question)
        {
            node.Counters.CountBadFrame();
            return;
        }
        if (_underWay.Count == MostAtOnce || !_underWay.Add(Sender.Path.Address))
        {
            const string busy = "This node is already running a key scan for this client or has reached its limit of concurrent scans. Try again, or use another node.";
            Sender.Tell(node.Encode(new AdminReply(false, busy)), Self);
            return;
        }
        _ = AnswerAsync(FirecloudNode.Find(Context.System)!, question, Sender, Self);
    }

    private async Task AnswerAsync(FirecloudNode reader, KeysQuestion question, IActorRef asker, IActorRef self)
    {
        object answer;
        try
        {
            var most = Math.Min(MostKeys, Math.Max(1, MostBytes / reader.Limits.Key));
            var page = await new KeyScan(reader)
                .ReadAsync(
                    question.Cursor,
                    Math.Clamp(question.Count, 1, most),
                    RoundsPerAnswer,
                    key => key.Span.StartsWith(question.Prefix),
                    _stopping.Token
                )
                .ConfigureAwait(false);
            answer = new KeysAnswer(page.Cursor, page.Keys);
        }
#pragma warning disable CA1031 // Any failure, such as a member leaving during the scan, is returned to the client, which retries.
        catch (Exception e)
#pragma warning restore CA1031
        {
            answer = new AdminReply(false, e.Message);
        }
        asker.Tell(node.Encode(answer), self);
        self.Tell(new Ended(asker.Path.Address), self);
    }

    private sealed record Ended(Address Asker);
}
