// SessionKeys.cs - the keys of a session and their derivation.
//
// SECRECY  The derivation follows the Noise pattern NNpsk0 (noiseprotocol.org/noise.html, sections 7 and 9). The secret seals
//          the handshake (psk), each side sends a fresh X25519 key in it (e, e), and HKDF-Extract mixes their shared value (ee)
//          into the secret, like Noise's MixKey. The keys also depend on the digests of both sides' handshake fields, so two
//          sides that saw different handshakes derive different keys. The secret alone does not reveal ee. A recorded session
//          therefore stays confidential, even from a client or member that has the same secret.
using System.Buffers.Binary;
using System.Security.Cryptography;

namespace Firecloud.Transport.Sealing;

/// <summary>What two key pairs agreed on.</summary>
/// <param name="Shared">32 bytes; belongs to the session, which wipes it at its end.</param>
/// <param name="Mine">Digest of this side's handshake.</param>
/// <param name="Theirs">Digest of the peer's.</param>
internal sealed record Agreement(byte[] Shared, Bytes32 Mine, Bytes32 Theirs)
{
    /// <summary>As the peer sees it.</summary>
    public Agreement Turned() => new(Shared, Theirs, Mine);
}

/// <summary>The keys of one direction under one secret; the last few are kept, by epoch.</summary>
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
