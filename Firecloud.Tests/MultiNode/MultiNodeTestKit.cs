using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Akka.TestKit;
using Akka.TestKit.Xunit2;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>
/// The base class of multi-node scenarios. Each node has its own ActorSystem and one <see cref="TestProbe"/>, and the nodes
/// communicate over the real UDP transport. A node's probe receives the node's events, sends requests and receives their results.
/// </summary>
/// <remarks>By default a cluster has four nodes. Node 0 is the master with two votes, and a quorum is three of five.</remarks>
/// <param name="output">The test output that receives the logs of all nodes.</param>
/// <param name="commonSettings">The HOCON settings that apply to all nodes and clients.</param>
public abstract class MultiNodeTestKit(ITestOutputHelper output, string commonSettings = "")
    : TestKit(TestKitConfig, output),
        IAsyncLifetime,
        INoImplicitSender
{
    /// <summary>A request timeout in milliseconds that is generous, because other tests may saturate the machine.</summary>
    protected const int TimeoutMs = 60_000;

    /// <summary>The request timeout in milliseconds for a node that has a quorum. It includes time for a failover.</summary>
    protected const int RequestTimeoutMs = 5000;

    private const int RemovedExitCode = 69;

    /// <summary>Settings that disable failure detection and failover for the duration of a test.</summary>
    protected const string NoFailover = """
        akka.remote.firecloud-udp.advanced { suspect-after = 60 s, unreachable-after = 60 s }
        firecloud { advanced.gateway.attempt-timeout = 60 s, advanced.gateway.quorum-grace = 10 s }
        firecloud.advanced.health.slow-margin = 0
        """;

    /// <summary>Settings that make replicas compare their Merkle trees often, so that they converge quickly.</summary>
    protected const string FastAntiEntropy = "firecloud.advanced.anti-entropy-interval = 50 ms";

    private const string TestKitConfig = """
        akka { loglevel = WARNING, test.startup-timeout = 60 s }
        akka.scheduler.implementation = "Firecloud.Common.Timing.SleepingScheduler, Firecloud.Common"
        """;

    /// <summary>The setting that makes nodes run the control plane, as they do in production.</summary>
    protected const string WithControlPlane = "firecloud.advanced.control.enabled = on";

    private const string NodeConfig = """
        akka { loglevel = INFO, loggers = [], stdout-loglevel = ERROR, test.startup-timeout = 60 s }
        firecloud.advanced.storage.reserve = 12 MiB
        """;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(25);

    private static readonly FirecloudClientOptions ClientOptions = new()
    {
        OperationTimeout = TimeSpan.FromMilliseconds(TimeoutMs),
        QuorumGrace = TimeSpan.FromMilliseconds(TimeoutMs),
    };

    private readonly Dictionary<int, TestProbe> _probes = [];
    private ActorSystem? _clientSystem;
    private InProcessCluster? _cluster;

    /// <summary>Gets the timeout of every wait.</summary>
    protected static TimeSpan Timeout => Polling.Timeout;

    /// <summary>Gets the indexes of the nodes that are running.</summary>
    protected int[] LiveNodes => [.. Cluster.RunningNodes];

    private protected InProcessCluster Cluster =>
        _cluster ?? throw new InvalidOperationException("Call StartClusterAsync first.");

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        if (_clientSystem is not null)
        {
            await UdpTransport.Manage(_clientSystem, new Crash());
            await _clientSystem.Terminate();
        }
        if (_cluster is not null)
            await _cluster.DisposeAsync();
    }

    /// <summary>Starts an <see cref="InProcessCluster"/> and waits until all members vote.</summary>
    protected async Task StartClusterAsync(string settings = "", bool onDisk = false, int spares = 0, int[]? votes = null)
    {
        _cluster = await InProcessCluster.StartAsync(
            votes,
            $"{NodeConfig}\n{commonSettings}\n{settings}",
            onDisk,
            spares: spares
        );
        foreach (var node in LiveNodes)
            AttachProbe(node);
        foreach (var node in LiveNodes)
            await Cluster.UntilAsync(node, _ => Cluster.Node(node).ControlPlane is null or { Status: not null });
    }

    /// <summary>
    /// Called when a node has created its control plane ActorSystem, before that system joins the Akka cluster. Calls can be
    /// concurrent.
    /// </summary>
    protected virtual void OnControlSystemCreated(ActorSystem system) { }

    /// <summary>Starts the given stopped nodes and attaches a new Akka test probe to each.</summary>
    protected void Start(params int[] nodes)
    {
        foreach (var node in nodes)
        {
            Cluster.StartNode(node);
            AttachProbe(node);
        }
    }

    /// <summary>
    /// Starts a spare node at the given index of the member list, optionally with the data directory of another node.
    /// </summary>
    protected void StartSpare(int node, int slot, int? dataDirectoryOf = null)
    {
        Cluster.StartSpare(node, slot, dataDirectoryOf);
        AttachProbe(node);
    }

    /// <summary>Stops nodes without notice to their peers, as if their processes were killed.</summary>
    protected Task CrashAsync(params int[] nodes) => Task.WhenAll(nodes.Select(Cluster.CrashAsync));

    /// <summary>Drops all datagrams between two groups of nodes.</summary>
    protected Task PartitionAsync(int[] left, int[] right) => Cluster.PartitionAsync(left, right);

    /// <summary>Restores the links between two groups of nodes.</summary>
    protected Task HealAsync(int[] left, int[] right) => Cluster.PartitionAsync(left, right, heal: true);

    /// <summary>Returns the probe in a node's current ActorSystem.</summary>
    protected TestProbe Probe(int node) => _probes[node];

    /// <summary>
    /// Waits for a node to publish a matching event. The method discards earlier events and then subscribes again, which
    /// makes the node publish its current state.
    /// </summary>
    protected async Task<T> AwaitEventAsync<T>(int node, Predicate<T> isMatch)
        where T : INodeEvent
    {
        var probe = Probe(node);
        while (probe.HasMessages)
            await probe.ReceiveOneAsync(Timeout);
        Cluster.Node(node).Subscribe(probe);
        return await probe.FishForMessageAsync(isMatch, Timeout, $"{typeof(T).Name} at node {node}");
    }

    /// <summary>Waits until a node is in the given state.</summary>
    protected Task AwaitStateAsync(int node, VotingState state) =>
        AwaitEventAsync<VotingStateChanged>(node, e => e.State == state);

    /// <summary>Waits until each of the nodes reports exactly the given number of reachable votes.</summary>
    protected async Task AwaitVotesAsync(int votes, params int[] nodes)
    {
        foreach (var node in nodes)
            await AwaitEventAsync<QuorumChanged>(node, e => e.VotesReachable == votes);
    }

    protected Task AwaitShutdownAfterRemovalAsync(int node) =>
        EventuallyAsync(() =>
            Assert.Equal(RemovedExitCode, CoordinatedShutdown.Get(Cluster.System(node)).ShutdownReason?.ExitCode)
        );

    /// <summary>Waits until every live node reports all members as reachable and voting.</summary>
    protected Task AwaitHealthyAsync() => AwaitVotesAsync(Cluster.Node(LiveNodes[0]).Configuration.Votes.Total, LiveNodes);

    /// <summary>
    /// Polls a node's status until it satisfies a condition. Use this method for state that has no event, such as counters and
    /// routes.
    /// </summary>
    private protected async Task<NodeStatus> AwaitStatusAsync(int node, Func<NodeStatus, bool> condition)
    {
        NodeStatus status = null!;
        await EventuallyAsync(async () =>
        {
            status = await Cluster.Node(node).StatusAsync(Timeout);
            if (!condition(status))
                Assert.Fail($"Node {node} did not reach the expected status: {Encoding.UTF8.GetString(status.ToJsonLine())}");
        });
        return status;
    }

    /// <summary>Waits until the status of every live node has satisfied a condition.</summary>
    private protected async Task AwaitAllStatusesAsync(Func<NodeStatus, bool> condition)
    {
        foreach (var node in LiveNodes)
            await AwaitStatusAsync(node, condition);
    }

    /// <summary>Repeats an assertion until it passes.</summary>
    protected Task EventuallyAsync(Func<Task> assertion) => AwaitAssertAsync(assertion, Timeout, PollInterval);

    /// <inheritdoc cref="EventuallyAsync(Func{Task})"/>
    protected Task EventuallyAsync(Action assertion) => AwaitAssertAsync(assertion, Timeout, PollInterval);

    /// <summary>
    /// Sends one request from a node's probe to the node and returns the result, whether or not the request succeeded.
    /// </summary>
    private protected async Task<OperationResult> SendAsync(
        int node,
        string key,
        Operation operation,
        int timeoutMs = RequestTimeoutMs
    )
    {
        var probe = Probe(node);
        NodeActor(node, "coordinator").Tell(new ProbeRequest(probe, new Key(key), operation, timeoutMs), probe);
        return await probe.FishForMessageAsync<OperationResult>(_ => true, 2 * Timeout, $"the result for {key} at node {node}");
    }

    /// <summary>Sends a request and asserts that it succeeds.</summary>
    private protected Task<OperationResult> ExpectDoneAsync(int node, string key, Operation operation) =>
        ExpectDoneAsync(() => SendAsync(node, key, operation));

    /// <summary>Writes a value and asserts that the write succeeds.</summary>
    protected Task PutAsync(int node, string key, string value) => ExpectDoneAsync(node, key, Put(value));

    /// <summary>Reads a key and asserts that it has the expected value, where null means that the key does not exist.</summary>
    protected async Task ExpectValueAsync(int node, string key, string? expected) =>
        Assert.Equal(expected, TextOf(await ExpectDoneAsync(node, key, Operation.Get)));

    /// <summary>Asserts that a write through each of the given nodes succeeds and is visible on all of them.</summary>
    protected async Task ExpectServingAsync(params int[] nodes)
    {
        foreach (var writer in nodes)
        {
            var (key, value) = ($"written-at-{writer}", Guid.NewGuid().ToString());
            await PutAsync(writer, key, value);
            foreach (var reader in nodes)
                await ExpectValueAsync(reader, key, value);
        }
    }

    /// <summary>
    /// Asserts that the given nodes promptly refuse reads and writes because they have no quorum. All operations use the key
    /// "refused".
    /// </summary>
    protected async Task ExpectRefusingAsync(int votesReachable, params int[] nodes)
    {
        await AwaitVotesAsync(votesReachable, nodes);
        Operation[] operations = [Put("v"), Operation.Get, Operation.Increment(1), Operation.CompareAndSet((byte[]?)null, [1])];
        foreach (var node in nodes)
        {
            foreach (var operation in operations)
                await ExpectRefusalAsync(node, operation, votesReachable);
        }
    }

    /// <summary>Writes the keys key-0, key-1 and so on concurrently, spread over the given nodes.</summary>
    protected Task PutKeysAsync(int count, params int[] nodes) => RunOnKeysAsync(count, nodes, i => Put($"value {i}"));

    /// <summary>Asserts that the given nodes return the values that <see cref="PutKeysAsync"/> wrote.</summary>
    protected async Task ExpectKeysAsync(int count, params int[] nodes)
    {
        var results = await RunOnKeysAsync(count, nodes, _ => Operation.Get);
        Assert.Equal(Enumerable.Range(0, count).Select(i => $"value {i}"), results.Select(TextOf));
    }

    /// <summary>Runs one operation on each of the keys key-0, key-1 and so on, and asserts that all succeed.</summary>
    private protected async Task<OperationResult[]> RunOnKeysAsync(int count, int[] nodes, Func<int, Operation> operation)
    {
        var results = new OperationResult[count];
        await Parallel.ForAsync(0, count, new ParallelOptions { MaxDegreeOfParallelism = 256 }, async (i, _) =>
            results[i] = await ExpectDoneAsync(() =>
                Cluster.RunAsync(nodes[i % nodes.Length], $"key-{i}", operation(i), TimeoutMs)
            )
        );
        return results;
    }

    /// <summary>Creates a client that connects to the given nodes over UDP. A test's clients share an ActorSystem.</summary>
    protected FirecloudClient RemoteClient(params int[] nodes)
    {
        _clientSystem ??= AkkaOverUdp.CreateSystem(
            "firecloud-client",
            ConfigurationFactory.ParseString(commonSettings).WithFallback(ClientSystem.BuildConfig(ClientOptions))
        );
        return FirecloudClient.For(_clientSystem, ClientOptions, [.. nodes.Select(Cluster.GetEndpoint)]);
    }

    /// <summary>Creates a client inside a node's ActorSystem.</summary>
    protected FirecloudClient LocalClient(int node) => FirecloudClient.For(Cluster.System(node), ClientOptions);

    /// <summary>Creates a put operation with a UTF-8 value.</summary>
    private protected static Operation Put(string value) => Operation.Put(Encoding.UTF8.GetBytes(value));

    /// <summary>Returns the value of a result as text, or null if there is no value.</summary>
    private protected static string? TextOf(OperationResult result) =>
        result.Value is { } value ? Encoding.UTF8.GetString(value) : null;

    /// <summary>Selects a node's top-level actor, or one of its children.</summary>
    protected ActorSelection NodeActor(int node, string child = "") =>
        Cluster.System(node).ActorSelection($"/user/{ActorNames.Node}/{child}".TrimEnd('/'));

    /// <summary>
    /// Creates a client workload that is throttled between bursts, so that it uses little CPU time while a test waits.
    /// </summary>
    private protected CheckedLoad CreateLoad(IReadOnlyList<FirecloudClient> clients, int keys = 40)
    {
        var seed = Random.Shared.Next();
        Output.WriteLine($"seed {seed}");
        return new CheckedLoad(clients, keys, seed) { ThinkTime = TimeSpan.FromMilliseconds(40) };
    }

    /// <summary>Creates a workload of eight remote clients that connect to the given nodes.</summary>
    private protected CheckedLoad CreateLoad(int[] nodes, int keys = 40) =>
        CreateLoad([.. Enumerable.Range(0, 8).Select(_ => RemoteClient(nodes))], keys);

    // Sends a request and asserts that it succeeds. NoQuorum refusals are retried, because a busy machine can make healthy
    // members appear unreachable. Retrying is safe because a refused request has no effect.
    private static async Task<OperationResult> ExpectDoneAsync(Func<Task<OperationResult>> send)
    {
        OperationResult result = default;
        await Polling.UntilAsync(
            async () => (result = await send()) is not { Kind: ResultKind.Refused, Reason: RefusalCode.NoQuorum },
            () => $"{result.Message}"
        );
        Assert.True(result.Kind == ResultKind.Done, $"{result.Kind}: {result.Message}");
        return result;
    }

    // Asserts that a request is refused before its timeout, with the expected number of reachable votes. The request is retried
    // if the number differs, because a busy machine can make a member appear unreachable.
    private Task ExpectRefusalAsync(int node, Operation operation, int votesReachable)
    {
        OperationResult result = default;
        return Polling.UntilAsync(IsRefusedAsync, () => $"{result.Message}");

        async Task<bool> IsRefusedAsync()
        {
            result = await SendAsync(node, "refused", operation, (int)Polling.LongTimeout.TotalMilliseconds);
            Assert.Equal((ResultKind.Refused, RefusalCode.NoQuorum, 3), (result.Kind, result.Reason, result.VotesNeeded));
            Assert.Contains($"{result.VotesReachable} of the 3 required votes", result.Message, StringComparison.Ordinal);
            return result.VotesReachable == votesReachable;
        }
    }

    private void AttachProbe(int node)
    {
        var system = Cluster.System(node);
        InitializeLogger(system, $"[node {node}] ");
        _probes[node] = CreateTestProbe(system);
        Cluster.Node(node).Subscribe(_probes[node]);
        Cluster.Node(node).StartControlPlane(OnControlSystemCreated);
    }

    /// <summary>A request whose result is sent to a probe.</summary>
    private sealed class ProbeRequest(IActorRef probe, Key key, Operation operation, int timeoutMs)
        : PendingRequest(key, operation, timeoutMs)
    {
        public override void Complete(in OperationResult result) => probe.Tell(result, ActorRefs.NoSender);
    }
}
