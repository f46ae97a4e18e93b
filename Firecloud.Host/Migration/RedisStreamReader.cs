using Firecloud.Host.Backup;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using RedisResult = StackExchange.Redis.RedisResult;

namespace Firecloud.Host.Migration;

/// <summary>Thrown when a Redis stream has state that Firecloud cannot represent.</summary>
internal sealed class UnsupportedStreamException(string message) : Exception(message);

/// <summary>Reads a Redis stream as records that a <see cref="StreamValidator"/> accepts, even while it changes.</summary>
/// <param name="session">The connection.</param>
/// <param name="database">The number of the database.</param>
/// <param name="key">The key in that database.</param>
internal sealed class RedisStreamReader(RedisSession session, int database, byte[] key)
{
    private const int PendingPageLength = 1000;

    /// <summary>Enumerates the records in order.</summary>
    /// <param name="pageLength">The number of entries to request at a time.</param>
    public async IAsyncEnumerable<(byte[] Name, byte[] Value)> ReadAsync(long pageLength)
    {
        var info = (await SendAsync("XINFO", "STREAM", key)).ToDictionary();
        if ((long?)info.GetValueOrDefault("iids-tracked") > 0)
            throw new UnsupportedStreamException(
                "The stream holds the IDs of XADD IDMP, which is not supported. Redis drops them after the stream's IDMP-DURATION."
            );
        var metadata = new StreamMetadata(
            ToId(info["last-generated-id"]),
            ToId(info.GetValueOrDefault("max-deleted-entry-id")),
            (long)info.GetValueOrDefault("entries-added", info["length"])
        );
        await foreach (
            var entry in ReadRangeAsync(pageLength, start =>
                SendAsync("XRANGE", key, start, $"{metadata.LastId}", "COUNT", pageLength)
            )
        )
        {
            var record = StreamEntry.Create(ToId(entry[0]), (byte[][])entry[1]!).Encode();
            yield return (record.Name.ToArray(), record.Value.ToArray());
        }
        using var state = new EntrySorter();
        await foreach (var record in ReadGroupsAsync().Prepend(metadata.Encode()))
            state.Add(new TreeEntry(record.Name, record.Value));
        foreach (var (name, value) in state.Read())
            yield return (name.ToArray(), value.ToArray());
    }

    private static StreamId ToId(RedisResult? text) => StreamId.TryParse((byte[]?)text, out var id) ? id : default;

    // Enumerates the rows of a paged command. Each row starts with its ID.
    private static async IAsyncEnumerable<RedisResult> ReadRangeAsync(long pageLength, Func<string, Task<RedisResult>> readFrom)
    {
        for (var last = default(StreamId); last != StreamId.Max; )
        {
            var rows = (RedisResult[])(await readFrom($"{new StreamId(last.Value + 1)}"))!;
            foreach (var row in rows)
                yield return row;
            last = rows.Length < pageLength ? StreamId.Max : ToId(rows[^1][0]);
        }
    }

    private async IAsyncEnumerable<CollectionMember> ReadGroupsAsync()
    {
        foreach (var group in ((RedisResult[])(await SendAsync("XINFO", "GROUPS", key))!).Select(row => row.ToDictionary()))
        {
            var name = (byte[])group["name"]!;
            var entriesRead = (long?)group.GetValueOrDefault("entries-read") ?? StreamGroup.UnknownCount;
            yield return new StreamGroup(name, ToId(group["last-delivered-id"]), entriesRead).Encode();
            var nowMs = await session.GetTimeMsAsync(database);
            var consumers = (RedisResult[])(await SendAsync("XINFO", "CONSUMERS", key, name))!;
            HashSet<Key> owners = [];
            foreach (var consumer in consumers.Select(row => row.ToDictionary()))
            {
                var owner = (byte[])consumer["name"]!;
                owners.Add(KeyState.ToKey(owner));
                yield return new StreamConsumer(name, owner, nowMs - (long)consumer["idle"]).Encode();
            }
            var rows = ReadRangeAsync(PendingPageLength, async start =>
            {
                nowMs = await session.GetTimeMsAsync(database);
                return await SendAsync("XPENDING", key, name, start, "+", PendingPageLength);
            });
            await foreach (var row in rows)
            {
                // An entry that XNACK has released has an empty owner and the idle time -1. Every pending entry needs a consumer
                // in Firecloud, so it gets one with that name, and a delivery time that lets any claim succeed.
                var owner = (byte[])row[1]!;
                if (owners.Add(KeyState.ToKey(owner)))
                    yield return new StreamConsumer(name, owner, nowMs).Encode();
                var deliveredAtMs = (long)row[2] < 0 ? 0 : Math.Max(0, nowMs - (long)row[2]);
                yield return new StreamPendingEntry(name, ToId(row[0]), owner, deliveredAtMs, (long)row[3]).Encode();
            }
        }
    }

    private Task<RedisResult> SendAsync(string command, params object[] arguments) =>
        session.SendAsync(database, command, arguments);
}
