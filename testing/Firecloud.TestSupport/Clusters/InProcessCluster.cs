// Runs several nodes in one process, each with its own ActorSystem, over the real UDP transport on free loopback ports. A
// simulated crash closes the socket without notifying the peers, as a killed process would.
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Common.Settings;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.TestSupport.Clusters;

/// <summary>A cluster whose nodes all run in the test process.</summary>
internal sealed partial class InProcessCluster : IAsyncDisposable
{
    private static readonly TimeSpan DefaultTimeout = Polling.Timeout;

    private readonly string _host;
    private string _settings;
    private readonly string? _directory;
    private bool _ownsDirectory;
    private Func<int, TimeProvider> _getClock = _ => TimeProvider.System;
    private readonly ActorSystem?[] _systems;

    private InProcessCluster(int[] votes, string settings, string? directory, string host, int spares)
    {
        Count = votes.Length;
        (_host, _directory) = (host, directory);
        var onDisk = directory is not null;
        Ports = FreePorts.Udp(votes.Length + spares);
        _systems = new ActorSystem?[votes.Length + spares];
        _settings = $$"""
            firecloud {
              members = [{{string.Join(", ", Ports.Take(Count).Select(p => $"\"{host}:{p}\""))}}]
              votes = [{{string.Join(", ", votes)}}]
              advanced.control.enabled = off
              advanced.storage.write-buffer = 4 MiB
              storage {
                kind = {{(onDisk ? "disk" : "memory")}}
                data-dir = {{Hocon.Quote(_directory + "/node-{node}/store")}}
                block-cache = 4 MiB
              }
            }
            # A slow test machine must not decide whether a client gets a refusal or is disconnected.
            firecloud.advanced.resp.outage-grace = 1 h
            akka.loglevel = ERROR
            akka.coordinated-shutdown {
              run-by-clr-shutdown-hook = off
              run-by-actor-system-terminate = off
              terminate-actor-system = off
            }
            {{TestSecrets.AddIfMissing(settings)}}
            """;
    }

    /// <summary>Gets the UDP ports of the initial members, followed by those of the spare nodes.</summary>
    public int[] Ports { get; }

    /// <summary>Gets the number of initial members.</summary>
    public int Count { get; }

    /// <summary>Gets a value indicating whether the nodes store their records on disk.</summary>
    public bool IsOnDisk => _directory is not null;

    /// <param name="votes">The votes of each member.</param>
    /// <param name="settings">Additional HOCON settings.</param>
    /// <param name="onDisk">Whether the nodes store their records in a temporary directory.</param>
    /// <param name="directory">
    /// The parent of the data directories node-0, node-1 and so on. The caller is responsible for deleting it.
    /// </param>
    /// <param name="host">The host name in the members' addresses.</param>
    /// <param name="spares">The number of spare nodes that may become members.</param>
    /// <param name="time">The clock of all nodes, or null for the system clock.</param>
    /// <param name="getClock">A function that returns the clock of each node, or null to use <paramref name="time"/>.</param>
    public static async Task<InProcessCluster> StartAsync(
        int[]? votes = null,
        string settings = "",
        bool onDisk = false,
        string? directory = null,
        string host = "127.0.0.1",
        int spares = 0,
        TimeProvider? time = null,
        Func<int, TimeProvider>? getClock = null
    )
    {
        if (onDisk)
            directory = Directory.CreateTempSubdirectory("firecloud-").FullName;
        var cluster = new InProcessCluster(votes ?? [2, 1, 1, 1], settings, directory, host, spares) { _ownsDirectory = onDisk };
        cluster._getClock = getClock ?? (_ => time ?? TimeProvider.System);
        try
        {
            for (var i = 0; i < cluster.Count; i++)
                cluster.StartNode(i);
            for (var i = 0; i < cluster.Count; i++)
                await cluster.UntilAsync(i, Settling.AllVote);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Creates a cluster of four nodes that store their records below a directory, and starts none of them.</summary>
    public static InProcessCluster CreateStopped(string directory, string settings) =>
        new([2, 1, 1, 1], settings, directory, "127.0.0.1", spares: 0);

    public FirecloudNode Node(int node) => FirecloudNode.Find(System(node))!;

    public ActorSystem System(int node) => _systems[node] ?? throw new InvalidOperationException($"Node {node} is down.");

    public bool IsUp(int node) => _systems[node] is not null;

    public IEnumerable<int> RunningNodes => Enumerable.Range(0, _systems.Length).Where(IsUp);

    /// <summary>Returns the data directory of a node.</summary>
    public string GetDataDirectory(int node) => Path.Combine(_directory!, $"node-{node}", "store");

    /// <summary>Deletes the data directory of a stopped node, which simulates a disk replacement.</summary>
    public void Wipe(int node) => Directory.Delete(GetDataDirectory(node), recursive: true);

    /// <param name="node">The index of the node to start.</param>
    /// <param name="overrides">HOCON settings that override the cluster's settings for this node.</param>
    public FirecloudNode StartNode(int node, string overrides = "")
    {
        var config = ConfigurationFactory.ParseString(_settings + $"\nfirecloud.node = {node}\n{overrides}\n");
        if (Environment.GetEnvironmentVariable("FIRECLOUD_TEST_FAST_PATH") is { } fastPath)
            config = config.WithFallback($"akka.remote.firecloud-udp.advanced.fast-path = {fastPath}");
        var system = AkkaOverUdp.CreateSystem("firecloud", FirecloudNode.SystemConfig(config));
        ((SleepingScheduler)system.Scheduler).Time = _getClock(node);
        _systems[node] = system;
        return FirecloudNode.Start(system);
    }

    /// <summary>Sets <c>firecloud.cluster-id</c> on the running nodes and on those that start later.</summary>
    public void DeclareClusterId(ulong id)
    {
        _settings += $"\nfirecloud.cluster-id = \"{id:x}\"";
        foreach (var node in RunningNodes)
            Node(node).PrepareClusterId(id)();
    }

    /// <summary>Returns the address of a node as <c>host:port</c>.</summary>
    public string GetEndpoint(int node) => $"{_host}:{Ports[node]}";

    /// <summary>
    /// Starts a spare node. The spare uses the cluster's settings, except that its own address is placed at the given position in
    /// the member list.
    /// </summary>
    /// <param name="node">The index of the spare node.</param>
    /// <param name="slot">The position in the member list that the spare node will occupy.</param>
    /// <param name="dataDirectoryOf">
    /// The index of the node whose data directory the spare reuses, or null to start with an empty directory.
    /// </param>
    public FirecloudNode StartSpare(int node, int slot, int? dataDirectoryOf = null)
    {
        var members = Enumerable.Range(0, Math.Max(Count, slot + 1)).Select(i => GetEndpoint(i == slot ? node : i)).ToArray();
        // Configure one vote per member, unless the node reuses another node's data directory and so keeps the original votes.
        var votes = dataDirectoryOf is null
            ? $"firecloud.votes = [{string.Join(", ", Enumerable.Repeat(1, members.Length))}]"
            : "";
        var directory = _directory is null
            ? ""
            : $"firecloud.storage.data-dir = {Hocon.Quote(GetDataDirectory(dataDirectoryOf ?? node))}";
        return StartNode(
            node,
            $"""
            firecloud.node = {slot}
            firecloud.members = [{string.Join(", ", members.Select(m => $"\"{m}\""))}]
            {votes}
            {directory}
            """
        );
    }

    /// <summary>Stops a node without notifying its peers, like <c>kill -9</c>.</summary>
    public async Task CrashAsync(int node)
    {
        var system = System(node);
        _systems[node] = null;
        await StopServersAsync(node);
        await UdpTransport.Manage(system, new Crash());
        await system.Terminate();
    }

    /// <summary>Partitions two groups of nodes from each other in both directions, or heals that partition.</summary>
    public async Task PartitionAsync(int[] left, int[] right, bool heal = false)
    {
        foreach (var (a, b) in left.SelectMany(l => right.Select(r => (l, r))))
        {
            await SetLinkFaultAsync(a, b, heal ? null : LinkFault.Partition);
            await SetLinkFaultAsync(b, a, heal ? null : LinkFault.Partition);
        }
    }

    public Task SetLinkFaultAsync(int node, int peer, LinkFault? fault) =>
        UdpTransport.Manage(System(node), new SetLinkFault(AddressOf(peer), fault));

    /// <summary>
    /// Waits until a node's status meets a condition. The timeout restarts whenever the value returned by the optional
    /// <paramref name="remainingWork"/> function decreases.
    /// </summary>
    public async Task UntilAsync(int node, Func<NodeStatus, bool> condition, Func<NodeStatus, long>? remainingWork = null)
    {
        var start = DateTime.UtcNow;
        var deadline = start + DefaultTimeout;
        // Bound the total wait, even if the node keeps making progress.
        var hardDeadline = deadline + 4 * DefaultTimeout;
        var minRemaining = long.MaxValue;
        NodeStatus? last = null;
        while (DateTime.UtcNow < deadline && DateTime.UtcNow < hardDeadline)
        {
            last = await Node(node).StatusAsync(DefaultTimeout);
            if (condition(last))
                return;
            if (remainingWork is not null && remainingWork(last) < minRemaining)
                (minRemaining, deadline) = (remainingWork(last), DateTime.UtcNow + DefaultTimeout);
            await Polling.DelayAsync(DateTime.UtcNow - start);
        }
        Assert.Fail($"Node {node} did not reach the expected state: {Encoding.UTF8.GetString(last!.ToJson())}");
    }

    /// <summary>Waits until every running node reports the given nodes as unreachable.</summary>
    public async Task UntilUnreachableAsync(params int[] down)
    {
        foreach (var node in RunningNodes.ToArray())
        {
            await UntilAsync(node, s => down.All(d => d == node || !s.Members[d].Reachable));
        }
    }

    /// <summary>Submits a membership command to a node and waits until the node reports that the change is complete.</summary>
    public async Task ChangeMembersAsync(int node, MemberRequest command)
    {
        await BeginMemberChangeAsync(node, command);
        await UntilAsync(node, s => s.Change is null && s.Members.All(m => m.Voting || !m.Reachable));
    }

    /// <summary>
    /// Submits a membership command to a node and waits until the node reports a new configuration. The change may still be in
    /// progress on return.
    /// </summary>
    public async Task BeginMemberChangeAsync(int node, MemberRequest command)
    {
        var before = await Node(node).StatusAsync(DefaultTimeout);
        AdminReply? reply = null;
        // Retry if the command is refused. On a busy machine, the node may briefly suspect that a required member is down.
        await Polling.UntilAsync(
            async () =>
            {
                reply = await Node(node).ExecuteMembershipCommandAsync(command, DefaultTimeout);
                return reply.Done || reply.IsUnknown;
            },
            () => reply!.Message
        );
        await UntilAsync(node, s => (s.Epoch, s.Revision) != (before.Epoch, before.Revision));
    }

    public Task<OperationResult> PutAsync(int node, string key, string value, int timeoutMs = 5000) =>
        RunAsync(node, key, Operation.Put(Encoding.UTF8.GetBytes(value)), timeoutMs);

    public Task<OperationResult> GetAsync(int node, string key, int timeoutMs = 5000) =>
        RunAsync(node, key, Operation.Get, timeoutMs);

    public Task<OperationResult> RunAsync(int node, string key, Operation operation, int timeoutMs = 5000)
    {
        var call = new PendingCall(new Key(key), operation, timeoutMs);
        Node(node).Submit(call);
        return call.Task;
    }

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(RunningNodes.ToArray().Select(CrashAsync));
        // Reset the exit code of the test host. An in-process node sets it when the node is removed from the cluster.
        Environment.ExitCode = 0;
        if (_ownsDirectory)
            Directory.Delete(_directory!, recursive: true);
    }

    private Address AddressOf(int node) => new("akka.udp", "firecloud", _host, Ports[node]);
}
