using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client;

/// <summary>
/// Sends requests that any node can serve, such as key listings and watch polls. Requests go to the same node until that node
/// fails, and then fail over to another node.
/// </summary>
/// <param name="client">The client that sends the requests.</param>
/// <param name="answerTime">The time to wait for one node before trying the next node.</param>
internal sealed class AnyNode(FirecloudClient client, TimeSpan answerTime)
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);

    // The nodes that have failed during the current pass over the members.
    private readonly HashSet<string> _failed = [];
    private string? _node;

    /// <summary>The reason why the last attempt failed, or an empty string after a success.</summary>
    public string LastError { get; private set; } = "";

    /// <summary>Sends a request, and retries at other nodes until a node returns a response of the expected type.</summary>
    /// <param name="question">The request to send.</param>
    /// <param name="patience">The total time after which no further attempt is started.</param>
    /// <param name="stop">A token that cancels the request.</param>
    /// <exception cref="FirecloudException">No node served the request in time, or the client was closed.</exception>
    public async Task<T> AskAsync<T>(object question, TimeSpan patience, CancellationToken stop)
    {
        var clock = System.Diagnostics.Stopwatch.StartNew();
        while (client.IsOpen)
        {
            try
            {
                _node ??= await PickAsync(question, stop).ConfigureAwait(false);
                var asking = question is WatchQuestion watch
                    ? client.Watches.AskAsync(_node, watch, answerTime, stop)
                    : client.Nodes.AskAsync(_node, ActorNames.Clients, question, answerTime, stop);
                var answer = await asking.ConfigureAwait(false);
                if (answer is T expected)
                {
                    (LastError, client.Nodes.Preferred) = ("", _node);
                    _failed.Clear();
                    return expected;
                }
                LastError = $"{_node}: {(answer as AdminReply)?.Message ?? "Unexpected response; check the node's version."}";
            }
            catch (Exception e) when (e is FirecloudException || !(client.IsOpen || stop.IsCancellationRequested))
            {
                LastError = e.Message;
            }
            if (clock.Elapsed > patience)
                throw new FirecloudException($"No node could serve the request. {LastError}");
            await SkipNodeAsync(stop).ConfigureAwait(false);
        }
        throw new FirecloudException("The client was closed.");
    }

    // Selects the node for the next attempt. The member list is read again each time, so that a long-running watch follows
    // membership changes.
    private async Task<string> PickAsync(object request, CancellationToken stop)
    {
        var (nodes, limits) = await client.Nodes.MembershipAsync(answerTime, stop).ConfigureAwait(false);
        if (request is WatchQuestion { Prefix.Length: var length } && limits is { Key: var max } && length > max)
            throw new ArgumentException($"The key or prefix has {length} bytes; keys have at most {max}.");
        var preferred = client.Nodes.Preferred;
        return nodes.OrderBy(_failed.Contains).ThenBy(n => n != preferred).First();
    }

    private async Task SkipNodeAsync(CancellationToken stop)
    {
        var failed = _node;
        _node = null;
        if (failed is not null)
        {
            _failed.Add(failed);
            if (client.Nodes.Preferred == failed)
                client.Nodes.Preferred = null;
            if (!_failed.IsSupersetOf(client.Nodes.Contacts))
                return;
        }
        _failed.Clear();
        await Task.Delay(Pause, stop).ConfigureAwait(false);
    }
}
