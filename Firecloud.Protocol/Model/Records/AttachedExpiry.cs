using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Marks a value as attached to a lock, with an expiration time that is never reached and that identifies the holder. A write
/// that keeps the expiration therefore keeps the attachment, and any other write ends it.
/// </summary>
internal static class AttachedExpiry
{
    // The high 16 bits of every mark, which put it 216 million years ahead.
    private const long Prefix = 0x5EA5;
    private const int HashBits = 48;

    /// <summary>Returns true if an expiration time marks an attached value.</summary>
    public static bool IsMark(long expiresAt) => expiresAt >> HashBits == Prefix;

    /// <summary>Returns the mark of one holder of a lock.</summary>
    /// <remarks>The hash is cryptographic, because a client that could produce another's mark could remove its keys.</remarks>
    public static long GetMark(ReadOnlySpan<byte> lockName, ReadOnlySpan<byte> holder)
    {
        var hash = SHA256.HashData([.. SHA256.HashData(lockName), .. holder]);
        return (Prefix << HashBits) | (long)(BinaryPrimitives.ReadUInt64BigEndian(hash) >> (64 - HashBits));
    }
}
