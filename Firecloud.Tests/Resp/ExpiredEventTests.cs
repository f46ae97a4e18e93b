using Firecloud.Tests.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests which subscribers receive keyspace events, and that each expiration causes one.</summary>
public sealed class ExpiredEventTests
{
    private const int Keys = 30;

    [Theory]
    [InlineData("SET # 2 NX", 0)]
    [InlineData("SET # 2", 0)]
    [InlineData("SET # 2", 1)]
    [InlineData("INCR #", 1)]
    [InlineData("MSET # 2 #-other 2", 0)]
    public async Task Key_that_is_written_right_after_its_expiration_causes_the_event_expired(string write, int cachedKeys)
    {
        var clock = new ManualWallClock();
        // The cluster time would run ahead of the stopped clock, and a key that is written then would never expire.
        var settings = $"firecloud.advanced {{ coordinator.max-cached-keys = {cachedKeys}, health.max-clock-skew = 0 }}";
        await using var cluster = await InProcessCluster.StartWithRespAsync("", settings, [1, 1, 1], clock);
        await using RespTestClient writer = await cluster.ConnectAsync(),
            subscriber = await cluster.ConnectAsync(2);
        string[] keys = [.. Enumerable.Range(0, Keys).Select(i => $"k{i}")];
        await writer.ExecuteAsync("SET", "renewed", "1", "PX", "100");
        foreach (var key in keys)
            await writer.ExecuteAsync("SET", key, "1", "PX", "100");
        await subscriber.ExecuteAsync("SUBSCRIBE", "__keyevent@0__:expired", "__keyspace@0__:end");
        await subscriber.ReadAsync();
        await writer.ExecuteAsync("SET", "renewed", "1", "PX", "100000");

        // The replicas report an expired value only after a second, so the writes find the values still stored.
        clock.NowMs += 200;
        foreach (var key in keys)
            await writer.ExecuteAsync(write.Replace("#", key, StringComparison.Ordinal).Split(' '));

        var events = new List<string?>();
        while (events.Count < Keys)
            events.Add(await subscriber.ReadAsync());
        Assert.Equal(keys.Select(key => $"[\"message\", \"__keyevent@0__:expired\", \"{key}\"]").Order(), events.Order());
        await writer.ExecuteAsync("SET", "end", "1");
        Assert.Equal("[\"message\", \"__keyspace@0__:end\", \"set\"]", await subscriber.ReadAsync());
    }

    [Theory]
    [InlineData("*", "", false)]
    [InlineData("*:events", "", false)]
    [InlineData("_*", "", false)]
    [InlineData("*", "KEA;", false)]
    [InlineData("*", "KEA", true)]
    [InlineData("__key*__:*", "", true)]
    [InlineData("*keyspace*", "", true)]
    public async Task Pattern_receives_keyspace_events_only_if_it_names_them_or_they_were_enabled(
        string pattern,
        string classes,
        bool receivesEvents
    )
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await using RespTestClient writer = await cluster.ConnectAsync(),
            subscriber = await cluster.ConnectAsync();
        foreach (var value in classes.Split(';'))
            Assert.Equal("+OK", await writer.ExecuteAsync("CONFIG", "SET", "notify-keyspace-events", value));
        await subscriber.ExecuteAsync("PSUBSCRIBE", pattern);
        await subscriber.ExecuteAsync("PSUBSCRIBE", "__keyevent@0__:del");

        await writer.ExecuteAsync("SET", "order:events", "1");
        if (receivesEvents)
        {
            Assert.Equal(
                $"[\"pmessage\", \"{pattern}\", \"__keyspace@0__:order:events\", \"set\"]",
                await subscriber.ReadAsync()
            );
            return;
        }
        await writer.ExecuteAsync("DEL", "order:events");
        Assert.StartsWith("[\"pmessage\", \"__keyevent@0__:del\"", await subscriber.ReadAsync(), StringComparison.Ordinal);
    }
}
