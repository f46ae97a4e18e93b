// Encrypts and authenticates the packets of one session. Each direction has its own key, which is replaced every 2^22 packets to
// stay within the AEAD usage limits (RFC 9001, section 6.6). SessionKeys derives the keys. The nonce is the packet number, which
// is never reused with the same key.
//
// Each endpoint sends with the secret of its own handshake. The two secrets can differ if both endpoints start a handshake
// concurrently during a secret rotation. A received packet is therefore decrypted with the secret that its header names, provided
// that both secrets authenticate the same identity (the cluster members, or one named client).
//
// This class is not thread-safe. The lock of the owning link protects it.
using System.Buffers.Binary;
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

internal sealed class SessionSeal : ISeal, IDisposable
{
    /// <summary>The number of packets that are encrypted with one key.</summary>
    public const long PacketsPerKey = 1L << 22;

    /// <summary>
    /// After a forged packet is detected, this many valid packets are decrypted with <see cref="Gcm.TryOpenWithoutException"/>.
    /// That method is slower, but avoids a costly exception for each further forgery.
    /// </summary>
    private const int SafeOpenPacketsAfterForgery = 1_000;

    private readonly SecretKey _secret;
    private readonly SessionKeys _sending;
    private readonly Dictionary<byte, SessionKeys[]> _receiving = [];
    private readonly KeyAgreement _agreement;
    private readonly ReplayWindow _window = new();
    private int _safeOpenPacketsLeft;

    public SessionSeal(SecretKey secret, KeyAgreement agreement)
    {
        _secret = secret;
        _agreement = agreement;
        _sending = new SessionKeys(secret, agreement);
    }

    public byte KeyId => _secret.Id;

    public int Overhead => Gcm.TagSize;

    public void Seal(Span<byte> datagram)
    {
        datagram[DatagramHeader.KeyIdOffset] = KeyId;
        Span<byte> nonce = stackalloc byte[Gcm.NonceSize];
        var number = BuildNonce(datagram, nonce);
        Gcm.Seal(_sending.GetKey(number / PacketsPerKey), nonce, datagram, Overhead);
    }

    public DatagramError Open(Span<byte> datagram)
    {
        Span<byte> nonce = stackalloc byte[Gcm.NonceSize];
        var number = BuildNonce(datagram, nonce);
        var id = datagram[DatagramHeader.KeyIdOffset];
        if (id == 0)
            return DatagramError.Unsealed;
        var candidates = GetReceiveKeys(id);
        if (candidates.Length == 0)
            return DatagramError.WrongKey;
        if (!_window.IsNew(number))
            return DatagramError.Replayed;
        // The packet number determines the key. Allow the sender to be several key rotations ahead, because all packets in
        // between may have been lost during a long link failure.
        if (!TryOpen(candidates, number / PacketsPerKey, nonce, datagram))
        {
            _safeOpenPacketsLeft = SafeOpenPacketsAfterForgery;
            return DatagramError.Forged;
        }
        if (_safeOpenPacketsLeft > 0)
            _safeOpenPacketsLeft--;
        _window.MarkReceived(number);
        return DatagramError.None;
    }

    public void Dispose()
    {
        _sending.Dispose();
        foreach (var keys in _receiving.Values.SelectMany(candidates => candidates))
            keys.Dispose();
        CryptographicOperations.ZeroMemory(_agreement.SharedSecret);
    }

    private bool TryOpen(SessionKeys[] candidates, long epoch, ReadOnlySpan<byte> nonce, Span<byte> datagram)
    {
        if (candidates is [var only] && _safeOpenPacketsLeft == 0)
            return Gcm.TryOpen(only.GetKey(epoch), nonce, datagram, Overhead);
        foreach (var keys in candidates)
        {
            if (Gcm.TryOpenWithoutException(keys.GetKey(epoch), nonce, datagram, Overhead))
                return true;
        }
        return false;
    }

    // Returns the keys of the peer's secrets that have the given ID. The old and the new secret of a rotation can share one.
    private SessionKeys[] GetReceiveKeys(byte id)
    {
        if (_receiving.TryGetValue(id, out var known))
            return known;
        var candidates = DeriveReceiveKeys(id);
        if (candidates.Length > 0)
            _receiving.Add(id, candidates);
        return candidates;
    }

    private SessionKeys[] DeriveReceiveKeys(byte id) =>
        [.. _secret.Owner.Keys.Where(secret => secret.Id == id).Select(secret => new SessionKeys(secret, _agreement.Reverse()))];

    private static long BuildNonce(ReadOnlySpan<byte> datagram, Span<byte> nonce)
    {
        nonce.Clear();
        datagram.Slice(DatagramHeader.NumberOffset, 8).CopyTo(nonce[4..]);
        return BinaryPrimitives.ReadInt64LittleEndian(nonce[4..]);
    }
}
