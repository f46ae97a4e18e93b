using Akka.Actor;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Management;

namespace Firecloud.Client.Calls;

/// <summary>Sends requests and admin commands to a specific node. Key operations go through the gateway instead.</summary>
internal sealed class NodeCalls(IClusterConnection connection, FirecloudClientOptions options)
{
    private static readonly TimeSpan DiscoveryRetryDelay = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan FirstRepeatDelay = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// Gets the addresses (host:port) of the current members, with healthy members first. Until a node has responded, the list
    /// contains the seed addresses.
    /// </summary>
    public IReadOnlyList<string> Contacts => connection.Membership.Nodes;

    /// <summary>Gets the client's current view of the members.</summary>
    public Membership Membership => connection.Membership;

    /// <summary>
    /// Gets or sets the address (host:port) of the node that a watch tries first, so that all watches of the
    /// client use the same node. This property is thread-safe.
    /// </summary>
    public string? PreferredNode { get; set; }

    /// <summary>Gets a value indicating whether the client refuses operations because no node is reachable.</summary>
    public bool IsOutage => connection.Outage?.Refusal is not null;

    /// <inheritdoc cref="Placement.HasOtherCells"/>
    public bool HasOtherCells => connection.Store.Cells is { Placement.HasOtherCells: true };

    /// <summary>Gets the latest known cluster map, or null until a node has responded.</summary>
    public ClusterMap? Map => connection.Store.Cells?.Placement.Map;

    /// <summary>
    /// Returns the usable addresses (host:port) of a cell's members. Each client has its own stable order, so that its watches
    /// share a node while different clients use different nodes.
    /// </summary>
    public IReadOnlyList<string> GetContacts(int cell)
    {
        var members = connection.Membership;
        if (members.Cells is not { } cells || cells.Placement.Cell == cell)
            return members.Nodes;
        var nodes = Membership.From(cells.Responsive.GetValueOrDefault(cell, [])).Nodes;
        return [.. nodes.OrderBy(node => HashCode.Combine(this, node))];
    }

    /// <inheritdoc cref="IClusterConnection.RefreshMap"/>
    public void RefreshMap(string node) => connection.RefreshMap(ClientSystem.ParseAddresses([node])[0]);

    /// <inheritdoc cref="FirecloudClient.StatusAsync"/>
    public async Task<NodeStatus> StatusAsync(string node, TimeSpan timeout) =>
        await RequestAsync(node, ActorNames.Clients, new StatusRequest(), timeout).ConfigureAwait(false) switch
        {
            StatusReply reply => NodeStatus.FromJson(reply.Json)!,
            AdminReply { IsDenied: true } denial => throw new FirecloudRefusedException(
                RefusalReason.PermissionDenied,
                denial.Message
            ),
            _ => throw new FirecloudRefusedException(
                $"{node} did not return its status. Check that the node runs a compatible version."
            ),
        };

    /// <summary>Sends an admin command to a node.</summary>
    public Task<AdminReply> ExecuteCommandAsync(
        string node,
        AdminCommand command,
        TimeSpan timeout,
        CancellationToken stop = default
    ) => ExecuteCommandAsync(node, new AdminRequest(command), timeout, stop);

    /// <summary>Sends an admin, membership or cell request to a node.</summary>
    /// <returns>The node's response, which states whether the command was executed or refused.</returns>
    /// <exception cref="FirecloudException">The command was not sent, or its outcome is unknown; see
    /// <see cref="FirecloudException.IsOutcomeUnknown"/>.</exception>
    /// <exception cref="OperationCanceledException">The call was cancelled before the command was sent.</exception>
    public async Task<AdminReply> ExecuteCommandAsync(
        string node,
        object command,
        TimeSpan timeout,
        CancellationToken stop = default
    )
    {
        // Send a read-only request first to detect a dead node or a missing permission. If the command itself timed out, neither
        // failure could be distinguished from a lost response.
        await RequestAsync(node, ActorNames.Master, new ConfigurationRequest(), timeout, stop).ConfigureAwait(false);
        var changesState = command is not (MemberRequest { IsDryRun: true } or CellRequest { IsDryRun: true });
        object response;
        try
        {
            response = await RequestAsync(node, ActorNames.Master, command, timeout, stop).ConfigureAwait(false);
        }
        catch (Exception e) when (changesState && e is FirecloudException or OperationCanceledException)
        {
            throw new FirecloudOutcomeUnknownException(
                $"The command was sent to {node}, but no response arrived. The command may have taken effect. Run 'firecloud status' to check."
            );
        }
        var unexpected = $"{node} sent an unexpected response. Check that the node runs a compatible version.";
        return response switch
        {
            AdminReply { IsUnknown: true } unknown => throw new FirecloudOutcomeUnknownException(unknown.Message),
            AdminReply reply => reply,
            _ when changesState => throw new FirecloudOutcomeUnknownException(unexpected),
            _ => throw new FirecloudRefusedException(unexpected),
        };
    }

    /// <summary>Sends a request to an actor on a node and returns the decoded response.</summary>
    /// <exception cref="FirecloudException">The node did not respond in time, or its response cannot be decoded.</exception>
    public async Task<object> RequestAsync(
        string node,
        string actor,
        object message,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        var (address, membership) = await ResolveAsync(node, message, timeout, cancellationToken).ConfigureAwait(false);
        var system = await connection.SystemTask.ConfigureAwait(false);
        var codec = Codec.AnyCluster;
        List<Task<object?>> responses = [];
        if (ShouldForward(message, address, membership))
            Ask(membership.Nodes[0], ActorNames.Clients, new ForwardRequest(address, codec.Encode(message)));
        // Try the member directly, in case it is reachable. Only a status request may be both forwarded and sent directly.
        if (!membership.Unverified.Contains(address) && (responses.Count == 0 || message is StatusRequest))
            Ask(address, actor, message);
        try
        {
            var needsSecret = options.Secret is not null && actor == ActorNames.Master;
            return await Task.WhenAny(responses).Unwrap().ConfigureAwait(false)
                ?? throw new FirecloudRefusedException(
                    DescribeTimeout(node, timeout) + (needsSecret ? " Admin commands require the members' secret." : "")
                );
        }
        catch (MalformedBytesException e)
        {
            throw new FirecloudRefusedException(
                $"The response of {node} cannot be decoded. Check that the node runs a compatible version. {e.Message}",
                e
            );
        }

        void Ask(string target, string name, object request)
        {
            var receiver = RemoteActors.Resolve(system, options.NodeSystemName, target, $"user/{ActorNames.Node}/{name}");
            responses.Add(RemoteActors.AskAsync(receiver, codec.Encode(request), codec.Decode, timeout, cancellationToken));
        }
    }

    /// <summary>Returns whether the link to a member is up, and a task that completes when the link's state changes.</summary>
    /// <param name="node">The member's own address (host:port). The client must already be connected to the cluster.</param>
    public (bool IsUp, Task Changed) GetLink(string node)
    {
#pragma warning disable RS0030 // The actor system has started, because the client has connected.
        var system = (ExtendedActorSystem)connection.SystemTask.Result;
#pragma warning restore RS0030
        var member = ClientSystem.ParseAddresses([node])[0];
        var address = new Address($"akka.{UdpTransport.Scheme}", options.NodeSystemName, member.Host, member.Port);
        var peers = PeerDirectory.For(system);
        var changed = peers.WhenReachabilityChanges(address);
        return (peers.IsReachable(address) || address == system.Provider.DefaultAddress, changed);
    }

    /// <summary>
    /// Sends a watch request to a member, and resends it whenever the request or its response may have been lost. Retries
    /// continue at increasing intervals, because the member may detect a restored link later than the client does.
    /// </summary>
    /// <param name="node">The member's own address (host:port).</param>
    /// <param name="request">The request.</param>
    /// <param name="isLongPoll">True if a slow response is normal, so the request is resent only after a link failure.</param>
    /// <param name="timeout">The time to wait for a response, measured from the first request.</param>
    /// <param name="stop">A token that cancels the request.</param>
    /// <exception cref="FirecloudException">The node did not respond in time, or its response cannot be decoded.</exception>
    public async Task<object> WatchAsync(
        string node,
        WatchRequest request,
        bool isLongPoll,
        TimeSpan timeout,
        CancellationToken stop = default
    )
    {
        using var ended = CancellationTokenSource.CreateLinkedTokenSource(stop);
        List<Task<object>> responses = [];
        var delay = isLongPoll ? Timeout.InfiniteTimeSpan : 2 * FirstRepeatDelay;
        while (true)
        {
            var (isUp, changed) = GetLink(node);
            if (isUp || responses.Count == 0)
                responses.Add(RequestAsync(node, ActorNames.Clients, request, timeout, ended.Token));
            await SharedSignals.WaitAsync(Task.WhenAny(responses), changed, delay);
            if (responses.Find(each => each.IsCompleted) is { } response)
            {
                responses.Remove(response);
                responses.ForEach(other => other.Abandon());
                await ended.CancelAsync().ConfigureAwait(false);
                return await response.ConfigureAwait(false);
            }
            // The node may have restarted with a version that does not support the extra wait.
            request = request with { ExtraWaitMs = 0 };
            delay = changed.IsCompleted ? FirstRepeatDelay : 2 * delay;
        }
    }

    /// <summary>Returns a node's own address (host:port), given an address that may be an alias or a forwarded port.</summary>
    /// <exception cref="FirecloudException">The node did not respond in time.</exception>
    public async Task<string> ResolveAsync(string node, TimeSpan timeout, CancellationToken cancellationToken) =>
        (await ResolveAsync(node, new StatusRequest(), timeout, cancellationToken).ConfigureAwait(false)).Address;

    // Waits until the node's own address is verified as part of the client's cluster, or another member can forward the message.
    private async Task<(string Address, Membership Membership)> ResolveAsync(
        string node,
        object message,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        var address = ClientSystem.ParseAddresses([node])[0];
        var reason = "";
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        deadline.CancelAfter(timeout);
        try
        {
            var system = await connection.SystemTask.WaitAsync(deadline.Token).ConfigureAwait(false);
            while (true)
            {
                var name = await FindOwnAddressAsync(system, address, deadline.Token).ConfigureAwait(false);
                var membership = connection.Membership;
                // With port forwarding, send only status requests until the client has determined which cluster it belongs to.
                var isClusterUnknown = PeerDirectory.For(system).HasForwardedPeers && membership.Limits is null;
                if (name is not null && (!isClusterUnknown || message is StatusRequest))
                {
                    if (!membership.Unverified.Contains(name) || ShouldForward(message, name, membership))
                        return (name, membership);
                    reason = " The request was not sent, because no node of the client's cluster has responded at that address.";
                }
                await Task.Delay(DiscoveryRetryDelay, deadline.Token).ConfigureAwait(false);
            }
        }
        catch (OperationCanceledException e) when (deadline.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            throw new FirecloudRefusedException(DescribeTimeout(node, timeout) + reason, e);
        }
    }

    // Resolves an alias or forwarded port to the node's own address, or returns null if that is not possible yet.
    private async Task<string?> FindOwnAddressAsync(ActorSystem system, Member address, CancellationToken cancellationToken)
    {
        if (connection.Membership.IsMember(address.ToString()))
            return address.ToString();
        // With port forwarding, probe only seeds. Any other address may belong to a member that is not yet known.
        if (PeerDirectory.For(system).HasForwardedPeers && !connection.Seeds.Any(address.HasSameAddress))
            return null;
        var found = await SeedNodes.DiscoverAsync(system, address).WaitAsync(cancellationToken).ConfigureAwait(false);
        // Leave the client's worker thread, which must not run the caller's code.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        return found?.ToString();
    }

    private static bool ShouldForward(object message, string node, Membership membership) =>
        message is StatusRequest or SnapshotRequest && membership.Unreachable.Contains(node);

    private static string DescribeTimeout(string node, TimeSpan timeout) =>
        $"{node} did not respond within {timeout.TotalMilliseconds:0} ms.";
}
