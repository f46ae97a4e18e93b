using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Ranges;

/// <summary>Divides the key counts of the replicas, which cover all databases, among the databases.</summary>
internal static class DatabaseSizes
{
    /// <summary>Returns true if databases 1 to 15 have at most the given number of keys, and reads no more than that.</summary>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public static async Task<bool> IsCheapAsync(UserRanges ranges, int maxKeys)
    {
        var (count, remaining) = await ranges.WithDatabase(null).CountAsync(DatabaseKeys.Interval, maxKeys + 1, RangeExtent.Keys);
        return count <= maxKeys && remaining is null;
    }

    /// <summary>Returns the counts by database. The cost is proportional to the number of keys outside database 0.</summary>
    /// <param name="ranges">The range operations of a user without key prefixes.</param>
    /// <param name="totals">The counts of the replicas.</param>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public static async Task<(long Keys, long Expiring)[]> CountAsync(UserRanges ranges, RangeStatistics totals)
    {
        var sizes = new (long Keys, long Expiring)[DatabaseKeys.Count];
        await AddAsync(ranges.WithDatabase(null), DatabaseKeys.Interval);
        var otherKeys = sizes.Sum(size => size.Keys);
        // Concurrent writes to the other databases distort the difference, so read database 0 unless it is larger than they are.
        if (otherKeys > 0 && totals.Keys - otherKeys <= otherKeys)
            await AddAsync(ranges.WithDatabase(0), KeyInterval.All);
        else
            sizes[0] = (totals.Keys - otherKeys, Math.Max(0, totals.Expiring - sizes.Sum(size => size.Expiring)));
        return sizes;

        async Task AddAsync(UserRanges source, KeyInterval interval)
        {
            await foreach (
                var entry in source
                    .ReadPagesAsync(interval, UserRanges.NoLimit, RangeExtent.Keys)
                    .SelectMany(page => page.Entries)
            )
            {
                var database = DatabaseKeys.GetNumber(entry.Key.Span);
                sizes[database].Keys++;
                sizes[database].Expiring += entry.ExpiresAt == 0 ? 0 : 1;
            }
        }
    }
}
