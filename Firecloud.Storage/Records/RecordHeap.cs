// A replica holds millions of records. As individual objects, the records took twice the memory and made each garbage collection
// scan everything written since the previous collection. The heap therefore serializes records into blocks within large byte
// arrays, called segments.
//
// The space of a removed block is reclaimed only when its segment is cleared. The caller must periodically find a sparse segment,
// move the live blocks out and clear the segment, as in a log-structured file system (Rosenblum and Ousterhout, 1991).
using System.Buffers.Binary;
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage.Records;

/// <summary>
/// Stores records and their keys as blocks of bytes. Each record is identified by an address that is greater than 0 and less than
/// 2^40.
/// </summary>
internal sealed class RecordHeap
{
    /// <summary>
    /// The size limit in bytes for serializing a record into a block, counting the key, the value and any previous value. Larger
    /// records are kept as objects, because copying them would cost more than it saves.
    /// </summary>
    internal const int MaxPackedBytes = 4096;

    private const int UnitBytes = 8;

    // The number of low address bits that hold the offset within a segment. A segment has up to 32,768 units of 8 bytes (256
    // KiB).
    private const int SegmentBits = 15;
    private const int MinSegmentBytes = 2 * MaxPackedBytes; // This size fits the largest block, including its metadata.
    private const int HeaderBytes = 2; // The size of a block's header, which stores the block length in 8-byte units.
    private const long ObjectBit = 1L << 39;
    private const int ObjectOverheadBytes = 384; // The approximate size of a record object without its key and values.

    // Segment 0 is never used, so that no valid address is 0.
    private readonly List<Segment> _segments = [new Segment([])];
    private readonly Stack<int> _freeSegments = new();
    private readonly List<(Key Key, StoredRecord Stored)> _objects = [];
    private readonly Stack<int> _freeObjects = new();
    private readonly ByteWriter _writer = new(Votes.MaxMembers, 0);
    private byte[]? _spareArray; // The array of the most recently cleared segment is kept for reuse.
    private int _currentSegment;
    private long _allocatedUnits;
    private long _garbageUnits;
    private long _objectBytes;

    /// <summary>Gets the approximate size of the records that have not been removed, in bytes.</summary>
    public long LiveBytes => (_allocatedUnits - _garbageUnits) * UnitBytes + _objectBytes;

    /// <summary>Gets the total size of all segments, in bytes.</summary>
    public long Bytes => _segments.Sum(s => (long)s.Bytes.Length);

    /// <summary>Stores a record, replacing the previous record of the key if there is one.</summary>
    /// <param name="key">The key of the record.</param>
    /// <param name="stored">The record to store, which must exist and include its value.</param>
    /// <param name="address">The address of the record to replace, or 0 if there is none.</param>
    /// <returns>The address of the stored record.</returns>
    public long Put(Key key, in StoredRecord stored, long address)
    {
        if (GetPayloadBytes(key, stored) > MaxPackedBytes)
        {
            Remove(address);
            return StoreAsObject(key, stored);
        }
        _writer.Reset();
        _writer.WriteByte(0);
        _writer.WriteByte(0);
        _writer.WriteKey(key);
        PackedRecord.Write(_writer, stored);
        var block = _writer.WrittenSpan;
        var units = (block.Length + UnitBytes - 1) / UnitBytes;
        // Reuse the existing block if the record fits without wasting much space.
        var blockUnits = address == 0 || IsObject(address) ? 0 : UnitsAt(address);
        if (units > blockUnits || units < blockUnits - 1 - blockUnits / 8)
        {
            Remove(address);
            address = Allocate(units);
            blockUnits = units;
        }
        var buffer = GetSpan(address);
        block.CopyTo(buffer);
        BinaryPrimitives.WriteUInt16LittleEndian(buffer, (ushort)blockUnits);
        return address;
    }

    /// <summary>Removes a record and marks its space as unused.</summary>
    /// <param name="address">The address of the record. The method does nothing if the address is 0.</param>
    public void Remove(long address)
    {
        if (IsObject(address))
        {
            var index = (int)(address - ObjectBit);
            _objectBytes -= ObjectOverheadBytes + GetPayloadBytes(_objects[index].Key, _objects[index].Stored);
            _objects[index] = default;
            _freeObjects.Push(index);
        }
        else if (address != 0)
        {
            var units = UnitsAt(address);
            _segments[SegmentOf(address)].LiveUnits -= units;
            _garbageUnits += units;
        }
    }

    /// <summary>
    /// Returns the key of the record at an address. The span is valid until the next call to <see cref="Put"/>.
    /// </summary>
    public ReadOnlySpan<byte> KeyAt(long address) =>
        IsObject(address) ? ObjectAt(address).Key.Span : ReaderAt(address).ReadSpan();

    /// <summary>Decodes the record at an address.</summary>
    public StoredRecord Read(long address)
    {
        if (IsObject(address))
            return ObjectAt(address).Stored;
        var reader = ReaderAfterKey(address);
        return PackedRecord.Read(ref reader);
    }

    /// <summary>Returns the version of the record at an address.</summary>
    public RecordVersion VersionAt(long address)
    {
        if (IsObject(address))
            return ObjectAt(address).Stored.Record.Version;
        var reader = ReaderAfterKey(address);
        return PackedRecord.ReadVersion(ref reader);
    }

    /// <summary>Returns the metadata of the record at an address.</summary>
    /// <param name="address">The address of the record.</param>
    /// <param name="key">The key of the record.</param>
    public RecordMetadata MetadataAt(long address, Key key)
    {
        if (IsObject(address))
            return RecordMetadata.From(key, ObjectAt(address).Stored);
        var reader = ReaderAfterKey(address);
        return PackedRecord.ReadMetadata(ref reader, key);
    }

    /// <summary>Returns the segment with the most unused space, or 0 if no more than a quarter of the heap is unused.</summary>
    public int FindSparseSegment()
    {
        if (_garbageUnits <= _allocatedUnits / 4 || _garbageUnits < 1 << SegmentBits)
            return 0;
        var sparse = 0;
        var maxUnused = 0;
        for (var i = 1; i < _segments.Count; i++)
        {
            var unused = _segments[i].AllocatedUnits - _segments[i].LiveUnits;
            if (i != _currentSegment && unused > maxUnused)
            {
                sparse = i;
                maxUnused = unused;
            }
        }
        return sparse;
    }

    /// <summary>Enumerates the addresses of all blocks in a segment, including removed blocks.</summary>
    public IEnumerable<long> GetAddresses(int segment)
    {
        var units = 0;
        for (var offset = 0; offset < _segments[segment].AllocatedUnits; offset += units)
        {
            var address = (long)segment << SegmentBits | (uint)offset;
            units = UnitsAt(address);
            yield return address;
        }
    }

    /// <summary>Copies a block unchanged to the current segment and frees the original block.</summary>
    /// <returns>The new address of the block.</returns>
    public long Move(long address)
    {
        var units = UnitsAt(address);
        var moved = Allocate(units);
        GetSpan(address)[..(units * UnitBytes)].CopyTo(GetSpan(moved));
        Remove(address);
        return moved;
    }

    /// <summary>Releases a segment that no longer contains any live blocks.</summary>
    public void Clear(int segment)
    {
        Invariant.That(_segments[segment].LiveUnits == 0 && segment != _currentSegment);
        _allocatedUnits -= _segments[segment].AllocatedUnits;
        _garbageUnits -= _segments[segment].AllocatedUnits;
        _spareArray = _segments[segment].Bytes;
        _segments[segment] = new Segment([]);
        _freeSegments.Push(segment);
    }

    private static int GetPayloadBytes(Key key, in StoredRecord stored) =>
        key.Length + (stored.Record.Value?.Length ?? 0) + (stored.Record.Previous?.Length ?? 0);

    private static bool IsObject(long address) => (address & ObjectBit) != 0;

    private static int SegmentOf(long address) => (int)(address >> SegmentBits);

    private (Key Key, StoredRecord Stored) ObjectAt(long address) => _objects[(int)(address - ObjectBit)];

    private Span<byte> GetSpan(long address) =>
        _segments[SegmentOf(address)].Bytes.AsSpan((int)(address & ((1 << SegmentBits) - 1)) * UnitBytes);

    private int UnitsAt(long address) => BinaryPrimitives.ReadUInt16LittleEndian(GetSpan(address));

    private ByteReader ReaderAt(long address) => new(GetSpan(address)[HeaderBytes..], Votes.MaxMembers, 0);

    private ByteReader ReaderAfterKey(long address)
    {
        var reader = ReaderAt(address);
        reader.ReadSpan();
        return reader;
    }

    private long StoreAsObject(Key key, in StoredRecord stored)
    {
        if (!_freeObjects.TryPop(out var index))
        {
            index = _objects.Count;
            _objects.Add(default);
        }
        _objects[index] = (key, stored);
        _objectBytes += ObjectOverheadBytes + GetPayloadBytes(key, stored);
        return ObjectBit | (uint)index;
    }

    private long Allocate(int units)
    {
        if (_segments[_currentSegment].AllocatedUnits + units > _segments[_currentSegment].Bytes.Length / UnitBytes)
            StartSegment();
        var segment = _segments[_currentSegment];
        var address = (long)_currentSegment << SegmentBits | (uint)segment.AllocatedUnits;
        segment.AllocatedUnits += units;
        segment.LiveUnits += units;
        _allocatedUnits += units;
        return address;
    }

    // Starts a new segment. Segments start small and grow with the heap, because most stores in tests hold little data.
    private void StartSegment()
    {
        var bytes = (int)Math.Clamp(_allocatedUnits * UnitBytes, MinSegmentBytes, UnitBytes << SegmentBits);
        if (!_freeSegments.TryPop(out _currentSegment))
        {
            _currentSegment = _segments.Count;
            _segments.Add(null!);
        }
        // Allocate full-size segments on the pinned object heap. The garbage collector then does not move them, and they do not
        // increase its allocation budget.
        var isFullSize = bytes == UnitBytes << SegmentBits;
        var buffer = _spareArray?.Length == bytes ? _spareArray : GC.AllocateUninitializedArray<byte>(bytes, pinned: isFullSize);
        _segments[_currentSegment] = new Segment(buffer);
        _spareArray = null;
    }

    private sealed class Segment(byte[] bytes)
    {
        public byte[] Bytes { get; } = bytes;

        /// <summary>Gets or sets the number of 8-byte units that have been allocated from the start of the segment.</summary>
        public int AllocatedUnits { get; set; }

        /// <summary>Gets or sets the number of 8-byte units that are occupied by live records.</summary>
        public int LiveUnits { get; set; }
    }
}
