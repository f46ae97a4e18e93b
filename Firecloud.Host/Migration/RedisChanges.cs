using System.Globalization;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Migration;

/// <summary>Collects what has changed on a Redis server. The caller resets each property that it has handled.</summary>
/// <param name="session">The connection for commands.</param>
internal sealed class RedisChanges(RedisSession session) : IDisposable
{
    private TrackingConnection? _tracking;
    private (long Polls, long Replacements, long Groups)? _calls;

    /// <summary>Gets the names of the keys that have changed in any database.</summary>
    public HashSet<Key> Names { get; } = [];

    /// <summary>Gets or sets a value indicating whether any key may have changed without a report.</summary>
    public bool IsIncomplete { get; set; }

    /// <summary>Gets or sets a value indicating whether a database may have been flushed or swapped.</summary>
    public bool HasReplacedDatabase { get; set; }

    /// <summary>Gets or sets a value indicating whether a consumer group was created, which can create its stream.</summary>
    public bool HasNewGroups { get; set; }

    /// <summary>Collects all changes that completed before this call, and reconnects if necessary.</summary>
    public async Task PollAsync()
    {
        await TakeReportsAsync();
        if (_tracking is null)
        {
            IsIncomplete = true;
            _tracking = await session.StartTrackingAsync();
        }
        await PollStatisticsAsync();
    }

    /// <summary>Detects the commands that tracking does not report, from the numbers of their calls.</summary>
    public async Task PollStatisticsAsync()
    {
        var statistics = await session.ReadInfoAsync("commandstats");
        var calls = (
            Polls: Count("info"),
            Replacements: Count("swapdb") + Count("flushdb") + Count("flushall"),
            Groups: Count("xgroup|create") + Count("xgroup") // Redis 6 does not count subcommands.
        );
        if (calls.Polls == 0 && _calls is null)
            throw session.CreateError("The server has no command statistics, so it cannot be followed. Omit --follow.");
        if (_calls is { } previous)
        {
            var wasReset = calls.Polls <= previous.Polls;
            HasReplacedDatabase |= wasReset || calls.Replacements != previous.Replacements;
            HasNewGroups |= calls.Groups != previous.Groups;
        }
        _calls = calls;

        // A line has the form cmdstat_get:calls=2,usec=4,failed_calls=1.
        long Count(string command)
        {
            var fields = statistics.GetValueOrDefault($"cmdstat_{command}", "").Split('=', ',');
            return GetField(fields, "calls") - GetField(fields, "failed_calls");
        }
    }

    /// <summary>
    /// Returns the number of changes in all databases since the server last saved, or null if it does not report that number.
    /// Expirations and evictions do not count.
    /// </summary>
    public async Task<long?> CountWritesAsync() =>
        (await session.ReadInfoAsync("persistence")).TryGetValue("rdb_changes_since_last_save", out var count)
            ? long.Parse(count, CultureInfo.InvariantCulture)
            : null;

    /// <summary>Observes keys in the given databases for a time, because a report of tracking lacks the database.</summary>
    /// <returns>A description of a write that has happened or cannot be excluded, or null.</returns>
    public async Task<string?> ObserveAsync(IEnumerable<int> databases, IReadOnlyCollection<Key> names, TimeSpan time)
    {
        try
        {
            return await _tracking!.IsWrittenAsync(databases, names, time)
                ? "a key has been written without a lasting change"
                : null;
        }
        catch (Exception e) when (e is IOException or NotSupportedException)
        {
            // The connection may be within a transaction.
            _tracking!.Dispose();
            _tracking = null;
            return $"WATCH, MULTI and EXEC could not find out in which database ({e.Message})";
        }
    }

    public void Dispose() => _tracking?.Dispose();

    private static long GetField(string[] fields, string name) =>
        Array.IndexOf(fields, name) is >= 0 and var index ? long.Parse(fields[index + 1], CultureInfo.InvariantCulture) : 0;

    private async Task TakeReportsAsync()
    {
        if (_tracking is null)
            return;
        try
        {
            var (names, hasFlush) = await _tracking.TakeAsync();
            Names.UnionWith(names);
            HasReplacedDatabase |= hasFlush;
        }
        catch (IOException e)
        {
            session.OnTrackingLost(e.Message);
            _tracking.Dispose();
            _tracking = null;
        }
    }
}
