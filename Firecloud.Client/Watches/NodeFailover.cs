using Firecloud.Client.Calls;
using Firecloud.Client.Connections;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Watches;

/// <summary>
/// Sends the requests of a watch to the same node until that node fails, and then fails over to another node of the same cell.
/// </summary>
/// <param name="store">The operations that send the requests.</param>
/// <param name="cell">The number of the cell, which is ignored while the client has no cluster map.</param>
/// <param name="attemptTimeout">The time after which a request to one node fails.</param>
internal sealed class NodeFailover(StoreOperations store, int cell, TimeSpan attemptTimeout)
{
    private const int RetryDelayMs = 200;
    private const int HedgeDelayMs = 1000; // A healthy node starts a watch within this time.

    private string? _node;

    /// <summary>The reason why the last attempt failed, or an empty string after a success.</summary>
    public string LastError { get; private set; } = "";

    private static long NowMs => TimeProvider.System.MonotonicMs();

    /// <summary>
    /// Waits until the client is connected, and validates the watched key or prefix against the key size limit.
    /// </summary>
    /// <exception cref="ArgumentException">The watched key or prefix is too long.</exception>
    /// <exception cref="FirecloudException">The client was closed.</exception>
    public async Task<Membership> ConnectAsync(WatchRequest request, CancellationToken stop)
    {
        while (!await TryAsync(() => store.Connection.WaitUntilConnectedAsync(attemptTimeout, stop), stop).ConfigureAwait(false))
            await Task.Delay(RetryDelayMs, stop).ConfigureAwait(false);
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
    public Task<WatchResponse> RequestAsync(WatchRequest request, CancellationToken stop) => PollAsync(request, stop).Unwrap();

    /// <summary>Waits for as long as the current node serves a request.</summary>
    /// <returns>The node's response, or the search for another node.</returns>
    /// <inheritdoc cref="RequestAsync" path="/param|/exception"/>
    public async Task<Task<WatchResponse>> PollAsync(WatchRequest request, CancellationToken stop)
    {
        if (!store.IsOpen || _node is not { } node || !IsMember(node))
            return FindNodeAsync(request, [], stop);
        var timeout = attemptTimeout + TimeSpan.FromMilliseconds(request.ExtraWaitMs);
        var poll = store.Watches.RequestAsync(node, request, isLongPoll: true, timeout, stop);
        await WaitWhileLinkIsUpAsync(node, poll).ConfigureAwait(false);
        if (!poll.IsCompleted || !store.IsOpen)
            return FindNodeAsync(request, [(node, poll)], stop);
        var response = await TryReceiveAsync(node, () => poll, stop).ConfigureAwait(false);
        return response is null ? FindNodeAsync(request, [], stop) : Task.FromResult(response);
    }

    /// <summary>Requests the current cluster map from the node that sent the last response.</summary>
    public void RefreshMap() => store.Nodes.RefreshMap(_node!);

    private bool IsMember(string node) => store.Nodes.Map?.FindCell(cell)?.Members.Any(member => $"{member}" == node) != false;

    // Waits until the long poll completes, or its link fails and stays down. A slow response is normal for a long poll, so it is
    // not a reason to try another node.
    private async Task WaitWhileLinkIsUpAsync(string node, Task poll)
    {
        while (!poll.IsCompleted)
        {
            var (isUp, changed) = store.Nodes.GetLink(node);
            await SharedSignals.WaitAsync(poll, changed, TimeSpan.FromMilliseconds(isUp ? Timeout.Infinite : HedgeDelayMs));
            if (!changed.IsCompleted)
                return;
        }
    }

    // Sends hedged requests, so that the watch can continue on another node before an unresponsive node times out. When all
    // nodes have failed, the watch waits for its turn to ask them again.
    private async Task<WatchResponse> FindNodeAsync(
        WatchRequest request,
        List<(string Node, Task<object> Response)> pending,
        CancellationToken stop
    )
    {
        request = request with { ExtraWaitMs = 0 }; // Only the node that has failed offered it.
        var call = new MemberCall<string>(HedgeDelayMs, HedgeDelayMs);
        var failed = new HashSet<string>();
        var finished = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            await store.Watches.Starts.WaitAsync(finished.Task, stop).ConfigureAwait(false);
            while (store.IsOpen)
            {
                var nodes = GetNodes();
                if (call.TakeNext(nodes, node => pending.Exists(p => p.Node == node), NowMs) is { } next)
                    pending.Add((next, store.Watches.RequestAsync(next, request, isLongPoll: false, attemptTimeout, stop)));
                if (nodes.Count == 0)
                    LastError = $"No member of cell {cell} is responding.";
                await Task.WhenAny([.. pending.Select(p => p.Response), Task.Delay(RetryDelayMs, stop)]).ConfigureAwait(false);
                stop.ThrowIfCancellationRequested();
                foreach (var ended in pending.FindAll(p => p.Response.IsCompleted))
                {
                    if (await TryReceiveAsync(ended.Node, () => ended.Response, stop).ConfigureAwait(false) is { } response)
                        return response;
                    pending.Remove(ended);
                    failed.Add(ended.Node);
                    call.OnFailure(ended.Node, refusal: null, NowMs + RetryDelayMs);
                }
                if (pending.Count > 0 || !nodes.TrueForAll(failed.Contains))
                    continue;
                if (failed.Count > 0)
                    await Task.Delay(RetryDelayMs, stop).ConfigureAwait(false);
                await store.Watches.Retries.WaitAsync(finished.Task, stop).ConfigureAwait(false);
                failed.Clear();
                call = new MemberCall<string>(HedgeDelayMs, HedgeDelayMs);
            }
            throw new FirecloudRefusedException("The client was closed.");
        }
        finally
        {
            finished.SetResult();
            pending.ForEach(p => p.Response.Abandon());
        }
    }

    // The member list is read again each time, so that a long-running watch follows membership changes. The node that has just
    // failed comes last.
    private List<string> GetNodes() =>
        [
            .. store
                .Nodes.GetContacts(cell)
                .Where(node => store.Nodes.GetLink(node).IsUp)
                .OrderBy(node => node == _node)
                .ThenBy(node => node != store.Nodes.PreferredNode),
        ];

    private async Task<WatchResponse?> TryReceiveAsync(string node, Func<Task<object>> attempt, CancellationToken stop)
    {
        object? response = null;
        await TryAsync(async () => response = await attempt().ConfigureAwait(false), stop).ConfigureAwait(false);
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
        return null;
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
