using System.Diagnostics;
using HdrHistogram;

namespace Firecloud.Bench.Load;

/// <summary>
/// Records the calls that complete during a measurement window. Counters are thread-local, so recording needs no lock.
/// </summary>
internal sealed class MeasurementWindow : IDisposable
{
    /// <summary>The highest latency that the histograms can record (ten minutes), in microseconds.</summary>
    private const long MaxLatencyMicros = 600_000_000;

    private readonly ThreadLocal<Counts> _counts = new(() => new Counts(), trackAllValues: true);
    private volatile bool _open;
    private long _opened;
    private double _seconds;

    public void Open()
    {
        _opened = Stopwatch.GetTimestamp();
        _open = true;
    }

    public void Close()
    {
        _open = false;
        _seconds = Stopwatch.GetElapsedTime(_opened).TotalSeconds;
    }

    /// <summary>Records a completed call if the measurement window is open.</summary>
    public void RecordCall(Call call, bool succeeded)
    {
        if (!_open)
            return;
        var counts = _counts.Value!;
        if (succeeded)
            (call.Kind == Kind.Get ? counts.Gets : counts.Writes).RecordValue(
                Micros(Stopwatch.GetElapsedTime(call.StartTimestamp))
            );
        else
            counts.FailedCount++;
    }

    /// <summary>Gets the duration of the measurement, in seconds.</summary>
    public double Seconds => _seconds;

    /// <summary>Gets the number of failed calls.</summary>
    public long FailedCount => _counts.Values.Sum(c => c.FailedCount);

    /// <summary>
    /// Returns the latencies of all successful calls, in microseconds. Call this method only after recording has stopped.
    /// </summary>
    public LongHistogram AllLatencies()
    {
        var sum = ReadLatencies();
        foreach (var counts in _counts.Values)
            sum.Add(counts.Writes);
        return sum;
    }

    /// <summary>Returns the latencies of successful gets only, in microseconds.</summary>
    public LongHistogram ReadLatencies()
    {
        var sum = NewHistogram();
        foreach (var counts in _counts.Values)
            sum.Add(counts.Gets);
        return sum;
    }

    /// <summary>Creates a latency histogram in microseconds with three significant digits.</summary>
    public static LongHistogram NewHistogram() => new(1, MaxLatencyMicros, 3);

    public void Dispose() => _counts.Dispose();

    private static long Micros(TimeSpan time) => Math.Clamp((long)time.TotalMicroseconds, 1, MaxLatencyMicros);

    private sealed class Counts
    {
        public LongHistogram Gets { get; } = NewHistogram();

        public LongHistogram Writes { get; } = NewHistogram();

        public long FailedCount { get; set; }
    }
}
