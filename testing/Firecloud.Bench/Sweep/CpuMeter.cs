using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Sweep;

/// <summary>Reads the CPU time of servers without their JIT compilers, finely enough to measure one command.</summary>
internal sealed class CpuMeter(IReadOnlyList<ServerProcess> servers)
{
    private const double QuietCoresPerServer = 0.06;

    private static readonly TimeSpan QuietWindow = TimeSpan.FromMilliseconds(200);

    // The last known time of each compiler thread, or null for any other thread. A thread that has exited still counts.
    private readonly Dictionary<string, long?> _compilerNanos = [];

    public double ReadMicros()
    {
        foreach (var thread in servers.SelectMany(server => Directory.GetDirectories($"/proc/{server.Id}/task")))
            Update(thread);
        return (servers.Sum(server => ReadNanos(server.Id)) - _compilerNanos.Values.Sum(nanos => nanos ?? 0)) / 1000.0;
    }

    /// <summary>Waits until the background work of earlier commands has ended, or the time is up.</summary>
    public async Task WaitUntilQuietAsync(TimeSpan limit, CancellationToken stop)
    {
        for (var waited = TimeSpan.Zero; waited < limit; waited += QuietWindow)
        {
            var before = ReadMicros();
            await Task.Delay(QuietWindow, stop);
            if (ReadMicros() - before <= QuietCoresPerServer * servers.Count * QuietWindow.TotalMicroseconds)
                return;
        }
    }

    private static long ReadNanos(int process)
    {
        if (GetCpuClock(process, out var clock) != 0 || GetTime(clock, out var time) != 0)
            throw new SetupException($"The server process {process} has exited.");
        return (time.Seconds * 1_000_000_000) + time.Nanos;
    }

    // DllImport is used because LibraryImport requires unsafe code.
    [DllImport("libc", EntryPoint = "clock_getcpuclockid")]
    private static extern int GetCpuClock(int process, out int clock);

    [DllImport("libc", EntryPoint = "clock_gettime")]
    private static extern int GetTime(int clock, out TimeSpec time);

    private void Update(string thread)
    {
        if (_compilerNanos.TryGetValue(thread, out var known) && known is null)
            return;
        try
        {
            _compilerNanos[thread] = File.ReadAllText($"{thread}/comm").Contains("Tiered", StringComparison.Ordinal)
                ? long.Parse(File.ReadAllText($"{thread}/schedstat").Split(' ')[0], CultureInfo.InvariantCulture)
                : null;
        }
        catch (IOException)
        {
            // The thread has exited.
        }
    }

    private readonly record struct TimeSpec(long Seconds, long Nanos);
}
