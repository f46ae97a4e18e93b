// InProcessCluster.cs - several nodes in one process: an ActorSystem each, over the real UDP transport, on ports that the system
// picked. A crash closes the socket without a word, as a killed process would.
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;
using Firecloud.Transport;
using Firecloud.Transport.Timing;
using Xunit;

namespace Firecloud.Testing;

/// <summary>Nodes of one cluster in this process.</summary>
internal sealed partial class InProcessCluster : IAsyncDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    private readonly string _host;
    private readonly string _settings;
    private readonly string? _folder;
    private bool _ownsFolder;
    private TimeProvider _time = TimeProvider.System;
    private readonly ActorSystem?[] _systems;

    private InProcessCluster(int[] votes, string settings, string? folder, string host, int spares)
    {
        Count = votes.Length;
        (_host, _folder) = (host, folder);
        var onDisk = folder is not null;
        Ports = FreePorts.Udp(votes.Length + spares);
        _systems = new ActorSystem?[votes.Length + spares];
        _settings = $$"""
            firecloud {
              members = [{{string.Join(", ", Ports.Take(Count).Select(p => $"\"{host}:{p}\""))}}]
              votes = [{{string.Join(", ", votes)}}]
              storage {
                kind = {{(onDisk ? "disk" : "memory")}}
                data-dir = "{{_folder}}/node-{node}/store"
                block-cache = 4 MiB
                write-buffer = 4 MiB
              }
            }
            akka.loglevel = ERROR
            akka.coordinated-shutdown {
              run-by-clr-shutdown-hook = off
              run-by-actor-system-terminate = off
              terminate-actor-system = off
            }
            {{settings}}
            """;
    }

    /// <summary>Of the members that there are from the beginning, then of the spares.</summary>
    public int[] Ports { get; }

    /// <summary>How many members there are from the beginning.</summary>
    public int Count { get; }

    /// <param name="votes">The votes of each member.</param>
    /// <param name="settings">Additional HOCON settings.</param>
    /// <param name="onDisk">Whether the nodes store their records in a temporary directory.</param>
    /// <param name="folder">The parent of the data directories node-0, node-1 and so on. It is not deleted.</param>
    /// <param name="host">The host name in the members' addresses.</param>
    /// <param name="spares">The number of spare nodes that may become members.</param>
    /// <param name="time">The clock of all nodes, or null for the system clock.</param>
    public static async Task<InProcessCluster> StartAsync(
        int[]? votes = null,
        string settings = "",
        bool onDisk = false,
        string? folder = null,
        string host = "127.0.0.1",
        int spares = 0,
        TimeProvider? time = null
    )
    {
        if (onDisk)
            folder = Directory.CreateTempSubdirectory("firecloud-").FullName;
        var cluster = new InProcessCluster(votes ?? [2, 1, 1, 1], settings, folder, host, spares) { _ownsFolder = onDisk };
        cluster._time = time ?? TimeProvider.System;
        try
        {
            for (var i = 0; i < cluster.Count; i++)
                cluster.StartNode(i);
            for (var i = 0; i < cluster.Count; i++)
                await cluster.UntilAsync(i, s => s.Members.All(m => m is { Reachable: true, Voting: true }));
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    public FirecloudNode Node(int node) => FirecloudNode.Find(System(node))!;

    public ActorSystem System(int node) => _systems[node] ?? throw new InvalidOperationException($"Node {node} is down.");

    public bool IsUp(int node) => _systems[node] is not null;

    public IEnumerable<int> Up => Enumerable.Range(0, _systems.Length).Where(IsUp);

    /// <summary>Where a node keeps its records.</summary>
    public string FolderOf(int node) => Path.Combine(_folder!, $"node-{node}", "store");

    /// <summary>The disk of a node that is down is replaced by an empty one.</summary>
    public void Wipe(int node) => Directory.Delete(FolderOf(node), recursive: true);

    /// <param name="node">Which one.</param>
    /// <param name="changed">Settings that go before those of the cluster.</param>
    public FirecloudNode StartNode(int node, string changed = "")
    {
        var config = ConfigurationFactory.ParseString(_settings + $"\nfirecloud.node = {node}\n{changed}\n");
        var system = AkkaOverUdp.CreateSystem("firecloud", FirecloudNode.SystemConfig(config));
        ((SleepingScheduler)system.Scheduler).Time = _time;
        _systems[node] = system;
        return FirecloudNode.Start(system);
    }

    /// <summary>host:port of a node.</summary>
    public string NameOf(int node) => $"{_host}:{Ports[node]}";

    /// <summary>Starts a spare as an operator would: with the settings of the others, but for its own place.</summary>
    /// <param name="node">The spare.</param>
    /// <param name="place">Which it is to have.</param>
    /// <param name="folderOf">The node that is at the spare's address from now on; null for a new machine.</param>
    public FirecloudNode StartSpare(int node, int place, int? folderOf = null)
    {
        var members = Enumerable.Range(0, Math.Max(Count, place + 1)).Select(i => NameOf(i == place ? node : i)).ToArray();
        // Who has a folder has the settings of before.
        var votes = folderOf is null ? $"firecloud.votes = [{string.Join(", ", Enumerable.Repeat(1, members.Length))}]" : "";
        var folder = _folder is null ? "" : $"firecloud.storage.data-dir = \"{FolderOf(folderOf ?? node)}\"";
        return StartNode(
            node,
            $"""
            firecloud.node = {place}
            firecloud.members = [{string.Join(", ", members.Select(m => $"\"{m}\""))}]
            {votes}
            {folder}
            """
        );
    }

    /// <summary>As kill -9: nobody is told.</summary>
    public async Task CrashAsync(int node)
    {
        var system = System(node);
        _systems[node] = null;
        await StopServersAsync(node);
        await UdpTransport.Manage(system, new Crash());
        await system.Terminate();
    }

    /// <summary>Cuts, or heals, every link between the two sides, in both directions.</summary>
    public async Task CutAsync(int[] left, int[] right, bool heal = false)
    {
        foreach (var (a, b) in left.SelectMany(l => right.Select(r => (l, r))))
        {
            await FaultAsync(a, b, heal ? null : LinkFault.Cut);
            await FaultAsync(b, a, heal ? null : LinkFault.Cut);
        }
    }

    public Task FaultAsync(int at, int peer, LinkFault? fault) =>
        UdpTransport.Manage(System(at), new SetLinkFault(AddressOf(peer), fault));

    /// <summary>
    /// Waits for a state of a node; with <paramref name="left"/>, what is left to do, for as long as it becomes less.
    /// </summary>
    public async Task UntilAsync(int node, Func<NodeStatus, bool> condition, Func<NodeStatus, long>? left = null)
    {
        var start = DateTime.UtcNow;
        var end = start + Patience;
        var atLast = end + 4 * Patience; // whatever becomes less
        var least = long.MaxValue;
        NodeStatus? last = null;
        while (DateTime.UtcNow < end && DateTime.UtcNow < atLast)
        {
            last = await Node(node).StatusAsync(Patience);
            if (condition(last))
                return;
            if (left is not null && left(last) < least)
                (least, end) = (left(last), DateTime.UtcNow + Patience);
            await Polling.DelayAsync(DateTime.UtcNow - start);
        }
        Assert.Fail($"Node {node} did not get there: {Encoding.UTF8.GetString(last!.ToJson())}");
    }

    /// <summary>Waits until every live node sees that these, and only these, are reachable.</summary>
    public async Task UntilSeenAsync(params int[] down)
    {
        foreach (var node in Up.ToArray())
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

    /// <summary>Submits a membership command to a node and waits until the node has installed the committed command.</summary>
    public async Task BeginMemberChangeAsync(int node, MemberRequest command)
    {
        var before = await Node(node).StatusAsync(Patience);
        var deadline = DateTime.UtcNow + Patience;
        // A node refuses a command while it suspects a member that the change needs, which can happen on a busy machine.
        while (await Node(node).OrderAsync(command, Patience) is { Done: false, IsUnknown: false } refusal)
        {
            Assert.True(DateTime.UtcNow < deadline, refusal.Message);
            await Task.Delay(50);
        }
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
        await Task.WhenAll(Up.ToArray().Select(CrashAsync));
        // A node that is removed from the cluster sets the exit code of the process, which is the test host here.
        Environment.ExitCode = 0;
        if (_ownsFolder)
            Directory.Delete(_folder!, recursive: true);
    }

    private Address AddressOf(int node) => new("akka.udp", "firecloud", _host, Ports[node]);
}
