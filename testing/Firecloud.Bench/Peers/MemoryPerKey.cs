using System.Diagnostics;
using Firecloud.Bench.Load;

namespace Firecloud.Bench.Peers;

/// <summary>Measures how much the total memory usage of all servers grows per key.</summary>
internal static class MemoryPerKey
{
    /// <summary>Writes new keys until the key limit or the time limit is reached, and measures the memory growth.</summary>
    /// <param name="peer">
    /// The store to measure. The store must be warmed up, so that its fixed memory overhead is already allocated.
    /// </param>
    /// <param name="first">The index of the first new key, which must be above all keys in use.</param>
    /// <param name="maxKeys">The maximum number of keys to write.</param>
    /// <param name="time">The time limit.</param>
    /// <returns>The number of keys written, and the total resident memory growth of all servers in bytes per key.</returns>
    public static async Task<(int Keys, double Bytes)> MeasureAsync(IBenchmarkStore peer, int first, int maxKeys, TimeSpan time)
    {
        var before = GetResidentBytes(peer);
        var clock = Stopwatch.StartNew();
        const int step = 20_000;
        var keys = 0;
        while (keys < maxKeys && clock.Elapsed < time)
        {
            var count = Math.Min(step, maxKeys - keys);
            await Preloader.FillAsync(peer, first + keys, count, new Workload().Bytes);
            keys += count;
        }
        return (keys, (double)(GetResidentBytes(peer) - before) / keys);
    }

    private static long GetResidentBytes(IBenchmarkStore peer) => peer.Servers.Sum(s => s.ResidentBytes);
}
