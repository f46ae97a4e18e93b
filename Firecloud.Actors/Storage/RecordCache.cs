// RecordCache.cs - the records of keys that were used lately: whoever writes a key looks at its record first.
//
// They are bytes in one array that is written round and round, so the garbage collector has nothing to keep or to move. A table
// says where each key is; of four keys alike in a part of their hash it forgets the oldest.
// SOURCE   circular log and lossy index: Lim, Han, Andersen, Kaminsky: "MICA", NSDI 2014.
using System.Buffers.Binary;
using System.Numerics;
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>Knows a key's newest record, or that there is none, or nothing of the key.</summary>
/// <param name="bytes">For records; rounded down to a power of two, at least 4096. The table takes an eighth more.</param>
internal sealed class RecordCache(int bytes)
{
    private const int Ways = 4;
    private const int BytesPerSlot = 128;
    private const int HeadBytes = 4; // the length of what follows: the key, and the record unless there is none
    private const int UnitBytes = 32; // a record that grows a little stays in its place
    private const int LeastRecords = 512; // a larger one would push out too many others

    private readonly byte[] _log = GC.AllocateUninitializedArray<byte>(1 << BitOperations.Log2((uint)bytes), pinned: true);
    private readonly Slot[] _slots = new Slot[(1 << BitOperations.Log2((uint)bytes)) / BytesPerSlot];
    private readonly ByteWriter _writer = new(Votes.MaxMembers, 0);
    private long _end = UnitBytes; // counts all bytes that were ever taken; no place is 0

    /// <summary>Finds a key's newest record.</summary>
    public bool TryGet(Key key, out StoredRecord stored)
    {
        var isKnown = TryFind(key, out var reader);
        stored = isKnown && !reader.AtEnd ? RecordCodec.Read(ref reader) : StoredRecord.None;
        return isKnown;
    }

    /// <summary>The same, without making an object of it.</summary>
    public bool TryGetFacts(Key key, out RecordFacts facts)
    {
        var isKnown = TryFind(key, out var reader);
        facts = isKnown && !reader.AtEnd ? RecordCodec.ReadFacts(ref reader, key) : default;
        return isKnown;
    }

    /// <summary>Notes a key's newest record; nothing is known any more of a key whose record is too large.</summary>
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

    // That of its hash, else the oldest. Other bits choose them than choose shard and leaf, or the keys of one would share a few.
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
