using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

/// <summary>Verifies that the records in the chunks of one stream are valid, ordered and consistent with each other.</summary>
internal sealed class StreamValidator
{
    // The keys of the metadata, the groups and the consumers, to which later records refer.
    private readonly HashSet<Key> _parents = [];
    private ArraySegment<byte> _lastKey;

    public long EntryCount { get; private set; }

    public StreamId LastEntryId { get; private set; }

    /// <summary>Gets the error to report if the stream ends here, or null if it is complete.</summary>
    public string? EndError => _parents.Count > 0 ? null : "The entries are not followed by the last ID of the stream.";

    /// <summary>Checks the next record. Returns an error message, or null if the record is valid.</summary>
    public string? Validate(CollectionMember record)
    {
        try
        {
            Require(record.Name.AsSpan().SequenceCompareTo(_lastKey) > 0, "The records are repeated or not in ascending order.");
            _lastKey = record.Name;
            Require(Add(record).AsSpan().SequenceEqual(record.Name), "A record has an invalid key.");
            return null;
        }
        catch (MalformedBytesException e)
        {
            return e.Message;
        }
    }

    private static void Require(bool condition, string? error)
    {
        if (!condition)
            throw new MalformedBytesException(error!);
    }

    // Returns the key that the record must have.
    private byte[] Add(CollectionMember record)
    {
        switch ((StreamTag)record.Name[0])
        {
            case StreamTag.Entry:
                LastEntryId = StreamEntry.Decode(record).Id;
                Require(LastEntryId != default, "An entry has the ID 0-0.");
                EntryCount++;
                return StreamEntry.GetKey(LastEntryId);
            case StreamTag.Metadata:
                var lastId = StreamMetadata.Decode(record).LastId;
                Require(lastId.Value >= LastEntryId.Value, $"The last ID {lastId} is below that of the entry {LastEntryId}.");
                return AddParent(StreamMetadata.Key);
            case StreamTag.Group:
                Require(EndError is null, EndError);
                return AddParent(StreamGroup.GetKey(StreamGroup.Decode(record).Name));
            case StreamTag.Consumer:
                var consumer = StreamConsumer.Decode(record);
                Require(_parents.Contains(new Key(StreamGroup.GetKey(consumer.Group))), "The group of a consumer is missing.");
                return AddParent(StreamConsumer.GetKey(consumer.Group, consumer.Name));
            default:
                var pending = StreamPendingEntry.Decode(record);
                var owner = new Key(StreamConsumer.GetKey(pending.Group, pending.Consumer));
                Require(_parents.Contains(owner), "The consumer of a pending entry is missing.");
                return StreamPendingEntry.GetKey(pending.Group, pending.Id);
        }
    }

    private byte[] AddParent(byte[] key)
    {
        _parents.Add(new Key(key));
        return key;
    }
}
