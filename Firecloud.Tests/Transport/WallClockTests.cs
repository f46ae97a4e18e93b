// Tests the transport's timing guarantees on real sockets. These tests measure real time or starve the thread pool, so no other
// test may run at the same time.
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Remote.Transport;
using Firecloud.TestSupport.Clusters;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Settings;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport;

[Collection("Exclusive"), Trait("Category", "Latency")]
public sealed class WallClockTests(ITestOutputHelper output)
{
    private static readonly TimeSpan MaxResponseTime = TimeSpan.FromSeconds(3) * Polling.TimeFactor;

    [Fact]
    public async Task Transport_detects_a_peer_crash_within_600_ms()
    {
        await using var a = Start();
        var b = Start();
        var events = Subscribe(a);
        await a.AskUntilResponse(b);
        var watch = Stopwatch.StartNew();
        await b.Manage(new Crash());
        await Polling.UntilAsync(() => events.OfType<PeerUnreachable>().Any(), "PeerUnreachable", 2);
        output.WriteLine($"The crash was detected after {watch.ElapsedMilliseconds} ms");
        LatencyAssert.Below(watch.Elapsed, limitMs: 600, "Detecting the crash");
        await b.System.Terminate();
        await using var restarted = Start(b.Address.Port!.Value);
        var elapsed = await a.AskUntilResponse(restarted, MaxResponseTime);
        output.WriteLine($"The restarted peer responded after {elapsed.TotalMilliseconds:0} ms");
        await Polling.UntilAsync(() => events.Last() is PeerReachable, "PeerReachable", 2);
    }

    [Theory]
    [InlineData(1, 1)]
    [InlineData(1, 0)]
    [InlineData(0, 1)]
    public async Task Transport_recovers_within_400_ms_after_a_partition_heals(double dropIn, double dropOut)
    {
        await using var a = Start();
        await using var b = Start();
        var (fromA, fromB) = (Subscribe(a), Subscribe(b));
        await a.AskUntilResponse(b);
        await b.AskUntilResponse(a);
        var before = (await a.GetPeerStatistics(b)).Associations;
        await a.SetFault(b, new LinkFault { DropIn = dropIn, DropOut = dropOut });
        await Polling.UntilAsync(
            () => fromA.LastOrDefault() is PeerUnreachable && fromB.LastOrDefault() is PeerUnreachable,
            "both sides detect the partition",
            2
        );
        for (var i = 0; i < 100; i++)
            a.SelectActor(b, "recorder").Tell(i);
        await Polling.UntilAsync(() => a.GetPeerStatistics(b).Result.MessagesDropped >= 100, "messages are dropped", 2);
        // Keep the partition in place until the probe interval has backed off to its maximum of 100 ms.
        await Task.Delay(200);
        await a.SetFault(b, null);
        var watch = Stopwatch.StartNew();
        await Polling.UntilAsync(
            () => fromA.LastOrDefault() is PeerReachable && fromB.LastOrDefault() is PeerReachable,
            "both sides detect that the partition has healed",
            2
        );
        output.WriteLine($"The peers were reachable again after {watch.ElapsedMilliseconds} ms");
        LatencyAssert.Below(watch.Elapsed, limitMs: 400, "Recovering from the partition");
        await a.AskUntilResponse(b, MaxResponseTime);
        await b.AskUntilResponse(a, MaxResponseTime);
        Assert.Equal(before, (await a.GetPeerStatistics(b)).Associations);
        Assert.Empty(b.Received);
    }

    [Fact]
    public async Task Peer_stays_reachable_while_the_thread_pool_is_starved()
    {
        await using var a = Start();
        await using var b = Start();
        await a.AskUntilResponse(b);
        var (fromA, fromB) = (Subscribe(a), Subscribe(b));
        using var stop = new CancellationTokenSource();
        var busyTasks = Enumerable
            .Range(0, 4 * Environment.ProcessorCount)
            .Select(_ =>
                Task.Run(() =>
                {
                    while (!stop.IsCancellationRequested)
                        Thread.SpinWait(1_000);
                })
            )
            .ToArray();
        var done = new TaskCompletionSource();
        new Thread(() =>
        {
            // Starve the thread pool for one second, which is about three times the timeout for declaring a peer unreachable.
            stop.Token.WaitHandle.WaitOne(TimeSpan.FromSeconds(1));
            stop.Cancel();
            done.SetResult();
        }).Start();
        await done.Task;
        await Task.WhenAll(busyTasks);
        await a.AskUntilResponse(b, MaxResponseTime);
        Assert.Empty(fromA);
        Assert.Empty(fromB);
    }

    [Fact]
    public async Task Connecting_to_a_port_that_never_responds_fails_after_the_connect_timeout()
    {
        await using var host = Start();
        var transport = new UdpTransport(host.System, UdpTransport.DefaultConfig().GetConfig(UdpSettings.Section));
        await transport.Listen();
        using var silent = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var watch = Stopwatch.StartNew();
        var task = transport.Associate(new Address("udp", "test", "127.0.0.1", ((IPEndPoint)silent.Client.LocalEndPoint!).Port));
        var error = await Assert.ThrowsAsync<InvalidAssociationException>(() => task);
        watch.Stop();
        await transport.Shutdown();
        Assert.Contains("no response within", error.Message, StringComparison.Ordinal);
        Assert.True(watch.ElapsedMilliseconds >= 500, "Connecting failed before its timeout.");
        LatencyAssert.Below(watch.Elapsed, limitMs: 1500, "Connecting");
    }

    private static UdpSystem Start(int port = 0) => UdpSystem.Start(port, UdpSystem.FailureDetection);

    private static ConcurrentQueue<object> Subscribe(UdpSystem system) =>
        system.Subscribe(typeof(PeerReachable), typeof(PeerUnreachable));
}
