// This file maps the store's logical tables to RocksDB keys and values. Any change to the layout requires a new format number.
//
// A key starts with the table (1 byte). Rows that belong to a shard continue with the shard (4 bytes, big-endian), the leaf (1
// byte) and the user key. In the Expiry table, the shard is preceded by the time (8 bytes, big-endian, with the sign bit
// inverted).
//
// A value is a 64-bit XXH3 checksum (8 bytes, little-endian) followed by the payload, which uses the primitives in
// docs/wire-format.md. The checksum is seeded with the hash of the key, so that a value found under the wrong key fails the
// check.
using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Actors.Storage;

internal enum RocksTable : byte
{
    Header = (byte)'H', // Holds the format, member index, shard count, votes and store identity.
    Batch = (byte)'N', // Holds the number of the last batch, starting at 1.
    Lives = (byte)'L', // Holds the crash vector, with one incarnation number per member.
    Configuration = (byte)'C', // Holds the most recently installed cluster configuration.
    Promised = (byte)'P', // Maps a shard to its promised ballot.
    Dropped = (byte)'D', // Maps a shard to its tombstone purge watermark.
    Leaf = (byte)'F', // Maps a shard and leaf to the leaf's hash, its key count and the batch that wrote the row.
    // Holds the ring of LeafJournal rows, each with a batch number and the leaves that the batch changed.
    Leaves = (byte)'J',
    Record = (byte)'R', // Maps a shard, leaf and key to the record and its unaccepted flag.
    Tombstone = (byte)'T', // Maps the shard, leaf and key of each tombstone to its version.
    Expiry = (byte)'E', // Indexes expiring records by time, shard, leaf and key. The payload is empty.
}

/// <summary>The header of a store, which identifies its format, its cluster layout and the member that it belongs to.</summary>
internal sealed record RocksHeader(ulong Format, int Member, int Shards, IReadOnlyList<int> Votes, StoreIdentity Identity);

internal static class RocksLayout
{
    /// <summary>The storage format. A data directory of any other format is refused.</summary>
    public const ulong Format = 5;

    public const int PrefixLength = 6;
    public const int ExpiryPrefixLength = 14;
    public const int SumLength = 8;

    private const byte IsRecovering = 1;
    private const byte ReplacesLost = 2;
    // The member joined after the first epoch, and the header ends with the epoch in which it joined.
    private const byte CameLater = 4;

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
        var all = new byte[PrefixLength + key.Length];
        WriteKey(all, table, shard, leaf, key);
        return all;
    }

    public static void WriteKey(Span<byte> to, RocksTable table, int shard, int leaf, ReadOnlySpan<byte> key)
    {
        to[0] = (byte)table;
        BinaryPrimitives.WriteInt32BigEndian(to[1..], shard);
        to[5] = (byte)leaf;
        key.CopyTo(to[PrefixLength..]);
    }

    /// <summary>Builds a key for the Expiry table. The keys sort by time, including times before 1970.</summary>
    public static byte[] ExpiryKey(long time, int shard = 0, int leaf = 0, ReadOnlySpan<byte> key = default)
    {
        var all = new byte[ExpiryPrefixLength + key.Length];
        all[0] = (byte)RocksTable.Expiry;
        BinaryPrimitives.WriteUInt64BigEndian(all.AsSpan(1), (ulong)time ^ 1UL << 63);
        BinaryPrimitives.WriteInt32BigEndian(all.AsSpan(9), shard);
        all[13] = (byte)leaf;
        key.CopyTo(all.AsSpan(ExpiryPrefixLength));
        return all;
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
            : throw RocksErrors.OfUnknown($"A row of shard {shard}", $"the store has only {shards} shards.");
    }

    public static byte[] Seal(ReadOnlySpan<byte> key, ByteWriter rest)
    {
        var content = rest.ToArray();
        var value = new byte[SumLength + content.Length];
        content.CopyTo(value, SumLength);
        BinaryPrimitives.WriteUInt64LittleEndian(value, SumOf(key, content));
        return value;
    }

    /// <summary>Verifies the checksum of a stored value and returns its payload.</summary>
    /// <exception cref="MalformedBytesException">
    /// The value is too short, or its checksum does not match the key and payload.
    /// </exception>
    public static ReadOnlySpan<byte> Open(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (value.Length < SumLength)
            throw new MalformedBytesException($"The value has {value.Length} bytes, but the checksum alone requires {SumLength}.");
        var found = BinaryPrimitives.ReadUInt64LittleEndian(value);
        var content = value[SumLength..];
        var sum = SumOf(key, content);
        return sum == found ? content : throw new MalformedBytesException($"The computed checksum is {sum:x16}, but the stored checksum is {found:x16}.");
    }

    public static ByteWriter Header(RocksHeader header)
    {
        var writer = new ByteWriter(0, 0, 96);
        var cameLater = header.Identity.Since > Protocol.Configuration.FirstEpoch;
        writer.Varint(header.Format);
        writer.Varint((ulong)header.Member);
        writer.Varint((ulong)header.Shards);
        writer.Varint((ulong)header.Votes.Count);
        foreach (var votes in header.Votes)
            writer.Varint((ulong)votes);
        writer.Fixed64(header.Identity.Id);
        writer.Fixed64(header.Identity.ClusterId);
        writer.Byte(
            (byte)(
                (header.Identity.IsRecovering ? IsRecovering : 0)
                | (header.Identity.ReplacesLost ? ReplacesLost : 0)
                | (cameLater ? CameLater : 0)
            )
        );
        writer.Varint((ulong)header.Identity.Founders.Count);
        foreach (var founder in header.Identity.Founders)
            writer.Fixed64(founder);
        if (cameLater)
            writer.Varint(header.Identity.Since);
        return writer;
    }

    /// <summary>Reads a header. If the format is unsupported, only the format number is read.</summary>
    public static RocksHeader ReadHeader(ReadOnlySpan<byte> rest)
    {
        var reader = new ByteReader(rest, 0, 0);
        var format = reader.Varint();
        if (format != Format)
            return new RocksHeader(format, 0, 0, [], new StoreIdentity(0));
        var (member, shards) = (reader.Number(), reader.Number());
        var votes = new int[reader.Count(1)];
        for (var i = 0; i < votes.Length; i++)
            votes[i] = reader.Number();
        var (memory, cluster, marks) = (
            reader.Fixed64(),
            reader.Fixed64(),
            reader.Flags(IsRecovering | ReplacesLost | CameLater)
        );
        var identity = new StoreIdentity(memory)
        {
            ClusterId = cluster,
            IsRecovering = (marks & IsRecovering) != 0,
            ReplacesLost = (marks & ReplacesLost) != 0,
        };
        var founders = new ulong[reader.Count(8)];
        for (var i = 0; i < founders.Length; i++)
            founders[i] = reader.Fixed64();
        if ((marks & CameLater) != 0)
            identity = identity with { Since = reader.Epoch() };
        return reader.AtEnd
            ? new RocksHeader(format, member, shards, votes, identity with { Founders = founders })
            : throw new MalformedBytesException("The header has unexpected trailing bytes.");
    }

    public static ByteWriter Lives(Lives lives)
    {
        var writer = new ByteWriter(lives.Members, 0, 16);
        for (var i = 0; i < lives.Members; i++)
            writer.Life(lives[i]);
        return writer;
    }

    public static Lives ReadLives(ref ByteReader reader)
    {
        Span<long> lives = stackalloc long[reader.Members];
        var count = 0;
        while (!reader.AtEnd && count < lives.Length)
            lives[count++] = reader.Life();
        return new Lives(lives[..count]);
    }

    public static ByteWriter Configuration(ConfigurationRecord record)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0, 256);
        ConfigurationCodec.Write(writer, record);
        return writer;
    }

    public static ByteWriter Batch(ulong number)
    {
        var writer = new ByteWriter(0, 0, 8);
        writer.Fixed64(number);
        return writer;
    }

    public static ByteWriter Ballot(int members, Ballot ballot)
    {
        var writer = new ByteWriter(members, 0, 32);
        writer.Ballot(ballot);
        return writer;
    }

    public static ByteWriter Version(int members, EntryVersion version)
    {
        var writer = new ByteWriter(members, 0, 48);
        writer.Version(version);
        return writer;
    }

    public static ByteWriter Nothing() => new(0, 0, 1);

    public static ulong SumOf(ReadOnlySpan<byte> key, ReadOnlySpan<byte> rest) =>
        XxHash3.HashToUInt64(rest, unchecked((long)XxHash3.HashToUInt64(key)));
}
