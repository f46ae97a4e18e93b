using System.Globalization;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Load;

/// <summary>Runs redis-benchmark, which ships with Redis and serves as an independent load generator.</summary>
/// <param name="command">The command to benchmark: "set" or "get".</param>
/// <param name="clients">The total number of connections across all ports, each with one command in flight.</param>
internal sealed class RedisBenchmark(string command, int clients)
{
    private const int Keys = 10_000; // redis-benchmark picks keys at random from a range of this size.

    // The number of random SETs in a preload, which is enough to write about 99% of the keys.
    private const int Sets = 50_000;
    private const int Bytes = 100;

    private double _perSecond;

    /// <summary>
    /// Preloads the keys and runs for approximately the given duration. The first call runs a calibration to convert the duration
    /// into a command count.
    /// </summary>
    /// <returns>The throughput, in commands per second.</returns>
    public async Task<double> RunAsync(int[] ports, TimeSpan time)
    {
        // Preload before every run. The nodes are paused while other stores are measured, and after a pause the first write to
        // each key needs an extra round trip (the Paxos Prepare phase).
        await FillAsync(ports[0]);
        if (_perSecond == 0)
            _perSecond = await RunAsync(ports, 100 * clients);
        return _perSecond = await RunAsync(ports, (int)Math.Max(clients, _perSecond * time.TotalSeconds));
    }

    // Preloads the keys, with retries. Nodes that were just resumed from a pause may briefly fail writes.
    private static async Task FillAsync(int port)
    {
        for (var triesLeft = 3; ; triesLeft--)
        {
            try
            {
                await RunProcessAsync(port, "set", connections: 10, Sets, depth: 100);
                return;
            }
            catch (SetupException) when (triesLeft > 0)
            {
                await Task.Delay(TimeSpan.FromSeconds(1));
            }
        }
    }

    /// <summary>Sends the given number of commands.</summary>
    /// <returns>The total throughput of all ports, in commands per second.</returns>
    /// <exception cref="SetupException">A command returned an error.</exception>
    public async Task<double> RunAsync(int[] ports, int requests)
    {
        var runs = ports.Select(p =>
            RunProcessAsync(p, command, Math.Max(1, clients / ports.Length), requests / ports.Length, depth: 1)
        );
        return (await Task.WhenAll(runs)).Sum();
    }

    /// <summary>Parses the commands per second from --csv output such as "SET","5722.46","10.546".</summary>
    /// <exception cref="SetupException">The output contains no result line or contains an error.</exception>
    public static double ParseThroughput(string output)
    {
        var lines = output.Split('\n');
        var result = lines.LastOrDefault(l => l.StartsWith('"') && !l.StartsWith("\"test\"", StringComparison.Ordinal));
        var errorLine = lines.FirstOrDefault(l => l.Contains("rror", StringComparison.Ordinal));
        if (result is null || errorLine is not null)
            throw new SetupException($"redis-benchmark: {errorLine ?? output}");
        return double.Parse(result.Split(',')[1].Trim('"'), CultureInfo.InvariantCulture);
    }

    private static async Task<double> RunProcessAsync(int port, string command, int connections, int requests, int depth)
    {
        var options = string.Create(
            CultureInfo.InvariantCulture,
            $"-p {port} -t {command} -c {connections} -n {requests} -P {depth} -r {Keys} -d {Bytes} --csv"
        );
        var finished = await Command.RunAsync(Command.Program("redis-benchmark", options.Split(' ')));
        return ParseThroughput(finished.Output + finished.Errors);
    }
}
