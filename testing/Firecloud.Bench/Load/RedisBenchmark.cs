using System.Globalization;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Load;

/// <summary>Runs redis-benchmark, which ships with Redis and serves as an independent load generator.</summary>
/// <param name="command">The command to benchmark: SET, GET, or a command with arguments that spaces separate.</param>
/// <param name="clients">The number of connections, each with one command in flight.</param>
internal sealed class RedisBenchmark(string command, int clients)
{
    private double _perSecond;

    /// <summary>Gets the number of commands in all runs so far.</summary>
    public long Requests { get; private set; }

    /// <summary>
    /// Runs for approximately the given duration. The first call runs a calibration to convert the duration into a command count.
    /// </summary>
    /// <returns>The throughput, in commands per second.</returns>
    /// <exception cref="SetupException">A command returned an error.</exception>
    public async Task<double> RunAsync(int port, string[] connectionOptions, TimeSpan time)
    {
        if (_perSecond == 0)
            _perSecond = await RunProcessAsync(port, connectionOptions, 100 * clients);
        return _perSecond = await RunProcessAsync(
            port,
            connectionOptions,
            (int)Math.Max(clients, _perSecond * time.TotalSeconds)
        );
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

    private async Task<double> RunProcessAsync(int port, string[] connectionOptions, int requests)
    {
        Requests += requests;
        var options = string.Create(
            CultureInfo.InvariantCulture,
            $"-p {port} -c {clients} -n {requests} -r {Workload.DefaultKeys} -d {Workload.DefaultBytes} --csv"
        );
        string[] test = command.Contains(' ', StringComparison.Ordinal) ? command.Split(' ') : ["-t", command];
        string[] arguments = [.. options.Split(' '), .. connectionOptions, .. test];
        var finished = await Command.RunAsync(Command.Program("redis-benchmark", arguments));
        return ParseThroughput(finished.Output + finished.Errors);
    }
}
