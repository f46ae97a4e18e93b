using System.Diagnostics;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;

namespace Firecloud.Bench.Suites;

/// <summary>Measures the message throughput between two actor systems, like Akka's RemotePingPong benchmark.</summary>
internal static class TransportBench
{
    public static readonly Suite Suite = new(
        "transport",
        "Compare Firecloud's UDP transport with Akka's TCP transport.",
        new Plan(Rounds: 5, Seconds: 2, WarmSeconds: 2),
        CreateRows
    );

    private const string Cpu = "CPU per message, µs";

    private static IEnumerable<Row> CreateRows(Plan plan)
    {
        foreach (var bytes in (int[])[64, 1024, 16 * 1024])
        {
            var (udp, tcp) = (CreateMetric("firecloud-udp", bytes, plan), CreateMetric("dot-netty.tcp", bytes, plan));
            yield return Row.Ratio($"{bytes}", udp, tcp);
            yield return Row.Ratio($"{bytes}", udp, tcp, Cpu);
        }
    }

    private static Metric CreateMetric(string transport, int bytes, Plan plan)
    {
        // Each run starts and warms up new actors, because the actors keep exchanging messages for as long as they exist.
        var actors = new Contender(transport, async _ => await ActorPingPong.StartAsync(transport, bytes))
        {
            StopsAfterEachRun = true,
        };
        return Metric.Create<ActorPingPong>($"messages of {Spread.Format(bytes)} B", actors, async (pingPong, time) =>
        {
            await Task.Delay(TimeSpan.FromSeconds(plan.WarmSeconds));
            var (messages, cpu, clock) = (pingPong.Messages, Environment.CpuUsage.TotalTime, Stopwatch.StartNew());
            await Task.Delay(time);
            var count = pingPong.Messages - messages;
            return new Sample
            {
                [Sample.PerSecond] = count / clock.Elapsed.TotalSeconds,
                [Cpu] = (Environment.CpuUsage.TotalTime - cpu).TotalMicroseconds / count,
            };
        });
    }
}
