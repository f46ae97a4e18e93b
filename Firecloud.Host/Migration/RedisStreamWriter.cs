// Redis can make an entry pending only while the entry exists, and accepts entries only in ascending order. A pending entry that
// has been deleted therefore needs a placeholder among the other entries, which is removed at the end.
using Firecloud.Host.Backup;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Migration;

/// <summary>Buffers the chunks of one stream, and converts them to the commands that create it in Redis.</summary>
internal sealed class RedisStreamWriter : IDisposable
{
    private readonly EntrySorter _records = new();

    // This placeholder creates the key of an empty stream.
    public RedisStreamWriter() => AddPlaceholder(new StreamId(0, 1));

    public void Add(BackupRecord chunk)
    {
        foreach (var record in CollectionValue.Decode(chunk.Value, ValueKind.Stream))
        {
            _records.Add(new TreeEntry(record.Name, record.Value));
            if ((StreamTag)record.Name[0] == StreamTag.Pending)
                AddPlaceholder(StreamId.FromKey(record.Name));
        }
    }

    /// <summary>Enumerates the commands. Call this method only once.</summary>
    /// <param name="key">The key in Redis, which must not exist.</param>
    /// <param name="hasStatistics">True if the server counts the added and read entries, as Redis 7 does.</param>
    public IEnumerable<(string Command, object[] Arguments)> GetCommands(byte[] key, bool hasStatistics)
    {
        List<StreamId> gaps = [];
        List<StreamGroup> groups = [];
        var metadata = default(StreamMetadata);
        var entry = default(StreamEntry);
        var length = 0L;
        foreach (var (name, value) in _records.Read())
        {
            var record = new CollectionMember(name, 1) { Value = value };
            switch ((StreamTag)name[0])
            {
                case StreamTag.Entry when value.Count > 0:
                    entry = StreamEntry.Decode(record);
                    length++;
                    yield return ("XADD", [key, $"{entry.Id}", .. entry.GetItems().Select(item => item.ToArray())]);
                    break;
                case StreamTag.Entry when StreamId.FromKey(name[..^1]) is var id && id != entry.Id:
                    if (length > 0)
                        gaps.Add(id);
                    yield return ("XADD", [key, $"{id}", "", ""]);
                    break;
                case StreamTag.Metadata:
                    metadata = StreamMetadata.Decode(record);
                    break;
                case StreamTag.Group:
                    groups.Add(StreamGroup.Decode(record));
                    yield return ("XGROUP", ["CREATE", key, groups[^1].Name, $"{groups[^1].LastId}"]);
                    break;
                case StreamTag.Consumer:
                    var consumer = StreamConsumer.Decode(record);
                    yield return ("XGROUP", ["CREATECONSUMER", key, consumer.Group, consumer.Name]);
                    break;
                case StreamTag.Pending:
                    var pending = StreamPendingEntry.Decode(record);
                    object[] options = ["TIME", pending.DeliveredAtMs, "RETRYCOUNT", pending.DeliveryCount, "FORCE", "JUSTID"];
                    yield return ("XCLAIM", [key, pending.Group, pending.Consumer, 0, $"{pending.Id}", .. options]);
                    break;
            }
        }
        foreach (var gap in gaps)
            yield return ("XDEL", [key, $"{gap}"]);
        // The leading placeholders are trimmed, because XDEL would raise the highest deleted ID.
        yield return ("XTRIM", [key, "MAXLEN", length]);
        object[] statistics = hasStatistics
            ? ["ENTRIESADDED", metadata.EntriesAdded, "MAXDELETEDID", $"{metadata.MaxDeletedId}"]
            : [];
        yield return ("XSETID", [key, $"{metadata.LastId}", .. statistics]);
        foreach (var group in hasStatistics ? groups : [])
            yield return ("XGROUP", ["SETID", key, group.Name, $"{group.LastId}", "ENTRIESREAD", group.EntriesRead]);
    }

    public void Dispose() => _records.Dispose();

    // The additional byte sorts a placeholder directly after the entry that makes it unnecessary.
    private void AddPlaceholder(StreamId id) => _records.Add(new TreeEntry((byte[])[.. StreamEntry.GetKey(id), 0], default));
}
