using Akka.Actor;
using Firecloud.Actors.Shared;
using Firecloud.Protocol.Messages;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Node;

/// <summary>
/// Serves key listing requests from remote clients by scanning the replicas. The number of concurrent scans is limited.
/// </summary>
internal sealed class KeysActor(NodeContext node) : UntypedActor
{
    // The maximum number of concurrent scans on this node. Each client may run only one of them, so that it cannot starve others.
    private const int MaxConcurrentScans = 8;
    private const int MaxKeys = 1024;
    private const int MaxBytes = 1 << 20; // This is the approximate size limit of one response.
    private const int PagesPerResponse = 4;

    private readonly CancellationTokenSource _stopping = new();
    private readonly HashSet<Address> _activeClients = [];

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Frame frame:
                OnFrame(frame);
                break;
            case ScanCompleted completed:
                _activeClients.Remove(completed.Requester);
                break;
            default:
                Unhandled(message);
                break;
        }
    }

    protected override void PostStop() => _stopping.Cancel();

    private void OnFrame(Frame frame)
    {
        if (!node.TryDecode(frame, out var message) || message is not KeysRequest request)
        {
            node.Counters.CountBadFrame();
            return;
        }
        if (_activeClients.Count == MaxConcurrentScans || !_activeClients.Add(Sender.Path.Address))
        {
            var busy =
                $"This node is already running a key scan for this client or has reached its limit of {MaxConcurrentScans} concurrent scans. Try again, or use another node.";
            Sender.Tell(node.Encode(new AdminReply(false, busy)), Self);
            return;
        }
        _ = RespondAsync(FirecloudNode.Find(Context.System)!, request, Sender, Self);
    }

    private async Task RespondAsync(FirecloudNode localNode, KeysRequest request, IActorRef requester, IActorRef self)
    {
        object response;
        try
        {
            var maxKeys = Math.Min(MaxKeys, Math.Max(1, MaxBytes / localNode.Limits.MaxKeyBytes));
            var page = await new KeyScan(localNode)
                .ReadAsync(
                    request.Cursor,
                    Math.Clamp(request.Count, 1, maxKeys),
                    PagesPerResponse,
                    key => key.Span.StartsWith(request.Prefix),
                    _stopping.Token
                )
                .ConfigureAwait(false);
            response = new KeysResponse(page.Cursor, page.Keys);
        }
#pragma warning disable CA1031 // Any failure, such as a member leaving during the scan, is returned to the client, which retries.
        catch (Exception e)
#pragma warning restore CA1031
        {
            response = new AdminReply(false, e.Message);
        }
        requester.Tell(node.Encode(response), self);
        self.Tell(new ScanCompleted(requester.Path.Address), self);
    }

    private sealed record ScanCompleted(Address Requester);
}
