using System.Diagnostics;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Migration;

/// <summary>Separates real differences from those that a running <see cref="RedisFollower"/> has yet to copy.</summary>
internal static class LagFilter
{
    private static readonly TimeSpan Timeout = 3 * RedisFollower.StreamInterval;
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(200);

    /// <summary>Compares keys repeatedly, and removes those that become equal or that keep changing on both sides.</summary>
    /// <returns>The number of keys that were removed although they were never equal.</returns>
    public static async Task<long> RemoveLaggingAsync(
        HashSet<Key> keys,
        RedisKeys redis,
        ClusterKeys cluster,
        CancellationToken stop
    )
    {
        var changing = 0L;
        Dictionary<Key, (KeySummary? Source, KeySummary? Target)> first = [];
        for (var clock = Stopwatch.StartNew(); keys.Count > 0 && clock.Elapsed < Timeout; await Task.Delay(Interval, stop))
        {
            List<Key> remaining = [.. keys];
            var sources = await SummarizeAsync(redis.ReadAsync(remaining)).WaitAsync(stop);
            var targets = await SummarizeAsync(cluster.ReadAsync(remaining));
            foreach (var key in remaining)
            {
                var source = sources.GetValueOrDefault(key);
                var target = targets.GetValueOrDefault(key);
                first.TryAdd(key, (source, target));
                if (AreEqual(source, target))
                {
                    keys.Remove(key);
                }
                else if (source != first[key].Source && target != first[key].Target)
                {
                    keys.Remove(key);
                    changing++;
                }
            }
        }
        return changing;
    }

    private static bool AreEqual(KeySummary? source, KeySummary? target) =>
        source is { } left && target is { } right ? left.Compare(right) is null : source == target;

    private static async Task<Dictionary<Key, KeySummary?>> SummarizeAsync(IAsyncEnumerable<SourceRecord> records) =>
        await KeyState
            .GroupAsync(records)
            .Where(state => state.Error is null)
            .ToDictionaryAsync(each => each.Key, each => each.Summary);
}
