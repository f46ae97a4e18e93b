// RecordHeap.cs - records in memory, each as one block of bytes, many to an array: what a replica holds is millions of them, and
// as objects they took twice the room and made each collection of garbage look at all that was written since the last.
//
// WATCH    a block ends only when its segment is cleared. So whoever removes looks for a sparse segment now and then, moves what
//          is still in use out of it, and clears it (as log-structured file systems do: Rosenblum and Ousterhout 1991).
using System.Buffers.Binary;
using Firecloud.Protocol;

namespace Firecloud.Actors.Storage;

/// <summary>Blocks of bytes that are records with their keys. A place is a number above 0 and below 2^40.</summary>
internal sealed class RecordHeap
{
    /// <summary>
    /// Bytes of key and values up to which a record becomes a block. Larger ones stay objects: to copy them would cost more than
    /// it saves.
    /// </summary>
    internal const int MostPacked = 4096;

    private const int UnitBytes = 8;
    private const int SegmentBits = 15; // of a place: 32,768 units, 256 KiB
    private const int LeastSegmentBytes = 2 * MostPacked; // any block fits, with all that is no key and no value
    private const int HeadBytes = 2; // the length of the block, in units
    private const long ObjectBit = 1L << 39;

    // Segment 0 is nobody's, so that no place is 0.
    private readonly List<Segment> _segments = [new Segment([])];
    private readonly Stack<int> _freeSegments = new();
    private readonly List<(Key Key, StoredRecord Stored)> _objects = [];
    private readonly Stack<int> _freeObjects = new();
    private readonly ByteWriter _writer = new(Votes.MaxMembers, 0);
    private byte[]? _spare; // of the last segment that was cleared
    private int _current;
    private long _used;
    private long _unused;

    /// <summary>Bytes of all segments.</summary>
    public long Bytes => _segments.Sum(s => (long)s.Bytes.Length);

    /// <summary>Keeps a record.</summary>
    /// <param name="key">Its key.</param>
    /// <param name="stored">One that is held, with its value.</param>
    /// <param name="before">The place that is not needed any more; 0 for none.</param>
    /// <returns>Its place.</returns>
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
        // In the same place where it fits without much waste.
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

    /// <summary>Gives up a record.</summary>
    /// <param name="place">Its place; 0 for none.</param>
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

    /// <summary>The key of a record; until the next <see cref="Put"/>.</summary>
    public ReadOnlySpan<byte> KeyAt(long place) => IsObject(place) ? ObjectAt(place).Key.Span : ReaderAt(place).Span();

    /// <summary>A record.</summary>
    public StoredRecord Read(long place)
    {
        if (IsObject(place))
            return ObjectAt(place).Stored;
        var reader = ReaderBehindKey(place);
        return PackedRecord.Read(ref reader);
    }

    /// <summary>The version of a record.</summary>
    public EntryVersion VersionAt(long place)
    {
        if (IsObject(place))
            return ObjectAt(place).Stored.Record.Version;
        var reader = ReaderBehindKey(place);
        return PackedRecord.ReadVersion(ref reader);
    }

    /// <summary>What else rests on a record.</summary>
    /// <param name="place">Its place.</param>
    /// <param name="key">Its key.</param>
    public RecordFacts FactsAt(long place, Key key)
    {
        if (IsObject(place))
            return RecordFacts.Of(key, ObjectAt(place).Stored);
        var reader = ReaderBehindKey(place);
        return PackedRecord.ReadFacts(ref reader, key);
    }

    /// <summary>
    /// A segment of which so little is in use that it is worth moving; 0 while less than a quarter of all is wasted.
    /// </summary>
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

    /// <summary>The places of a segment, in use or not.</summary>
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

    /// <summary>Puts a record elsewhere, as it is.</summary>
    /// <returns>Its new place.</returns>
    public long Move(long place)
    {
        var units = UnitsAt(place);
        var moved = Take(units);
        At(place)[..(units * UnitBytes)].CopyTo(At(moved));
        Remove(place);
        return moved;
    }

    /// <summary>Nothing of a segment is in use any more.</summary>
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

    // The first ones are small: most stores of tests never fill them.
    private void Begin()
    {
        var bytes = (int)Math.Clamp(_used * UnitBytes, LeastSegmentBytes, UnitBytes << SegmentBits);
        if (!_freeSegments.TryPop(out _current))
        {
            _current = _segments.Count;
            _segments.Add(null!);
        }
        // Whole ones lie apart: collections neither move them, nor let more garbage gather because of them.
        var isWhole = bytes == UnitBytes << SegmentBits;
        var room = _spare?.Length == bytes ? _spare : GC.AllocateUninitializedArray<byte>(bytes, pinned: isWhole);
        (_segments[_current], _spare) = (new Segment(room), null);
    }

    private sealed class Segment(byte[] bytes)
    {
        public byte[] Bytes { get; } = bytes;

        /// <summary>Units given out since it was begun, from its start on.</summary>
        public int Used { get; set; }

        /// <summary>Those of them that still are somebody's.</summary>
        public int InUse { get; set; }
    }
}
