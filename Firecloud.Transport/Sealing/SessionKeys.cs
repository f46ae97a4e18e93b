// Derives the keys of a session according to the Noise pattern NNpsk0 (noiseprotocol.org/noise.html, sections 7 and 9). The
// configured secret is the pre-shared key that protects the handshake. Each endpoint sends a fresh P-256 key, and HKDF-Extract
// mixes the resulting Diffie-Hellman value into the secret, like Noise's MixKey. The keys also depend on the digests of both
// endpoints' handshake fields, so endpoints that saw different handshakes derive different keys.
//
// The Diffie-Hellman value cannot be derived from the pre-shared secret. Captured traffic therefore stays confidential, even from
// a client or member that has the same secret.
using System.Buffers.Binary;
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

/// <summary>The result of the key agreement in a handshake.</summary>
/// <param name="SharedSecret">The 32-byte shared secret, which the session owns and clears when it ends.</param>
/// <param name="LocalDigest">The digest of the local handshake fields.</param>
/// <param name="PeerDigest">The digest of the peer's handshake fields.</param>
internal sealed record KeyAgreement(byte[] SharedSecret, Bytes32 LocalDigest, Bytes32 PeerDigest)
{
    /// <summary>Returns this key agreement as the peer sees it, with the local and peer digests swapped.</summary>
    public KeyAgreement Reverse() => new(SharedSecret, PeerDigest, LocalDigest);
}

/// <summary>
/// Derives the packet protection keys for one direction of a session, and caches the keys of the most recent key epochs.
/// </summary>
internal sealed class SessionKeys : IDisposable
{
    private const int CacheSize = 4;

    private readonly AesGcm?[] _keys = new AesGcm?[CacheSize];
    private readonly long[] _epochs = new long[CacheSize];
    private readonly byte[] _root;
    private readonly byte[] _info;

    /// <param name="secret">The secret that the sender used in the handshake.</param>
    /// <param name="agreement">The key agreement from the sender's point of view.</param>
    public SessionKeys(SecretKey secret, KeyAgreement agreement)
    {
        _root = HKDF.Extract(HashAlgorithmName.SHA256, agreement.SharedSecret, secret.Root);
        _info = [.. "firecloud-udp session 1"u8, .. new byte[(2 * Bytes32.Size) + 8]];
        agreement.LocalDigest.CopyTo(_info.AsSpan(^72));
        agreement.PeerDigest.CopyTo(_info.AsSpan(^40));
    }

    public AesGcm GetKey(long epoch)
    {
        var slot = (int)(epoch % CacheSize);
        if (_keys[slot] is { } key && _epochs[slot] == epoch)
            return key;
        _keys[slot]?.Dispose();
        _epochs[slot] = epoch;
        var expanded = Expand(epoch);
        _keys[slot] = expanded;
        return expanded;
    }

    public void Dispose()
    {
        foreach (var key in _keys)
            key?.Dispose();
        CryptographicOperations.ZeroMemory(_root);
    }

    private AesGcm Expand(long epoch)
    {
        BinaryPrimitives.WriteInt64LittleEndian(_info.AsSpan(^8), epoch);
        Span<byte> key = stackalloc byte[Gcm.KeySize];
        HKDF.Expand(HashAlgorithmName.SHA256, _root, key, _info);
        return new AesGcm(key, Gcm.TagSize);
    }
}
