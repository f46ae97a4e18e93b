namespace Firecloud.Tests.Transport;

/// <summary>Measures heap allocations on the current thread.</summary>
internal static class Garbage
{
    /// <summary>
    /// Returns the number of bytes that the given number of calls allocate. The result is the minimum of three measurements,
    /// because the runtime occasionally attributes a few kilobytes of its own allocations to the thread.
    /// </summary>
    public static long BytesOf(int calls, Action work)
    {
        var least = long.MaxValue;
        for (var count = 0; count < 3; count++)
        {
            var before = GC.GetAllocatedBytesForCurrentThread();
            for (var call = 0; call < calls; call++)
                work();
            least = Math.Min(least, GC.GetAllocatedBytesForCurrentThread() - before);
        }
        return least;
    }
}
