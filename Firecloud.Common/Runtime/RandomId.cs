using System.Runtime.InteropServices;
using System.Security.Cryptography;

namespace Firecloud.Common.Runtime;

/// <summary>Generates cryptographically random IDs, which are unpredictable and practically unique.</summary>
internal static class RandomId
{
    // IDs are generated in batches, because each call to the system's random number generator takes microseconds.
    private const int IdsPerCall = 32;

    [ThreadStatic]
    private static ulong[]? _ids;

    [ThreadStatic]
    private static int _remaining;

    /// <summary>
    /// Returns a random 64-bit ID. The result is never 0 or ulong.MaxValue, because the protocols reserve those values.
    /// </summary>
    public static ulong Next()
    {
        _ids ??= new ulong[IdsPerCall];
        if (_remaining == 0)
        {
            RandomNumberGenerator.Fill(MemoryMarshal.AsBytes(_ids.AsSpan()));
            _remaining = IdsPerCall;
        }
        var id = _ids[--_remaining];
        return id is 0 or ulong.MaxValue ? 1 : id;
    }

    /// <summary>Returns a random 128-bit ID.</summary>
    public static UInt128 Next128() => new(Next(), Next());
}
