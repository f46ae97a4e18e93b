// Tests how a bulk transfer delays small messages between the same two nodes. All messages share one ordered stream, so a small
// message waits for all earlier data. Bulk senders must therefore limit their bytes in flight (see docs/internals/transport.md).
using System.Diagnostics;
using Akka.Actor;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport;

[Collection("Exclusive"), Trait("Category", "Latency")]
public class HeadOfLineBlockingTests(ITestOutputHelper output)
{
    private const int ChunkBytes = 48 << 10;
    private const long TotalBytes = 16L << 20;

    [Fact]
    public async Task Bulk_transfer_with_one_chunk_in_flight_barely_delays_small_messages()
    {
        var (paced, _, queued) = await MeasurePingsDuringTransfer(maxInFlight: 1);
        var (_, flood, _) = await MeasurePingsDuringTransfer(maxInFlight: int.MaxValue);
        Assert.True(queued <= 2 * ChunkBytes, $"{queued} bytes were queued, but at most two chunks were expected.");
        Assert.True(
            paced < flood / 4,
            $"The median ping time of {paced:0} us with one chunk in flight is not below a quarter of the max ping time of {flood:0} us with unlimited chunks."
        );
    }

    /// <summary>Transfers 16 MiB and measures pings during the transfer.</summary>
    /// <param name="maxInFlight">The maximum number of chunks in flight.</param>
    /// <returns>The median and maximum ping time in microseconds, and the peak number of bytes queued in the transport.</returns>
    private async Task<(double Median, double Max, long Queued)> MeasurePingsDuringTransfer(int maxInFlight)
    {
        await using var a = UdpSystem.Start();
        await using var b = UdpSystem.Start();
        await a.AskUntilResponse(b);
        b.System.ActorOf(Props.Create(() => new Sink()), "sink");
        var echo = await a.SelectActor(b, "echo").ResolveOne(UdpSystem.Timeout);
        var sink = await a.SelectActor(b, "sink").ResolveOne(UdpSystem.Timeout);
        var done = new TaskCompletionSource();
        var times = new List<double>();
        var queued = 0L;
        var watch = Stopwatch.StartNew();
        a.System.ActorOf(Props.Create(() => new Source(sink, maxInFlight, done)));
        while (!done.Task.IsCompleted)
        {
            var begin = Stopwatch.GetTimestamp();
            await echo.Ask<string>("ping", TimeSpan.FromSeconds(30));
            times.Add(Stopwatch.GetElapsedTime(begin).TotalMicroseconds);
            if (times.Count % 8 == 0)
                queued = Math.Max(queued, (await a.GetPeerStatistics(b)).QueuedBytes);
        }
        times.Sort();
        var rate = TotalBytes / watch.Elapsed.TotalMicroseconds;
        output.WriteLine(
            $"{maxInFlight} chunks in flight: {rate:0} MB/s, {times.Count} pings, median {times[times.Count / 2]:0} us, max {times[^1]:0} us"
        );
        return (times[times.Count / 2], times[^1], queued);
    }

    private sealed class Sink : UntypedActor
    {
        protected override void OnReceive(object message) => Sender.Tell(((byte[])message).Length);
    }

    private sealed class Source(IActorRef to, int maxInFlight, TaskCompletionSource done) : UntypedActor
    {
        private readonly byte[] _chunk = new byte[ChunkBytes];
        private long _sentBytes;
        private long _acknowledgedBytes;

        protected override void PreStart()
        {
            for (var i = 0; i < maxInFlight && _sentBytes < TotalBytes; i++)
                Send();
        }

        protected override void OnReceive(object message)
        {
            _acknowledgedBytes += ChunkBytes;
            if (_sentBytes < TotalBytes)
                Send();
            else if (_acknowledgedBytes >= _sentBytes)
                done.TrySetResult();
        }

        private void Send()
        {
            to.Tell(_chunk);
            _sentBytes += ChunkBytes;
        }
    }
}
