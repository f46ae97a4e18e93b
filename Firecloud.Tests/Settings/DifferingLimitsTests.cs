using Akka.Actor;
using Firecloud.Client;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Settings;

/// <summary>Tests rolling restarts that change the size limits or the cache settings.</summary>
[Trait("Category", "Extended")]
public sealed class DifferingLimitsTests
{
    private const string Low = "firecloud.limits { key = 10 B, value = 1 MiB, transaction = 2 MiB }\n";
    private const string High = "firecloud.limits { key = 20 B, value = 5 MiB, transaction = 12 MiB }\n";
    private const string Timeout = "firecloud.request-timeout = 60 s\n";

    private static readonly SizeLimits LowLimits = new(10, 1 << 20);
    private static readonly SizeLimits HighLimits = new(20, 5 << 20) { MaxCommitBytes = 12 << 20 };
    private static readonly string LargeValue = new('v', 5 << 20);

    private static readonly string[] LargeCommit =
    [
        "MSET",
        .. "abcde".SelectMany(key => new[] { $"{key}", new string(key, 1 << 20) }),
    ];

    [Fact]
    public async Task Raised_limits_apply_only_after_every_member_has_them()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", Low + Timeout, [1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)]);

        await RestartAsync(cluster, 0, High, LowLimits);
        await cluster.StartRespServerAsync(0);
        await using var redis = await cluster.ConnectAsync();
        await AssertLowLimitsAsync();
        Assert.Equal(1 << 20, (await client.GetLimitsAsync()).MaxValueBytes);
        Assert.Equal(12 << 20, (await cluster.Node(0).StatusAsync(TimeSpan.FromSeconds(60))).MaxTransactionBytes);

        await RestartAsync(cluster, 1, High, LowLimits);
        await cluster.CrashAsync(2);
        await cluster.UntilUnreachableAsync(2);
        await AssertLowLimitsAsync();

        await StartAsync(cluster, 2, High, HighLimits);
        Assert.Equal("+OK", await redis.ExecuteAsync(LargeCommit));
        Assert.Equal("+OK", await redis.ExecuteAsync("SET", "a longer key", LargeValue));
        await Polling.UntilAsync(async () => (await client.GetLimitsAsync()).MaxValueBytes == 5 << 20, "the client's limits");

        async Task AssertLowLimitsAsync()
        {
            const string Remedy = ".*raise the limit on every node";
            Assert.Matches($"^-ERR .* is 2097152 .firecloud.limits.transaction{Remedy}", await redis.ExecuteAsync(LargeCommit));
            Assert.Matches(
                $"^-ERR .* is 1048576 .firecloud.limits.value{Remedy}",
                await redis.ExecuteAsync("SET", "k", LargeValue)
            );
            Assert.Matches($"^-ERR .* is 10 .firecloud.limits.key{Remedy}", await redis.ExecuteAsync("SET", "a longer key", "v"));
            Assert.Equal("+OK", await redis.ExecuteAsync("SET", "k", new string('v', 1 << 20)));
            Assert.Matches("^-ERR .* 1048576 bytes .firecloud.limits.value", await redis.ExecuteAsync("APPEND", "k", "v"));
        }
    }

    [Fact]
    public async Task Existing_value_is_still_replicated_and_readable_after_the_size_limit_is_lowered()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], High + Timeout);
        Assert.Equal(ResultKind.Done, (await cluster.PutAsync(0, "k", LargeValue, 60_000)).Kind);

        // Restart every node. The stores are in memory, so each restarted node must copy the value from the others.
        for (var node = 0; node < cluster.Count; node++)
        {
            await RestartAsync(cluster, node, Low, LowLimits);
            foreach (var gateway in cluster.RunningNodes)
            {
                Assert.Equal(LargeValue.Length, (await cluster.GetAsync(gateway, "k", 60_000)).Value?.Length);
                Assert.Equal(RefusalCode.BadRequest, (await cluster.PutAsync(gateway, "k", LargeValue, 60_000)).Reason);
            }
        }
    }

    [Fact]
    public async Task Client_receives_changed_size_limits_without_reconnecting()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Low);
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)]);
        Assert.Equal(10, (await client.GetLimitsAsync()).MaxKeyBytes);

        var epoch = cluster.Node(0).Configuration.Epoch;
        var view = new MembershipViewChanged([0], [], [0], NodeState.Voting, 0, [], 0, [], null, epoch) { Limits = HighLimits };
        cluster.System(0).ActorSelection("/user/firecloud/master").Tell(view, ActorRefs.NoSender);

        await Polling.UntilAsync(async () => (await client.GetLimitsAsync()).MaxKeyBytes == 20, "the client's limits");
    }

    [Fact]
    public async Task Nodes_report_the_same_cache_checksum_only_if_their_cache_settings_are_equivalent()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], Low + """firecloud.storage.caches = ["a*", 3]""");
        await RestartAsync(cluster, 1, """firecloud.storage.caches = [3, "a*"]""", LowLimits);
        await RestartAsync(cluster, 2, """firecloud.storage.caches = ["a*"]""", LowLimits);

        var statuses = await Task.WhenAll(
            cluster.RunningNodes.Select(n => cluster.Node(n).StatusAsync(TimeSpan.FromSeconds(60)))
        );

        Assert.Equal(statuses[0].CachesChecksum, statuses[1].CachesChecksum);
        Assert.NotEqual(statuses[0].CachesChecksum, statuses[2].CachesChecksum);
    }

    private static async Task RestartAsync(InProcessCluster cluster, int node, string settings, SizeLimits expected)
    {
        await cluster.CrashAsync(node);
        await StartAsync(cluster, node, settings, expected);
    }

    private static async Task StartAsync(InProcessCluster cluster, int node, string settings, SizeLimits expected)
    {
        cluster.StartNode(node, settings);
        foreach (var member in cluster.RunningNodes)
            await cluster.UntilAsync(member, status => Settling.AllVote(status) && cluster.Node(member).Limits == expected);
    }
}
