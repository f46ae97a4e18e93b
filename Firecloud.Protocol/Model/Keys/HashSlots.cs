namespace Firecloud.Protocol.Model;

/// <summary>Defines the hash slots of Redis Cluster. Each shard consists of consecutive hash slots.</summary>
internal static class HashSlots
{
    public const int Bits = 14;
    public const int Count = 1 << Bits;

    private const int Polynomial = 0x1021;

    private static readonly ushort[] CrcTable = CreateCrcTable();

    /// <summary>Returns the hash slot of a key, which is the CRC-16/XMODEM of its hash tag, modulo the slot count.</summary>
    public static int Compute(ReadOnlySpan<byte> key)
    {
        ushort crc = 0;
        foreach (var next in GetTag(key))
            crc = (ushort)((crc << 8) ^ CrcTable[(crc >> 8) ^ next]);
        return crc % Count;
    }

    public static int ToShard(int hashSlot, int shards) => (hashSlot * shards) >> Bits;

    /// <summary>Returns the first hash slot of a shard. For the shard after the last one, this is <see cref="Count"/>.</summary>
    public static int GetFirst(int shard, int shards) => ((shard * Count) + shards - 1) / shards;

    // Returns the bytes between the first '{' and the next '}', or the whole key if there are no such bytes.
    private static ReadOnlySpan<byte> GetTag(ReadOnlySpan<byte> key)
    {
        var start = key.IndexOf((byte)'{') + 1;
        return start > 0 && key[start..].IndexOf((byte)'}') is > 0 and var length ? key.Slice(start, length) : key;
    }

    private static ushort[] CreateCrcTable()
    {
        var table = new ushort[256];
        for (var i = 0; i < table.Length; i++)
        {
            var crc = i << 8;
            for (var bit = 0; bit < 8; bit++)
                crc = (crc << 1) ^ ((crc & 0x8000) == 0 ? 0 : Polynomial);
            table[i] = (ushort)crc;
        }
        return table;
    }
}
