using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Encodes the keys by which the trees order their elements. The keys are compared bytewise.</summary>
internal static class IndexKeys
{
    public const int HashBytes = sizeof(uint);

    private const ulong SignBit = 1UL << 63;

    /// <summary>Returns the hash of a name, which is also the cursor of an iteration.</summary>
    public static uint GetHash(ReadOnlySpan<byte> name) => (uint)(XxHash3.HashToUInt64(name) >> 32);

    public static byte[] ForName(ReadOnlySpan<byte> name) => ForHash(GetHash(name), name);

    public static byte[] ForHash(uint hash, ReadOnlySpan<byte> name = default)
    {
        byte[] key = [.. stackalloc byte[HashBytes], .. name];
        BinaryPrimitives.WriteUInt32BigEndian(key, hash);
        return key;
    }

    public static byte[] ForScore(double score, ReadOnlySpan<byte> name = default) => ForOrdinal(ToOrdinal(score), name);

    /// <summary>Returns the lowest key that is above all keys with the given score.</summary>
    public static byte[] AboveScore(double score) => ForOrdinal(ToOrdinal(score) + 1, []);

    /// <exception cref="MalformedBytesException">The key has no valid score.</exception>
    public static double GetScore(ReadOnlySpan<byte> key) =>
        BinaryPrimitives.TryReadUInt64BigEndian(key, out var ordinal)
        && BitConverter.UInt64BitsToDouble(ordinal >= SignBit ? ordinal ^ SignBit : ~ordinal) is not double.NaN and var score
            ? score
            : throw new MalformedBytesException("A member has no valid score.");

    // Maps scores to unsigned integers in the same order.
    private static ulong ToOrdinal(double score) =>
        score < 0 ? ~BitConverter.DoubleToUInt64Bits(score) : BitConverter.DoubleToUInt64Bits(score) | SignBit;

    private static byte[] ForOrdinal(ulong ordinal, ReadOnlySpan<byte> name)
    {
        byte[] key = [.. stackalloc byte[CollectionValue.ScoreBytes], .. name];
        BinaryPrimitives.WriteUInt64BigEndian(key, ordinal);
        return key;
    }
}
