// SessionSeal.cs - seals the packets of one session. Keys are another one for each direction, for each session, and for each 2^22
// packets, as one key should not see much more (RFC 9001, section 6.6); SessionKeys.cs has where they come from. The nonce is the
// packet number, which is never used again under a key.
//
// KEYS    each side seals with the secret under which it agreed; that may be two different ones when both began at once while
//         secrets are changed. So a packet is opened with the secret that its header names, if it is of the same owner.
// WATCH   not for two threads at once: it lives under its link's lock.
using System.Buffers.Binary;
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

internal sealed class SessionSeal : ISeal, IDisposable
{
    /// <summary>Packets sealed with one key.</summary>
    public const long PacketsPerKey = 1L << 22;

    /// <summary>After a forgery, authentic packets until exceptions are taken as the cheaper way again.</summary>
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
        // Any epoch ahead: after a long cut the numbers that were lost in it may be many.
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
