// Measures message throughput between two actor systems. It compares Firecloud's UDP transport (with and without batched system
// calls), Akka's TCP transport (DotNetty) and raw UDP as an upper bound.
//
// As in Akka's RemotePingPong benchmark, many actor pairs each keep several messages in flight, and each direction counts as one
// message. The order of the transports rotates between rounds. The first round is a JIT warm-up and is discarded. The report
// shows medians.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;

namespace Firecloud.Bench.Transport;

/// <summary>A running ping-pong message exchange over one transport.</summary>
internal interface IPingPong : IAsyncDisposable
{
    string Name { get; }

    /// <summary>Gets the number of messages received so far, in both directions.</summary>
    long Messages { get; }
}

/// <summary>The load parameters that all transports share.</summary>
/// <param name="Pairs">The number of actor pairs.</param>
/// <param name="Depth">The number of messages in flight per pair.</param>
/// <param name="MaxDatagramBytes">The maximum datagram size of the UDP transport, in bytes.</param>
internal readonly record struct Load(int Pairs, int Depth, int MaxDatagramBytes);

/// <summary>The measurements of one transport run.</summary>
/// <param name="PerSecond">The number of messages per second, in both directions.</param>
/// <param name="CpuMicros">The CPU time of the process per message, in microseconds.</param>
internal readonly record struct TransportMeasurement(double PerSecond, double CpuMicros);

internal static class TransportBench
{
    private static readonly int[] Sizes = [64, 1024, 16 * 1024];
    private static readonly string[] DisplayOrder = [ActorPingPong.Udp, ActorPingPong.UdpUnbatched, ActorPingPong.DotNetty];

    public static Command Command()
    {
        var seconds = RunOptions.Seconds(2);
        var rounds = RunOptions.Rounds(3);
        var pairs = new Option<int>("--pairs")
        {
            Description = "Number of actor pairs (1 to 1000).",
            DefaultValueFactory = _ => 16,
        };
        var depth = new Option<int>("--depth")
        {
            Description = "Number of messages in flight per pair (1 to 10000).",
            DefaultValueFactory = _ => 32,
        };
        var datagram = new Option<int>("--datagram")
        {
            Description = "Maximum datagram size of the UDP transport in bytes (1200 to 65507). Use 1472 for Ethernet.",
            DefaultValueFactory = _ => 16 * 1024,
        };
        pairs.RequireRange(1, 1000);
        depth.RequireRange(1, 10_000);
        datagram.RequireRange(1_200, 65_507);
        var command = new Command("transport", "Compare the ping-pong throughput of the UDP transport, DotNetty TCP and raw UDP.")
        {
            seconds,
            rounds,
            pairs,
            depth,
            datagram,
        };
        command.SetAction(
            (parsed, _) =>
                RunAsync(
                    parsed.GetValue(seconds),
                    parsed.GetValue(rounds),
                    new Load(parsed.GetValue(pairs), parsed.GetValue(depth), parsed.GetValue(datagram))
                )
        );
        return command;
    }

    private static async Task<int> RunAsync(double seconds, int rounds, Load load)
    {
        PrintLine(
            $"{Environment.ProcessorCount} cores, {load.Pairs} pairs with {load.Depth} messages in flight each; medians of {rounds} runs of {seconds} s"
        );
        PrintLine($"{"bytes", 6} {"", -10} {"messages/s", 11} {"CPU us/msg", 11} {"x DotNetty", 11} {"CPU", 6}");
        foreach (var size in Sizes)
        {
            var results = new Dictionary<string, List<TransportMeasurement>>();
            Func<Task<IPingPong>>[] starts =
            [
                () => ActorPingPong.StartAsync(ActorPingPong.Udp, size, load),
                () => ActorPingPong.StartAsync(ActorPingPong.UdpUnbatched, size, load),
                () => ActorPingPong.StartAsync(ActorPingPong.DotNetty, size, load),
                () => Task.FromResult<IPingPong>(new RawPingPong(size, load)),
            ];
            for (var round = 0; round <= rounds; round++)
            {
                for (var i = 0; i < starts.Length; i++)
                {
                    await using var pingPong = await starts[(round + i) % starts.Length]();
                    var measured = await MeasureAsync(pingPong, TimeSpan.FromSeconds(seconds));
                    if (round == 0)
                        continue;
                    if (!results.TryGetValue(pingPong.Name, out var list))
                        results.Add(pingPong.Name, list = []);
                    list.Add(measured);
                }
            }
            Print(size, results);
        }
        return 0;
    }

    private static async Task<TransportMeasurement> MeasureAsync(IPingPong pingPong, TimeSpan time)
    {
        await Task.Delay(time); // Warm up before measuring.
        var process = Process.GetCurrentProcess();
        var (messages, cpu, clock) = (pingPong.Messages, process.TotalProcessorTime, Stopwatch.StartNew());
        await Task.Delay(time);
        var count = pingPong.Messages - messages;
        process.Refresh();
        return new TransportMeasurement(
            count / clock.Elapsed.TotalSeconds,
            (process.TotalProcessorTime - cpu).TotalMicroseconds / Math.Max(1, count)
        );
    }

    private static void Print(int size, Dictionary<string, List<TransportMeasurement>> results)
    {
        var tcp = Median(results[ActorPingPong.DotNetty]);
        foreach (var (name, list) in results.OrderBy(r => Array.IndexOf(DisplayOrder, r.Key)))
        {
            var median = Median(list);
            PrintLine(
                $"{size, 6} {name, -10} {median.PerSecond, 11:n0} {median.CpuMicros, 11:f2} {median.PerSecond / tcp.PerSecond, 11:f2} {median.CpuMicros / tcp.CpuMicros, 6:f2}"
            );
        }
    }

    private static TransportMeasurement Median(List<TransportMeasurement> list) =>
        new(
            list.Select(m => m.PerSecond).Order().ElementAt(list.Count / 2),
            list.Select(m => m.CpuMicros).Order().ElementAt(list.Count / 2)
        );

    private static void PrintLine(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
