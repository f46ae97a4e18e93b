// Derives the keys of a session according to the Noise pattern NNpsk0 (noiseprotocol.org/noise.html, sections 7 and 9). The
// secret protects the handshake (psk), each endpoint sends a fresh X25519 key (e, e), and HKDF-Extract mixes their shared value
// (ee) into the secret, like Noise's MixKey. The keys also depend on the digests of both endpoints' handshake fields, so
// endpoints that saw different handshakes derive different keys.
//
// The secret alone does not reveal ee. A recorded session therefore stays confidential, even from a client or member that has the
// same secret.
using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Firecloud.Transport.Sealing;

/// <summary>The result of the key agreement in a handshake.</summary>
/// <param name="Shared">The 32-byte shared secret, which the session owns and clears when it ends.</param>
/// <param name="Mine">The digest of the local handshake fields.</param>
/// <param name="Theirs">The digest of the peer's handshake fields.</param>
internal sealed record Agreement(byte[] Shared, Bytes32 Mine, Bytes32 Theirs)
{
    /// <summary>Returns the same agreement from the peer's point of view.</summary>
    public Agreement Turned() => new(Shared, Theirs, Mine);
}

/// <summary>
/// Derives the packet protection keys for one direction of a session, and caches the keys of the most recent key epochs.
/// </summary>
internal sealed class SessionKeys : IDisposable
{
    private const int Kept = 4;

    private readonly AesGcm?[] _keys = new AesGcm?[Kept];
    private readonly long[] _epochs = new long[Kept];
    private readonly byte[] _root;
    private readonly byte[] _info;

    /// <param name="secret">The secret that the sender used in the handshake.</param>
    /// <param name="agreement">The key agreement from the sender's point of view.</param>
    public SessionKeys(SecretKey secret, Agreement agreement)
    {
        _root = HKDF.Extract(HashAlgorithmName.SHA256, agreement.Shared, secret.Root);
        _info = [.. "firecloud-udp session 1"u8, .. new byte[(2 * Bytes32.Size) + 8]];
        agreement.Mine.CopyTo(_info.AsSpan(^72));
        agreement.Theirs.CopyTo(_info.AsSpan(^40));
    }

    public AesGcm At(long epoch)
    {
        var place = (int)(epoch % Kept);
        if (_keys[place] is { } key && _epochs[place] == epoch)
            return key;
        _keys[place]?.Dispose();
        _epochs[place] = epoch;
        return _keys[place] = Expand(epoch);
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
