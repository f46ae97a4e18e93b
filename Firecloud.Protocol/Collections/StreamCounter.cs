namespace Firecloud.Protocol.Collections;

/// <summary>Derives the entries-read counter and the lag of consumer groups, with the same results as Redis 7.0.</summary>
/// <param name="stream">The stream, whose entries must not change while the counter is in use.</param>
internal sealed class StreamCounter(StreamTree stream)
{
    private readonly StreamMetadata _metadata = stream.Metadata;
    private UInt128? _firstId;

    // The oldest entry is in a page that most deliveries do not need.
    private UInt128 FirstId => _firstId ??= stream.FirstEntryId.Value;

    /// <summary>Returns the state of a group after the delivery of its next entry.</summary>
    public StreamGroup Advance(StreamGroup group, StreamId id) =>
        group with
        {
            LastId = id,
            EntriesRead = IsValidFrom(group, id) ? group.EntriesRead + 1 : CountAddedUpTo(id),
        };

    /// <summary>Returns the number of entries that a group has yet to receive, or null if deletions make it unknown.</summary>
    public long? GetLag(StreamGroup group)
    {
        var read =
            _metadata.EntriesAdded > 0 && IsValidFrom(group, group.LastId) ? group.EntriesRead : CountAddedUpTo(group.LastId);
        return read == StreamGroup.UnknownCount ? null : _metadata.EntriesAdded - read;
    }

    private bool IsValidFrom(StreamGroup group, StreamId id) =>
        group.EntriesRead != StreamGroup.UnknownCount
        && (stream.Length == 0 || id.Value > _metadata.MaxDeletedId.Value || !HasGaps());

    private bool HasGaps() => _metadata.MaxDeletedId != default && _metadata.MaxDeletedId.Value >= FirstId;

    private long CountAddedUpTo(StreamId id)
    {
        var added = _metadata.EntriesAdded;
        if (added == 0 || id == _metadata.LastId || (stream.Length == 0 && id.Value < _metadata.LastId.Value))
            return added;
        if (id.Value > FirstId || HasGaps())
            return StreamGroup.UnknownCount;
        return added - stream.Length + (id.Value == FirstId ? 1 : 0);
    }
}
