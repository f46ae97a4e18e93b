using System.Buffers.Text;
using System.IO.Hashing;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>
/// Converts the position of a range read to and from the text that applications pass back to continue the read. The text contains
/// the whole position, so it never expires and is valid on every node.
/// </summary>
/// <remarks>
/// A cursor is the base64url encoding of a checksum and the bound at which the read continues. The checksum also covers the
/// original interval and the direction, so that a cursor of another read is detected. A cursor can only narrow the interval, so a
/// forged cursor grants no access.
/// </remarks>
internal static class RangeCursor
{
    public const string Error =
        "The cursor is corrupt, or it belongs to a read with another range or direction. Pass the cursor of the previous page "
        + "unchanged and with the same range and direction, or omit the cursor to start again.";

    private const int ChecksumBytes = 8;

    /// <summary>Returns the cursor that continues a read, or null if <paramref name="remaining"/> is null.</summary>
    /// <param name="interval">The interval that the application originally requested.</param>
    /// <param name="isReverse">The direction of the read.</param>
    /// <param name="remaining">The part of the interval that has not been read.</param>
    public static string? Format(KeyInterval interval, bool isReverse, KeyInterval? remaining)
    {
        if (remaining is null)
            return null;
        // A reverse read has no upper bound only before its first key. The empty bound represents that position.
        var bound = isReverse ? remaining.End ?? [] : remaining.Start;
        return Base64Url.EncodeToString([.. ComputeChecksum(interval, isReverse, bound), .. bound]);
    }

    /// <summary>Returns the part of an interval that remains to be read, or null if the cursor is invalid.</summary>
    /// <param name="interval">The interval that the application originally requested.</param>
    /// <param name="isReverse">The direction of the read.</param>
    /// <param name="cursor">A result of <see cref="Format"/>, or null to start at the beginning.</param>
    public static KeyInterval? Parse(KeyInterval interval, bool isReverse, string? cursor)
    {
        if (cursor is null)
            return interval;
        if (!Base64Url.IsValid(cursor, out var length) || length < ChecksumBytes)
            return null;
        var bytes = Base64Url.DecodeFromChars(cursor);
        var bound = bytes[ChecksumBytes..];
        if (!bytes.AsSpan(0, ChecksumBytes).SequenceEqual(ComputeChecksum(interval, isReverse, bound)))
            return null;
        return interval.Intersect(isReverse && bound.Length > 0 ? new([], bound) : new(bound, null));
    }

    private static byte[] ComputeChecksum(KeyInterval interval, bool isReverse, byte[] bound)
    {
        var writer = new ByteWriter(0, 0);
        writer.WriteBytes(interval.Start);
        writer.WriteOptionalBytes(interval.End);
        writer.WriteByte(isReverse ? (byte)1 : (byte)0);
        writer.WriteBytes(bound);
        return XxHash3.Hash(writer.WrittenSpan);
    }
}
