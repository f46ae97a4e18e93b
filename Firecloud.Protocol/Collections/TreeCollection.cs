// Each index is a B+-tree. The first index of a hash, set or sorted set maps (name hash, name) to the element's value or score. A
// sorted set has a second index, keyed by (score, name). The entries of a list have empty keys. The records of a stream are
// keyed by their names alone.
using System.Collections.Immutable;
using System.Runtime.InteropServices;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>A list, a stream or a large collection, stored in B+-trees. Each change returns a new collection.</summary>
/// <param name="key">The key of the collection.</param>
/// <param name="type">The type of the collection.</param>
/// <param name="root">The root, or null for an empty collection.</param>
/// <param name="pages">The source of the pages.</param>
internal sealed class TreeCollection(Key key, ValueKind type, TreeRoot? root, PageSet pages) : Collection
{
    private const int ByName = 0;
    private const int ByScore = 1;
    private const int MaxScanBytes = 1 << 20;

    // Bounds the work of finding the stale names whose leaves fit into one round.
    private const int MaxStaleNamesPerRound = 16 << 10;

    private readonly TreeReader _reader = new(root?.Origin?.Key ?? key, root?.Origin?.Id ?? root?.Id ?? 0, pages);
    private readonly TreeChild[] _indexes = root?.Indexes
        ?? (type == ValueKind.SortedSet ? [TreeEditor.Empty, TreeEditor.Empty] : [TreeEditor.Empty]);

    /// <summary>Gets the root, or null if the collection is empty.</summary>
    public TreeRoot? Root => root;

    public override ValueKind Type => type;

    public override long Count => _indexes[^1].Count;

    /// <inheritdoc cref="TreeRoot.Length"/>
    public long Length => root?.Length ?? 0;

    private bool HasHashedNames => type is not (ValueKind.List or ValueKind.Stream);

    private ImmutableSortedSet<HashedName> StaleNames => root?.StaleNames ?? TreeRoot.NoNames;

    public override CollectionMember? Find(byte[] name) => Find([name])[0];

    public override CollectionMember?[] Find(IReadOnlyList<byte[]> names)
    {
        pages.CountSelection(key, names.Count);
        var found = new CollectionMember?[names.Count];
        var seeker = new TreeSeeker(_reader, _indexes[ByName]);
        for (var i = 0; i < found.Length; i++)
        {
            if (seeker.Seek(ToIndexKey(names[i])).Entry is { } entry && !IsStale(names[i]))
                found[i] = ToMember(ByName, entry);
        }
        pages.ThrowIfMissing();
        return found;
    }

    public override ArraySegment<CollectionMember> Select(CollectionQuery query)
    {
        var index = _indexes.Length - 1;
        if (FindBounds(query) is not var (start, end))
            return query.SelectFrom(GetRange(index, 0, Count));
        var (first, count) = query.GetRange(end - start);
        if (query.Order == CollectionOrder.Shuffled)
        {
            pages.CountSelection(key, first + count);
            return GetAt([.. query.Shuffle(end - start).Skip((int)first).Take((int)count).Select(position => start + position)]);
        }
        if (query.Order != CollectionOrder.Descending)
            return GetRange(index, start + first, start + first + count);
        var members = GetRange(index, end - first - count, end - first);
        Array.Reverse(members);
        return members;
    }

    public override long CountOf(CollectionQuery query) =>
        FindBounds(query) is var (start, end) ? query.GetRange(end - start).Count : Select(query).Count;

    public override long GetRank(CollectionMember member) => Seek(ByScore, IndexKeys.ForScore(member.Score, member.Name));

    /// <summary>Returns the number of a stream's records that sort before a key.</summary>
    public long GetPosition(byte[] recordKey) => Seek(ByName, recordKey);

    /// <summary>Acts like <see cref="GetPosition"/> for several keys, whose missing pages are fetched together.</summary>
    public long[] GetPositions(IEnumerable<byte[]> recordKeys)
    {
        var seeker = new TreeSeeker(_reader, _indexes[ByName]);
        long[] positions = [.. recordKeys.Select(recordKey => seeker.Seek(recordKey).Position)];
        pages.ThrowIfMissing();
        return positions;
    }

    /// <summary>Returns a stream's records at the positions [start, end).</summary>
    public CollectionMember[] GetRange(long start, long end) => start < end ? GetRange(ByName, start, end) : [];

    /// <inheritdoc cref="PageSet.Prefetch"/>
    public void Prefetch(Action read) => pages.Prefetch(read);

    /// <summary>Reduces a number of consecutive records until their leaves fit a size, or only one record remains.</summary>
    public long CountFitting(long start, long count, long maxBytes)
    {
        while (count > 1 && _reader.GetLeafBytes(_indexes[ByName], start, start + count) > maxBytes)
            count /= 2;
        pages.ThrowIfMissing();
        return count;
    }

    /// <summary>Returns how many of some ascending keys have leaves that fit a size. The first key always fits.</summary>
    public int CountFitting(IEnumerable<byte[]> recordKeys, long maxBytes)
    {
        var seeker = new TreeSeeker(_reader, _indexes[ByName]);
        TreeChild? previous = null;
        var bytes = 0L;
        var count = 0;
        foreach (var recordKey in recordKeys)
        {
            var leaf = seeker.FindLeaf(recordKey);
            bytes += leaf.Height > 0 || leaf == previous ? 0 : leaf.Bytes;
            if (bytes > maxBytes && count > 0)
                break;
            previous = leaf;
            count++;
        }
        pages.ThrowIfMissing();
        return count;
    }

    public override CollectionMember[] GetAt(IReadOnlyList<long> positions)
    {
        pages.CountSelection(key, positions.Count);
        TreeEntry[] entries = [.. positions.Select(position => _reader.GetAt(_indexes[^1], position))];
        pages.ThrowIfMissing();
        return Array.ConvertAll(entries, entry => ToMember(_indexes.Length - 1, entry));
    }

    public override ArraySegment<CollectionMember> Scan(ulong cursor, long count, out ulong next)
    {
        var length = Length + StaleNames.Count;
        var start =
            !HasHashedNames ? (long)Math.Min(cursor, (ulong)length)
            : cursor > IndexKeys.MaxHash ? length
            : Seek(ByName, IndexKeys.ForHash(cursor));
        var end = start + Math.Min(count, Math.Min(length - start, CountElementsIn(MaxScanBytes)));
        next = (ulong)end;
        if (HasHashedNames && end < length)
        {
            // Include all elements with the same hash as the last one, because a cursor cannot point between them.
            next = IndexKeys.GetHash(GetRange(ByName, end - 1, end)[0].Name) + 1UL;
            end = next > IndexKeys.MaxHash || next <= cursor ? length : Math.Max(end, Seek(ByName, IndexKeys.ForHash(next)));
        }
        if (end >= length)
            next = 0;
        var members = GetRange(ByName, start, end);
        if (!StaleNames.IsEmpty)
            return Array.FindAll(members, member => !IsStale(member.Name));
        // Callers decode the entries while they write a response, when it is too late to report corruption.
        return type == ValueKind.Stream ? Array.ConvertAll(members, member => StreamEntry.Decode(member).Encode()) : members;
    }

    /// <summary>Lazily enumerates the positions at which a list contains a value.</summary>
    /// <param name="value">The value to find.</param>
    /// <param name="fromEnd">True to search backwards. Positions always count from the start.</param>
    /// <param name="maxLength">The maximum number of elements to compare, or 0 for all.</param>
    public IEnumerable<long> Search(byte[] value, bool fromEnd, long maxLength = 0)
    {
        var length = maxLength == 0 ? Count : Math.Min(maxLength, Count);
        // Read in growing steps to keep the total work linear, because fetching a missing page restarts the search.
        var step = CountElementsIn(pages.Limits.PageBytes);
        for (var done = 0L; done < length; step = Math.Max(step, done / 2))
        {
            var count = Math.Min(step, length - done);
            var position = fromEnd ? Count - done - count : done;
            List<long> found = [];
            foreach (var run in GetRuns(0, position, position + count))
            {
                var foundBefore = found.Count;
                for (var remaining = run; remaining.Count > 0; position++)
                {
                    if (TreeEntry.Read(ref remaining).Value.AsSpan().SequenceEqual(value))
                        found.Add(position);
                }
                pages.CountSelection(key, found.Count - foundBefore);
            }
            done += count;
            for (var i = 0; i < found.Count; i++)
                yield return found[fromEnd ? ^(i + 1) : i];
        }
    }

    /// <summary>Inserts values into a list before a position from 0 to <see cref="Count"/>.</summary>
    public TreeCollection Insert(long position, IEnumerable<byte[]> values) =>
        Insert(position, values.Select(value => new ArraySegment<byte>(value)));

    /// <inheritdoc cref="Insert(long, IEnumerable{byte[]})"/>
    public TreeCollection Insert(long position, IEnumerable<ArraySegment<byte>> values) =>
        Apply([
            [.. values.Select(value => new TreeChange(position, 0, new TreeEntry(default, value)))],
        ]);

    /// <summary>Removes consecutive elements from a list. Only the pages at the ends of the range are read.</summary>
    public TreeCollection RemoveRange(long position, long count) =>
        count <= 0
            ? this
            : Apply([
                [new TreeChange(position, count)],
            ]);

    /// <summary>Removes the elements at distinct, ascending positions from a list.</summary>
    public TreeCollection RemoveAt(IEnumerable<long> positions) =>
        Apply([
            [.. positions.Select(at => new TreeChange(at, 1))],
        ]);

    /// <summary>Replaces consecutive records of a stream without a search. The new records must keep the order.</summary>
    public TreeCollection Splice(long position, long removedCount, ReadOnlySpan<CollectionMember> added)
    {
        List<TreeChange> changes = new(added.Length + 1);
        foreach (var record in added)
            changes.Add(new TreeChange(position, 0, ToEntry(ByName, record)));
        if (removedCount > 0)
            changes.Add(new TreeChange(position, removedCount));
        return Apply([changes]);
    }

    /// <summary>Refuses an operation that would remove too many scattered elements.</summary>
    public void CheckRemoval(long count)
    {
        if (count > pages.Limits.MaxTreeRemovals)
            throw new CollectionRefusedException(
                key,
                $"would remove {count} elements, but the limit is {pages.Limits.MaxTreeRemovals}",
                "Remove fewer elements at a time."
            );
    }

    /// <summary>Returns the root for a copy under another key. The copy uses this tree's pages until it is committed.</summary>
    public TreeRoot CreateCopy() =>
        root! with
        {
            Id = 0,
            Origin = root is { PageCount: 0, NeedsRewrite: false } ? null : (_reader.Key, _reader.TreeId),
        };

    public TreeCollection Clear() => new(key, type, null, pages);

    /// <summary>Removes the members that a query selects from a set or a sorted set.</summary>
    /// <param name="query">The query.</param>
    /// <param name="count">The result of <see cref="CountOf"/>.</param>
    public TreeCollection Remove(CollectionQuery query, long count)
    {
        if (count == Count)
            return Clear();
        var maxCount = pages.Limits.MaxTreeRemovals;
        var keepsFew = count > maxCount && Count - count <= maxCount;
        // The members of a range of scores are scattered over the index by name, so each can change another page there.
        var changesManyPages =
            type == ValueKind.SortedSet && Math.Min(count, _indexes[ByName].PageCount) > PageSet.MaxPagesPerRound;
        var first = keepsFew || changesManyPages ? FindFirstPosition(query, count) : null;
        if (keepsFew && first is not null)
            return RebuildWithout(first.Value, count);
        CheckRemoval(count);
        return first is null ? Replace(Select(query), []) : RemoveByScore(first.Value, count);
    }

    /// <summary>Removes the first <see cref="TreeRoot.StaleNames"/> whose leaves fit a size from the index by name.</summary>
    public TreeCollection RemoveStaleNames(long maxBytes)
    {
        var count = CountFitting(StaleNames.Take(MaxStaleNamesPerRound).Select(name => IndexKeys.ForName(name.Name)), maxBytes);
        HashedName[] names = [.. StaleNames.Take(count)];
        List<TreeChange> changes = [.. names.Select(name => CreateRemovalByName(name.Name))];
        var isConsistent = TryLocate(ByName, changes);
        CheckLocated(isConsistent);
        return With(Edit([changes, []]), changes, StaleNames.Except(names));
    }

    /// <summary>
    /// Removes existing elements from a hash, set or sorted set, and then adds others. The added names must not exist after the
    /// removal.
    /// </summary>
    public TreeCollection Replace(ReadOnlySpan<CollectionMember> removed, ReadOnlySpan<CollectionMember> added)
    {
        var changes = new List<TreeChange>[_indexes.Length];
        var staleNames = StaleNames;
        var isConsistent = true;
        for (var index = 0; index < changes.Length; index++)
        {
            changes[index] = new(removed.Length + added.Length);
            foreach (var member in removed)
                changes[index].Add(new TreeChange(0, 1, ToEntry(index, member)));
            foreach (var member in added)
            {
                changes[index].Add(new TreeChange(0, 0, ToEntry(index, member)));
                if (index != ByName || !IsStale(member.Name))
                    continue;
                changes[index].Add(CreateRemovalByName(member.Name));
                staleNames = staleNames.Remove(ToHashedName(member.Name));
            }
            isConsistent &= TryLocate(index, changes[index]);
        }
        CheckLocated(isConsistent);
        return Apply(changes, staleNames);
    }

    private static HashedName ToHashedName(ArraySegment<byte> name) => new(IndexKeys.GetHash(name), name);

    private bool IsStale(ArraySegment<byte> name) => !StaleNames.IsEmpty && StaleNames.Contains(ToHashedName(name));

    private TreeChange CreateRemovalByName(ArraySegment<byte> name) => new(0, 1, new TreeEntry(ToIndexKey(name), default));

    // Returns the lowest position of the members that a query selects, or null if they are not consecutive.
    private long? FindFirstPosition(CollectionQuery query, long count)
    {
        if (query.Order == CollectionOrder.Shuffled || FindBounds(query) is not var (start, end))
            return null;
        var skipped = query.GetRange(end - start).First;
        return query.Order == CollectionOrder.Descending ? end - skipped - count : start + skipped;
    }

    // The new tree keeps the ID, so that iterations in progress can continue.
    private TreeCollection RebuildWithout(long first, long count)
    {
        var index = _indexes.Length - 1;
        var empty = new TreeCollection(key, type, new TreeRoot(root!.Id, Clear()._indexes), pages);
        return empty.Replace([], [.. GetRange(index, 0, first), .. GetRange(index, first + count, Count)]);
    }

    // Leaves the index by name to the commit, which need not hold all of its changed pages in memory.
    private TreeCollection RemoveByScore(long first, long count)
    {
        var members = GetRange(ByScore, first, first + count);
        var indexes = Edit([
            [],
            [new TreeChange(first, count)],
        ]);
        return With(indexes, [], StaleNames.Union(Array.ConvertAll(members, member => ToHashedName(member.Name))));
    }

    // Sorts changes by key and sets their positions. Returns false if an entry that is to be removed was not found.
    private bool TryLocate(int index, List<TreeChange> changes)
    {
        changes.Sort();
        var isConsistent = true;
        var seeker = new TreeSeeker(_reader, _indexes[index]);
        foreach (ref var change in CollectionsMarshal.AsSpan(changes))
        {
            var (position, entry) = seeker.Seek(change.Entry.Key);
            isConsistent &= change.RemovedCount == 0 || entry is not null;
            change = new TreeChange(position, change.RemovedCount, change.RemovedCount == 0 ? change.Entry : default);
        }
        return isConsistent;
    }

    private void CheckLocated(bool isConsistent)
    {
        pages.ThrowIfMissing();
        if (!isConsistent)
            throw new MalformedBytesException("An index lacks an element.");
    }

    private TreeCollection Apply(List<TreeChange>[] changes, ImmutableSortedSet<HashedName>? staleNames = null)
    {
        if (changes[0].Count == 0)
            return this;
        ValidateSizes(changes[0]);
        return With(Edit(changes), changes[0], staleNames ?? StaleNames);
    }

    private TreeChild[] Edit(List<TreeChange>[] changes)
    {
        var indexes = new TreeChild[_indexes.Length];
        for (var i = 0; i < indexes.Length; i++)
            indexes[i] = new TreeEditor(_reader).Apply(_indexes[i], CollectionsMarshal.AsSpan(changes[i]));
        pages.ThrowIfMissing();
        return indexes;
    }

    private TreeCollection With(TreeChild[] indexes, List<TreeChange> changes, ImmutableSortedSet<HashedName> staleNames) =>
        indexes[0].Count - staleNames.Count == indexes[^1].Count
            ? new TreeCollection(key, type, indexes[^1].Count == 0 ? null : CreateRoot(indexes, changes, staleNames), pages)
            : throw new MalformedBytesException("The indexes have different elements.");

    private TreeRoot CreateRoot(TreeChild[] indexes, List<TreeChange> changes, ImmutableSortedSet<HashedName> staleNames)
    {
        var changed = new TreeRoot(root?.Id ?? 0, indexes) { Origin = root?.Origin, StaleNames = staleNames };
        if (type != ValueKind.Stream)
            return changed;
        var kept = Length;
        var added = 0;
        foreach (var (position, removedCount, entry) in changes)
        {
            kept -= Math.Clamp(Length - position, 0, removedCount);
            added += entry.Key is [(byte)StreamTag.Entry, ..] ? 1 : 0;
        }
        return changed with
        {
            StateCount = indexes[0].Count - kept - added,
            HasNewEntries = added > 0 || root is { HasNewEntries: true },
        };
    }

    private void ValidateSizes(List<TreeChange> changes)
    {
        var totalBytes = 0L;
        var maxBytes = pages.Limits.MaxValueBytes;
        foreach (var (_, _, entry) in changes)
        {
            var bytes =
                Math.Max(0, entry.Key.Count - (HasHashedNames ? IndexKeys.HashBytes : 0))
                + (type == ValueKind.SortedSet ? 0 : entry.Value.Count);
            totalBytes += bytes;
            if (bytes > maxBytes)
                throw new CollectionRefusedException(
                    key,
                    $"stores an element of {bytes} bytes, but the limit is {maxBytes} (firecloud.limits.value)",
                    "Split the element, or raise the limit on every node."
                );
        }
        pages.CheckWrite(key, totalBytes);
    }

    // Returns the range of positions that match the query's filter, or null if the matching members are not consecutive.
    private (long Start, long End)? FindBounds(CollectionQuery query)
    {
        if (type != ValueKind.SortedSet)
            return (0, Count);
        if (!(query.MinScore <= query.MaxScore))
            return (0, 0);
        var start = double.IsNegativeInfinity(query.MinScore) ? 0 : Seek(ByScore, IndexKeys.ForScore(query.MinScore));
        var end = double.IsPositiveInfinity(query.MaxScore) ? Count : Seek(ByScore, IndexKeys.AboveScore(query.MaxScore));
        if (start < end && query is not { MinName: [], EndName: null })
        {
            var ends = GetAt([start, end - 1]);
            if (ends[0].Score != ends[1].Score)
                return null;
            start = Seek(ByScore, IndexKeys.ForScore(ends[0].Score, query.MinName));
            if (query.EndName is not null)
                end = Seek(ByScore, IndexKeys.ForScore(ends[0].Score, query.EndName));
        }
        return (start, Math.Max(start, end));
    }

    // Estimates how many elements of average size fit into the given number of bytes. The result is at least 1.
    private long CountElementsIn(long bytes) => 1 + (bytes * Count / Math.Max(1, _indexes[0].Bytes));

    private long Seek(int index, byte[] indexKey)
    {
        var position = new TreeSeeker(_reader, _indexes[index]).Seek(indexKey).Position;
        pages.ThrowIfMissing();
        return position;
    }

    private List<ArraySegment<byte>> GetRuns(int index, long start, long end)
    {
        List<ArraySegment<byte>> runs = [];
        _reader.GetRuns(_indexes[index], start, end, runs);
        pages.ThrowIfMissing();
        return runs;
    }

    private CollectionMember[] GetRange(int index, long start, long end)
    {
        pages.CountSelection(key, end - start);
        var runs = GetRuns(index, start, end);
        var members = new CollectionMember[end - start];
        var count = 0;
        foreach (var run in runs)
        {
            for (var remaining = run; remaining.Count > 0; )
                members[count++] = ToMember(index, TreeEntry.Read(ref remaining));
        }
        return members;
    }

    private ArraySegment<byte> ToIndexKey(ArraySegment<byte> name) => HasHashedNames ? IndexKeys.ForName(name) : name;

    private TreeEntry ToEntry(int index, in CollectionMember member) =>
        index == ByScore
            ? new(IndexKeys.ForScore(member.Score, member.Name), default)
            : new(ToIndexKey(member.Name), CollectionValue.GetField(member, type));

    private CollectionMember ToMember(int index, in TreeEntry entry)
    {
        pages.SelectedBytes += entry.Key.Count + entry.Value.Count;
        if (type == ValueKind.List)
            return new(entry.Value, 1);
        if (type == ValueKind.Stream)
            return new(entry.Key, 1) { Value = entry.Value };
        if (index == ByScore)
            return new(Score: IndexKeys.GetScore(entry.Key), Name: entry.Key[CollectionValue.ScoreBytes..]);
        return entry.Key.Count >= IndexKeys.HashBytes
            ? CollectionValue.CreateMember(entry.Key[IndexKeys.HashBytes..], entry.Value, type)
            : throw new MalformedBytesException("An element has no hash.");
    }
}
