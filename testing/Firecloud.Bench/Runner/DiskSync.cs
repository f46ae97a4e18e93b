using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>
/// The latency of a small append followed by fdatasync, which is a lower bound on the write latency of any durable store.
/// </summary>
/// <param name="MedianMs">The median latency, in milliseconds.</param>
/// <param name="P99Ms">The 99th percentile latency, in milliseconds.</param>
internal readonly record struct DiskSync(double MedianMs, double P99Ms)
{
    private const int Bytes = 128;
    private const int Iterations = 300;

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{MedianMs:f2} ms (p99 {P99Ms:f1} ms)");

    /// <summary>
    /// Measures the latency of 300 appends of 128 bytes, each followed by fdatasync(2). The test file is on the same disk as the
    /// data of the benchmarked stores.
    /// </summary>
    public static DiskSync Measure()
    {
        using var directory = new WorkDirectory();
        using var file = File.Create(Path.Combine(directory.Path, "sync"), bufferSize: 0);
        var times = MeasurementWindow.NewHistogram();
        for (var i = 0; i < Iterations; i++)
        {
            file.Write(new byte[Bytes]);
            var start = Stopwatch.GetTimestamp();
            if (Sync((int)file.SafeFileHandle.DangerousGetHandle()) < 0)
                throw new Win32Exception();
            times.RecordValue(Math.Max(1, (long)Stopwatch.GetElapsedTime(start).TotalMicroseconds));
        }
        return new DiskSync(times.GetValueAtPercentile(50) / 1000.0, times.GetValueAtPercentile(99) / 1000.0);
    }

    // .NET exposes only fsync(2). DllImport is used because LibraryImport requires unsafe code.
    [DllImport("libc", EntryPoint = "fdatasync", SetLastError = true)]
    private static extern int Sync(int handle);
}
