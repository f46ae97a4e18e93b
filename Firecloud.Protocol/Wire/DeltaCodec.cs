using System.IO.Hashing;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Wire;

/// <summary>A value that the replicas probably store, and from which a delta can copy bytes.</summary>
/// <param name="Key">The key of the record that has the value.</param>
/// <param name="Version">The version of that record.</param>
/// <param name="Bytes">The part of the value to search, as a segment of the whole value. It is empty if there is no base.</param>
internal readonly record struct DeltaBase(Key Key, RecordVersion Version, ArraySegment<byte> Bytes);

/// <summary>Encodes a value as its difference from other values. See "Deltas" in docs/internals/protocol.md.</summary>
internal static class DeltaCodec
{
    // Exceeds the size of any record, and bounds the memory that a malformed delta can claim.
    private const int MaxValueBytes = 64 << 20;

    // Using a base may cost a replica a disk read, so the base must supply at least 1/MinCopiedDivisor of its segment.
    private const int MinCopiedDivisor = 4;

    private enum Instruction : byte
    {
        Insert = 1,
        SelectBase = 2,
        Copy = 3,
    }

    /// <summary>Returns the delta of a value, or null if no base supplies enough of its bytes.</summary>
    /// <param name="value">The value.</param>
    /// <param name="minCopiedBytes">The positive number of bytes that a base must supply to be used.</param>
    /// <param name="parts">Disjoint segments of the value in ascending order, each with the base that it may resemble.</param>
    public static byte[]? Encode(
        byte[] value,
        int minCopiedBytes,
        params ReadOnlySpan<(ArraySegment<byte> Part, DeltaBase Base)> parts
    )
    {
        ByteWriter? writer = null;
        var encodedBytes = 0;
        foreach (var (part, source) in parts)
        {
            var minBytes = Math.Max(minCopiedBytes, part.Count / MinCopiedDivisor);
            if (part.Count < minBytes || source.Bytes.Count < minCopiedBytes)
                continue;
            var matches = MatchFinder.Find(source.Bytes, part);
            if (matches.Sum(match => match.Length) < minBytes)
                continue;
            writer ??= WriteHeader(value);
            writer.WriteByte((byte)Instruction.SelectBase);
            writer.WriteKey(source.Key);
            writer.WriteVersion(source.Version);
            foreach (var match in matches)
            {
                WriteInsert(writer, value.AsSpan(encodedBytes..(part.Offset + match.TargetStart)));
                writer.WriteByte((byte)Instruction.Copy);
                writer.WriteInt32(source.Bytes.Offset + match.SourceStart);
                writer.WriteInt32(match.Length);
                encodedBytes = part.Offset + match.TargetEnd;
            }
        }
        if (writer is null)
            return null;
        WriteInsert(writer, value.AsSpan(encodedBytes));
        return writer.ToArray();
    }

    /// <summary>Restores a value from its delta. Returns null if a base is missing or the checksum does not match.</summary>
    /// <param name="delta">The result of <see cref="Encode"/>.</param>
    /// <param name="findBase">Returns the value that a key has at exactly the given version, or null.</param>
    public static byte[]? TryDecode(byte[] delta, Func<Key, RecordVersion, byte[]?> findBase)
    {
        try
        {
            return Decode(new ByteReader(delta, Votes.MaxMembers, 0), findBase);
        }
        catch (MalformedBytesException)
        {
            return null;
        }
    }

    private static byte[]? Decode(ByteReader reader, Func<Key, RecordVersion, byte[]?> findBase)
    {
        var length = reader.ReadInt32();
        var checksum = reader.ReadFixed64();
        if (length > MaxValueBytes)
            return null;
        var value = new byte[length];
        var unwritten = value.AsSpan();
        byte[]? source = [];
        while (!reader.AtEnd && source is not null)
        {
            var instruction = (Instruction)reader.ReadEnum((byte)Instruction.Copy);
            if (instruction == Instruction.SelectBase)
            {
                source = findBase(reader.ReadKey(), reader.ReadVersion());
                continue;
            }
            var bytes = instruction == Instruction.Insert ? reader.ReadSpan() : ReadCopy(ref reader, source);
            if (!bytes.TryCopyTo(unwritten))
                return null;
            unwritten = unwritten[bytes.Length..];
        }
        return source is not null && XxHash3.HashToUInt64(value) == checksum ? value : null;
    }

    private static ReadOnlySpan<byte> ReadCopy(scoped ref ByteReader reader, byte[] source)
    {
        var start = reader.ReadInt32();
        var length = reader.ReadInt32();
        return length <= source.Length - start
            ? source.AsSpan(start, length)
            : throw new MalformedBytesException("A delta copies bytes from beyond the end of its base.");
    }

    private static ByteWriter WriteHeader(byte[] value)
    {
        var writer = new ByteWriter(Votes.MaxMembers, 0);
        writer.WriteInt32(value.Length);
        writer.WriteFixed64(XxHash3.HashToUInt64(value));
        return writer;
    }

    private static void WriteInsert(ByteWriter writer, ReadOnlySpan<byte> bytes)
    {
        if (bytes.IsEmpty)
            return;
        writer.WriteByte((byte)Instruction.Insert);
        writer.WriteBytes(bytes);
    }
}
