using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes the anti-entropy messages between replicas and the refresh requests from a replica to a shard owner.
/// </summary>
internal static class AntiEntropyCodec
{
    public static void Write(ByteWriter writer, TreeRequest message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        Write(writer, message.Hashes);
    }

    public static TreeRequest ReadTreeRequest(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadFixed64(), ReadHashes(ref reader));

    public static void Write(ByteWriter writer, TreeResponse message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        writer.WriteInt32(message.DifferingShardCount);
        writer.WriteInt32(message.Shards.Count);
        foreach (var item in message.Shards)
        {
            writer.WriteShard(item.Shard);
            Write(writer, item.Hashes);
        }
    }

    public static TreeResponse ReadTreeResponse(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var nonce = reader.ReadFixed64();
        var differing = reader.ReadInt32();
        var shards = new ShardLeaves[reader.ReadCount(2)];
        for (var i = 0; i < shards.Length; i++)
            shards[i] = new ShardLeaves(reader.ReadShard(), ReadHashes(ref reader));
        return new TreeResponse(from, nonce, differing, shards);
    }

    public static void Write(ByteWriter writer, VersionsRequest message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        writer.WriteInt32(message.Leaves.Count);
        foreach (var (shard, leaf) in message.Leaves)
        {
            writer.WriteShard(shard);
            writer.WriteLeaf(leaf);
        }
    }

    public static VersionsRequest ReadVersionsRequest(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var nonce = reader.ReadFixed64();
        var leaves = new (int, int)[reader.ReadCount(2)];
        for (var i = 0; i < leaves.Length; i++)
        {
            leaves[i] = (reader.ReadShard(), reader.ReadByte());
            if (leaves[i].Item2 >= MerkleTree.LeafCount)
                throw new MalformedBytesException(
                    $"Leaf index {leaves[i].Item2} is out of range for {MerkleTree.LeafCount} Merkle tree leaves."
                );
        }
        return new VersionsRequest(from, nonce, leaves);
    }

    public static void Write(ByteWriter writer, VersionsResponse message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        writer.WriteInt32(message.Versions.Count);
        foreach (var item in message.Versions)
        {
            writer.WriteKey(item.Key);
            writer.WriteVersion(item.Version);
            writer.WriteFixed64(item.Digest);
            writer.WriteByte(item.IsTombstone ? (byte)1 : (byte)0);
        }
    }

    public static VersionsResponse ReadVersionsResponse(ref ByteReader reader)
    {
        var from = reader.ReadMember();
        var nonce = reader.ReadFixed64();
        var versions = new KeyVersion[reader.ReadCount(11)];
        for (var i = 0; i < versions.Length; i++)
            versions[i] = new KeyVersion(reader.ReadKey(), reader.ReadVersion(), reader.ReadFixed64(), reader.ReadFlags(1) != 0);
        return new VersionsResponse(from, nonce, versions);
    }

    public static void Write(ByteWriter writer, RecordsRequest message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        Write(writer, message.Keys);
    }

    public static RecordsRequest ReadRecordsRequest(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadFixed64(), ReadKeys(ref reader));

    public static void Write(ByteWriter writer, RecordsResponse message)
    {
        WriteHeader(writer, message.From, message.Nonce);
        RecoveryCodec.Write(writer, message.Records);
    }

    public static RecordsResponse ReadRecordsResponse(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadFixed64(), RecoveryCodec.ReadRecords(ref reader));

    public static void Write(ByteWriter writer, RefreshRequest message)
    {
        writer.WriteMember(message.From);
        Write(writer, message.TooOld);
        Write(writer, message.Tombstones);
        Write(writer, message.Expired);
        writer.WriteByte((byte)message.Scan);
        writer.WriteVarint(message.Id);
        writer.WriteByte(message.HasMore ? (byte)1 : (byte)0);
    }

    public static RefreshRequest ReadRefreshRequest(ref ByteReader reader) =>
        new(reader.ReadMember(), ReadKeys(ref reader), ReadKeys(ref reader))
        {
            Expired = ReadKeys(ref reader),
            Scan = (RefreshScan)reader.ReadEnum((byte)RefreshScan.Tombstones),
            Id = reader.ReadVarint(),
            HasMore = reader.ReadFlags(1) != 0,
        };

    public static void Write(ByteWriter writer, RefreshResponse message)
    {
        writer.WriteMember(message.From);
        writer.WriteVarint(message.Id);
        writer.WriteByte(message.HasWritten ? (byte)1 : (byte)0);
        writer.WriteByte((byte)message.BatchFactor);
    }

    public static RefreshResponse ReadRefreshResponse(ref ByteReader reader) =>
        new(reader.ReadMember(), reader.ReadVarint(), reader.ReadFlags(1) != 0, reader.ReadEnum(RefreshResponse.MaxBatchFactor));

    private static void Write(ByteWriter writer, IReadOnlyList<Key> keys)
    {
        writer.WriteInt32(keys.Count);
        foreach (var key in keys)
            writer.WriteKey(key);
    }

    private static Key[] ReadKeys(ref ByteReader reader)
    {
        var keys = new Key[reader.ReadCount(2)];
        for (var i = 0; i < keys.Length; i++)
            keys[i] = reader.ReadKey();
        return keys;
    }

    private static void Write(ByteWriter writer, IReadOnlyList<ulong> hashes)
    {
        writer.WriteInt32(hashes.Count);
        foreach (var hash in hashes)
            writer.WriteFixed64(hash);
    }

    private static ulong[] ReadHashes(ref ByteReader reader)
    {
        var hashes = new ulong[reader.ReadCount(8)];
        for (var i = 0; i < hashes.Length; i++)
            hashes[i] = reader.ReadFixed64();
        return hashes;
    }

    private static void WriteHeader(ByteWriter writer, int from, ulong nonce)
    {
        writer.WriteMember(from);
        writer.WriteFixed64(nonce);
    }
}
