using Firecloud.Protocol.Model;

namespace Firecloud.Storage.Records;

/// <summary>
/// Describes a large value, which is stored in chunks outside its record's row. Listing its key therefore does not read it, and a
/// small change does not write all of it again.
/// </summary>
/// <param name="Length">The length of the value, in bytes.</param>
/// <param name="Hash">The <see cref="MerkleTree.HashValue"/> of the value.</param>
/// <param name="TreePages">The number of pages of the B-tree whose root the value is, or 0.</param>
/// <param name="Checksums">The checksum of each chunk's row.</param>
internal sealed record SeparateValue(int Length, ulong Hash, long TreePages, ulong[] Checksums)
{
    private const int ChunkBytes = 32 << 10;

    /// <summary>Returns true if a value of the given length is written in chunks.</summary>
    /// <remarks>Reserved keys, such as pages and log slots, are neither listed nor edited.</remarks>
    public static bool IsNeeded(Key key, int length) => length >= RocksTuning.MinBlobBytes && !ReservedKeys.Contains(key);

    public static int CountChunks(int length) => (length + ChunkBytes - 1) / ChunkBytes;

    public static ArraySegment<byte> GetChunk(byte[] value, int index) =>
        new(value, index * ChunkBytes, Math.Min(ChunkBytes, value.Length - (index * ChunkBytes)));

    public static SeparateValue Read(ref ByteReader reader)
    {
        var length = reader.ReadInt32();
        var value = new SeparateValue(length, reader.ReadFixed64(), reader.ReadSigned(), new ulong[CountChunks(length)]);
        for (var i = 0; i < value.Checksums.Length; i++)
            value.Checksums[i] = reader.ReadFixed64();
        return value;
    }

    public void Write(ByteWriter writer)
    {
        writer.WriteInt32(Length);
        writer.WriteFixed64(Hash);
        writer.WriteSigned(TreePages);
        foreach (var checksum in Checksums)
            writer.WriteFixed64(checksum);
    }
}
