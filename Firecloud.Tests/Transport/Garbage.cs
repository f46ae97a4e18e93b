namespace Firecloud.Tests.Transport;

/// <summary>Counts what work allocates on this thread.</summary>
internal static class Garbage
{
    /// <summary>
    /// Bytes for so many calls: the least of three counts. The runtime now and then charges a thread some kilobytes of its own.
    /// What the work allocates is in every count.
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
