using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>Encodes and decodes the messages for scanning records.</summary>
internal static class ScanCodec
{
    /// <summary>The smallest encoded size of an entry, in bytes.</summary>
    public const int MinEntryBytes = 15;

    // The flags of a request.
    private const byte WithValues = 1;
    private const byte InLeafOrder = 2;

    // The flags of an entry.
    private const byte HasValue = 1;
    private const byte IsTombstone = 2;
    private const byte IsUnaccepted = 4;
    private const byte ModifiedDiffers = 8;
    private const byte HasExpiry = 16;

    public static void Write(ByteWriter writer, ScanRequest request)
    {
        writer.WriteVarint(request.Epoch);
        writer.WriteFixed64(request.Nonce);
        Write(writer, request.After);
        writer.WriteByte((byte)((request.WithValues ? WithValues : 0) | (request.Order == ScanOrder.Leaf ? InLeafOrder : 0)));
    }

    public static ScanRequest ReadRequest(ref ByteReader reader)
    {
        var (epoch, nonce, after) = (reader.ReadEpoch(), reader.ReadFixed64(), ReadPosition(ref reader));
        var flags = reader.ReadFlags(WithValues | InLeafOrder);
        var order = (flags & InLeafOrder) != 0 ? ScanOrder.Leaf : ScanOrder.Key;
        return new ScanRequest(epoch, nonce, after, (flags & WithValues) != 0, order);
    }

    public static void Write(ByteWriter writer, ScanResponse response)
    {
        writer.WriteMember(response.From);
        writer.WriteVarint(response.Epoch);
        writer.WriteFixed64(response.Nonce);
        ReplicaCodec.Write(writer, response.CrashVector);
        Write(writer, response.After);
        Write(writer, response.UpTo);
        Write(writer, response.Entries);
        writer.WriteVarint((ulong)response.RecordCount);
    }

    public static ScanResponse ReadResponse(ref ByteReader reader)
    {
        var (from, epoch, nonce, crashVector) = (
            reader.ReadMember(),
            reader.ReadEpoch(),
            reader.ReadFixed64(),
            ReplicaCodec.ReadCrashVector(ref reader)
        );
        var (after, upTo) = (ReadPosition(ref reader), ReadPosition(ref reader));
        return new ScanResponse(from, epoch, nonce, crashVector, after, upTo, ReadEntries(ref reader))
        {
            RecordCount = (long)Math.Min(reader.ReadVarint(), long.MaxValue),
        };
    }

    public static void Write(ByteWriter writer, IReadOnlyList<ScanEntry> entries)
    {
        writer.WriteInt32(entries.Count);
        foreach (var entry in entries)
            Write(writer, entry);
    }

    public static ScanEntry[] ReadEntries(ref ByteReader reader)
    {
        var entries = new ScanEntry[reader.ReadCount(MinEntryBytes)];
        for (var i = 0; i < entries.Length; i++)
            entries[i] = ReadEntry(ref reader);
        return entries;
    }

    public static void Write(ByteWriter writer, in ScanEntry entry)
    {
        var modifiedDiffers = entry.Modified != entry.Version;
        var flags =
            (entry.Value is null ? 0 : HasValue)
            | (entry.IsTombstone ? IsTombstone : 0)
            | (entry.IsUnaccepted ? IsUnaccepted : 0)
            | (modifiedDiffers ? ModifiedDiffers : 0)
            | (entry.ExpiresAt == 0 ? 0 : HasExpiry)
            | ValueKindBits.ToFlags(entry.ValueKind);
        writer.WriteKey(entry.Key);
        writer.WriteByte((byte)flags);
        writer.WriteVersion(entry.Version);
        if (modifiedDiffers)
            writer.WriteVersion(entry.Modified);
        if (entry.ExpiresAt != 0)
            writer.WriteExpiry(entry.ExpiresAt, entry.LeaseMs);
        if (entry.Value is not null)
            writer.WriteBytes(entry.Value);
    }

    public static ScanEntry ReadEntry(ref ByteReader reader)
    {
        var (key, flags, version) = (
            reader.ReadKey(),
            reader.ReadFlags(HasValue | IsTombstone | IsUnaccepted | ModifiedDiffers | HasExpiry | ValueKindBits.Mask),
            reader.ReadVersion()
        );
        if (version.IsNone)
            throw new MalformedBytesException("A scan page contains an entry without a version.");
        if ((flags & (HasValue | IsTombstone)) == (HasValue | IsTombstone))
            throw new MalformedBytesException("A scan page contains a tombstone that has a value.");
        var modified = (flags & ModifiedDiffers) != 0 ? reader.ReadVersion() : version;
        var leaseMs = 0L;
        var expiresAt = (flags & HasExpiry) != 0 ? reader.ReadExpiry(out leaseMs) : 0;
        var value = (flags & HasValue) != 0 ? reader.ReadBytes() : null;
        return new ScanEntry(key, version, modified, (flags & IsUnaccepted) != 0, (flags & IsTombstone) != 0, expiresAt, value)
        {
            LeaseMs = leaseMs,
            ValueKind = ValueKindBits.FromFlags(flags),
        };
    }

    private static void Write(ByteWriter writer, ScanPosition position)
    {
        writer.WriteInt32(position.Shard);
        writer.WriteLeaf(position.Leaf);
        writer.WriteOptionalBytes(position.Key?.Bytes);
    }

    // The shard index is not range-checked, because an index equal to the shard count marks the end of the scan.
    private static ScanPosition ReadPosition(ref ByteReader reader)
    {
        var (shard, leaf, key) = (reader.ReadInt32(), reader.ReadByte(), reader.ReadOptionalBytes());
        if (leaf >= MerkleTree.LeafCount)
            throw new MalformedBytesException(
                $"Leaf index {leaf} is out of range for {MerkleTree.LeafCount} Merkle tree leaves."
            );
        if (key is { Length: 0 })
            throw new MalformedBytesException("A scan position contains an empty key.");
        return new ScanPosition(shard, leaf, key is null ? default(Key?) : new Key(key));
    }
}
