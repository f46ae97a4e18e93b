using System.Diagnostics;
using System.Net.Sockets;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Microsoft.Extensions.Logging.Abstractions;

namespace Firecloud.Testing;

/// <summary>
/// A Firecloud cluster that runs inside a test. The nodes keep their data in memory, listen on free loopback ports and write no
/// logs. Clusters are independent of each other, so tests can run in parallel.
/// </summary>
/// <remarks>Await each asynchronous method of this class before calling the next one. The client is thread-safe.</remarks>
/// <example>
/// <code>
/// await using var cluster = await FirecloudTestCluster.StartAsync();
/// await cluster.Client.PutAsync("greeting", "hello");
/// </code>
/// </example>
public sealed class FirecloudTestCluster : IAsyncDisposable
{
    private static readonly TimeSpan SettleTimeout = TimeSpan.FromMinutes(1);

    private readonly InjectedFailures _failures = new();
    private readonly TestNode[] _nodes;
    private bool _isDisposed;

    private FirecloudTestCluster(int nodeCount)
    {
        string[] members = [.. PortAllocator.Allocate(nodeCount, SocketType.Dgram).Select(port => $"127.0.0.1:{port}")];
        _nodes = [.. members.Select((_, i) => new TestNode(i, members, Clock, new NodeTestHooks(_failures, members.Length)))];
        ConnectionString = $"{string.Join(',', members)},quorumGrace=0s";
    }

    /// <summary>Gets a client that is connected to the cluster. The cluster disposes the client.</summary>
    public FirecloudClient Client { get; private set; } = null!;

    /// <summary>
    /// Gets the connection string for other clients on this machine, such as the client of the application under test. The string
    /// sets <see cref="FirecloudClientOptions.QuorumGrace"/> to zero, so that a lost quorum is reported immediately.
    /// </summary>
    public string ConnectionString { get; }

    /// <summary>Gets the clock against which the cluster measures expirations and lock leases.</summary>
    public FirecloudTestClock Clock { get; } = new();

    /// <summary>Starts a cluster and waits until it serves requests.</summary>
    /// <param name="nodeCount">The number of nodes, from 1 to 8. Each node has one vote.</param>
    /// <param name="cancellationToken">A token that cancels the start.</param>
    /// <returns>The cluster. Dispose it to stop the nodes and discard their data.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The number of nodes is out of range.</exception>
    /// <exception cref="TimeoutException">The nodes did not form a cluster within one minute.</exception>
    /// <exception cref="OperationCanceledException">The start was cancelled.</exception>
    public static async Task<FirecloudTestCluster> StartAsync(int nodeCount = 1, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(nodeCount, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(nodeCount, Votes.MaxMembers);
        cancellationToken.ThrowIfCancellationRequested();
        var cluster = new FirecloudTestCluster(nodeCount);
        try
        {
            await cluster.StartNodesAsync(cluster._nodes, cancellationToken).ConfigureAwait(false);
            var options = new FirecloudClientOptions
            {
                ConnectTimeout = SettleTimeout,
                LoggerFactory = NullLoggerFactory.Instance,
            };
            cluster.Client = await FirecloudClient
                .ConnectAsync(cluster.ConnectionString, options, cancellationToken)
                .ConfigureAwait(false);
            cluster.Client.Time = cluster.Clock;
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>
    /// Makes a node serve the Redis protocol without authentication. The listener stops and restarts with its node and keeps its
    /// address. The clock and the injected failures also apply to Redis clients.
    /// </summary>
    /// <param name="node">The zero-based index of the node.</param>
    /// <returns>The address as host:port, which is also a connection string for StackExchange.Redis.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The cluster has no node with this index.</exception>
    /// <exception cref="ObjectDisposedException">The cluster was disposed.</exception>
    public Task<string> StartRedisAsync(int node = 0) => Task.Run(GetNode(node).StartRedisAsync);

    /// <summary>
    /// Makes the nodes respond to reads and writes as if they had no quorum, until <see cref="HealAsync"/> is called. In every
    /// client, those operations throw <see cref="FirecloudRefusedException"/> with <see cref="RefusalReason.NoQuorum"/>.
    /// </summary>
    /// <remarks>Scans are also refused. The nodes remain connected to each other, so status requests still succeed.</remarks>
    public void LoseQuorum() => _failures.LoseQuorum();

    /// <summary>
    /// Makes the writes of every client throw <see cref="FirecloudOutcomeUnknownException"/>. Reads still succeed.
    /// </summary>
    /// <param name="applied">
    /// True if the cluster executes each write before the exception is thrown; false if the cluster never executes it.
    /// </param>
    /// <param name="count">
    /// The number of writes that fail, or null to fail all writes until <see cref="HealAsync"/> is called. Each key of a batch
    /// counts as one write, and so does each transaction that writes and each request that acquires, renews or releases a lock.
    /// </param>
    /// <exception cref="ArgumentOutOfRangeException">The count is zero or negative.</exception>
    /// <example><code>cluster.MakeWriteOutcomesUnknown(applied: true, count: 1);</code></example>
    public void MakeWriteOutcomesUnknown(bool applied, int? count = null)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(count ?? 1, 1, nameof(count));
        _failures.MakeWriteOutcomesUnknown(applied, count ?? long.MaxValue);
    }

    /// <summary>
    /// Stops a node, if it is running, and waits until the other nodes have detected the stop. The node keeps its data, as a node
    /// with a disk does. The cluster serves requests while more than half of its nodes are running.
    /// </summary>
    /// <param name="node">The zero-based index of the node.</param>
    /// <param name="cancellationToken">A token that cancels waiting for the other nodes.</param>
    /// <exception cref="ArgumentOutOfRangeException">The cluster has no node with this index.</exception>
    /// <exception cref="ObjectDisposedException">The cluster was disposed.</exception>
    /// <exception cref="TimeoutException">The other nodes did not detect the change within one minute.</exception>
    /// <exception cref="OperationCanceledException">The wait was cancelled.</exception>
    public async Task StopNodeAsync(int node, CancellationToken cancellationToken = default)
    {
        await GetNode(node).StopAsync().ConfigureAwait(false);
        await WaitUntilSettledAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Starts a stopped node with its previous address and data, and waits until the node has rejoined the cluster. A running
    /// node is stopped first.
    /// </summary>
    /// <inheritdoc cref="StopNodeAsync" path="/param|/exception"/>
    public async Task RestartNodeAsync(int node, CancellationToken cancellationToken = default)
    {
        await StopNodeAsync(node, cancellationToken).ConfigureAwait(false);
        await StartNodesAsync([_nodes[node]], cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Ends all injected failures, starts the stopped nodes and waits until they have rejoined the cluster.</summary>
    /// <param name="cancellationToken">A token that cancels waiting for the nodes.</param>
    /// <exception cref="ObjectDisposedException">The cluster was disposed.</exception>
    /// <exception cref="TimeoutException">The nodes did not rejoin within one minute.</exception>
    /// <exception cref="OperationCanceledException">The wait was cancelled.</exception>
    public async Task HealAsync(CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        _failures.Clear();
        await StartNodesAsync(_nodes.Where(node => !node.IsRunning), cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Disposes <see cref="Client"/>, stops all nodes and discards their data.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_isDisposed)
            return;
        _isDisposed = true;
        if (Client is not null)
            await Client.DisposeAsync().ConfigureAwait(false);
        await Task.WhenAll(_nodes.Select(node => node.StopAsync())).ConfigureAwait(false);
    }

    private TestNode GetNode(int node)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        ArgumentOutOfRangeException.ThrowIfNegative(node);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(node, _nodes.Length);
        return _nodes[node];
    }

    // Starting an actor system blocks, so the nodes start on the thread pool and not on the test framework's threads.
    private async Task StartNodesAsync(IEnumerable<TestNode> nodes, CancellationToken cancellationToken)
    {
        foreach (var node in nodes)
            await Task.Run(node.StartAsync, cancellationToken).ConfigureAwait(false);
        await WaitUntilSettledAsync(cancellationToken).ConfigureAwait(false);
        for (
            var waited = Stopwatch.StartNew();
            Client is { IsOpen: true, Nodes.IsOutage: true } && waited.Elapsed < SettleTimeout;

        )
            await Task.Delay(5, cancellationToken).ConfigureAwait(false);
    }

    // Waits until every running node reports exactly the running nodes as reachable and voting.
    private async Task WaitUntilSettledAsync(CancellationToken cancellationToken)
    {
        var waited = Stopwatch.StartNew();
        foreach (var node in _nodes.Where(node => node.IsRunning))
        {
            while (true)
            {
                var status = await node.StatusAsync(SettleTimeout).ConfigureAwait(false);
                if (status.Members.All(member => (member.Reachable && member.Voting) == _nodes[member.Node].IsRunning))
                    break;
                if (waited.Elapsed > SettleTimeout)
                {
                    throw new TimeoutException(
                        $"Node {status.Node} did not connect to exactly the running nodes within one minute. Check that the "
                            + $"machine is not overloaded and allows UDP on 127.0.0.1. {status.NotVotingReason}"
                    );
                }
                await Task.Delay(5, cancellationToken).ConfigureAwait(false);
            }
        }
    }
}
