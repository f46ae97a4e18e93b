using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Server.Ranges;

/// <summary>Divides the key counts of the replicas, which cover all databases, among the databases.</summary>
internal static class DatabaseSizes
{
    private const int FirstStepKeys = 256;
    private const int MaxStepKeys = 64 << 10;

    // Database 0 is counted at this fraction of the pace of the others, which is all that is wasted if it is the larger part.
    private const int DefaultDatabaseDivisor = 16;

    /// <summary>Returns the number of keys in database 0. It is cheap if either that database or the others are small.</summary>
    /// <param name="ranges">The range operations of a user without key prefixes in database 0.</param>
    /// <param name="totals">The counts of the replicas.</param>
    /// <exception cref="RangeRefusedException">The node refused to read a page.</exception>
    public static async Task<long> CountDefaultAsync(UserRanges ranges, RangeStatistics totals)
    {
        var allDatabases = ranges.WithDatabase(null);
        var ownKeys = 0L;
        var otherKeys = 0L;
        KeyInterval? own = KeyInterval.All;
        KeyInterval? others = DatabaseKeys.Interval;
        for (var step = FirstStepKeys; own is not null; step = Math.Min(2 * step, MaxStepKeys))
        {
            (var count, others) = await allDatabases.CountAsync(others, step, RangeExtent.Keys);
            otherKeys += count;
            if (others is null)
            {
                return MaySubtract(totals, otherKeys)
                    ? totals.Keys - otherKeys
                    : ownKeys + (await ranges.CountAsync(own, UserRanges.NoLimit, RangeExtent.Keys)).Count;
            }
            (count, own) = await ranges.CountAsync(own, step / DefaultDatabaseDivisor, RangeExtent.Keys);
            ownKeys += count;
        }
        return ownKeys;
    }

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
        if (!MaySubtract(totals, otherKeys))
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

    // Concurrent writes to the other databases distort the difference, so database 0 is read unless it is larger than they are.
    private static bool MaySubtract(RangeStatistics totals, long otherKeys) => otherKeys == 0 || totals.Keys > 2 * otherKeys;
}
