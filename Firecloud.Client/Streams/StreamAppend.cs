using Firecloud.Client.Calls;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Streams;

/// <summary>Appends one value to a log or a queue, alone or as part of a transaction.</summary>
/// <param name="key">The key of the stream.</param>
/// <param name="value">The value.</param>
/// <param name="afterwards">A further edit, such as the retention of a log.</param>
internal sealed class StreamAppend(Key key, byte[] value, StreamEdit afterwards)
{
    private readonly StreamEntry _entry = StreamCodec.CreateEntry(value);
    private StreamPosition _position;

    public Key Key => key;

    public int Bytes => _entry.Fields.Count;

    /// <inheritdoc cref="StreamEdit"/>
    public void Apply(StreamTree stream, long nowMs)
    {
        if (stream.Metadata.LastId == StreamId.Max)
            throw new CollectionRefusedException(key, "has used its last possible ID", "Delete the key, or use another one.");
        var id = stream.GetNextId(new StreamId((ulong)nowMs, 0));
        stream.Append(_entry with { Id = id });
        _position = new StreamPosition(id, stream.Metadata.EntriesAdded);
        afterwards(stream, nowMs);
    }

    /// <summary>Commits the append alone, and returns the position of the new entry.</summary>
    public Task<StreamPosition> RunAsync(StoreOperations store, CancellationToken token) =>
        store.CallInGroupAsync(GroupWrite.For(key, Apply, Bytes), _ => _position, token);
}
