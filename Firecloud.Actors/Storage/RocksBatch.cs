using Firecloud.Protocol;
using RocksDbSharp;

namespace Firecloud.Actors.Storage;

/// <summary>
/// Builds the RocksDB write batch for one sync. A store reuses one instance for all syncs, so that adding a record allocates no
/// memory.
/// </summary>
internal sealed class RocksBatch(int members, int shards) : IDisposable
{
    private const int MostKept = 1 << 20;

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
        if (_value.Length > MostKept)
            _value = new ByteWriter(members, shards);
    }

    /// <summary>Starts an entry. The caller writes the payload to the returned writer and then calls <see cref="End"/>.</summary>
    public ByteWriter Begin(RocksTable table, int shard, int leaf, ReadOnlySpan<byte> key)
    {
        _keyLength = RocksLayout.PrefixLength + key.Length;
        if (_key.Length < _keyLength)
            _key = new byte[2 * _keyLength];
        RocksLayout.WriteKey(_key, table, shard, leaf, key);
        _value.Reset();
        _value.Fixed64(0); // Reserve space for the checksum.
        return _value;
    }

    /// <summary>Computes the checksum of the current entry and adds the entry to the batch.</summary>
    public void End()
    {
        var key = _key.AsSpan(0, _keyLength);
        _value.SetFirst64(RocksLayout.SumOf(key, _value.Written[RocksLayout.SumLength..]));
        Batch.Put(key, _value.Written);
    }

    /// <summary>
    /// Adds an entry with a checksum. This method allocates memory, so it is intended for rarely written entries.
    /// </summary>
    public void Put(byte[] key, ByteWriter rest) => Batch.Put(key, RocksLayout.Seal(key, rest));

    public void Delete(byte[] key) => Batch.Delete(key);

    public void Dispose() => Batch.Dispose();
}
