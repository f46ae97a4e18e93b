using System.Collections.Concurrent;
using System.Globalization;
using System.Net.Sockets;
using Firecloud.Client;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Network;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Restarts nodes with SIGTERM in the zones profile, while clients of all nodes contend for a few keys.</summary>
[Collection("Exclusive"), Trait("Category", "Soak")]
public sealed class PlannedRestartTests(ITestOutputHelper output)
{
    private const int Nodes = 4;
    private const int Rounds = 10;

    private readonly ConcurrentQueue<string> _errors = new();
    private readonly ConcurrentDictionary<string, long> _acknowledged = new();
    private volatile int _stoppedNode = -1;
    private volatile bool _isDone;

    [ConditionalFact(Needs.NetworkNamespaces, Needs.TunDevice, Needs.Gcc)]
    public async Task Rolling_restarts_and_a_master_move_fail_no_command_and_lose_no_job()
    {
        await using var network = await LabNetwork.CreateAsync(Nodes, DeploymentProfile.Zones);
        await using var cluster = await ProcessCluster.StartAsync(FirecloudStore.CreateOptions(network, Nodes, settings: null));
        var library = cluster.Client;
        var clients = Task.WhenAll([.. StartRedisClients(network), .. StartLibraryClients(library)]);
        try
        {
            for (var step = 0; step < Rounds * Nodes && _errors.IsEmpty; step++)
                await RestartAsync(cluster, step % Nodes);
            var move = new Protocol.Messages.MemberRequest(
                Protocol.Messages.MembershipCommand.MoveMaster,
                cluster.Addresses[2],
                ""
            );
            await library.Nodes.ExecuteCommandAsync(cluster.Addresses[1], move, TimeSpan.FromSeconds(10));
            await cluster.UntilAsync(2, status => status.Members[2].Master && status.Change is null);
            await UntilProgressAsync();
        }
        finally
        {
            _isDone = true;
            await clients;
        }

        output.WriteLine(string.Join(", ", _acknowledged));
        Assert.True(_errors.IsEmpty, string.Join('\n', _errors.Take(20)));
        await using var reader = await RespClient.ConnectAsync(network.Address(0), FirecloudStore.RespPort);
        Assert.Equal(_acknowledged["counter"], await ReadAsync("GET", "counter"));
        Assert.Equal(_acknowledged["hash"], await ReadAsync("HGET", "hash", "field"));
        Assert.Equal(_acknowledged["pair"], await ReadAsync("GET", "left"));
        Assert.Equal(_acknowledged["pair"], await ReadAsync("GET", "right"));
        Assert.Equal(_acknowledged["pushed"] - _acknowledged["popped"], await ReadAsync("LLEN", "jobs"));

        async Task<long> ReadAsync(params string[] command)
        {
            var reply = await reader.ExecuteAsync(command, CancellationToken.None);
            return command[0] == "LLEN" ? reply.Number : long.Parse(reply.Text, CultureInfo.InvariantCulture);
        }
    }

    private async Task RestartAsync(ProcessCluster cluster, int node)
    {
        await UntilProgressAsync();
        _stoppedNode = node;
        var (exitCode, elapsed) = await cluster.Node(node).TerminateAsync();
        output.WriteLine($"Node {node} stopped in {elapsed.TotalMilliseconds:0} ms.");
        Assert.Equal(0, exitCode);
        cluster.Start(node);
        await cluster.UntilAsync((node + 1) % Nodes, Settling.AllVote);
        await cluster.UntilAsync(node, status => status.Serving && (node != 0 || status.Counters["shardsOwned"] > 0));
    }

    private Task UntilProgressAsync()
    {
        var target = _acknowledged.GetValueOrDefault("counter") + 300;
        return Polling.UntilAsync(() => _acknowledged.GetValueOrDefault("counter") >= target, "The clients made no progress.");
    }

    private IEnumerable<Task> StartRedisClients(LabNetwork network)
    {
        (string Name, string Commands, int Clients)[] workloads =
        [
            ("counter", "INCR counter", 4),
            ("hash", "HINCRBY hash field 1", 2),
            ("pair", "MULTI,INCR left,INCR right,EXEC", 1),
            ("pushed", "LPUSH jobs job", 1),
            ("popped", "BRPOP jobs 1", 1),
        ];
        return workloads.SelectMany(workload =>
            Enumerable
                .Range(0, Nodes * workload.Clients)
                .Select(client => RunRedisClientAsync(network, client % Nodes, workload.Name, workload.Commands.Split(',')))
        );
    }

    // A stopping node closes its connections only between commands, so a command without a response must have had no effect.
    private async Task RunRedisClientAsync(LabNetwork network, int node, string name, string[] commands)
    {
        while (!_isDone)
        {
            var mayBeDisconnected = _stoppedNode == node;
            try
            {
                await using var client = await RespClient.ConnectAsync(network.Address(node), FirecloudStore.RespPort);
                while (!_isDone)
                {
                    var reply = await ExecuteAsync(client, commands);
                    if (reply.IsError)
                        throw new IOException(reply.Text);
                    if (!reply.IsNull)
                        Acknowledge(name);
                    mayBeDisconnected = false;
                    await Task.Delay(GetPause(name));
                }
            }
            catch (Exception e) when (e is IOException or SocketException)
            {
                var isExpected =
                    (mayBeDisconnected || _stoppedNode == node) && !e.Message.StartsWith("UNKNOWN", StringComparison.Ordinal);
                if (!isExpected)
                    _errors.Enqueue($"{name} at node {node} while node {_stoppedNode} restarted: {e.Message}");
                await Task.Delay(100);
            }
        }
    }

    private static async Task<RespReply> ExecuteAsync(RespClient client, string[] commands)
    {
        var reply = await client.ExecuteAsync(commands[0].Split(' '), CancellationToken.None);
        return reply.IsError || commands.Length == 1 ? reply : await ExecuteAsync(client, commands[1..]);
    }

    private IEnumerable<Task> StartLibraryClients(FirecloudClient library)
    {
        (string Name, Func<Task> RunAsync)[] workloads =
        [
            ("counter", () => library.IncrementAsync("counter", 1, default, CancellationToken.None)),
            ("hash", () => library.HashIncrementAsync("hash", "field", CancellationToken.None)),
            ("batch", () => library.PutManyAsync([new("first", "a"), new("second", "b")])),
            ("lock", async () => await (await library.LockAsync("lock", CancellationToken.None)).DisposeAsync()),
        ];
        return workloads.Concat(workloads).Select(workload => RunLibraryClientAsync(workload.Name, workload.RunAsync));
    }

    private async Task RunLibraryClientAsync(string name, Func<Task> runAsync)
    {
        for (; !_isDone; await Task.Delay(GetPause(name)))
        {
            try
            {
                await runAsync();
                Acknowledge(name);
            }
            catch (FirecloudException e)
            {
                _errors.Enqueue($".NET {name} while node {_stoppedNode} restarted: {e.Message}");
            }
        }
    }

    // The pauses leave processor time for the node that starts.
    private static TimeSpan GetPause(string name) => TimeSpan.FromMilliseconds(name is "counter" or "hash" ? 50 : 400);

    private void Acknowledge(string name) => _acknowledged.AddOrUpdate(name, 1, (_, count) => count + 1);
}
