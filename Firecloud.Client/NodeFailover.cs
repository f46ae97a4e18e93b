using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>Sends the requests of a watch to the same node until that node fails, and then fails over to another node.</summary>
/// <param name="client">The client that sends the requests.</param>
/// <param name="attemptTimeout">The time to wait for one node before trying the next node.</param>
internal sealed class NodeFailover(FirecloudClient client, TimeSpan attemptTimeout)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    // The nodes that have failed during the current pass over the members.
    private readonly HashSet<string> _failedNodes = [];
    private string? _node;

    /// <summary>The reason why the last attempt failed, or an empty string after a success.</summary>
    public string LastError { get; private set; } = "";

    /// <summary>Sends a request, and retries at other nodes until a node serves it.</summary>
    /// <param name="request">The request to send.</param>
    /// <param name="stop">A token that cancels the request.</param>
    /// <exception cref="FirecloudException">The client was closed, or it lacks the rights for the watch.</exception>
    public async Task<WatchResponse> RequestAsync(WatchRequest request, CancellationToken stop)
    {
        while (client.IsOpen)
        {
            try
            {
                _node ??= await SelectNodeAsync(request, stop).ConfigureAwait(false);
                var response = await client.Watches.RequestAsync(_node, request, attemptTimeout, stop).ConfigureAwait(false);
                if (response is WatchResponse expected)
                {
                    (LastError, client.Nodes.PreferredNode) = ("", _node);
                    _failedNodes.Clear();
                    return expected;
                }
                if (response is AdminReply { IsDenied: true } denial)
                    throw new FirecloudRefusedException(RefusalReason.PermissionDenied, denial.Message);
                LastError = $"{_node}: {(response as AdminReply)?.Message ?? "Unexpected response; check the node's version."}";
            }
            catch (FirecloudRefusedException e) when (e.Reason == RefusalReason.PermissionDenied)
            {
                throw;
            }
            catch (Exception e) when (e is FirecloudException || !(client.IsOpen || stop.IsCancellationRequested))
            {
                LastError = e.Message;
            }
            await SkipNodeAsync(stop).ConfigureAwait(false);
        }
        throw new FirecloudRefusedException("The client was closed.");
    }

    // Selects the node for the next attempt. The member list is read again each time, so that a long-running watch follows
    // membership changes.
    private async Task<string> SelectNodeAsync(WatchRequest request, CancellationToken stop)
    {
        var (nodes, limits) = await client.Nodes.GetMembershipAsync(attemptTimeout, stop).ConfigureAwait(false);
        var length = LockNames.TrimPrefix(request.Prefix).Length;
        if (limits is { MaxKeyBytes: var max } && length > max)
            throw new ArgumentException($"The key or prefix has {length} bytes; keys have at most {max}.");
        var preferred = client.Nodes.PreferredNode;
        return nodes.OrderBy(_failedNodes.Contains).ThenBy(n => n != preferred).First();
    }

    private async Task SkipNodeAsync(CancellationToken stop)
    {
        var failed = _node;
        _node = null;
        if (failed is not null)
        {
            _failedNodes.Add(failed);
            if (client.Nodes.PreferredNode == failed)
                client.Nodes.PreferredNode = null;
            if (!_failedNodes.IsSupersetOf(client.Nodes.Contacts))
                return;
        }
        _failedNodes.Clear();
        await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
    }
}
