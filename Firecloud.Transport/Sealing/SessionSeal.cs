// Encrypts and authenticates the packets of one session. Each direction has its own key, which is replaced every 2^22 packets to
// stay within the AEAD usage limits (RFC 9001, section 6.6). SessionKeys derives the keys. The nonce is the packet number, which
// is never reused with the same key.
//
// Each endpoint sends with the secret of its own handshake. The two secrets can differ if both endpoints start a handshake
// concurrently during a secret rotation. A received packet is therefore decrypted with the secret that its header names, provided
// that the secret has the same owner.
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
    /// The number of authentic packets after a forged packet for which the slower, exception-free decryption is used.
    /// </summary>
    private const int WaryFor = 1_000;

    private readonly SecretKey _secret;
    private readonly SessionKeys _sending;
    private readonly List<(SecretKey Secret, SessionKeys Keys)> _receiving = [];
    private readonly Agreement _agreement;
    private readonly ReplayWindow _window = new();
    private int _wary;

    public SessionSeal(SecretKey secret, Agreement agreement)
    {
        (_secret, _agreement) = (secret, agreement);
        _sending = new SessionKeys(secret, agreement);
    }

    public byte KeyId => _secret.Id;

    public int Overhead => Gcm.TagSize;

    public void Close(Span<byte> datagram)
    {
        datagram[DatagramHeader.KeyIdAt] = KeyId;
        Span<byte> nonce = stackalloc byte[Gcm.NonceSize];
        var number = Number(datagram, nonce);
        Gcm.Close(_sending.At(number / PacketsPerKey), nonce, datagram, Overhead);
    }

    public DatagramError Open(Span<byte> datagram)
    {
        Span<byte> nonce = stackalloc byte[Gcm.NonceSize];
        var number = Number(datagram, nonce);
        var id = datagram[DatagramHeader.KeyIdAt];
        if (id == 0)
            return DatagramError.Unsealed;
        if (KeysOf(id) is not { } keys)
            return DatagramError.WrongKey;
        if (!_window.IsNew(number))
            return DatagramError.Replayed;
        // Accept any later key epoch, because many packet numbers may have been lost during a long link failure.
        var key = keys.At(number / PacketsPerKey);
        var opened = _wary > 0 ? Gcm.TryOpenQuietly(key, nonce, datagram, Overhead) : Gcm.TryOpen(key, nonce, datagram, Overhead);
        if (!opened)
        {
            _wary = WaryFor;
            return DatagramError.Forged;
        }
        if (_wary > 0)
            _wary--;
        _window.Take(number);
        return DatagramError.None;
    }

    public void Dispose()
    {
        _sending.Dispose();
        foreach (var (_, keys) in _receiving)
            keys.Dispose();
        CryptographicOperations.ZeroMemory(_agreement.Shared);
    }

    private SessionKeys? KeysOf(byte id)
    {
        foreach (var (known, keys) in _receiving)
        {
            if (known.Id == id)
                return keys;
        }
        if (_secret.Owner.Find(id) is not { } secret)
            return null;
        _receiving.Add((secret, new SessionKeys(secret, _agreement.Turned())));
        return _receiving[^1].Keys;
    }

    private static long Number(ReadOnlySpan<byte> datagram, Span<byte> nonce)
    {
        nonce.Clear();
        datagram.Slice(DatagramHeader.NumberAt, 8).CopyTo(nonce[4..]);
        return BinaryPrimitives.ReadInt64LittleEndian(nonce[4..]);
    }
}
