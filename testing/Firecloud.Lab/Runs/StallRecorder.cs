using System.Collections.Concurrent;
using Firecloud.Lab.Faults;
using Firecloud.Lab.Stores;

namespace Firecloud.Lab.Runs;

/// <summary>Records processor stalls and disk sync times during a scenario.</summary>
internal sealed class StallRecorder : IDisposable
{
    private readonly ConcurrentQueue<Interval> _syncs = new();
    private readonly ConcurrentQueue<Interval> _processorStalls = new();
    private readonly MachineProbe _probe;

    /// <summary>Starts recording.</summary>
    /// <param name="directory">A directory on the disk that the nodes use.</param>
    /// <param name="nowUs">A function that returns the time since the start of the scenario, in microseconds.</param>
    public StallRecorder(string directory, Func<long> nowUs)
    {
        _probe = new MachineProbe(directory, OnSleep, duration => _syncs.Enqueue(UntilNow(duration)));

        void OnSleep(TimeSpan duration)
        {
            if (duration > MachineProbe.MinStall)
                _processorStalls.Enqueue(UntilNow(duration - MachineProbe.Period));
        }

        Interval UntilNow(TimeSpan duration)
        {
            var endUs = nowUs();
            return new Interval(endUs - (long)duration.TotalMicroseconds, endUs);
        }
    }

    /// <summary>Gets the time interval of each write and sync.</summary>
    public IReadOnlyList<Interval> Syncs => [.. _syncs];

    public IReadOnlyList<Interval> SlowSyncs => [.. _syncs.Where(sync => sync.Length > MachineProbe.MinStall.TotalMicroseconds)];

    /// <summary>Gets the intervals in which a probe thread was ready to run but was not scheduled.</summary>
    public IReadOnlyList<Interval> ProcessorStalls => [.. _processorStalls];

    /// <summary>Gets the longest stall of a core in milliseconds, or 0 if there was none.</summary>
    public double StallMs => _processorStalls.Select(stall => stall.Length).DefaultIfEmpty().Max() / 1000.0;

    public void Dispose() => _probe.Dispose();
}
