// An ephemeral X25519 key pair (RFC 7748) for one session. .NET does not provide X25519 on Linux, so this class uses NaCl.Net,
// which is managed, portable and small enough to ship with every client.
//
// Key generation and key agreement take about 100 microseconds each, so a responder performs them only after it has validated the
// peer's address.
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;
using NaCl;

namespace Firecloud.Transport.Sealing;

internal sealed class KeyPair : IDisposable
{
    private readonly byte[] _private;

    public KeyPair()
        : this(RandomNumberGenerator.GetBytes(Bytes32.Size)) { }

    /// <param name="secret">
    /// The 32 random bytes of the private key. The key pair takes ownership of the array and clears it on disposal.
    /// </param>
    internal KeyPair(byte[] secret)
    {
        _private = secret;
        Public = Bytes32.From(Curve25519.ScalarMultiplicationBase(secret));
    }

    public Bytes32 Public { get; }

    /// <summary>Computes the shared secret from the peer's public key.</summary>
    /// <returns>
    /// The shared secret, or null if it is all zeros because the peer's key has a small order (RFC 7748, section 6.1).
    /// </returns>
    public byte[]? DeriveSharedSecret(in Bytes32 peer)
    {
        Span<byte> peerKey = stackalloc byte[Bytes32.Size];
        peer.CopyTo(peerKey);
        var shared = new byte[Bytes32.Size];
        Curve25519.ScalarMultiplication(shared, _private, peerKey);
        return CryptographicOperations.FixedTimeEquals(shared, stackalloc byte[Bytes32.Size]) ? null : shared;
    }

    /// <summary>
    /// Runs one key agreement so that the first handshake is not delayed by assembly loading and JIT compilation.
    /// </summary>
    public static void WarmUp()
    {
        using var pair = new KeyPair();
        pair.DeriveSharedSecret(pair.Public);
    }

    public void Dispose() => CryptographicOperations.ZeroMemory(_private);
}
