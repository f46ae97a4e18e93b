using System.Diagnostics;
using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

/// <summary>
/// Loads the records of a batch into the block cache in parallel, because a disk serves many concurrent reads in the time of one.
/// </summary>
/// <remarks>The threads are dedicated, because reads that block would starve the thread pool. They start on first use.</remarks>
/// <param name="load">Loads one record. It must be thread-safe and must not throw.</param>
internal sealed class RecordPrefetcher(Action<Key> load) : IDisposable
{
    private const int MaxThreads = 15;

    // The number of recent reads that determine the share of the slow ones, and the share at which the hand-offs pay off.
    private const double SampleReads = 32;
    private const double MinSlowShare = 0.125;

    // A read from the block cache or the page cache takes a fraction of this time.
    private static readonly TimeSpan SlowRead = TimeSpan.FromMicroseconds(100);

    private readonly List<Thread> _threads = [];
    private readonly SemaphoreSlim _started = new(0);
    private readonly CountdownEvent _finished = new(0);
    private IReadOnlyList<Key>? _keys;
    private int _takenKeys;
    private double _slowShare; // Concurrent updates can lose a sample, which does no harm.

    /// <summary>Gets a value indicating whether many recent reads have waited for the disk.</summary>
    public bool IsWorthwhile => _slowShare >= MinSlowShare;

    /// <summary>Records the duration of a read. Any thread may call this method.</summary>
    public void OnRead(TimeSpan duration) => _slowShare += ((duration >= SlowRead ? 1 : 0) - _slowShare) / SampleReads;

    /// <summary>Loads the records, and returns when all of them have been loaded.</summary>
    public void Run(IReadOnlyList<Key> keys)
    {
        var helpers = Math.Min(keys.Count - 1, MaxThreads);
        if (helpers <= 0)
            return;
        while (_threads.Count < helpers)
        {
            _threads.Add(new Thread(Help) { IsBackground = true, Name = "firecloud-read" });
            _threads[^1].Start();
        }
        _keys = keys;
        _takenKeys = 0;
        _finished.Reset(helpers);
        _started.Release(helpers);
        LoadRemaining(keys);
        _finished.Wait();
        _keys = null;
    }

    public void Dispose()
    {
        foreach (var _ in _threads)
            _started.Release();
        _threads.ForEach(thread => thread.Join());
        _started.Dispose();
        _finished.Dispose();
    }

    // A signal without keys ends the thread.
    private void Help()
    {
        for (_started.Wait(); _keys is { } keys; _started.Wait())
        {
            LoadRemaining(keys);
            _finished.Signal();
        }
    }

    private void LoadRemaining(IReadOnlyList<Key> keys)
    {
        while (Interlocked.Increment(ref _takenKeys) - 1 is var index && index < keys.Count)
        {
            var startedAt = Stopwatch.GetTimestamp();
            load(keys[index]);
            OnRead(Stopwatch.GetElapsedTime(startedAt));
        }
    }
}
