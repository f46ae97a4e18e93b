// The binary format of a backup file. The format is specified in docs/reference/backup-format.md, which must be updated together
// with this file.
using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Client;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Backup;

internal enum BlockKind : byte
{
    Header = 1,
    Records = 2,
    End = 3,
}

internal static class BackupFormat
{
    /// <summary>The format version that this program writes, which is also the newest version that it can read.</summary>
    public const uint Format = 5;

    /// <summary>The first format whose shards consist of hash slots.</summary>
    public const uint FirstWithHashSlots = 5;

    /// <summary>The first format in which the prefix of <see cref="DatabaseKeys"/> is reserved.</summary>
    public const uint FirstWithDatabases = 5;

    /// <summary>The oldest readable format.</summary>
    public const uint MinFormat = 3;

    /// <summary>The length in bytes of the file preamble, which consists of the magic bytes and the format version.</summary>
    public const int PreambleLength = 12;

    /// <summary>
    /// The length in bytes of a block header, which consists of the block kind, the content length and the checksum.
    /// </summary>
    public const int BlockHeaderLength = 13;

    /// <summary>The target size of a records block, in bytes. A block is written as soon as it reaches this size.</summary>
    public const int BlockSize = 256 * 1024;

    /// <summary>
    /// The maximum size of a block, in bytes. The limit is large enough for the largest key and value that a cluster can store.
    /// </summary>
    public const int MaxBlockSize = 16 << 20;

    public static ReadOnlySpan<byte> Magic => "FIRECLBK"u8;

    public static byte[] CreatePreamble()
    {
        var bytes = new byte[PreambleLength];
        Magic.CopyTo(bytes);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(8), Format);
        return bytes;
    }

    public static byte[] CreateBlockHeader(BlockKind kind, long blockNumber, ReadOnlySpan<byte> content)
    {
        var bytes = new byte[BlockHeaderLength];
        bytes[0] = (byte)kind;
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(1), content.Length);
        BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(5), ComputeChecksum(kind, blockNumber, content));
        return bytes;
    }

    /// <summary>
    /// Computes the checksum of a block. The hash is seeded with the block number and kind, so that a missing, repeated or
    /// reordered block is detected.
    /// </summary>
    public static ulong ComputeChecksum(BlockKind kind, long blockNumber, ReadOnlySpan<byte> content) =>
        XxHash3.HashToUInt64(content, blockNumber << 8 | (byte)kind);

    public static ByteWriter Write(BackupHeader header)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.WriteFixed64(header.ClusterId);
        writer.WriteSigned(header.Begun.ToUnixTimeMilliseconds());
        writer.WriteVarint(header.Epoch);
        writer.WriteVarint((ulong)header.Shards);
        writer.WriteVarint((ulong)header.Members.Count);
        foreach (var (address, votes) in header.Members)
        {
            writer.WriteString(address);
            writer.WriteVarint((ulong)votes);
        }
        foreach (var shard in header.MissingShards)
            writer.WriteInt32(shard);
        return writer;
    }

    public static BackupHeader ReadHeader(ref ByteReader reader)
    {
        var id = reader.ReadFixed64();
        var startedAt = ReadTimestamp(ref reader);
        var epoch = reader.ReadEpoch();
        var shards = reader.ReadInt32();
        var members = new (string, int)[reader.ReadCount(2)];
        for (var i = 0; i < members.Length; i++)
            members[i] = (reader.ReadString(), reader.ReadInt32());
        var header = new BackupHeader(id, startedAt, epoch, shards, members);
        var missing = new List<int>();
        while (!reader.AtEnd)
            missing.Add(reader.ReadInt32());
        return missing.Count == 0 ? header : header with { MissingShards = missing };
    }

    public static void Write(ByteWriter writer, BackupRecord record)
    {
        writer.WriteByte((byte)record.ValueKind);
        writer.WriteBytes(record.Key);
        writer.WriteBytes(record.Value);
        writer.WriteVersion(record.Version);
        writer.WriteExpiry(record.ExpiresAt, record.LeaseMs);
        if (!ValueKinds.IsTree(record.ValueKind))
            return;
        writer.WriteVarint((ulong)record.Offset);
        writer.WriteVarint((ulong)record.Count);
    }

    public static BackupRecord ReadRecord(ref ByteReader reader)
    {
        var kind = ValueKindBits.FromNumber(reader.ReadByte());
        var record = new BackupRecord(
            reader.ReadKey().Bytes,
            reader.ReadBytes(),
            reader.ReadVersion(),
            reader.ReadExpiry(out var leaseMs)
        );
        if (ValueKinds.IsTree(kind))
            record = record with { Offset = ReadElementCount(ref reader), Count = ReadElementCount(ref reader) };
        if (!(record.IsChunk ? Chunks.IsWellFormed(kind, record.Value) : ValueKinds.IsWellFormed(kind, record.Value)))
            throw new MalformedBytesException($"The value of a record is not a valid {ValueKinds.GetName(kind)}.");
        return leaseMs <= Operation.MaxLeaseMs
            ? record with
            {
                LeaseMs = leaseMs,
                ValueKind = kind,
            }
            : throw new MalformedBytesException(
                $"The lease duration of {leaseMs} ms exceeds the maximum of {Operation.MaxLeaseMs} ms."
            );
    }

    public static ByteWriter Write(BackupSummary summary)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.WriteSigned(summary.Ended.ToUnixTimeMilliseconds());
        writer.WriteVarint((ulong)summary.Records);
        writer.WriteVarint((ulong)summary.Bytes);
        writer.WriteVarint((ulong)summary.LongestKey);
        writer.WriteVarint((ulong)summary.LongestValue);
        writer.WriteVarint(summary.HighestEpoch);
        writer.WriteVarint(summary.HighestRound);
        foreach (var key in summary.CorruptKeys)
            writer.WriteBytes(key.Bytes);
        return writer;
    }

    public static BackupSummary ReadSummary(ref ByteReader reader, string file, BackupHeader header) =>
        new(
            file,
            header,
            ReadTimestamp(ref reader),
            (long)reader.ReadVarint(),
            (long)reader.ReadVarint(),
            reader.ReadInt32(),
            reader.ReadInt32(),
            reader.ReadEpoch(),
            reader.ReadBallotRound()
        )
        {
            CorruptKeys = ReadKeys(ref reader),
        };

    public static ByteReader CreateReader(ReadOnlySpan<byte> content) => new(content, Votes.MaxMembers, shardCount: 0);

    private static StoreKey[] ReadKeys(ref ByteReader reader)
    {
        List<StoreKey> keys = [];
        while (!reader.AtEnd)
            keys.Add(reader.ReadKey().Bytes);
        return [.. keys];
    }

    private static long ReadElementCount(ref ByteReader reader) =>
        reader.ReadVarint() is > 0 and var count ? TreeChild.CheckTotal(count) : 0;

    private static DateTimeOffset ReadTimestamp(ref ByteReader reader)
    {
        var milliseconds = reader.ReadSigned();
        return milliseconds is >= 0 and < 253_402_300_800_000 // The upper bound is the start of the year 10000.
            ? DateTimeOffset.FromUnixTimeMilliseconds(milliseconds)
            : throw new MalformedBytesException($"The Unix time {milliseconds} ms is not within the years 1970 to 9999.");
    }
}
