using System.Security.Cryptography;

namespace Firecloud.Transport.Runtime;

/// <summary>Generates cryptographically random IDs, which are unpredictable and practically unique.</summary>
internal static class RandomId
{
    /// <summary>
    /// Returns a random 64-bit ID. The result is never 0 or ulong.MaxValue, because the protocols reserve those values.
    /// </summary>
    public static ulong Next()
    {
        Span<byte> bytes = stackalloc byte[8];
        RandomNumberGenerator.Fill(bytes);
        var id = BitConverter.ToUInt64(bytes);
        return id is 0 or ulong.MaxValue ? 1 : id;
    }

    /// <summary>Returns a random 128-bit ID.</summary>
    public static UInt128 Next128() => new(Next(), Next());
}
