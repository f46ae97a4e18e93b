using System.Globalization;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using RedisResult = StackExchange.Redis.RedisResult;

namespace Firecloud.Host.Migration;

/// <summary>
/// Compares what has been read from a Redis database with the server's own counts. A verification uses the same reader as the
/// copy, so it could not otherwise notice data that this reader misses.
/// </summary>
/// <param name="session">The connection.</param>
/// <param name="database">The database.</param>
/// <param name="report">Receives each key that was read incompletely, with the reason.</param>
internal sealed class RedisCounts(RedisSession session, RedisDatabase database, Action<Key, string> report)
{
    private const int MaxChecksInFlight = 1000;

    private readonly List<Tally> _tallies = [];
    private long _permanentKeys;

    /// <summary>Passes on all records of the database, and checks them.</summary>
    public async IAsyncEnumerable<SourceRecord> CheckAsync(IAsyncEnumerable<SourceRecord> records)
    {
        await foreach (var each in records)
        {
            if (each.Record.Offset == 0 && _tallies.Count >= MaxChecksInFlight)
                await CheckTalliesAsync();
            _permanentKeys += each.Record.ExpiresAt == 0 ? each.Record.KeyCount : 0;
            if (each.Error is null && each.Record.ValueKind != ValueKind.String)
                Add(each.Record);
            yield return each;
        }
        await CheckTalliesAsync();
        await CheckKeyCountAsync();
    }

    private void Add(BackupRecord record)
    {
        var type = ValueKinds.ToType(record.ValueKind);
        if (record.Offset == 0)
            _tallies.Add(new Tally(record.Key[database.Prefix.Length..], type));
        var tally = _tallies[^1];
        if (type != ValueKind.Stream)
        {
            tally.Elements += HashValue.CountFields(record.Value);
            return;
        }
        foreach (var tag in CollectionValue.Decode(record.Value, type).Select(element => (StreamTag)element.Name[0]))
        {
            tally.Elements += tag == StreamTag.Entry ? 1 : 0;
            tally.Groups += tag == StreamTag.Group ? 1 : 0;
            tally.Consumers += tag == StreamTag.Consumer ? 1 : 0;
            tally.PendingEntries += tag == StreamTag.Pending ? 1 : 0;
        }
    }

    private async Task CheckTalliesAsync()
    {
        foreach (var (tally, error) in _tallies.Zip(await Task.WhenAll(_tallies.Select(CheckAsync))))
        {
            if (error is not null)
                report(database.ToKey(tally.Name), error);
        }
        _tallies.Clear();
    }

    private async Task<string?> CheckAsync(Tally tally)
    {
        var command = tally.Type switch
        {
            ValueKind.Hash => "HLEN",
            ValueKind.Set => "SCARD",
            ValueKind.SortedSet => "ZCARD",
            ValueKind.List => "LLEN",
            _ => "XLEN",
        };
        try
        {
            var error = Compare("elements", (long)await session.SendAsync(database.Number, command, tally.Name), tally.Elements);
            if (tally.Type != ValueKind.Stream)
                return error;
            var rows = (RedisResult[])(await session.SendAsync(database.Number, "XINFO", "GROUPS", tally.Name))!;
            var groups = Array.ConvertAll(rows, row => row.ToDictionary());
            return error
                ?? Compare("groups", groups.Length, tally.Groups)
                ?? Compare("consumers", groups.Sum(group => (long)group["consumers"]), tally.Consumers)
                ?? Compare("pending entries", groups.Sum(group => (long)group["pending"]), tally.PendingEntries);
        }
        catch (Exception e) when (RedisSession.IsServerError(e, "WRONGTYPE") || RedisSession.IsServerError(e, "no such key"))
        {
            return "The key was replaced or deleted in Redis while it was compared.";
        }
    }

    // Keys with an expiration are left out, because Redis counts them until it notices that they have expired.
    private async Task CheckKeyCountAsync()
    {
        var keyspace = await session.ReadInfoAsync("keyspace");
        if (
            keyspace.GetValueOrDefault($"db{database.Number}")?.Split('=', ',')
            is not ["keys", var keys, "expires", var expiring, ..]
        )
            return;
        var counted = long.Parse(keys, CultureInfo.InvariantCulture) - long.Parse(expiring, CultureInfo.InvariantCulture);
        if (Compare($"keys without an expiration in database {database.Number}", counted, _permanentKeys) is { } error)
            report(database.ToKey([]), error);
    }

    // A scan can return an element twice, so only a lack is an error.
    private static string? Compare(string unit, long counted, long read) =>
        read < counted ? $"The number of {unit} is {counted} in Redis, but the comparison has read {read}." : null;

    private sealed record Tally(byte[] Name, ValueKind Type)
    {
        public long Elements { get; set; }

        public long Groups { get; set; }

        public long Consumers { get; set; }

        public long PendingEntries { get; set; }
    }
}
