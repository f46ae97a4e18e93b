using System.Globalization;
using Firecloud.Testing;

namespace Firecloud.Bench.Load;

/// <summary>redis-benchmark: a client that comes with Redis, written by nobody here.</summary>
/// <param name="command">set or get.</param>
/// <param name="clients">Connections, each with one command under way; over several ports they are spread.</param>
internal sealed class RedisBenchmark(string command, int clients)
{
    private const int Keys = 10_000; // it chooses them by chance
    private const int Sets = 50_000; // after which all but 1 % of them are there
    private const int Bytes = 100;

    private double _perSecond;

    /// <summary>
    /// Sets the keys, then asks for about as long as said; the first time it learns how many commands that is.
    /// </summary>
    /// <returns>Commands per second.</returns>
    public async Task<double> RunAsync(int[] ports, TimeSpan time)
    {
        // Each time: an owner that stood still while others were measured has to look every key up once.
        await FillAsync(ports[0]);
        if (_perSecond == 0)
            _perSecond = await RunAsync(ports, 100 * clients);
        return _perSecond = await RunAsync(ports, (int)Math.Max(clients, _perSecond * time.TotalSeconds));
    }

    // Its nodes stood still until now, so that one of them may answer "unknown" at first.
    private static async Task FillAsync(int port)
    {
        for (var triesLeft = 3; ; triesLeft--)
        {
            try
            {
                await OneAsync(port, "set", connections: 10, Sets, depth: 100);
                return;
            }
            catch (SetupException) when (triesLeft > 0)
            {
                await Task.Delay(TimeSpan.FromSeconds(1));
            }
        }
    }

    /// <summary>Sends a number of commands.</summary>
    /// <returns>Commands per second, all ports together.</returns>
    /// <exception cref="SetupException">One was answered by an error.</exception>
    public async Task<double> RunAsync(int[] ports, int requests)
    {
        var each = ports.Select(p =>
            OneAsync(p, command, Math.Max(1, clients / ports.Length), requests / ports.Length, depth: 1)
        );
        return (await Task.WhenAll(each)).Sum();
    }

    /// <summary>Commands per second as --csv has them: "SET","5722.46","10.546", …</summary>
    /// <exception cref="SetupException">There is no such line, or an error was answered.</exception>
    public static double Read(string output)
    {
        var lines = output.Split('\n');
        var result = lines.LastOrDefault(l => l.StartsWith('"') && !l.StartsWith("\"test\"", StringComparison.Ordinal));
        var wrong = lines.FirstOrDefault(l => l.Contains("rror", StringComparison.Ordinal));
        if (result is null || wrong is not null)
            throw new SetupException($"redis-benchmark: {wrong ?? output}");
        return double.Parse(result.Split(',')[1].Trim('"'), CultureInfo.InvariantCulture);
    }

    private static async Task<double> OneAsync(int port, string command, int connections, int requests, int depth)
    {
        var options = string.Create(
            CultureInfo.InvariantCulture,
            $"-p {port} -t {command} -c {connections} -n {requests} -P {depth} -r {Keys} -d {Bytes} --csv"
        );
        var finished = await Command.RunAsync(Command.Program("redis-benchmark", options.Split(' ')));
        return Read(finished.Output + finished.Errors);
    }
}
