using Firecloud.Client.Calls;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Watches;

/// <summary>
/// Sends the requests of a watch to the same node until that node fails, and then fails over to another node of the same cell.
/// </summary>
/// <param name="store">The operations that send the requests.</param>
/// <param name="cell">The number of the cell, which is ignored while the client has no cluster map.</param>
/// <param name="attemptTimeout">The time to wait for one node before trying the next node.</param>
internal sealed class NodeFailover(StoreOperations store, int cell, TimeSpan attemptTimeout)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    private string? _node;

    /// <summary>The reason why the last attempt failed, or an empty string after a success.</summary>
    public string LastError { get; private set; } = "";

    /// <summary>
    /// Waits until the client is connected, and validates the watched key or prefix against the key size limit.
    /// </summary>
    /// <exception cref="ArgumentException">The watched key or prefix is too long.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public async Task<Membership> ConnectAsync(WatchRequest request, CancellationToken stop)
    {
        while (!await TryAsync(() => store.Connection.WaitUntilConnectedAsync(attemptTimeout, stop), stop).ConfigureAwait(false))
            await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
        var members = store.Nodes.Membership;
        var length = KeyNames.Get(request.Prefix).Length;
        return members.Limits is { MaxKeyBytes: var max } && length > max
            ? throw new ArgumentException($"The key or prefix has {length} bytes; keys have at most {max}.")
            : members;
    }

    /// <summary>Sends a request, and retries at other nodes until a node serves it.</summary>
    /// <param name="request">The request to send.</param>
    /// <param name="stop">A token that cancels the request.</param>
    /// <exception cref="FirecloudException">The client was closed, or it lacks the rights for the watch.</exception>
    public async Task<WatchResponse> RequestAsync(WatchRequest request, CancellationToken stop)
    {
        for (; store.IsOpen; await Task.Delay(RetryDelay, stop).ConfigureAwait(false))
        {
            // Nodes are tried one at a time, because a watch is a long poll, so a slow response does not indicate a failure.
            var call = new MemberCall<string>(hedgeDelayMs: 0, maxHedgeDelayMs: 0);
            while (call.TakeNext(GetNodes(), call.Asked.Contains, nowMs: 0) is { } node)
            {
                if (await TryRequestAsync(node, request, stop).ConfigureAwait(false) is { } response)
                    return response;
            }
            if (call.Asked.Count == 0)
                LastError = $"No member of cell {cell} is responding.";
        }
        throw new FirecloudRefusedException("The client was closed.");
    }

    /// <summary>Requests the current cluster map from the node that sent the last response.</summary>
    public void RefreshMap() => store.Nodes.RefreshMap(_node!);

    // The member list is read again each time, so that a long-running watch follows membership changes.
    private IReadOnlyList<string> GetNodes() =>
        _node is not null && store.Nodes.Map?.FindCell(cell)?.Members.Any(member => $"{member}" == _node) != false
            ? [_node]
            : [.. store.Nodes.GetContacts(cell).OrderBy(node => node != store.Nodes.PreferredNode)];

    private async Task<WatchResponse?> TryRequestAsync(string node, WatchRequest request, CancellationToken stop)
    {
        object? response = null;
        await TryAsync(SendAsync, stop).ConfigureAwait(false);
        if (response is WatchResponse expected)
        {
            _node = node;
            LastError = "";
            if (!store.Nodes.HasOtherCells || store.Nodes.Contacts.Contains(node))
                store.Nodes.PreferredNode = node;
            return expected;
        }
        if (response is AdminReply { IsDenied: true } denial)
            throw new FirecloudRefusedException(RefusalReason.PermissionDenied, denial.Message);
        if (response is not null)
            LastError = $"{node}: {(response as AdminReply)?.Message ?? "Unexpected response; check the node's version."}";
        if (store.Nodes.PreferredNode == node)
            store.Nodes.PreferredNode = null;
        _node = null;
        return null;

        async Task SendAsync() =>
            response = await store.Watches.RequestAsync(node, request, attemptTimeout, stop).ConfigureAwait(false);
    }

    // Runs an operation, and returns false if it fails with a retryable error.
    private async Task<bool> TryAsync(Func<Task> step, CancellationToken stop)
    {
        if (!store.IsOpen)
            throw new FirecloudRefusedException("The client was closed.");
        try
        {
            await step().ConfigureAwait(false);
            return true;
        }
        catch (Exception e)
            when (e is FirecloudException
                    ? !store.Connection.SystemTask.IsFaulted
                    : !(store.IsOpen || stop.IsCancellationRequested)
            )
        {
            LastError = e.Message;
            return false;
        }
    }
}
