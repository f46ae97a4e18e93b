using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.MultiNode.LateWrites;

/// <summary>
/// Tests that a write that has reached only the isolated master does not undo what its client has done or seen at another node.
/// All <see cref="LateWriteCases"/> share one cluster and one partition.
/// </summary>
[Trait("Category", "Extended")]
public sealed class LateWriteTests : IAsyncLifetime
{
    private const int Master = 0;
    private const int Other = 2;

    // The master must accept all interrupted writes before it notices the partition.
    private const string Settings = """
        akka.remote.firecloud-udp.advanced { suspect-after = 1 s, unreachable-after = 1 s }
        firecloud.resp.listen = "127.0.0.1:0"
        firecloud.request-timeout = 3 s
        firecloud.shards = 16
        firecloud.advanced.anti-entropy-interval = 50 ms
        """;

    private static readonly int[] Majority = [1, 2, 3];
    private static readonly FirecloudClientOptions Options = new() { OperationTimeout = TimeSpan.FromSeconds(3) };
    private static readonly IReadOnlyList<LateWriteCase> Cases = LateWriteCases.All;

    private readonly Dictionary<int, FirecloudClient> _clients = [];
    private InProcessCluster _cluster = null!;

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartAsync(settings: Settings, onDisk: true);
        foreach (var node in _cluster.RunningNodes)
            await ServeAsync(node);
        await UntilServedAsync(Master);
        // An uncached key or commit slot needs a Prepare, so its write would not even reach the master's replica.
        await RunAsync(Master, each => each.Write);
        await RunAsync(Master, _ => "DEL @ @2");
        await RunAsync(Master, each => each.Given);
        await _cluster.UntilReplicasAgreeAsync();
    }

    public Task DisposeAsync() => _cluster.DisposeAsync().AsTask();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Completed_write_settles_an_unknown_write_even_if_it_changes_nothing(bool hasSecondFailure)
    {
        await InterruptWritesAsync();
        AssertResults([.. Cases.Select(each => each.Settle.Result)], await RunAsync(Other, each => each.Settle.Step));
        // Without this member, every quorum includes the master's replica.
        if (hasSecondFailure)
            await _cluster.CrashAsync(3);
        await AssertFinalAsync([.. Cases.Select(each => each.Read.Result)]);
    }

    [Fact]
    public async Task Read_of_the_old_state_stays_right_when_the_master_returns_and_restarts()
    {
        var oldState = await RunAsync(Master, each => each.Read.Step);
        await InterruptWritesAsync();
        AssertResults(oldState, await RunAsync(Other, each => each.Read.Step));
        await AssertFinalAsync(oldState);
    }

    private static void AssertResults(string[] expected, string[] actual)
    {
        var wrong = Enumerable.Range(0, Cases.Count).Where(i => actual[i] != expected[i]).ToList();
        Assert.True(wrong is [], string.Join('\n', wrong.Select(i => $"{Cases[i].Key}: {actual[i]} instead of {expected[i]}")));
    }

    private async Task InterruptWritesAsync()
    {
        var results = await RunAsync(Master, each => each.Write, () => _cluster.PartitionAsync([Master], Majority));
        // A slow machine may start some writes so late that they are refused.
        var interrupted = results.Count(result => result.Contains(Step.Unknown, StringComparison.Ordinal));
        Assert.True(interrupted > Cases.Count / 2, string.Join('\n', results));
        await UntilServedAsync(Other);
    }

    private async Task AssertFinalAsync(string[] expected)
    {
        await _cluster.PartitionAsync([Master], [.. Majority.Where(_cluster.IsUp)], heal: true);
        await UntilServedAsync(Master);
        await _cluster.UntilReplicasAgreeAsync();
        var keys = await ListKeysAsync();
        if (!_cluster.IsUp(3))
            await RestartAsync(3);
        // The owner's cache can hide what the replicas store.
        await _cluster.CrashAsync(Master);
        await RestartAsync(Master);
        await UntilServedAsync(Other);
        AssertResults(expected, await RunAsync(Other, each => each.Read.Step));
        Assert.Equal(keys.Read, keys.InBackup);
        Assert.Equal($":{keys.Read.Length}", keys.Count);
    }

    private async Task<(string[] Read, string[] InBackup, string Count)> ListKeysAsync()
    {
        await using var redis = await _cluster.ConnectAsync(Other);
        var read = new List<string>();
        foreach (var key in Cases.SelectMany(each => (string[])[each.Key, $"{each.Key}2"]))
        {
            if (await redis.ExecuteAsync("EXISTS", key) == ":1")
                read.Add(key);
        }
        var count = await redis.ExecuteAsync("DBSIZE");
        using var directory = new WorkDirectory();
        await using var client = await FirecloudClient.ConnectAsync(_cluster.GetEndpoint(Other));
        using var backup = new BackupReader((await FirecloudBackup.BackupAsync(client, directory.Path)).File);
        var saved = backup.ReadRecords().Select(record => Encoding.UTF8.GetString(record.Key)).Distinct();
        return ([.. read.Order(StringComparer.Ordinal)], [.. saved], count);
    }

    // Runs one step of every case concurrently, each on a new connection that is closed afterwards.
    private async Task<string[]> RunAsync(int node, Func<LateWriteCase, Step> select, Func<Task>? onConnected = null)
    {
        var connections = await Task.WhenAll(Cases.Select(_ => _cluster.ConnectAsync(node)));
        await (onConnected?.Invoke() ?? Task.CompletedTask);
        return await Task.WhenAll(
            Cases.Select(
                async (each, i) =>
                {
                    await using var redis = connections[i];
                    return await select(each).RunAsync(new NodeClients(redis, _clients[node]), each.Key);
                }
            )
        );
    }

    // A write makes a node take over the shards, which a read may not need.
    private Task UntilServedAsync(int node) =>
        Polling.UntilAsync(async () => (await _clients[node].DeleteAsync("probe").AsResult()).IsDone);

    private async Task RestartAsync(int node)
    {
        _cluster.StartNode(node);
        await ServeAsync(node);
        foreach (var running in _cluster.RunningNodes)
            await _cluster.UntilAsync(running, Settling.AllVote);
    }

    // An embedded client cannot retry at another node, so the partition interrupts its writes too. It closes with its node.
    private async Task ServeAsync(int node)
    {
        await _cluster.StartRespServerAsync(node);
        _clients[node] = FirecloudClient.For(_cluster.System(node), Options);
    }
}
