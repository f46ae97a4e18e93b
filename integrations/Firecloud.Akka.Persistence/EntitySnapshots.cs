using System.Buffers.Binary;
using System.Globalization;
using Akka.Persistence;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>Reads and changes the serialized snapshots of one persistence ID. See docs/internals/akka-persistence.md.</summary>
/// <param name="client">The client.</param>
/// <param name="guardKey">
/// The key of the guard record, which every change checks and updates. It is also the prefix of the entity's other snapshot keys.
/// </param>
/// <param name="cancellationToken">A token that cancels the operations.</param>
internal sealed class EntitySnapshots(IFirecloudClient client, string guardKey, CancellationToken cancellationToken)
{
    // The maximum number of snapshot chunks to read or delete per request, which limits the bytes in flight. Deletes count
    // because a transaction reads the values that it deletes.
    private const int ChunksPerStep = 4;

    private readonly string _roots = $"{guardKey}root/";

    /// <summary>
    /// Gets the value that <see cref="Guard.RootChanges"/> had when <see cref="LoadAsync"/> selected a snapshot.
    /// </summary>
    public long LoadedRootChanges { get; private set; }

    public async Task SaveAsync(long sequenceNr, DateTime timestamp, ReadOnlyMemory<byte> data, int valueBytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(sequenceNr);
        ArgumentOutOfRangeException.ThrowIfLessThan(valueBytes, Root.HeaderBytes);
        var key = RootKey(sequenceNr);
        var inlineBytes = Math.Min(data.Length, valueBytes - Root.HeaderBytes);
        while (true)
        {
            var guard = await SweepAsync();
            var replaced = await client.GetAsync(key, cancellationToken) is { } entry ? Root.Decode(entry).Chunks : default;
            var chunks = new Chunks(Id: guard.Revision, Count: 0);
            for (var rest = data[inlineBytes..]; !rest.IsEmpty && guard is not null; )
            {
                var chunk = rest[..Math.Min(rest.Length, valueBytes)];
                var put = TxnOperation.Put(ChunkKey(chunks.Id, chunks.Count), chunk);
                chunks = chunks with { Count = chunks.Count + 1 };
                rest = rest[chunk.Length..];
                guard = await TryCommitAsync(guard, guard with { Loose = chunks }, put);
            }
            var publish = TxnOperation.Put(key, new Root(timestamp, chunks, data[..inlineBytes]).Encode());
            if (guard is not null && await TryChangeRootAsync(guard, replaced, publish))
                return;
            // Do not retry a large snapshot, because two nodes that both retry could keep deleting each other's chunks.
            if (chunks.Count > 1)
            {
                throw new InvalidOperationException(
                    $"Snapshot {sequenceNr} was not saved, because another node changed the snapshots at {guardKey} meanwhile. "
                        + "Run only one actor for each persistence ID."
                );
            }
        }
    }

    public async Task<(long SequenceNr, DateTime Timestamp, byte[] Data)?> LoadAsync(SnapshotSelectionCriteria criteria)
    {
        for (var guard = await ReadGuardAsync(); guard != Guard.Initial; )
        {
            var (sequenceNr, root) = await FindLatestAsync(criteria);
            // Retry after a concurrent change, because a range read can miss both a new snapshot and its deleted predecessor.
            if (await HaveRootsChangedAsync())
                continue;
            LoadedRootChanges = guard.RootChanges;
            if (root is null)
                break;
            if (await TryReadDataAsync(root) is { } data)
                return (sequenceNr, root.Timestamp, data);
            if (!await HaveRootsChangedAsync())
            {
                throw new InvalidDataException(
                    $"The snapshot {RootKey(sequenceNr)} lacks a chunk. "
                        + "Restore a backup, or delete the key to recover without this snapshot."
                );
            }

            async Task<bool> HaveRootsChangedAsync()
            {
                var previous = guard;
                guard = await ReadGuardAsync();
                return guard.RootChanges != previous.RootChanges;
            }
        }
        return null;
    }

    public async Task DeleteAsync(SnapshotSelectionCriteria criteria)
    {
        await SweepAsync();
        await foreach (var key in client.KeysAsync(RootRange(criteria), cancellationToken))
        {
            for (var isDone = false; !isDone; )
            {
                var guard = await SweepAsync();
                var root = await client.GetAsync(key, cancellationToken) is { } entry ? Root.Decode(entry) : null;
                isDone =
                    root is null
                    || !root.Matches(criteria)
                    || await TryChangeRootAsync(guard, root.Chunks, TxnOperation.Delete(key));
            }
        }
    }

    /// <summary>
    /// Deletes the chunks that no snapshot refers to, and returns the updated guard record. A concurrent save that is still
    /// writing those chunks is aborted.
    /// </summary>
    public async Task<Guard> SweepAsync()
    {
        var guard = await ReadGuardAsync();
        while (guard.Loose is { Count: > 0 } loose)
        {
            var kept = Math.Max(0, loose.Count - ChunksPerStep);
            var deletes = ChunkKeys(loose).Skip(kept).Select(TxnOperation.Delete);
            guard = await TryCommitAsync(guard, guard with { Loose = loose with { Count = kept } }, deletes)
                ?? await ReadGuardAsync();
        }
        return guard;
    }

    private async Task<(long SequenceNr, Root? Root)> FindLatestAsync(SnapshotSelectionCriteria criteria)
    {
        var range = RootRange(criteria) with { IsReverse = true };
        do
        {
            var page = await client.GetPageAsync(range, limit: 1, cancellationToken);
            if (page.Entries is [var (key, entry)] && Root.Decode(entry) is var root && root.Matches(criteria))
                return (PersistenceKeys.GetNumber(key), root);
            range = range with { After = page.Cursor };
        } while (range.After is not null);
        return default;
    }

    private async Task<byte[]?> TryReadDataAsync(Root root)
    {
        using var data = new MemoryStream();
        data.Write(root.Inline.Span);
        foreach (var keys in ChunkKeys(root.Chunks).Chunk(ChunksPerStep))
        {
            foreach (var chunk in await client.GetManyAsync(keys, cancellationToken))
            {
                if (chunk is null)
                    return null;
                data.Write(chunk.Value.Span);
            }
        }
        return data.ToArray();
    }

    private async Task<bool> TryChangeRootAsync(Guard guard, Chunks released, TxnOperation operation)
    {
        if (await TryCommitAsync(guard, guard with { RootChanges = guard.RootChanges + 1, Loose = released }, operation) is null)
            return false;
        if (released.Count > 0)
            await SweepAsync();
        return true;
    }

    // Commits the operations and updates the guard record, or returns null if that record is not the expected one. All changes
    // use this method, so an unchanged guard record proves that the entity's other snapshot keys are unchanged too.
    private async Task<Guard?> TryCommitAsync(Guard expected, Guard next, params IEnumerable<TxnOperation> operations)
    {
        next = next with { Revision = expected.Revision + 1 };
        var txn = new Txn()
            .If(expected == Guard.Initial ? TxnCondition.Absent(guardKey) : TxnCondition.ValueEquals(guardKey, expected.Encode()))
            .Then(operations.Append(TxnOperation.Put(guardKey, next.Encode())));
        return (await client.ExecuteAsync(txn, cancellationToken)).Succeeded ? next : null;
    }

    public async Task<Guard> ReadGuardAsync() =>
        await client.GetAsync(guardKey, cancellationToken) is { } entry ? Guard.Decode(entry) : Guard.Initial;

    private KeyRange RootRange(SnapshotSelectionCriteria criteria)
    {
        var min = Math.Max(0, criteria.MinSequenceNr);
        var max = criteria.MaxSequenceNr;
        return max < min ? KeyRange.Between(_roots, _roots) : PersistenceKeys.Between(_roots, min, max);
    }

    private IEnumerable<StoreKey> ChunkKeys(Chunks chunks) =>
        Enumerable.Range(0, chunks.Count).Select(i => ChunkKey(chunks.Id, i));

    private string RootKey(long sequenceNr) => PersistenceKeys.At(_roots, sequenceNr);

    private StoreKey ChunkKey(long id, int index) => $"{guardKey}chunk/{id}/{index}";

    /// <summary>
    /// Identifies the data chunks of one snapshot. The ID is the revision that the entity's guard record had before the first
    /// chunk was written.
    /// </summary>
    internal readonly record struct Chunks(long Id, int Count);

    /// <summary>
    /// A per-entity record that every snapshot transaction checks and updates, so that concurrent changes conflict.
    /// </summary>
    /// <param name="Revision">The number of transactions committed on the entity's snapshots.</param>
    /// <param name="RootChanges">The number of transactions that have written or deleted a snapshot's root record.</param>
    /// <param name="Loose">The data chunks that no snapshot refers to.</param>
    internal sealed record Guard(long Revision, long RootChanges, Chunks Loose)
    {
        public static readonly Guard Initial = new(0, 0, default);

        public static Guard Decode(Entry entry)
        {
            var fields = Array.ConvertAll(entry.Text.Split(' '), field => long.Parse(field, CultureInfo.InvariantCulture));
            return new Guard(fields[0], fields[1], new Chunks(fields[2], (int)fields[3]));
        }

        public string Encode() => $"{Revision} {RootChanges} {Loose.Id} {Loose.Count}";
    }

    /// <summary>
    /// A snapshot's root record, which is written last and makes the snapshot visible. It holds the start of the data and refers
    /// to the chunks that hold the rest.
    /// </summary>
    private sealed record Root(DateTime Timestamp, Chunks Chunks, ReadOnlyMemory<byte> Inline)
    {
        public const int HeaderBytes = 20;

        public static Root Decode(Entry entry)
        {
            var bytes = entry.Value.Span;
            return new Root(
                new DateTime(BinaryPrimitives.ReadInt64LittleEndian(bytes), DateTimeKind.Utc),
                new Chunks(
                    BinaryPrimitives.ReadInt64LittleEndian(bytes[8..]),
                    BinaryPrimitives.ReadInt32LittleEndian(bytes[16..])
                ),
                entry.Value[HeaderBytes..]
            );
        }

        public byte[] Encode()
        {
            var bytes = new byte[HeaderBytes + Inline.Length];
            BinaryPrimitives.WriteInt64LittleEndian(bytes, Timestamp.Ticks);
            BinaryPrimitives.WriteInt64LittleEndian(bytes.AsSpan(8), Chunks.Id);
            BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(16), Chunks.Count);
            Inline.CopyTo(bytes.AsMemory(HeaderBytes));
            return bytes;
        }

        public bool Matches(SnapshotSelectionCriteria criteria) =>
            Timestamp >= criteria.MinTimestamp.GetValueOrDefault() && Timestamp <= criteria.MaxTimeStamp;
    }
}
