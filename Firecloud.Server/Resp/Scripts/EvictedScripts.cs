using Firecloud.Server.Limits;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Counts the scripts that still hold memory although their clients are no longer charged for it, because they were running when
/// they were evicted. The class is thread-safe.
/// </summary>
internal sealed class EvictedScripts
{
    // A longer step runs on the work queue, whose few threads bound the memory of such scripts.
    private static readonly TimeSpan MaxWait = TimeSpan.FromMilliseconds(100);

    private int _count;

    public void Add() => Interlocked.Increment(ref _count);

    public void Remove() => Interlocked.Decrement(ref _count);

    /// <summary>Blocks until the scripts have freed their memory, or the caller's own client has been evicted.</summary>
    public void WaitUntilFreed(ClientAccount caller) =>
        SpinWait.SpinUntil(() => Volatile.Read(ref _count) <= 0 || caller.IsEvicted, MaxWait);
}
