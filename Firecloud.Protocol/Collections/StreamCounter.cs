namespace Firecloud.Protocol.Collections;

/// <summary>Derives the entries-read counter and the lag of consumer groups, with the same results as Redis 8.</summary>
/// <param name="stream">The stream, whose entries must not change while the counter is in use.</param>
internal sealed class StreamCounter(StreamTree stream)
{
    private readonly StreamMetadata _metadata = stream.Metadata;
    private UInt128? _firstId;

    // The oldest entry is in a page that most deliveries do not need.
    private UInt128 FirstId => _firstId ??= stream.FirstEntryId.Value;

    /// <summary>Returns the state of a group after the delivery of its next entries.</summary>
    public StreamGroup Advance(StreamGroup group, StreamId[] ids)
    {
        // If entries were trimmed before the group read them, their number is unknown.
        var read = IsBeforeFirstEntry(group) ? StreamGroup.UnknownCount : group.EntriesRead;
        var previous = group.LastId;
        foreach (var id in ids)
        {
            read = IsValidFrom(read, previous) ? read + 1 : CountAddedUpTo(id);
            previous = id;
        }
        return group with { LastId = previous, EntriesRead = read };
    }

    /// <summary>Returns the number of entries that a group has yet to receive, or null if deletions make it unknown.</summary>
    public long? GetLag(StreamGroup group)
    {
        if (stream.Length == 0 || (IsBeforeFirstEntry(group) && !HasGaps()))
            return stream.Length;
        var read = IsValidFrom(group.EntriesRead, group.LastId) ? group.EntriesRead : CountAddedUpTo(group.LastId);
        return read == StreamGroup.UnknownCount ? null : _metadata.EntriesAdded - read;
    }

    private bool IsBeforeFirstEntry(StreamGroup group) => stream.CountAfter(group.LastId) == stream.Length;

    private bool IsValidFrom(long entriesRead, StreamId id) =>
        entriesRead != StreamGroup.UnknownCount && (_metadata.MaxDeletedId == default || id.Value > _metadata.MaxDeletedId.Value);

    private bool HasGaps() => _metadata.MaxDeletedId != default && _metadata.MaxDeletedId.Value >= FirstId;

    // The stream must not be empty.
    private long CountAddedUpTo(StreamId id)
    {
        if (id == _metadata.LastId)
            return _metadata.EntriesAdded;
        return id.Value == FirstId && !HasGaps() ? _metadata.EntriesAdded - stream.Length + 1 : StreamGroup.UnknownCount;
    }
}
