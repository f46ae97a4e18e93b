// Recently used records are cached because every write first reads the key's current record.
//
// The records are serialized into one circular byte array, so that the garbage collector has no objects to trace or move. A
// four-way set-associative index locates each key and evicts the oldest entry of a set. The circular log and lossy index follow
// Lim, Han, Andersen and Kaminsky, "MICA", NSDI 2014.
using System.Buffers.Binary;
using System.Numerics;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Storage.Records;

/// <summary>Caches the latest record of recently used keys, including the fact that a key has no record.</summary>
/// <param name="bytes">
/// The size in bytes of the buffer that holds the cached records. The size must be at least 4096 and is rounded down to a power
/// of two. The index uses an additional quarter of this size.
/// </param>
internal sealed class RecordCache(int bytes)
{
    private const int Ways = 4;
    private const int BytesPerSlot = 64;

    // The size of an entry's header, which stores the combined length of the key and the record.
    private const int HeaderBytes = 4;

    // Entries are padded to a multiple of this size, so that a record that grows slightly can be updated in place.
    private const int UnitBytes = 32;

    // If a record exceeds both 1 KiB and the cache size divided by this number, only its metadata is cached. A large record then
    // cannot evict many others, and a write can still replace it without reading it from disk.
    private const int MinRecordsInLog = 2048;

    // Follows the key in a metadata-only entry. A full record never starts with 0, because it has RecordCodec.ExistsFlag set.
    private const byte MetadataMarker = 0;

    private readonly byte[] _log = GC.AllocateUninitializedArray<byte>(1 << BitOperations.Log2((uint)bytes), pinned: true);
    private readonly Slot[] _slots = new Slot[(1 << BitOperations.Log2((uint)bytes)) / BytesPerSlot];
    private readonly ByteWriter _writer = new(Votes.MaxMembers, 0);

    // The write position only increases. It starts above 0 because the index uses position 0 to mark an unused entry.
    private long _writePosition = UnitBytes;

    private int MaxRecordBytes => Math.Max(1024, _log.Length / MinRecordsInLog);

    /// <summary>Gets the latest record of a key. Returns false if the key is not cached.</summary>
    public bool TryGet(Key key, out StoredRecord stored)
    {
        var isCached = TryFind(key, out var reader) && (reader.AtEnd || reader.NextByte != MetadataMarker);
        stored = isCached && !reader.AtEnd ? RecordCodec.Read(ref reader) : StoredRecord.None;
        return isCached;
    }

    /// <summary>
    /// Gets the metadata of a key's latest record without allocating the record. Returns false if the key is not cached.
    /// </summary>
    public bool TryGetMetadata(Key key, out RecordMetadata metadata)
    {
        var isCached = TryFind(key, out var reader);
        metadata =
            !isCached || reader.AtEnd ? default
            : reader.NextByte == MetadataMarker ? ReadMetadata(ref reader)
            : RecordCodec.ReadMetadata(ref reader, key);
        return isCached;
    }

    /// <summary>Caches the latest record of a key, or only its metadata if the record is large.</summary>
    /// <param name="key">The key.</param>
    /// <param name="stored">The record, which need not exist.</param>
    /// <param name="metadata">The metadata of the record if the caller has already computed it.</param>
    public void Set(Key key, in StoredRecord stored, in RecordMetadata? metadata = null)
    {
        // Cache only the metadata of large records and of B-tree pages. Readers have their own page cache, and deleting a page
        // needs only the metadata.
        if (stored.Record.Exists && (Batching.SizeOf(key, stored.Record) > MaxRecordBytes || PageKeys.Contains(key.Span)))
        {
            SetMetadata(key, metadata ?? RecordMetadata.From(key, stored));
            return;
        }
        _writer.Reset();
        _writer.WriteKey(key);
        if (stored.Record.Exists)
            RecordCodec.Write(_writer, stored);
        AddEntry(key);
    }

    /// <summary>Caches only the metadata of the latest record of a key. The record must exist.</summary>
    public void SetMetadata(Key key, in RecordMetadata metadata)
    {
        _writer.Reset();
        _writer.WriteKey(key);
        WriteMetadata(metadata);
        AddEntry(key);
    }

    public void Remove(Key key)
    {
        ref var slot = ref FindSlot(key);
        if (slot.Hash == key.Hash)
            slot = default;
    }

    private void AddEntry(Key key)
    {
        if (_writer.Length > 2 * MaxRecordBytes) // The key itself is too long.
        {
            Remove(key);
            return;
        }
        ref var slot = ref FindSlot(key);
        var entrySize = GetEntrySize(_writer.Length);
        if (!IsLiveEntry(slot, key) || GetEntrySize(GetEntry(slot.Position).Length) < entrySize)
            slot = new Slot(key.Hash, Allocate(entrySize));
        BinaryPrimitives.WriteInt32LittleEndian(GetSpan(slot.Position), _writer.Length);
        _writer.WrittenSpan.CopyTo(GetSpan(slot.Position)[HeaderBytes..]);
    }

    private void WriteMetadata(in RecordMetadata metadata)
    {
        _writer.WriteByte(MetadataMarker);
        _writer.WriteVersion(metadata.Version);
        _writer.WriteFixed64(metadata.Digest);
        _writer.WriteVarint((ulong)metadata.Expires);
        _writer.WriteVarint((ulong)metadata.ValueBytes);
        _writer.WriteByte(metadata.IsUnaccepted ? (byte)1 : (byte)0);
        _writer.WriteVersion(metadata.Modified);
        _writer.WriteSigned(metadata.TreePages);
        _writer.WriteByte(metadata.HasValue ? (byte)1 : (byte)0);
        _writer.WriteByte(metadata.HasExpiry ? (byte)1 : (byte)0);
        _writer.WriteByte(metadata.IsLocked ? (byte)1 : (byte)0);
    }

    private static RecordMetadata ReadMetadata(ref ByteReader reader)
    {
        reader.ReadByte();
        return new RecordMetadata(reader.ReadVersion(), reader.ReadFixed64())
        {
            Expires = (long)reader.ReadVarint(),
            ValueBytes = reader.ReadInt32(),
            IsUnaccepted = reader.ReadByte() != 0,
            Modified = reader.ReadVersion(),
            TreePages = reader.ReadSigned(),
            HasValue = reader.ReadByte() != 0,
            HasExpiry = reader.ReadByte() != 0,
            IsLocked = reader.ReadByte() != 0,
        };
    }

    private bool TryFind(Key key, out ByteReader reader)
    {
        var slot = FindSlot(key);
        reader = new ByteReader(IsLiveEntry(slot, key) ? GetEntry(slot.Position) : [], Votes.MaxMembers, 0);
        return !reader.AtEnd && reader.ReadSpan().SequenceEqual(key.Span);
    }

    // Returns the slot that holds the key's hash, or the oldest slot of the key's set if there is no match. The set is selected
    // by hash bits that are not used for the shard or Merkle tree leaf, so that the keys of one leaf spread over all sets.
    private ref Slot FindSlot(Key key)
    {
        var ways = _slots.AsSpan((int)(key.Hash >> 14 & (uint)(_slots.Length / Ways - 1)) * Ways, Ways);
        ref var oldest = ref ways[0];
        foreach (ref var slot in ways)
        {
            if (slot.Hash == key.Hash && slot.Position != 0)
                return ref slot;
            if (slot.Position < oldest.Position)
                oldest = ref slot;
        }
        return ref oldest;
    }

    private bool IsLiveEntry(in Slot slot, Key key) =>
        slot.Hash == key.Hash && slot.Position != 0 && _writePosition - slot.Position <= _log.Length;

    private long Allocate(int entrySize)
    {
        if (GetSpan(_writePosition).Length < entrySize)
            _writePosition += GetSpan(_writePosition).Length;
        _writePosition += entrySize;
        return _writePosition - entrySize;
    }

    private static int GetEntrySize(int length) => (HeaderBytes + length + UnitBytes - 1) & -UnitBytes;

    private Span<byte> GetSpan(long position) => _log.AsSpan((int)(position & (_log.Length - 1)));

    private Span<byte> GetEntry(long position) =>
        GetSpan(position).Slice(HeaderBytes, BinaryPrimitives.ReadInt32LittleEndian(GetSpan(position)));

    private readonly record struct Slot(ulong Hash, long Position);
}
