using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// Sends the requests of a watch to the same node until that node fails, and then fails over to another node of the same cell.
/// </summary>
/// <param name="store">The operations that send the requests.</param>
/// <param name="cell">The number of the cell, which is ignored while the client knows no map.</param>
/// <param name="attemptTimeout">The time to wait for one node before trying the next node.</param>
internal sealed class NodeFailover(StoreOperations store, int cell, TimeSpan attemptTimeout)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(200);

    // The nodes that have failed during the current pass over the members.
    private readonly HashSet<string> _failedNodes = [];
    private string? _node;

    /// <summary>The reason why the last attempt failed, or an empty string after a success.</summary>
    public string LastError { get; private set; } = "";

    /// <summary>Waits until the client knows the members, and checks a request against their limits.</summary>
    /// <exception cref="ArgumentException">The watched key or prefix is too long.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public Task<Membership> ConnectAsync(WatchRequest request, CancellationToken stop) =>
        RetryAsync<Membership>(
            async () =>
            {
                var members = await store.Nodes.GetMembershipAsync(attemptTimeout, stop).ConfigureAwait(false);
                var length = LockNames.TrimPrefix(request.Prefix).Length;
                return members.Limits is { MaxKeyBytes: var max } && length > max
                    ? throw new ArgumentException($"The key or prefix has {length} bytes; keys have at most {max}.")
                    : members;
            },
            stop
        );

    /// <summary>Sends a request, and retries at other nodes until a node serves it.</summary>
    /// <param name="request">The request to send.</param>
    /// <param name="stop">A token that cancels the request.</param>
    /// <exception cref="FirecloudException">The client was closed, or it lacks the rights for the watch.</exception>
    public Task<WatchResponse> RequestAsync(WatchRequest request, CancellationToken stop) =>
        RetryAsync(() => TryRequestAsync(request, stop), stop);

    /// <summary>Asks the node that sent the last response for its map.</summary>
    public void RefreshMap() => store.Nodes.RefreshMap(_node!);

    private async Task<T> RetryAsync<T>(Func<Task<T?>> attempt, CancellationToken stop)
        where T : class
    {
        while (store.IsOpen)
        {
            try
            {
                if (await attempt().ConfigureAwait(false) is { } result)
                    return result;
            }
            catch (FirecloudRefusedException e)
                when (e.Reason == RefusalReason.PermissionDenied || store.Connection.SystemTask.IsFaulted)
            {
                throw;
            }
            catch (Exception e) when (e is FirecloudException || !(store.IsOpen || stop.IsCancellationRequested))
            {
                LastError = e.Message;
            }
            await SkipNodeAsync(stop).ConfigureAwait(false);
        }
        throw new FirecloudRefusedException("The client was closed.");
    }

    private async Task<WatchResponse?> TryRequestAsync(WatchRequest request, CancellationToken stop)
    {
        // A node can leave its cell, and the node that was selected without a map may belong to another cell.
        if (_node is null || store.Nodes.Map?.FindCell(cell)?.Members.Any(member => $"{member}" == _node) == false)
            _node = SelectNode();
        if (_node is null)
        {
            LastError = $"No member of cell {cell} is responding.";
            return null;
        }
        var response = await store.Watches.RequestAsync(_node, request, attemptTimeout, stop).ConfigureAwait(false);
        if (response is WatchResponse expected)
        {
            LastError = "";
            if (!store.Nodes.HasOtherCells || store.Nodes.Contacts.Contains(_node))
                store.Nodes.PreferredNode = _node;
            _failedNodes.Clear();
            return expected;
        }
        if (response is AdminReply { IsDenied: true } denial)
            throw new FirecloudRefusedException(RefusalReason.PermissionDenied, denial.Message);
        LastError = $"{_node}: {(response as AdminReply)?.Message ?? "Unexpected response; check the node's version."}";
        return null;
    }

    // The member list is read again each time, so that a long-running watch follows membership changes.
    private string? SelectNode()
    {
        var preferred = store.Nodes.PreferredNode;
        return store.Nodes.GetContacts(cell).OrderBy(_failedNodes.Contains).ThenBy(n => n != preferred).FirstOrDefault();
    }

    private async Task SkipNodeAsync(CancellationToken stop)
    {
        var failed = _node;
        _node = null;
        if (failed is not null)
        {
            _failedNodes.Add(failed);
            if (store.Nodes.PreferredNode == failed)
                store.Nodes.PreferredNode = null;
            if (!_failedNodes.IsSupersetOf(store.Nodes.GetContacts(cell)))
                return;
        }
        _failedNodes.Clear();
        await Task.Delay(RetryDelay, stop).ConfigureAwait(false);
    }
}
