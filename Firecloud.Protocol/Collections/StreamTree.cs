using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Reads and edits a stream during one run of an operation. It throws the exceptions of a tree.</summary>
internal sealed class StreamTree
{
    /// <param name="tree">The records of the stream. The tree is empty if the key does not exist.</param>
    public StreamTree(TreeCollection tree)
    {
        Tree = tree;
        if (!Exists)
            return;
        Metadata =
            Length < tree.Count && tree.GetAt([Length]) is [{ Name: [(byte)StreamTag.Metadata] } record]
                ? StreamMetadata.Decode(record)
                : throw new MalformedBytesException("The stream has no metadata after its entries.");
    }

    /// <summary>Gets the tree with all edits so far.</summary>
    public TreeCollection Tree { get; private set; }

    public bool Exists => Tree.Count > 0;

    public long Length => Tree.Length;

    public StreamMetadata Metadata { get; private set; }

    /// <summary>Gets the ID of the oldest entry, or 0-0 if there is none.</summary>
    public StreamId FirstEntryId => GetIdAt(0);

    /// <summary>Gets the ID of the newest entry, or 0-0 if there is none.</summary>
    public StreamId LastEntryId => GetIdAt(Length - 1);

    public long CountBefore(StreamId id) =>
        id == default ? 0
        : id.Value > Metadata.LastId.Value ? Length
        : Math.Min(Length, Tree.GetPosition(StreamEntry.GetKey(id)));

    public long CountAfter(StreamId id) => id == StreamId.Max ? 0 : Length - CountBefore(new(id.Value + 1));

    /// <summary>Returns up to <paramref name="count"/> entries from one end of an inclusive range.</summary>
    public StreamEntry[] GetRange(StreamId first, StreamId last, long count, bool isDescending = false)
    {
        var start = CountBefore(first);
        var end = Length - CountAfter(last);
        count = Math.Min(count, end - start);
        var entries = GetEntries(isDescending ? end - count : start, count);
        if (isDescending)
            Array.Reverse(entries);
        return entries;
    }

    /// <summary>Returns the entries after an ID, up to a count and a size. The first entry may exceed the size.</summary>
    public StreamEntry[] GetAfter(StreamId id, long count, long maxBytes)
    {
        var available = CountAfter(id);
        var start = Length - available;
        return GetEntries(start, Tree.CountFitting(start, Math.Min(count, available), maxBytes));
    }

    /// <summary>Returns the entries that exist among the given IDs.</summary>
    public Dictionary<StreamId, StreamEntry> Find(IEnumerable<StreamId> ids) =>
        FindRecords(ids.Distinct().Select(StreamEntry.GetKey)).Select(StreamEntry.Decode).ToDictionary(entry => entry.Id);

    /// <summary>Returns the preferred ID for a new entry, or the next ID if that is higher.</summary>
    public StreamId GetNextId(StreamId preferred) => new(UInt128.Max(preferred.Value, Metadata.LastId.Value + 1));

    /// <summary>Adds an entry whose ID is above the last ID, and creates the stream if necessary.</summary>
    public void Append(StreamEntry entry)
    {
        Metadata = Metadata with { LastId = entry.Id, EntriesAdded = Metadata.EntriesAdded + 1 };
        Tree = Tree.Splice(Length, Exists ? 1 : 0, [entry.Encode(), Metadata.Encode()]);
    }

    /// <summary>Replaces the metadata, and creates the stream if necessary.</summary>
    public void SetMetadata(StreamMetadata metadata)
    {
        Metadata = metadata;
        Tree = Tree.Splice(Length, Exists ? 1 : 0, [metadata.Encode()]);
    }

    /// <summary>Removes consecutive entries, which must exist. Position 0 is the oldest entry.</summary>
    public void RemoveRange(long start, long count) => Tree = Tree.RemoveRange(start, count);

    /// <summary>Removes entries, and returns the IDs of those that existed.</summary>
    public HashSet<StreamId> Remove(IEnumerable<StreamId> ids)
    {
        var records = FindRecords(ids.Distinct().Select(StreamEntry.GetKey));
        if (records.Length == 0)
            return [];
        var highest = records.Max(record => StreamId.FromKey(record.Name).Value);
        if (highest > Metadata.MaxDeletedId.Value)
            SetMetadata(Metadata with { MaxDeletedId = new(highest) });
        ReplaceRecords(records, []);
        return [.. records.Select(record => StreamId.FromKey(record.Name))];
    }

    public ConsumerGroup? FindGroup(byte[] name) =>
        Tree.Find(StreamGroup.GetKey(name)) is { } record ? new(this, StreamGroup.Decode(record)) : null;

    public long CountGroups() => CountRecords([StreamRecords.GetPrefix(StreamTag.Group)])[0];

    public ConsumerGroup[] GetGroups() =>
        Array.ConvertAll(GetRecords(StreamRecords.GetPrefix(StreamTag.Group)), record => new ConsumerGroup(
            this,
            StreamGroup.Decode(record)
        ));

    /// <summary>Adds a group that does not exist, and creates the stream if necessary.</summary>
    public void AddGroup(StreamGroup group)
    {
        if (!Exists)
            SetMetadata(default);
        ReplaceRecords([], [group.Encode()]);
    }

    /// <summary>Rejects the repeated IDs of a forged tree, which would multiply the work of an operation.</summary>
    internal static void CheckOrder(IEnumerable<StreamId> ids)
    {
        var previous = UInt128.Zero;
        foreach (var id in ids)
            previous = id.Value > previous ? id.Value : throw new MalformedBytesException(StreamRecords.OutOfOrder);
    }

    internal StreamId GetIdAt(long position) => Length == 0 ? default : StreamId.FromKey(Tree.GetAt([position])[0].Name);

    internal CollectionMember[] FindRecords(IEnumerable<byte[]> keys) => [.. Tree.Find([.. keys]).OfType<CollectionMember>()];

    /// <summary>Returns the number of records with each key prefix.</summary>
    internal long[] CountRecords(IEnumerable<byte[]> prefixes)
    {
        var bounds = Tree.GetPositions(prefixes.SelectMany(prefix => new[] { prefix, GetEndKey(prefix) }));
        return [.. bounds.Chunk(2).Select(pair => Math.Max(0, pair[1] - pair[0]))];
    }

    /// <summary>Returns the records with a key prefix, optionally only the first ones in an inclusive range of keys.</summary>
    internal CollectionMember[] GetRecords(byte[] prefix, byte[]? first = null, byte[]? last = null, long count = long.MaxValue)
    {
        var bounds = Tree.GetPositions([first ?? prefix, GetEndKey(last ?? prefix)]);
        var records = Tree.GetRange(bounds[0], bounds[0] + Math.Min(count, bounds[1] - bounds[0]));
        return Array.TrueForAll(records, record => record.Name.AsSpan().StartsWith(prefix))
            ? records
            : throw new MalformedBytesException(StreamRecords.OutOfOrder);
    }

    /// <summary>Returns the IDs of the first and the last record with a key prefix, or nothing if there is none.</summary>
    internal StreamId[] GetIdBounds(byte[] prefix) =>
        Tree.GetPositions([prefix, GetEndKey(prefix)]) is [var start, var end] && start < end
            ? Array.ConvertAll(Tree.GetAt([start, end - 1]), record => StreamId.FromKey(record.Name))
            : [];

    internal void ReplaceRecords(ReadOnlySpan<CollectionMember> removed, ReadOnlySpan<CollectionMember> added) =>
        Tree = Tree.Replace(removed, added);

    internal void RemoveRecords(byte[] prefix)
    {
        var bounds = Tree.GetPositions([prefix, GetEndKey(prefix)]);
        Tree = Tree.RemoveRange(bounds[0], bounds[1] - bounds[0]);
    }

    // Returns the lowest key above all keys with the prefix. It exists because no tag is 255.
    private static byte[] GetEndKey(byte[] prefix)
    {
        var key = prefix.AsSpan().TrimEnd(byte.MaxValue).ToArray();
        key[^1]++;
        return key;
    }

    private StreamEntry[] GetEntries(long start, long count)
    {
        var entries = Array.ConvertAll(Tree.GetRange(start, start + count), StreamEntry.Decode);
        CheckOrder(entries.Select(entry => entry.Id));
        return entries;
    }
}
