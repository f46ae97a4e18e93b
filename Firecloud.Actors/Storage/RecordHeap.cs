// A replica holds millions of records. As individual objects, the records took twice the memory and made each garbage collection
// scan everything written since the previous collection. The heap therefore serializes records into blocks within large byte
// arrays, called segments.
//
// The space of a removed block is reclaimed only when its segment is cleared. The caller must periodically find a sparse segment,
// move the live blocks out and clear the segment, as in a log-structured file system (Rosenblum and Ousterhout, 1991).
using System.Buffers.Binary;
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>
/// Stores records and their keys as blocks of bytes. Each record is identified by an address that is greater than 0 and less than
/// 2^40.
/// </summary>
internal sealed class RecordHeap
{
    /// <summary>
    /// The maximum combined size of key and values, in bytes, for a record to be serialized into a block. Larger records are kept
    /// as objects, because copying them would cost more than it saves.
    /// </summary>
    internal const int MostPacked = 4096;

    private const int UnitBytes = 8;
    // The low bits of an address are the offset within a segment, which holds 32,768 units (256 KiB).
    private const int SegmentBits = 15;
    private const int LeastSegmentBytes = 2 * MostPacked; // This size fits the largest block, including its metadata.
    private const int HeadBytes = 2; // The header holds the length of the block in units.
    private const long ObjectBit = 1L << 39;

    // Segment 0 is never used, so that no valid address is 0.
    private readonly List<Segment> _segments = [new Segment([])];
    private readonly Stack<int> _freeSegments = new();
    private readonly List<(Key Key, StoredRecord Stored)> _objects = [];
    private readonly Stack<int> _freeObjects = new();
    private readonly ByteWriter _writer = new(Votes.MaxMembers, 0);
    private byte[]? _spare; // The array of the most recently cleared segment is kept for reuse.
    private int _current;
    private long _used;
    private long _unused;

    /// <summary>Gets the total size of all segments, in bytes.</summary>
    public long Bytes => _segments.Sum(s => (long)s.Bytes.Length);

    /// <summary>Stores a record, replacing the previous record of the key if there is one.</summary>
    /// <param name="key">The key of the record.</param>
    /// <param name="stored">The record to store, which must exist and include its value.</param>
    /// <param name="before">The address of the record to replace, or 0 if there is none.</param>
    /// <returns>The address of the stored record.</returns>
    public long Put(Key key, in StoredRecord stored, long before)
    {
        var record = stored.Record;
        if (key.Length + (record.Value?.Length ?? 0) + (record.Previous?.Length ?? 0) > MostPacked)
        {
            Remove(before);
            return Keep(key, stored);
        }
        _writer.Reset();
        _writer.Byte(0);
        _writer.Byte(0);
        _writer.Key(key);
        PackedRecord.Write(_writer, stored);
        var block = _writer.Written;
        var units = (block.Length + UnitBytes - 1) / UnitBytes;
        // Reuse the existing block if the record fits without wasting much space.
        var held = before == 0 || IsObject(before) ? 0 : UnitsAt(before);
        if (units > held || units < held - 1 - held / 8)
        {
            Remove(before);
            before = Take(units);
            held = units;
        }
        var room = At(before);
        block.CopyTo(room);
        BinaryPrimitives.WriteUInt16LittleEndian(room, (ushort)held);
        return before;
    }

    /// <summary>Removes a record and marks its space as unused.</summary>
    /// <param name="place">The address of the record. The method does nothing if the address is 0.</param>
    public void Remove(long place)
    {
        if (IsObject(place))
        {
            var index = (int)(place - ObjectBit);
            _objects[index] = default;
            _freeObjects.Push(index);
        }
        else if (place != 0)
        {
            var units = UnitsAt(place);
            _segments[SegmentOf(place)].InUse -= units;
            _unused += units;
        }
    }

    /// <summary>
    /// Returns the key of the record at an address. The span is valid until the next call to <see cref="Put"/>.
    /// </summary>
    public ReadOnlySpan<byte> KeyAt(long place) => IsObject(place) ? ObjectAt(place).Key.Span : ReaderAt(place).Span();

    /// <summary>Decodes the record at an address.</summary>
    public StoredRecord Read(long place)
    {
        if (IsObject(place))
            return ObjectAt(place).Stored;
        var reader = ReaderBehindKey(place);
        return PackedRecord.Read(ref reader);
    }

    /// <summary>Returns the version of the record at an address.</summary>
    public EntryVersion VersionAt(long place)
    {
        if (IsObject(place))
            return ObjectAt(place).Stored.Record.Version;
        var reader = ReaderBehindKey(place);
        return PackedRecord.ReadVersion(ref reader);
    }

    /// <summary>Returns the metadata of the record at an address.</summary>
    /// <param name="place">The address of the record.</param>
    /// <param name="key">The key of the record.</param>
    public RecordFacts FactsAt(long place, Key key)
    {
        if (IsObject(place))
            return RecordFacts.Of(key, ObjectAt(place).Stored);
        var reader = ReaderBehindKey(place);
        return PackedRecord.ReadFacts(ref reader, key);
    }

    /// <summary>Returns the segment with the most unused space, or 0 if no more than a quarter of the heap is unused.</summary>
    public int FindSparse()
    {
        if (_unused <= _used / 4 || _unused < 1 << SegmentBits)
            return 0;
        var (sparse, most) = (0, 0);
        for (var i = 1; i < _segments.Count; i++)
        {
            var unused = _segments[i].Used - _segments[i].InUse;
            if (i != _current && unused > most)
                (sparse, most) = (i, unused);
        }
        return sparse;
    }

    /// <summary>Enumerates the addresses of all blocks in a segment, including removed blocks.</summary>
    public IEnumerable<long> PlacesIn(int segment)
    {
        var units = 0;
        for (var at = 0; at < _segments[segment].Used; at += units)
        {
            var place = (long)segment << SegmentBits | (uint)at;
            units = UnitsAt(place);
            yield return place;
        }
    }

    /// <summary>Copies a block unchanged to the current segment and frees the original block.</summary>
    /// <returns>The new address of the block.</returns>
    public long Move(long place)
    {
        var units = UnitsAt(place);
        var moved = Take(units);
        At(place)[..(units * UnitBytes)].CopyTo(At(moved));
        Remove(place);
        return moved;
    }

    /// <summary>Releases a segment that no longer contains any live blocks.</summary>
    public void Clear(int segment)
    {
        Invariant.That(_segments[segment].InUse == 0 && segment != _current);
        _used -= _segments[segment].Used;
        _unused -= _segments[segment].Used;
        _spare = _segments[segment].Bytes;
        _segments[segment] = new Segment([]);
        _freeSegments.Push(segment);
    }

    private static bool IsObject(long place) => (place & ObjectBit) != 0;

    private static int SegmentOf(long place) => (int)(place >> SegmentBits);

    private (Key Key, StoredRecord Stored) ObjectAt(long place) => _objects[(int)(place - ObjectBit)];

    private Span<byte> At(long place) =>
        _segments[SegmentOf(place)].Bytes.AsSpan((int)(place & ((1 << SegmentBits) - 1)) * UnitBytes);

    private int UnitsAt(long place) => BinaryPrimitives.ReadUInt16LittleEndian(At(place));

    private ByteReader ReaderAt(long place) => new(At(place)[HeadBytes..], Votes.MaxMembers, 0);

    private ByteReader ReaderBehindKey(long place)
    {
        var reader = ReaderAt(place);
        reader.Span();
        return reader;
    }

    private long Keep(Key key, in StoredRecord stored)
    {
        if (!_freeObjects.TryPop(out var index))
        {
            index = _objects.Count;
            _objects.Add(default);
        }
        _objects[index] = (key, stored);
        return ObjectBit | (uint)index;
    }

    private long Take(int units)
    {
        if (_segments[_current].Used + units > _segments[_current].Bytes.Length / UnitBytes)
            Begin();
        var segment = _segments[_current];
        var place = (long)_current << SegmentBits | (uint)segment.Used;
        segment.Used += units;
        segment.InUse += units;
        _used += units;
        return place;
    }

    // Starts a new segment. The first segments are small, because most stores in tests hold little data.
    private void Begin()
    {
        var bytes = (int)Math.Clamp(_used * UnitBytes, LeastSegmentBytes, UnitBytes << SegmentBits);
        if (!_freeSegments.TryPop(out _current))
        {
            _current = _segments.Count;
            _segments.Add(null!);
        }
        // Full-size segments are allocated on the pinned object heap, so that the garbage collector neither moves them nor
        // increases its allocation budget because of them.
        var isWhole = bytes == UnitBytes << SegmentBits;
        var room = _spare?.Length == bytes ? _spare : GC.AllocateUninitializedArray<byte>(bytes, pinned: isWhole);
        (_segments[_current], _spare) = (new Segment(room), null);
    }

    private sealed class Segment(byte[] bytes)
    {
        public byte[] Bytes { get; } = bytes;

        /// <summary>Gets or sets the number of units that have been allocated from the start of the segment.</summary>
        public int Used { get; set; }

        /// <summary>Gets or sets the number of allocated units that belong to live records.</summary>
        public int InUse { get; set; }
    }
}
