// This file maps the store's logical tables to RocksDB keys and values. Any change that an earlier version would
// misread requires a new format number.
//
// A key starts with the table (1 byte). Rows that belong to a shard continue with the shard (4 bytes, big-endian), the leaf (1
// byte) and the user key. In the Expiry table, the shard is preceded by the time (8 bytes, big-endian, with the sign bit
// inverted). In the Record, Value, Garbage and MissingPages tables, the user key directly follows the table.
//
// A value is a 64-bit XXH3 checksum (8 bytes, little-endian) followed by the payload, which uses the primitives in
// docs/internals/wire-format.md. The checksum is seeded with the hash of the key, so that a value found under the wrong key fails
// the check.
using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;

namespace Firecloud.Storage;

internal enum RocksTable : byte
{
    // Maps a key to the stored record, as encoded by RecordRow. This table must sort first, because every flushed SST file also
    // contains rows of other tables. If one of those sorted earlier, each new file would overlap all older records even when keys
    // are written in ascending order, and compactions would keep rewriting those records.
    Record = (byte)'A',
    Value = (byte)'B', // Maps a key and an index to a chunk of a value that is too large for its Record row.
    Header = (byte)'H', // Holds the format, member index, shard count, votes and store identity.
    Batch = (byte)'N', // Holds the number of the last batch, starting at 1.
    CrashVector = (byte)'L', // Holds each member's incarnation number, which increases when it recovers from data loss.
    Configuration = (byte)'C', // Holds the most recently installed cluster configuration.
    Totals = (byte)'U', // Holds aggregate statistics for user keys.
    Databases = (byte)'W', // Divides the Totals among the databases. It is valid only while it adds up to them.
    PageTotals = (byte)'V', // Holds aggregate statistics for the B-tree pages of collections.
    Garbage = (byte)'G', // Maps a collection's key to its surplus of B-tree pages (stored minus referenced).
    MissingPages = (byte)'M', // Maps a collection's key to its shortfall of B-tree pages (stored minus referenced).
    Promised = (byte)'P', // Maps a shard to its promised ballot.
    PurgeWatermark = (byte)'D', // Maps a shard to the highest version of any tombstone that was purged from it.
    Leaf = (byte)'F', // Maps a Merkle tree leaf to its hash, its key count and a sequence number from the Leaves table.

    // A ring buffer of recent Merkle tree updates. Each row holds a sequence number and leaves changed by one write batch.
    Leaves = (byte)'J',
    Tombstone = (byte)'T', // Maps the shard, leaf and key of each tombstone to its version.
    Expiry = (byte)'E', // Indexes expiring records by time, shard, leaf and key. The payload is empty.
    Index = (byte)'K', // Lists the shard, leaf and key of every record. The payload is empty.
}

/// <summary>The header of a store, which identifies its format, its cluster layout and the member that it belongs to.</summary>
internal sealed record RocksHeader(ulong Format, int Member, int Shards, IReadOnlyList<int> Votes, StoreIdentity Identity);

internal static class RocksLayout
{
    /// <summary>The version number of the storage format that this program writes.</summary>
    public const ulong Format = 14;

    /// <summary>The oldest format that can be opened. All its rows are valid in the current format.</summary>
    public const ulong MinFormat = 13;

    public const int PrefixLength = 6;
    public const int ExpiryPrefixLength = 14;
    public const int ChecksumLength = 8;

    private const byte IsRecovering = 1;
    private const byte ReplacesLost = 2;

    // A header flag that is set if the member joined after the cluster was created. The header then ends with the epoch in which
    // the member joined.
    private const byte JoinedLater = 4;

    public static byte[] KeyOf(RocksTable table) => [(byte)table];

    public static byte[] KeyOf(RocksTable table, int shard)
    {
        var key = new byte[5];
        key[0] = (byte)table;
        BinaryPrimitives.WriteInt32BigEndian(key.AsSpan(1), shard);
        return key;
    }

    public static byte[] KeyOf(RocksTable table, int shard, int leaf, ReadOnlySpan<byte> key = default)
    {
        var rowKey = new byte[PrefixLength + key.Length];
        WriteKey(rowKey, table, shard, leaf, key);
        return rowKey;
    }

    public static void WriteKey(Span<byte> destination, RocksTable table, int shard, int leaf, ReadOnlySpan<byte> key)
    {
        destination[0] = (byte)table;
        BinaryPrimitives.WriteInt32BigEndian(destination[1..], shard);
        destination[5] = (byte)leaf;
        key.CopyTo(destination[PrefixLength..]);
    }

    public static byte[] RecordKey(ReadOnlySpan<byte> key) => [(byte)RocksTable.Record, .. key];

    public static byte[] ValueKey(ReadOnlySpan<byte> key, int chunk)
    {
        byte[] rowKey = [(byte)RocksTable.Value, .. key, .. stackalloc byte[sizeof(int)]];
        BinaryPrimitives.WriteInt32BigEndian(rowKey.AsSpan(^sizeof(int)), chunk);
        return rowKey;
    }

    /// <summary>
    /// Builds the key of the row that counts a collection's surplus B-tree pages if the sign is positive, or its missing pages
    /// otherwise.
    /// </summary>
    public static byte[] BalanceKey(ReadOnlySpan<byte> key, long sign) =>
        [(byte)(sign > 0 ? RocksTable.Garbage : RocksTable.MissingPages), .. key];

    /// <summary>Builds a key for the Expiry table. The keys sort by time, including times before 1970.</summary>
    public static byte[] ExpiryKey(long time, int shard = 0, int leaf = 0, ReadOnlySpan<byte> key = default)
    {
        var rowKey = new byte[ExpiryPrefixLength + key.Length];
        rowKey[0] = (byte)RocksTable.Expiry;
        BinaryPrimitives.WriteUInt64BigEndian(rowKey.AsSpan(1), (ulong)time ^ 1UL << 63);
        BinaryPrimitives.WriteInt32BigEndian(rowKey.AsSpan(9), shard);
        rowKey[13] = (byte)leaf;
        key.CopyTo(rowKey.AsSpan(ExpiryPrefixLength));
        return rowKey;
    }

    public static long ExpiryTimeOf(ReadOnlySpan<byte> key) => (long)(BinaryPrimitives.ReadUInt64BigEndian(key[1..]) ^ 1UL << 63);

    public static int ShardOf(ReadOnlySpan<byte> key) => BinaryPrimitives.ReadInt32BigEndian(key[1..]);

    /// <summary>Returns the shard that a row key belongs to and validates its range.</summary>
    /// <exception cref="StoreRefusedException">The shard index is out of range.</exception>
    public static int ShardOf(ReadOnlySpan<byte> key, int shards)
    {
        var shard = ShardOf(key);
        return shard >= 0 && shard < shards
            ? shard
            : throw RocksErrors.UnknownFormat($"A row of shard {shard}", $"the store has only {shards} shards.");
    }

    public static byte[] AddChecksum(ReadOnlySpan<byte> key, ByteWriter payload)
    {
        var content = payload.ToArray();
        var value = new byte[ChecksumLength + content.Length];
        content.CopyTo(value, ChecksumLength);
        BinaryPrimitives.WriteUInt64LittleEndian(value, ComputeChecksum(key, content));
        return value;
    }

    /// <summary>Verifies the checksum of a stored value and returns its payload.</summary>
    /// <exception cref="MalformedBytesException">
    /// The value is too short, or its checksum does not match the key and payload.
    /// </exception>
    public static ReadOnlySpan<byte> VerifyChecksum(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (value.Length < ChecksumLength)
            throw new MalformedBytesException(
                $"The value has {value.Length} bytes, but the checksum alone requires {ChecksumLength}."
            );
        var storedChecksum = BinaryPrimitives.ReadUInt64LittleEndian(value);
        var content = value[ChecksumLength..];
        var computedChecksum = ComputeChecksum(key, content);
        return computedChecksum == storedChecksum
            ? content
            : throw new MalformedBytesException(
                $"The computed checksum is {computedChecksum:x16}, but the stored checksum is {storedChecksum:x16}."
            );
    }

    public static ByteWriter Header(RocksHeader header)
    {
        var writer = new ByteWriter(0, 0, 96);
        var joinedLater = header.Identity.JoinedInEpoch > Firecloud.Protocol.Model.Configuration.FirstEpoch;
        writer.WriteVarint(header.Format);
        writer.WriteVarint((ulong)header.Member);
        writer.WriteVarint((ulong)header.Shards);
        writer.WriteVarint((ulong)header.Votes.Count);
        foreach (var votes in header.Votes)
            writer.WriteVarint((ulong)votes);
        writer.WriteFixed64(header.Identity.Id);
        writer.WriteFixed64(header.Identity.ClusterId);
        writer.WriteByte(
            (byte)(
                (header.Identity.IsRecovering ? IsRecovering : 0)
                | (header.Identity.ReplacesLostStore ? ReplacesLost : 0)
                | (joinedLater ? JoinedLater : 0)
            )
        );
        writer.WriteVarint((ulong)header.Identity.InitialStoreIds.Count);
        foreach (var storeId in header.Identity.InitialStoreIds)
            writer.WriteFixed64(storeId);
        if (joinedLater)
            writer.WriteVarint(header.Identity.JoinedInEpoch);
        return writer;
    }

    /// <summary>Decodes the store's header. If the storage format is unsupported, only the format number is decoded.</summary>
    public static RocksHeader ReadHeader(ReadOnlySpan<byte> payload)
    {
        var reader = new ByteReader(payload, 0, 0);
        var format = reader.ReadVarint();
        if (format is < MinFormat or > Format)
            return new RocksHeader(format, 0, 0, [], new StoreIdentity(0));
        var member = reader.ReadInt32();
        var shards = reader.ReadInt32();
        var votes = new int[reader.ReadCount(1)];
        for (var i = 0; i < votes.Length; i++)
            votes[i] = reader.ReadInt32();
        var storeId = reader.ReadFixed64();
        var clusterId = reader.ReadFixed64();
        var flags = reader.ReadFlags(IsRecovering | ReplacesLost | JoinedLater);
        var identity = new StoreIdentity(storeId)
        {
            ClusterId = clusterId,
            IsRecovering = (flags & IsRecovering) != 0,
            ReplacesLostStore = (flags & ReplacesLost) != 0,
        };
        var initialStoreIds = new ulong[reader.ReadCount(8)];
        for (var i = 0; i < initialStoreIds.Length; i++)
            initialStoreIds[i] = reader.ReadFixed64();
        if ((flags & JoinedLater) != 0)
            identity = identity with { JoinedInEpoch = reader.ReadEpoch() };
        return reader.AtEnd
            ? new RocksHeader(format, member, shards, votes, identity with { InitialStoreIds = initialStoreIds })
            : throw new MalformedBytesException("The header has unexpected trailing bytes.");
    }

    public static ByteWriter CrashVector(CrashVector crashVector)
    {
        var writer = new ByteWriter(crashVector.Count, 0, 16);
        for (var i = 0; i < crashVector.Count; i++)
            writer.WriteIncarnation(crashVector[i]);
        return writer;
    }

    public static CrashVector ReadCrashVector(ref ByteReader reader)
    {
        Span<long> crashVector = stackalloc long[reader.MemberCount];
        var count = 0;
        while (!reader.AtEnd && count < crashVector.Length)
            crashVector[count++] = reader.ReadIncarnation();
        return new CrashVector(crashVector[..count]);
    }

    public static ByteWriter Configuration(ConfigurationRecord record)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0, 256);
        ConfigurationCodec.Write(writer, record);
        return writer;
    }

    public static ByteWriter Totals(params ReadOnlySpan<KeyTotals> totals)
    {
        var writer = new ByteWriter(0, 0, 40 * totals.Length);
        foreach (var each in totals)
            each.Write(writer);
        return writer;
    }

    public static ByteWriter Signed(params ReadOnlySpan<long> numbers)
    {
        var writer = new ByteWriter(0, 0, 24);
        foreach (var number in numbers)
            writer.WriteSigned(number);
        return writer;
    }

    public static ByteWriter Batch(ulong number)
    {
        var writer = new ByteWriter(0, 0, 8);
        writer.WriteFixed64(number);
        return writer;
    }

    public static ByteWriter Ballot(int members, Ballot ballot)
    {
        var writer = new ByteWriter(members, 0, 32);
        writer.WriteBallot(ballot);
        return writer;
    }

    public static ByteWriter Version(int members, RecordVersion version)
    {
        var writer = new ByteWriter(members, 0, 48);
        writer.WriteVersion(version);
        return writer;
    }

    public static ByteWriter EmptyPayload() => new(0, 0, 1);

    public static ulong ComputeChecksum(ReadOnlySpan<byte> key, ReadOnlySpan<byte> payload) =>
        XxHash3.HashToUInt64(payload, unchecked((long)XxHash3.HashToUInt64(key)));
}
