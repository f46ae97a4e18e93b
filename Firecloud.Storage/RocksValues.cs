using System.Buffers.Binary;
using Firecloud.Protocol.Model;
using Firecloud.Storage.Records;
using RocksDbSharp;

namespace Firecloud.Storage;

/// <summary>Reads and writes the Value table, which has each large value in chunks. A write skips the unchanged chunks.</summary>
/// <param name="directory">The open data directory, which provides the methods that decode rows.</param>
/// <param name="db">The database.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class RocksValues(RocksDirectory directory, RocksDb db, int shards)
{
    /// <summary>Returns the record of a row together with its value.</summary>
    /// <param name="key">The key.</param>
    /// <param name="row">The row, which must not be replaced during the call unless it was read from a snapshot.</param>
    /// <param name="atSnapshot">The options that select that snapshot, or null.</param>
    /// <exception cref="StoreCorruptedException">A chunk is missing, or does not belong to the row.</exception>
    public StoredRecord Load(Key key, in RecordRow row, ReadOptions? atSnapshot = null)
    {
        if (row.Value is not { } separate)
            return row.Stored;
        var value = GC.AllocateUninitializedArray<byte>(separate.Length);
        for (var i = 0; i < separate.Checksums.Length; i++)
        {
            var rowKey = RocksLayout.ValueKey(key.Span, i);
            var reader = new ChunkReader(directory, rowKey, separate.Checksums[i], SeparateValue.GetChunk(value, i));
            if (!Read(rowKey, reader, atSnapshot))
                throw new StoreCorruptedException($"{directory.DescribeRow(rowKey)} is missing or belongs to another value.");
        }
        return new StoredRecord(row.Stored.Record.WithValue(value), row.Stored.IsUnaccepted);
    }

    /// <summary>Adds the changes of a key's chunks to a batch. The database must have all earlier batches.</summary>
    /// <param name="batch">The batch.</param>
    /// <param name="key">The key.</param>
    /// <param name="entry">The key's change.</param>
    /// <param name="keptBytes">The total size of the chunks that needed no write, which this method increases.</param>
    /// <returns>The description of the new value, or null if it belongs into the Record row.</returns>
    public SeparateValue? Write(RocksBatch batch, Key key, in RocksChanges.Entry entry, ref long keptBytes)
    {
        var record = entry.Stored.Record;
        var value = record.Value is { } bytes && SeparateValue.IsNeeded(key, bytes.Length) ? bytes : [];
        var previous = (entry.MayHaveChunks ? directory.ReadRow(key, shards)?.Value?.Checksums : null) ?? [];
        var checksums = value.Length == 0 ? [] : new ulong[SeparateValue.CountChunks(value.Length)];
        for (var i = 0; i < checksums.Length; i++)
        {
            var rowKey = RocksLayout.ValueKey(key.Span, i);
            var chunk = SeparateValue.GetChunk(value, i);
            checksums[i] = RocksLayout.ComputeChecksum(rowKey, chunk);
            // Clients can craft chunks with the same checksum, so it only selects those that are worth comparing.
            if (i < previous.Length && previous[i] == checksums[i] && Read(rowKey, new ChunkComparer(chunk), options: null))
                keptBytes += chunk.Count;
            else
                batch.Put(rowKey, checksums[i], chunk);
        }
        for (var i = checksums.Length; i < previous.Length; i++)
            batch.Delete(RocksLayout.ValueKey(key.Span, i));
        return value.Length == 0
            ? null
            : new SeparateValue(
                value.Length,
                record.ComputeValueHash(),
                TreeRoot.GetPageCount(record.ValueKind, value),
                checksums
            );
    }

    // Returns false if the row is absent.
    private bool Read(byte[] rowKey, ISpanDeserializer<bool> reader, ReadOptions? options)
    {
        try
        {
            return db.Get(rowKey, reader, readOptions: options);
        }
        catch (RocksDbException e)
        {
            throw RocksErrors.FromReadError(directory.DescribeRow(rowKey), e);
        }
    }

    private sealed class ChunkReader(RocksDirectory directory, byte[] rowKey, ulong checksum, ArraySegment<byte> destination)
        : ISpanDeserializer<bool>
    {
        public bool Deserialize(ReadOnlySpan<byte> buffer)
        {
            directory.VerifyChecksum(rowKey, buffer);
            var chunk = buffer[RocksLayout.ChecksumLength..];
            return BinaryPrimitives.ReadUInt64LittleEndian(buffer) == checksum
                && chunk.Length == destination.Count
                && chunk.TryCopyTo(destination);
        }
    }

    private sealed class ChunkComparer(ArraySegment<byte> chunk) : ISpanDeserializer<bool>
    {
        public bool Deserialize(ReadOnlySpan<byte> buffer) =>
            buffer.Length == RocksLayout.ChecksumLength + chunk.Count && buffer.EndsWith(chunk.AsSpan());
    }
}
