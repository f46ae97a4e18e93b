using System.Buffers.Binary;
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sockets;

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
    /// <param name="peerKey">The sender's IP address and port.</param>
    /// <param name="nowUs">The current time in microseconds.</param>
    public ulong Compute(in Hello hello, PeerKey peerKey, long nowUs)
    {
        Span<byte> input = stackalloc byte[24 + PeerKey.Size];
        BinaryPrimitives.WriteUInt64LittleEndian(input, hello.BootId);
        BinaryPrimitives.WriteUInt64LittleEndian(input[8..], hello.Nonce);
        BinaryPrimitives.WriteInt64LittleEndian(input[16..], nowUs / PeriodUs);
        peerKey.Write(input[24..]);
        Span<byte> hash = stackalloc byte[HMACSHA256.HashSizeInBytes];
        HMACSHA256.HashData(_key, input, hash);
        return BinaryPrimitives.ReadUInt64LittleEndian(hash) | 1;
    }

    /// <summary>Returns true if a Hello carries a valid cookie for its source address.</summary>
    public bool IsValid(in Hello hello, PeerKey peerKey, long nowUs) =>
        hello.Cookie != 0
        && (hello.Cookie == Compute(hello, peerKey, nowUs) || hello.Cookie == Compute(hello, peerKey, nowUs - PeriodUs));
}
