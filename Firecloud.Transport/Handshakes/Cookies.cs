using System.Buffers.Binary;
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Handshakes;

/// <summary>
/// Issues and verifies stateless address validation cookies. A cookie is an HMAC over the sender's address, boot ID and nonce,
/// and the current time period. Only the receive thread uses this class.
/// </summary>
internal sealed class Cookies
{
    /// <summary>
    /// The length of a cookie period in microseconds. A cookie is valid in the period in which it was issued and in the next
    /// period.
    /// </summary>
    private const long PeriodUs = 10_000_000;

    private readonly byte[] _key = RandomNumberGenerator.GetBytes(32);

    /// <summary>Computes the cookie for a Hello. The result is never 0.</summary>
    /// <param name="hello">The sender's handshake fields.</param>
    /// <param name="peerKey">The sender's IPv4 address and port, encoded by <see cref="Sockets.PeerKey"/>.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public ulong Compute(in Hello hello, ulong peerKey, long nowUs)
    {
        Span<byte> input = stackalloc byte[32];
        BinaryPrimitives.WriteUInt64LittleEndian(input, peerKey);
        BinaryPrimitives.WriteUInt64LittleEndian(input[8..], hello.BootId);
        BinaryPrimitives.WriteUInt64LittleEndian(input[16..], hello.Nonce);
        BinaryPrimitives.WriteInt64LittleEndian(input[24..], nowUs / PeriodUs);
        Span<byte> hash = stackalloc byte[HMACSHA256.HashSizeInBytes];
        HMACSHA256.HashData(_key, input, hash);
        return BinaryPrimitives.ReadUInt64LittleEndian(hash) | 1;
    }

    /// <summary>Returns true if a Hello carries a valid cookie for its source address.</summary>
    public bool IsValid(in Hello hello, ulong peerKey, long nowUs) =>
        hello.Cookie != 0
        && (hello.Cookie == Compute(hello, peerKey, nowUs) || hello.Cookie == Compute(hello, peerKey, nowUs - PeriodUs));
}
