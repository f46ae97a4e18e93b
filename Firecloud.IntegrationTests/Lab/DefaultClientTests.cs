using Firecloud.Protocol.Messages;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Runs one Redis library at a time with its default settings. See docs/guides/redis-clients.md.</summary>
[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Latency")]
public sealed class DefaultClientTests(ITestOutputHelper output)
{
    private const int Rounds = 5;
    private const int MaxPauseMs = 2000;
    private static readonly TimeSpan MaxOutage = TimeSpan.FromSeconds(30) * Polling.TimeFactor;

    public static TheoryData<string> Libraries =>
        ["StackExchange.Redis", "StackExchange.Redis 2.7", "ioredis", "node-redis", "redis-py", "redis-rb"];

    [ConditionalTheory(Needs.NetworkNamespaces, Needs.TunDevice, Needs.Gcc, Needs.Redis, Needs.Sidekiq, Needs.NpmPackages)]
    [MemberData(nameof(Libraries))]
    public async Task Rolling_restarts_and_a_master_move_repeat_no_write_and_lose_no_job(string library)
    {
        var operations = await RunAsync(library, isRedis: false, deployment => RestartAndMoveAsync(deployment.Cluster));
        var redis = await RunAsync(library, isRedis: true, deployment => deployment.FailOverRedisAsync());

        foreach (var counter in DefaultClient.Counters)
        {
            var values = GetValues(operations, counter);
            Assert.Equal(Enumerable.Range(1, values.Count).Select(value => (long)value), values);
        }
        var popped = GetValues(operations, "pop");
        var pushed = GetValues(operations, "push");
        var last = Math.Min(popped[^1], pushed[^1]);
        Assert.Equal(pushed.Where(job => job <= last), popped.Where(job => job <= last));
        LatencyAssert.Below(TimeSpan.FromMilliseconds(GetLongestPauseMs(operations)), MaxPauseMs, "The longest pause");
        Assert.InRange(operations.Count(each => each.Value is null), 0, redis.Count(each => each.Value is null));
    }

    // The times are reported instead of asserted, because they depend on the machine. A library without a default timeout
    // cannot notice a blackout.
    [ConditionalTheory(Needs.NetworkNamespaces, Needs.TunDevice, Needs.Gcc, Needs.Redis, Needs.Sidekiq, Needs.NpmPackages)]
    [MemberData(nameof(Libraries))]
    public async Task Library_recovers_when_its_node_is_killed_or_partitioned(string library)
    {
        Assert.NotNull(await MeasureOutageAsync(library, isRedis: false, "kill"));
        Assert.NotNull(await MeasureOutageAsync(library, isRedis: false, "partition"));
        await MeasureOutageAsync(library, isRedis: false, "blackout");
        await MeasureOutageAsync(library, isRedis: true, "kill");
        await MeasureOutageAsync(library, isRedis: true, "blackout");
    }

    internal static List<long> GetValues(ClientOperation[] operations, string worker) =>
        [.. operations.Where(each => each.Worker == worker && each.Value > 0).Select(each => each.Value!.Value)];

    internal static long GetLongestPauseMs(ClientOperation[] operations) =>
        operations
            .Where(each => each.Value is not null)
            .GroupBy(each => each.Worker, each => each.EndMs)
            .Max(ends => ends.Zip(ends.Skip(1), (previous, next) => next - previous).Max());

    private static async Task AssertRunsAsync(DefaultClient client) =>
        Assert.True(await client.MeasureRecoveryAsync(FailoverProbes.NowMs + 2000, MaxOutage) is not null, client.ToString());

    // Stops the next node as soon as the previous one is ready.
    private async Task RestartAndMoveAsync(ProcessCluster cluster)
    {
        for (var step = 0; step < Rounds * cluster.Count; step++)
        {
            var node = step % cluster.Count;
            var (exitCode, elapsed) = await cluster.Node(node).TerminateAsync();
            output.WriteLine($"{FailoverProbes.NowMs}: Node {node} stopped in {elapsed.TotalMilliseconds:0} ms.");
            Assert.Equal(0, exitCode);
            Assert.DoesNotContain("F221", cluster.Node(node).Log);
            cluster.Start(node);
            await cluster.UntilAsync(node, status => status.Serving && Settling.AllVote(status));
        }
        var move = new MemberRequest(MembershipCommand.MoveMaster, cluster.Addresses[3], "");
        await cluster.Client.Nodes.ExecuteCommandAsync(cluster.Addresses[1], move, TimeSpan.FromSeconds(10));
        await Polling.UntilAsync(
            () => cluster.Node(3).Log.Contains("is the primary"),
            "The new master did not become the primary."
        );
    }

    private async Task<ClientOperation[]> RunAsync(string library, bool isRedis, Func<SentinelDeployment, Task> maintain)
    {
        await using var deployment = await SentinelDeployment.StartAsync(isRedis);
        await using var client = await DefaultClient.StartAsync(library, deployment.Target);
        await AssertRunsAsync(client);
        await maintain(deployment);
        await AssertRunsAsync(client);
        var operations = client.ReadOperations();
        var errors = Array.FindAll(operations, each => each.Value is null);
        output.WriteLine(
            $"{library}, {(isRedis ? "Redis" : "Firecloud")}: {operations.Length} operations, {errors.Length} errors, "
                + $"longest pause {GetLongestPauseMs(operations)} ms"
        );
        foreach (var operation in errors.Take(6).Append(operations.MaxBy(each => each.EndMs - each.StartMs)))
            output.WriteLine($"{operation}");
        return operations;
    }

    private async Task<long?> MeasureOutageAsync(string library, bool isRedis, string fault)
    {
        await using var deployment = await SentinelDeployment.StartAsync(isRedis);
        await using var client = await DefaultClient.StartAsync(library, deployment.Target);
        await AssertRunsAsync(client);
        await deployment.InjectAsync(fault);
        var outageMs = await client.MeasureRecoveryAsync(FailoverProbes.NowMs, MaxOutage);
        output.WriteLine(
            $"{library}, {(isRedis ? "Redis" : "Firecloud")}, {fault}: {(outageMs is null ? "no recovery" : $"{outageMs} ms")}"
        );
        return outageMs;
    }
}
