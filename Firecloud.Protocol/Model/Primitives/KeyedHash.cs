using System.Runtime.InteropServices;

namespace Firecloud.Protocol.Model;

/// <summary>
/// Computes hash codes for dictionary keys that remote peers choose, such as keys, request IDs and gateway IDs. The hash uses a
/// per-process secret to prevent hash flooding, in which an attacker forces many entries into one bucket (Crosby and Wallach
/// 2003).
/// </summary>
internal static class KeyedHash
{
    private static readonly ulong FirstSecret = CreateSecret("first");
    private static readonly ulong SecondSecret = CreateSecret("second");

    /// <summary>
    /// Returns a hash code for a byte sequence. The method uses .NET's randomized string hash (Marvin), which is designed to
    /// resist hash flooding.
    /// </summary>
    /// <param name="bytes">The bytes to hash.</param>
    public static int Compute(ReadOnlySpan<byte> bytes)
    {
        var trailingByte = (bytes.Length & 1) == 0 ? 0 : 1 + bytes[^1];
        return string.GetHashCode(MemoryMarshal.Cast<byte, char>(bytes)) + trailingByte;
    }

    /// <summary>
    /// Returns a hash code for two numbers. Each number is masked with a secret, and the halves of their 128-bit product are
    /// combined.
    /// </summary>
    public static int Compute(ulong first, ulong second)
    {
        var high = Math.BigMul(first ^ FirstSecret, second ^ SecondSecret, out var low);
        return (int)((high ^ low) >> 32);
    }

    // String hash codes are randomized per process in .NET, so they can serve as a source of secrets.
    private static ulong CreateSecret(string name) =>
        ((ulong)(uint)name.GetHashCode(StringComparison.Ordinal) << 32)
        | (uint)(name + "'s rest").GetHashCode(StringComparison.Ordinal);
}
