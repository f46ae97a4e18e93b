// Tests expiration and read-modify-write updates on real nodes (see expiration in docs/internals/protocol.md).
using System.Text;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cluster;

public sealed class ExpiryTests
{
    [Theory, InlineData(false), InlineData(true)]
    public async Task Values_expire_on_time_whether_or_not_they_are_read(bool onDisk)
    {
        var clock = new ManualWallClock();
        await using var cluster = await InProcessCluster.StartAsync(
            settings: "firecloud.advanced { coordinator.tombstone-purge-delay = 0 ms, health.max-clock-skew = 0 }",
            onDisk: onDisk,
            time: clock
        );
        var expiresAt = clock.NowMs + 60_000;
        var put = Operation.Put("v"u8.ToArray()) with { ExpiresAt = expiresAt };
        for (var i = 0; i < 20; i++)
            Assert.Equal(ResultKind.Done, (await cluster.RunAsync(i % 4, $"unread {i}", put)).Kind);
        Assert.Equal(ResultKind.Done, (await cluster.RunAsync(0, "read", put)).Kind);

        clock.NowMs = expiresAt - 1;
        for (var node = 0; node < 4; node++)
            Assert.Equal((ResultKind.Done, true, expiresAt), await ReadAsync(node));

        clock.NowMs = expiresAt;
        for (var node = 0; node < 4; node++)
            Assert.Equal((ResultKind.Done, false, 0), await ReadAsync(node));

        clock.NowMs = expiresAt + RefreshScanner.GraceMs;
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => s.Counters["storedKeys"] == 0);

        async Task<(ResultKind Kind, bool Exists, long ExpiresAt)> ReadAsync(int node)
        {
            var result = await cluster.RunAsync(node, "read", Operation.Get with { ReturnsExpiry = true });
            return (result.Kind, result.Value is not null, result.ExpiresAt);
        }
    }

    [Fact]
    public async Task Values_expire_by_the_clocks_of_most_members()
    {
        SteppingClock[] clocks = [new(), new(), new(), new()];
        await using var cluster = await InProcessCluster.StartAsync(getClock: node => clocks[node]);
        var put = Operation.Put("v"u8.ToArray()) with { ExpiresAt = 3_600_000, ExpiresFromNow = true };
        await cluster.RunAsync(0, "before", put);

        clocks[0].Error = TimeSpan.FromDays(1);
        Assert.NotNull((await cluster.RunAsync(0, "before", Operation.Get)).Value);
        await cluster.RunAsync(0, "after", put);
        await cluster.UntilAsync(1, status => status.Members[0] is { HealthProblem: "clock skew", Demoted: false });
        foreach (var key in (string[])["before", "after"])
        {
            var read = await cluster.RunAsync(0, key, Operation.Get with { ReturnsExpiry = true });
            Assert.InRange(read.ExpiresAt - DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(), 3_000_000, 3_610_000);
        }

        Array.ForEach(clocks, clock => clock.Error = TimeSpan.FromDays(1));
        await cluster.UntilAsync(0, status => Math.Abs(status.Health.ClockSkewMs) < 60_000);
        Assert.Null((await cluster.RunAsync(0, "before", Operation.Get)).Value);
    }

    [Fact]
    public async Task Stream_ID_is_not_in_the_future_while_the_members_disagree_about_the_time()
    {
        SteppingClock[] clocks = [new() { Error = TimeSpan.FromDays(1) }, new()];
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1, 1], getClock: node => clocks[node]);
        for (var node = 0; node < clocks.Length; node++)
        {
            await cluster.UntilAsync(node, status => Math.Abs(status.Health.ClockSkewMs) > 3_600_000);
            await using var client = await cluster.ConnectAsync(node);
            var response = await client.ExecuteAsync("XADD", "s", "*", "f", "v");
            Assert.True(StreamId.TryParse(Encoding.ASCII.GetBytes(response.Trim('"')), out var id), response);
            Assert.InRange((long)id.TimeMs - DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(), -3_600_000, 3_600_000);
        }
    }

    [Fact]
    public async Task Concurrent_updates_through_all_nodes_are_each_applied_exactly_once()
    {
        await using var cluster = await InProcessCluster.StartAsync(settings: "firecloud.limits.value = 400 B");
        var append = Operation.FromUpdate(new Update { Change = UpdateChange.Append }, "x"u8.ToArray());
        var appended = await Task.WhenAll(Enumerable.Range(0, 400).Select(i => cluster.RunAsync(i % 4, "text", append)));
        Assert.Equal(Enumerable.Range(1, 400).Select(i => (long)i), appended.Select(r => r.Number).Order());
        Assert.Equal(Outcome.TooLarge, (await cluster.RunAsync(1, "text", append)).Outcome);
        var add = Operation.FromUpdate(new Update { Change = UpdateChange.AddDecimal, ReturnsNew = true }, "0.1"u8.ToArray());
        var sums = await Task.WhenAll(Enumerable.Range(0, 40).Select(i => cluster.RunAsync(i % 4, "sum", add)));
        Assert.Contains("4", sums.Select(r => Encoding.ASCII.GetString(r.Value!)));
        var invalid = await cluster.RunAsync(0, "text", Operation.FromUpdate(new Update { Change = UpdateChange.Set }));
        Assert.Equal((ResultKind.Refused, RefusalCode.BadRequest), (invalid.Kind, invalid.Reason));
    }

    private sealed class SteppingClock : TimeProvider
    {
        public TimeSpan Error { get; set; }

        public override DateTimeOffset GetUtcNow() => System.GetUtcNow() + Error;
    }
}
