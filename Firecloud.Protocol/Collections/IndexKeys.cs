using System.Buffers.Binary;
using System.IO.Hashing;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Collections;

/// <summary>Encodes the keys by which B+-trees order their elements. The keys are compared bytewise.</summary>
internal static class IndexKeys
{
    public const int HashBytes = 6;
    public const ulong MaxHash = (1UL << (8 * HashBytes)) - 1;

    private const int SuffixBytes = 3;
    private const ulong SignBit = 1UL << 63;

    /// <summary>
    /// Returns the hash of an element name, which also serves as a scan cursor. The low half of the hash consists of the name's
    /// last bytes, so that names with consecutive IDs share a B+-tree page and a bulk insert writes few pages.
    /// </summary>
    public static ulong GetHash(ReadOnlySpan<byte> name)
    {
        var prefixLength = Math.Max(0, name.Length - SuffixBytes);
        var hash = XxHash3.HashToUInt64(name[..prefixLength]);
        foreach (var suffixByte in name[prefixLength..])
            hash = (hash << 8) | suffixByte;
        return hash & MaxHash;
    }

    public static byte[] ForName(ReadOnlySpan<byte> name) => ForHash(GetHash(name), name);

    public static byte[] ForHash(ulong hash, ReadOnlySpan<byte> name = default)
    {
        Span<byte> bytes = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, hash);
        return [.. bytes[^HashBytes..], .. name];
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
