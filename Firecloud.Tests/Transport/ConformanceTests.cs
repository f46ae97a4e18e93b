// Tests the behaviour that Akka.Remote requires of a transport, using real sockets and real actor systems.
using System.Diagnostics;
using Akka.Actor;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport;

public class ConformanceTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Transport_delivers_messages_between_two_actor_systems_in_order()
    {
        await using var a = UdpSystem.Start();
        await using var b = UdpSystem.Start();
        for (var i = 0; i < 5_000; i++)
            a.SelectActor(b, "recorder").Tell(i);
        await Polling.UntilAsync(() => b.Received.Count >= 5_000, "5,000 messages");
        Assert.Equal(Enumerable.Range(0, 5_000).Cast<object>(), b.Received);
        var peer = await a.GetPeerStatistics(b);
        Assert.True(peer.Reachable);
        output.WriteLine($"{peer}");
    }

    [Fact]
    public Task Transport_delivers_bursts_of_small_and_large_messages_without_loss() => MeasureAsync(percent: 5);

    [Fact]
    [Trait("Category", "Soak")]
    public Task Transport_delivers_long_bursts_of_small_and_large_messages_without_loss() => MeasureAsync(percent: 100);

    private async Task MeasureAsync(int percent)
    {
        await using var a = UdpSystem.Start();
        await using var b = UdpSystem.Start();
        var echo = await a.SelectActor(b, "echo").ResolveOne(UdpSystem.Timeout);
        for (var i = 0; i < 5 * percent; i++)
            await echo.Ask<string>("x");
        var times = new List<double>();
        for (var i = 0; i < 10 * percent; i++)
        {
            var start = Stopwatch.GetTimestamp();
            await echo.Ask<string>("x");
            times.Add(Stopwatch.GetElapsedTime(start).TotalMicroseconds);
        }
        times.Sort();
        output.WriteLine($"ask: p50 {times[times.Count / 2]:0} us, p99 {times[times.Count * 99 / 100]:0} us");
        var recorder = await a.SelectActor(b, "recorder").ResolveOne(UdpSystem.Timeout);
        foreach (var (size, fullCount) in new[] { (64, 50_000), (1_024, 20_000), (16_384, 4_000), (262_144, 200) })
        {
            var count = fullCount * percent / 100;
            b.Received.Clear();
            var body = new byte[size];
            var watch = Stopwatch.StartNew();
            for (var i = 0; i < count; i++)
                recorder.Tell(body);
            await Polling.UntilAsync(
                () => b.Received.Count >= count,
                () => $"{b.Received.Count} of {count} messages of {size} B; {a.GetPeerStatistics(b).Result}"
            );
            Assert.Equal(count, b.Received.Count);
            output.WriteLine(
                $"{size} B: {count / watch.Elapsed.TotalSeconds:0} msg/s, {count * (double)size / watch.Elapsed.TotalSeconds / 1e6:0} MB/s"
            );
        }
        output.WriteLine($"{await a.GetPeerStatistics(b)}");
    }
}
