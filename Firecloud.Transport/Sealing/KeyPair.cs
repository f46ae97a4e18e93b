// An ephemeral ECDH key pair for one session. The curve is P-256, which Linux, macOS and Windows all provide.
//
// Key generation and key agreement are expensive, so a responder performs them only after it has validated the peer's address.
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

internal sealed class KeyPair : IDisposable
{
    private readonly ECDiffieHellman _key = ECDiffieHellman.Create(ECCurve.NamedCurves.nistP256);

    public KeyPair()
    {
        var point = _key.ExportParameters(includePrivateParameters: false).Q;
        Public = new EphemeralKey(Bytes32.From(point.X), Bytes32.From(point.Y));
    }

    public EphemeralKey Public { get; }

    /// <summary>Computes the shared secret from the peer's public key.</summary>
    /// <returns>The shared secret, or null if the peer's key is not a point on the curve.</returns>
    public byte[]? DeriveSharedSecret(in EphemeralKey peer)
    {
        var point = new ECPoint { X = new byte[Bytes32.Size], Y = new byte[Bytes32.Size] };
        peer.X.CopyTo(point.X);
        peer.Y.CopyTo(point.Y);
        try
        {
            using var imported = ECDiffieHellman.Create(new ECParameters { Curve = ECCurve.NamedCurves.nistP256, Q = point });
            using var peerKey = imported.PublicKey;
            return _key.DeriveRawSecretAgreement(peerKey);
        }
        catch (Exception e) when (e is CryptographicException or { InnerException: CryptographicException })
        {
            // The import validates the point. On Windows, the error is wrapped in a PlatformNotSupportedException.
            return null;
        }
    }

    /// <summary>
    /// Runs one key agreement to check that this system supports it. The first handshake is then also not delayed by assembly
    /// loading and JIT compilation.
    /// </summary>
    public static bool IsSupported()
    {
        try
        {
            using var pair = new KeyPair();
            return pair.DeriveSharedSecret(pair.Public) is not null;
        }
        catch (Exception e) when (e is CryptographicException or PlatformNotSupportedException)
        {
            return false;
        }
    }

    public void Dispose() => _key.Dispose();
}
