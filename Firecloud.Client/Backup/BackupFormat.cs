// The binary format of a backup file. The format is specified in docs/backup-format.md, which must be updated together with this
// file.
using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Protocol;

namespace Firecloud.Client.Backup;

internal enum BlockKind : byte
{
    Header = 1,
    Records = 2,
    End = 3,
}

internal static class BackupFormat
{
    /// <summary>The format version that this program writes, which is also the newest version that it can read.</summary>
    public const uint Format = 2;

    /// <summary>The oldest readable format. Format 1 has no leases and is otherwise identical to format 2.</summary>
    public const uint MinFormat = 1;

    /// <summary>The length in bytes of the file preamble, which consists of the magic bytes and the format version.</summary>
    public const int PreambleLength = 12;

    /// <summary>
    /// The length in bytes of a block header, which consists of the block kind, the content length and the checksum.
    /// </summary>
    public const int BlockHeadLength = 13;

    /// <summary>The target size of a records block, in bytes. A block is written as soon as it reaches this size.</summary>
    public const int BlockSize = 256 * 1024;

    /// <summary>
    /// The maximum size of a block, in bytes. The limit is large enough for the largest key and value that a cluster can store.
    /// </summary>
    public const int MaxBlock = 16 << 20;

    public static ReadOnlySpan<byte> Magic => "FIRECLBK"u8;

    public static byte[] Preamble()
    {
        var bytes = new byte[PreambleLength];
        Magic.CopyTo(bytes);
        BinaryPrimitives.WriteUInt32LittleEndian(bytes.AsSpan(8), Format);
        return bytes;
    }

    public static byte[] BlockHead(BlockKind kind, long number, ReadOnlySpan<byte> content)
    {
        var bytes = new byte[BlockHeadLength];
        bytes[0] = (byte)kind;
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(1), content.Length);
        BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(5), Sum(kind, number, content));
        return bytes;
    }

    /// <summary>
    /// Computes the checksum of a block. The hash is seeded with the block number and kind, so that a missing, repeated or
    /// reordered block is detected.
    /// </summary>
    public static ulong Sum(BlockKind kind, long number, ReadOnlySpan<byte> content) =>
        XxHash3.HashToUInt64(content, number << 8 | (byte)kind);

    public static ByteWriter Write(BackupHeader header)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.Fixed64(header.ClusterId);
        writer.Signed(header.Begun.ToUnixTimeMilliseconds());
        writer.Varint(header.Epoch);
        writer.Varint((ulong)header.Shards);
        writer.Varint((ulong)header.Members.Count);
        foreach (var (address, votes) in header.Members)
        {
            writer.Text(address);
            writer.Varint((ulong)votes);
        }
        return writer;
    }

    public static BackupHeader ReadHeader(ref ByteReader reader)
    {
        var (id, begun, epoch, shards) = (reader.Fixed64(), Time(ref reader), reader.Epoch(), reader.Number());
        var members = new (string, int)[reader.Count(2)];
        for (var i = 0; i < members.Length; i++)
            members[i] = (reader.Text(), reader.Number());
        return new BackupHeader(id, begun, epoch, shards, members);
    }

    public static void Write(ByteWriter writer, BackupRecord record)
    {
        writer.Bytes(record.Key);
        writer.Bytes(record.Value);
        writer.Version(record.Version);
        writer.Expiry(record.ExpiresAt, record.LeaseMs);
    }

    public static BackupRecord ReadRecord(ref ByteReader reader)
    {
        var record = new BackupRecord(reader.Key().Bytes, reader.Bytes(), reader.Version(), reader.Expiry(out var leaseMs));
        return leaseMs <= Operation.MostLeaseMs
            ? record with
            {
                LeaseMs = leaseMs,
            }
            : throw new MalformedBytesException(
                $"The lease duration of {leaseMs} ms exceeds the maximum of {Operation.MostLeaseMs} ms."
            );
    }

    public static ByteWriter Write(BackupSummary summary)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.Signed(summary.Ended.ToUnixTimeMilliseconds());
        writer.Varint((ulong)summary.Records);
        writer.Varint((ulong)summary.Bytes);
        writer.Varint((ulong)summary.LongestKey);
        writer.Varint((ulong)summary.LongestValue);
        writer.Varint(summary.HighestEpoch);
        writer.Varint(summary.HighestRound);
        return writer;
    }

    public static BackupSummary ReadEnd(ref ByteReader reader, string file, BackupHeader header) =>
        new(
            file,
            header,
            Time(ref reader),
            (long)reader.Varint(),
            (long)reader.Varint(),
            reader.Number(),
            reader.Number(),
            reader.Epoch(),
            reader.BallotRound()
        );

    public static ByteReader Reader(ReadOnlySpan<byte> content) => new(content, Votes.MaxMembers, 65536);

    private static DateTimeOffset Time(ref ByteReader reader)
    {
        var milliseconds = reader.Signed();
        return milliseconds is >= 0 and < 253_402_300_800_000 // The upper bound is the start of the year 10000.
            ? DateTimeOffset.FromUnixTimeMilliseconds(milliseconds)
            : throw new MalformedBytesException($"The timestamp {milliseconds} is out of range.");
    }
}
