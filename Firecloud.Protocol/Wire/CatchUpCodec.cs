namespace Firecloud.Protocol.Wire;

/// <summary>
/// Encodes and decodes the anti-entropy messages between replicas and the refresh requests from a replica to a shard owner.
/// </summary>
internal static class CatchUpCodec
{
    public static void Write(ByteWriter writer, TreeQuestion m)
    {
        Head(writer, m.From, m.Nonce);
        Write(writer, m.Hashes);
    }

    public static TreeQuestion ReadTreeQuestion(ref ByteReader reader) =>
        new(reader.Member(), reader.Fixed64(), ReadHashes(ref reader));

    public static void Write(ByteWriter writer, TreeAnswer m)
    {
        Head(writer, m.From, m.Nonce);
        writer.Number(m.Differing);
        writer.Number(m.Shards.Count);
        foreach (var each in m.Shards)
        {
            writer.Shard(each.Shard);
            Write(writer, each.Hashes);
        }
    }

    public static TreeAnswer ReadTreeAnswer(ref ByteReader reader)
    {
        var (from, nonce, differing) = (reader.Member(), reader.Fixed64(), reader.Number());
        var shards = new ShardLeaves[reader.Count(2)];
        for (var i = 0; i < shards.Length; i++)
            shards[i] = new ShardLeaves(reader.Shard(), ReadHashes(ref reader));
        return new TreeAnswer(from, nonce, differing, shards);
    }

    public static void Write(ByteWriter writer, VersionsQuestion m)
    {
        Head(writer, m.From, m.Nonce);
        writer.Number(m.Leaves.Count);
        foreach (var (shard, leaf) in m.Leaves)
        {
            writer.Shard(shard);
            writer.Leaf(leaf);
        }
    }

    public static VersionsQuestion ReadVersionsQuestion(ref ByteReader reader)
    {
        var (from, nonce) = (reader.Member(), reader.Fixed64());
        var leaves = new (int, int)[reader.Count(2)];
        for (var i = 0; i < leaves.Length; i++)
        {
            leaves[i] = (reader.Shard(), reader.Byte());
            if (leaves[i].Item2 >= HashTree.Leaves)
                throw new MalformedBytesException($"Leaf index {leaves[i].Item2} is out of range for {HashTree.Leaves} Merkle tree leaves.");
        }
        return new VersionsQuestion(from, nonce, leaves);
    }

    public static void Write(ByteWriter writer, VersionsAnswer m)
    {
        Head(writer, m.From, m.Nonce);
        writer.Number(m.Versions.Count);
        foreach (var each in m.Versions)
        {
            writer.Key(each.Key);
            writer.Version(each.Version);
            writer.Fixed64(each.Digest);
        }
    }

    public static VersionsAnswer ReadVersionsAnswer(ref ByteReader reader)
    {
        var (from, nonce) = (reader.Member(), reader.Fixed64());
        var versions = new KeyVersion[reader.Count(11)];
        for (var i = 0; i < versions.Length; i++)
            versions[i] = new KeyVersion(reader.Key(), reader.Version(), reader.Fixed64());
        return new VersionsAnswer(from, nonce, versions);
    }

    public static void Write(ByteWriter writer, RecordsQuestion m)
    {
        Head(writer, m.From, m.Nonce);
        Write(writer, m.Keys);
    }

    public static RecordsQuestion ReadRecordsQuestion(ref ByteReader reader) =>
        new(reader.Member(), reader.Fixed64(), ReadKeys(ref reader));

    public static void Write(ByteWriter writer, RecordsAnswer m)
    {
        Head(writer, m.From, m.Nonce);
        RecoveryCodec.Write(writer, m.Records);
    }

    public static RecordsAnswer ReadRecordsAnswer(ref ByteReader reader) =>
        new(reader.Member(), reader.Fixed64(), RecoveryCodec.ReadRecords(ref reader));

    public static void Write(ByteWriter writer, RefreshRequest m)
    {
        writer.Member(m.From);
        Write(writer, m.TooOld);
        Write(writer, m.Tombstones);
        Write(writer, m.Expired);
    }

    public static RefreshRequest ReadRefreshRequest(ref ByteReader reader) =>
        new(reader.Member(), ReadKeys(ref reader), ReadKeys(ref reader)) { Expired = ReadKeys(ref reader) };

    private static void Write(ByteWriter writer, IReadOnlyList<Key> keys)
    {
        writer.Number(keys.Count);
        foreach (var key in keys)
            writer.Key(key);
    }

    private static Key[] ReadKeys(ref ByteReader reader)
    {
        var keys = new Key[reader.Count(2)];
        for (var i = 0; i < keys.Length; i++)
            keys[i] = reader.Key();
        return keys;
    }

    private static void Write(ByteWriter writer, IReadOnlyList<ulong> hashes)
    {
        writer.Number(hashes.Count);
        foreach (var hash in hashes)
            writer.Fixed64(hash);
    }

    private static ulong[] ReadHashes(ref ByteReader reader)
    {
        var hashes = new ulong[reader.Count(8)];
        for (var i = 0; i < hashes.Length; i++)
            hashes[i] = reader.Fixed64();
        return hashes;
    }

    private static void Head(ByteWriter writer, int from, ulong nonce)
    {
        writer.Member(from);
        writer.Fixed64(nonce);
    }
}
