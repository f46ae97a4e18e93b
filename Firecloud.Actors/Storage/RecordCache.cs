// Recently used records are cached because every write first reads the key's current record.
//
// The records are serialized into one circular byte array, so that the garbage collector has no objects to trace or move. A
// four-way set-associative index locates each key and evicts the oldest entry of a set. The circular log and lossy index follow
// Lim, Han, Andersen and Kaminsky, "MICA", NSDI 2014.
using System.Buffers.Binary;
using System.Numerics;
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>Caches the latest record of recently used keys, including the fact that a key has no record.</summary>
/// <param name="bytes">
/// The size of the record log in bytes, at least 4096. The size is rounded down to a power of two, and the index adds one eighth.
/// </param>
internal sealed class RecordCache(int bytes)
{
    private const int Ways = 4;
    private const int BytesPerSlot = 128;
    // The header holds the length of the entry, which consists of the key and, if one exists, the record.
    private const int HeadBytes = 4;
    // Entries are padded to this size, so that a record that grows slightly can be updated in place.
    private const int UnitBytes = 32;
    // The log must fit this many records, so that one large record cannot evict many others.
    private const int LeastRecords = 512;

    private readonly byte[] _log = GC.AllocateUninitializedArray<byte>(1 << BitOperations.Log2((uint)bytes), pinned: true);
    private readonly Slot[] _slots = new Slot[(1 << BitOperations.Log2((uint)bytes)) / BytesPerSlot];
    private readonly ByteWriter _writer = new(Votes.MaxMembers, 0);
    // The write position only increases. It starts above 0 because position 0 marks an empty slot.
    private long _end = UnitBytes;

    /// <summary>Gets the latest record of a key. Returns false if the key is not cached.</summary>
    public bool TryGet(Key key, out StoredRecord stored)
    {
        var isKnown = TryFind(key, out var reader);
        stored = isKnown && !reader.AtEnd ? RecordCodec.Read(ref reader) : StoredRecord.None;
        return isKnown;
    }

    /// <summary>
    /// Gets the metadata of a key's latest record without allocating the record. Returns false if the key is not cached.
    /// </summary>
    public bool TryGetFacts(Key key, out RecordFacts facts)
    {
        var isKnown = TryFind(key, out var reader);
        facts = isKnown && !reader.AtEnd ? RecordCodec.ReadFacts(ref reader, key) : default;
        return isKnown;
    }

    /// <summary>Caches the latest record of a key. If the record is too large to cache, the key is evicted instead.</summary>
    public void Set(Key key, in StoredRecord stored)
    {
        ref var slot = ref SlotFor(key);
        if (Batching.SizeOf(key, stored.Record) > Math.Max(1024, _log.Length / LeastRecords))
        {
            if (slot.Hash == key.Hash)
                slot = default;
            return;
        }
        _writer.Reset();
        _writer.Key(key);
        if (stored.Record.Held)
            RecordCodec.Write(_writer, stored);
        var room = RoomFor(_writer.Length);
        if (!IsOf(slot, key) || RoomFor(BlockAt(slot.Place).Length) < room)
            slot = new Slot(key.Hash, Take(room));
        BinaryPrimitives.WriteInt32LittleEndian(At(slot.Place), _writer.Length);
        _writer.Written.CopyTo(At(slot.Place)[HeadBytes..]);
    }

    private bool TryFind(Key key, out ByteReader reader)
    {
        var slot = SlotFor(key);
        reader = new ByteReader(IsOf(slot, key) ? BlockAt(slot.Place) : [], Votes.MaxMembers, 0);
        return !reader.AtEnd && reader.Span().SequenceEqual(key.Span);
    }

    // Returns the slot with the key's hash, or else the oldest slot in the set. The set is selected by other hash bits than the
    // shard and the leaf, so that the keys of one leaf are spread over all sets.
    private ref Slot SlotFor(Key key)
    {
        var ways = _slots.AsSpan((int)(key.Hash >> 14 & (uint)(_slots.Length / Ways - 1)) * Ways, Ways);
        ref var oldest = ref ways[0];
        foreach (ref var slot in ways)
        {
            if (slot.Hash == key.Hash && slot.Place != 0)
                return ref slot;
            if (slot.Place < oldest.Place)
                oldest = ref slot;
        }
        return ref oldest;
    }

    private bool IsOf(in Slot slot, Key key) => slot.Hash == key.Hash && slot.Place != 0 && _end - slot.Place <= _log.Length;

    private long Take(int room)
    {
        if (At(_end).Length < room)
            _end += At(_end).Length;
        _end += room;
        return _end - room;
    }

    private static int RoomFor(int length) => (HeadBytes + length + UnitBytes - 1) & -UnitBytes;

    private Span<byte> At(long place) => _log.AsSpan((int)(place & (_log.Length - 1)));

    private Span<byte> BlockAt(long place) => At(place).Slice(HeadBytes, BinaryPrimitives.ReadInt32LittleEndian(At(place)));

    private readonly record struct Slot(ulong Hash, long Place);
}
