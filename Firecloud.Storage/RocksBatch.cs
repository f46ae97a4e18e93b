using Firecloud.Protocol.Model;
using Firecloud.Storage.Records;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>
/// Builds the RocksDB write batch for one sync. A store reuses one instance for all syncs, so that adding a record allocates no
/// memory.
/// </summary>
internal sealed class RocksBatch(int members, int shards) : IDisposable
{
    private const int MaxRetainedBufferBytes = 1 << 20;

    private ByteWriter _value = new(members, shards);
    private byte[] _key = new byte[256];
    private int _keyLength;

    public int Members => members;

    public WriteBatch Batch { get; } = new();

    /// <summary>Gets the size of the batch, in bytes.</summary>
    public long Size
    {
        get
        {
            _ = Native.Instance.rocksdb_writebatch_data(Batch.Handle, out var size);
            return (long)size;
        }
    }

    /// <summary>Removes all entries, so that the batch can be reused.</summary>
    public void Clear()
    {
        Batch.Clear();
        if (_value.Length > MaxRetainedBufferBytes)
            _value = new ByteWriter(members, shards);
    }

    /// <summary>
    /// Starts an entry. The caller writes the payload to the returned writer and then calls <see cref="EndEntry"/>.
    /// </summary>
    public ByteWriter BeginEntry(RocksTable table, int shard, int leaf, ReadOnlySpan<byte> key)
    {
        RocksLayout.WriteKey(BeginEntry(RocksLayout.PrefixLength + key.Length), table, shard, leaf, key);
        return _value;
    }

    /// <summary>Writes the row of a key in the Record table, or deletes the row if the record does not exist.</summary>
    public void WriteRecord(Key key, in StoredRecord stored, SeparateValue? value)
    {
        var rowKey = BeginEntry(1 + key.Length);
        rowKey[0] = (byte)RocksTable.Record;
        key.Span.CopyTo(rowKey[1..]);
        if (stored.Record.Exists)
            RecordRow.Write(_value, stored, value);
        EndEntry(stored.Record.Exists);
    }

    /// <summary>Computes the checksum of the current entry and adds the entry to the batch.</summary>
    /// <param name="exists">False to delete the row instead, in which case the payload is ignored.</param>
    public void EndEntry(bool exists = true)
    {
        if (!exists)
        {
            Batch.Delete(_key, (ulong)_keyLength);
            return;
        }
        var key = _key.AsSpan(0, _keyLength);
        _value.OverwriteFirst64(RocksLayout.ComputeChecksum(key, _value.WrittenSpan[RocksLayout.ChecksumLength..]));
        Batch.Put(key, _value.WrittenSpan);
    }

    /// <summary>
    /// Adds an entry with a checksum. This method allocates memory, so it is intended for rarely written entries.
    /// </summary>
    public void Put(byte[] key, ByteWriter payload) => Batch.Put(key, RocksLayout.AddChecksum(key, payload));

    /// <summary>Adds an entry whose checksum is already known.</summary>
    public void Put(byte[] key, ulong checksum, ReadOnlySpan<byte> payload)
    {
        _value.Reset();
        _value.WriteFixed64(checksum);
        _value.WriteRaw(payload);
        Batch.Put(key.AsSpan(), _value.WrittenSpan);
    }

    public void Delete(byte[] key) => Batch.Delete(key);

    public void Dispose() => Batch.Dispose();

    // Clears the value buffer for a new entry, and returns the buffer into which the caller writes the key.
    private Span<byte> BeginEntry(int keyLength)
    {
        _keyLength = keyLength;
        if (_key.Length < keyLength)
            _key = new byte[2 * keyLength];
        _value.Reset();
        _value.WriteFixed64(0); // Reserve space for the checksum.
        return _key;
    }
}
