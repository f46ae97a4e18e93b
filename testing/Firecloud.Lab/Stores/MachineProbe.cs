using System.Diagnostics;
using System.Runtime.InteropServices;

namespace Firecloud.Lab.Stores;

/// <summary>
/// Detects machine stalls by repeatedly timing a short sleep on each core and a sync on the nodes' disk. The probes run on
/// dedicated threads and subtract garbage collection pauses, so that the load in this process does not affect the results.
/// </summary>
internal sealed class MachineProbe : IDisposable
{
    /// <summary>The duration of each probe sleep, which is also the delay between two disk syncs.</summary>
    public static readonly TimeSpan Period = TimeSpan.FromMilliseconds(20);

    /// <summary>The duration above which a sleep or a sync counts as a stall.</summary>
    public static readonly TimeSpan MinStall = TimeSpan.FromMilliseconds(50);

    private readonly List<Thread> _threads = [];
    private volatile bool _isStopped;

    /// <summary>Starts the probes.</summary>
    /// <param name="directory">A directory on the disk that the nodes use.</param>
    /// <param name="onSleep">Receives the duration of a sleep that has just ended.</param>
    /// <param name="onSync">Receives the duration of a write and sync that has just ended.</param>
    public MachineProbe(string directory, Action<TimeSpan> onSleep, Action<TimeSpan> onSync)
    {
        _threads.Add(new Thread(() => ProbeDisk(directory, onSync)) { IsBackground = true });
        foreach (var core in Enumerable.Range(0, Environment.ProcessorCount))
            _threads.Add(new Thread(() => ProbeCore(core, onSleep)) { IsBackground = true });
        _threads.ForEach(thread => thread.Start());
    }

    public void Dispose()
    {
        _isStopped = true;
        _threads.ForEach(thread => thread.Join());
    }

    private static TimeSpan Measure(Action action)
    {
        var (start, collections) = (Stopwatch.GetTimestamp(), GC.GetTotalPauseDuration());
        action();
        return Stopwatch.GetElapsedTime(start) - (GC.GetTotalPauseDuration() - collections);
    }

    private void ProbeCore(int core, Action<TimeSpan> onSleep)
    {
        // Pin the thread to one core, because a hypervisor can stall each core separately. If pinning fails, any core is used.
        _ = SetAffinity(0, sizeof(ulong), 1UL << core);
        while (!_isStopped)
            onSleep(Measure(() => Thread.Sleep(Period)));
    }

    private void ProbeDisk(string directory, Action<TimeSpan> onSync)
    {
        using var file = File.OpenHandle(Path.Combine(directory, "probe"), FileMode.Create, FileAccess.Write);
        var block = new byte[4096];
        while (!_isStopped)
        {
            onSync(Measure(Sync));
            Thread.Sleep(Period);
        }

        void Sync()
        {
            RandomAccess.Write(file, block, 0);
            RandomAccess.FlushToDisk(file);
        }
    }

    [DllImport("libc", EntryPoint = "sched_setaffinity")]
    private static extern int SetAffinity(int thread, nuint maskBytes, in ulong mask);
}
