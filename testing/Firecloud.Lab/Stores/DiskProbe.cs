// Measures the sync latency of the disk that the nodes share, so that a client stall that coincides with a slow sync can be
// attributed to the disk.
using System.Collections.Concurrent;
using Firecloud.Lab.Faults;

namespace Firecloud.Lab.Stores;

/// <summary>Probes the disk's latency by writing and syncing 4 KiB to a scratch file about fifty times per second.</summary>
internal sealed class DiskProbe : IDisposable
{
    private static readonly TimeSpan ProbeInterval = TimeSpan.FromMilliseconds(20);

    private readonly ConcurrentQueue<Interval> _syncs = new();
    private readonly Func<long> _nowUs;
    private readonly ManualResetEventSlim _stop = new();
    private readonly FileStream _file;
    private readonly Thread _thread;

    /// <summary>Starts the probe thread.</summary>
    /// <param name="directory">A directory on the disk that the nodes use.</param>
    /// <param name="nowUs">A function that returns the time since the start of the scenario, in microseconds.</param>
    public DiskProbe(string directory, Func<long> nowUs)
    {
        _nowUs = nowUs;
        _file = new FileStream(
            Path.Combine(directory, "probe"),
            FileMode.Create,
            FileAccess.Write,
            FileShare.None,
            bufferSize: 0
        );
        _thread = new Thread(Run) { IsBackground = true, Name = "disk-probe" };
        _thread.Start();
    }

    /// <summary>Gets the time interval of each write and sync.</summary>
    public IReadOnlyList<Interval> Syncs => [.. _syncs];

    public void Dispose()
    {
        _stop.Set();
        _thread.Join();
        _file.Dispose();
        _stop.Dispose();
    }

    private void Run()
    {
        var block = new byte[4096];
        while (!_stop.Wait(ProbeInterval))
        {
            var beginUs = _nowUs();
            RandomAccess.Write(_file.SafeFileHandle, block, 0);
            RandomAccess.FlushToDisk(_file.SafeFileHandle);
            _syncs.Enqueue(new Interval(beginUs, _nowUs()));
        }
    }
}
