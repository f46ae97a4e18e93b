using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using Firecloud.Bench.Load;
using Firecloud.Testing;

namespace Firecloud.Bench.Storage;

/// <summary>What the disk takes to keep a little more: under every figure of writes, and nothing that a store can help.</summary>
/// <param name="MedianMs">Median, milliseconds.</param>
/// <param name="P99Ms">99th percentile, milliseconds.</param>
internal readonly record struct DiskSync(double MedianMs, double P99Ms)
{
    private const int Bytes = 128;
    private const int Times = 300;

    /// <summary>What it took before a measurement, and takes now.</summary>
    public static string Since(DiskSync before) => $"a small append and its fdatasync took {before} before, {Measure()} after";

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{MedianMs:f2} ms (99 %: {P99Ms:f1})");

    /// <summary>Appends 128 bytes and calls fdatasync(2), 300 times, in a temporary folder, where the stores' are too.</summary>
    public static DiskSync Measure()
    {
        using var folder = new WorkFolder();
        using var file = File.Create(Path.Combine(folder.Path, "sync"), bufferSize: 0);
        var times = Window.NewHistogram();
        for (var i = 0; i < Times; i++)
        {
            file.Write(new byte[Bytes]);
            var begin = Stopwatch.GetTimestamp();
            if (Sync((int)file.SafeFileHandle.DangerousGetHandle()) < 0)
                throw new Win32Exception();
            times.RecordValue(Math.Max(1, (long)Stopwatch.GetElapsedTime(begin).TotalMicroseconds));
        }
        return new DiskSync(times.GetValueAtPercentile(50) / 1000.0, times.GetValueAtPercentile(99) / 1000.0);
    }

    // .NET has fsync(2) alone. LibraryImport would need unsafe code.
    [DllImport("libc", EntryPoint = "fdatasync", SetLastError = true)]
    private static extern int Sync(int handle);
}
