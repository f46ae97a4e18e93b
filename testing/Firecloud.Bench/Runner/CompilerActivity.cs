using System.Diagnostics;
using System.Globalization;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>Measures the processor time that servers spend on tiered JIT compilation.</summary>
internal sealed class CompilerActivity(IReadOnlyList<ServerProcess> servers)
{
    private const double QuietCores = 0.05;
    private const double TicksPerSecond = 100; // The unit of the times in /proc.

    private static readonly TimeSpan Window = TimeSpan.FromSeconds(3);

    private readonly Stopwatch _sinceSample = Stopwatch.StartNew();
    private Dictionary<string, long> _ticksByThread = [];

    /// <summary>Returns true if no compiler has used more than 5% of a core in the window that has just ended.</summary>
    public bool IsQuiet()
    {
        if (_sinceSample.Elapsed < Window)
            return false;
        var maxTicks = QuietCores * TicksPerSecond * _sinceSample.Elapsed.TotalSeconds;
        var before = _ticksByThread;
        _ticksByThread = servers
            .SelectMany(server => Directory.GetDirectories($"/proc/{server.Id}/task"))
            .ToDictionary(thread => thread, ReadCompilerTicks);
        _sinceSample.Restart();
        return _ticksByThread.All(thread => thread.Value - before.GetValueOrDefault(thread.Key) <= maxTicks);
    }

    private static long ReadCompilerTicks(string thread)
    {
        try
        {
            var stat = File.ReadAllText(Path.Combine(thread, "stat"));
            var userTime = stat[(stat.LastIndexOf(')') + 2)..].Split(' ')[11];
            return stat.Contains("(.NET Tiered", StringComparison.Ordinal)
                ? long.Parse(userTime, CultureInfo.InvariantCulture)
                : 0;
        }
        catch (IOException)
        {
            return 0; // The thread has exited.
        }
    }
}
