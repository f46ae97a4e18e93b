namespace Firecloud.Tests.Transport;

/// <summary>Measures heap allocations on the current thread.</summary>
internal static class Allocations
{
    /// <summary>
    /// Returns the number of bytes that the given number of calls allocate. The result is the minimum of three measurements,
    /// because the runtime occasionally attributes a few kilobytes of its own allocations to the thread.
    /// </summary>
    public static long MeasureBytes(int calls, Action work)
    {
        var minBytes = long.MaxValue;
        for (var attempt = 0; attempt < 3; attempt++)
        {
            var before = GC.GetAllocatedBytesForCurrentThread();
            for (var call = 0; call < calls; call++)
                work();
            minBytes = Math.Min(minBytes, GC.GetAllocatedBytesForCurrentThread() - before);
        }
        return minBytes;
    }
}
