// Encrypts the datagrams that do not belong to a session: Hello, Retry, HelloAck and Reset. All nodes derive the same key from a
// secret, so nonces must be unique across processes. A nonce consists of a random 8-byte prefix and a 4-byte counter, and is
// stored in the trailer before the tag. The prefix is regenerated when the counter wraps.
//
// This class provides no replay protection. The handshake protocol handles replays.
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using Firecloud.Common.Runtime;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

internal sealed class HandshakeSeal : ISeal
{
    private readonly KeyRing _ring;
    private readonly ConditionalWeakTable<SecretKey, AesGcm> _keys = [];

    // AesGcm is not thread-safe. A single lock is sufficient because handshakes are rare.
    private readonly Lock _gate = new();
    private ulong _prefix;
    private uint _counter;

    public HandshakeSeal(KeyRing ring)
    {
        _ring = ring;
        _prefix = RandomId.Next();
    }

    public byte KeyId => _ring.Members[0].Id;

    public int Overhead => Gcm.NonceSize + Gcm.TagSize;

    /// <summary>Encrypts and authenticates a datagram with the first of the secrets that the cluster members share.</summary>
    public void Seal(Span<byte> datagram) => Seal(datagram, _ring.Members[0]);

    /// <summary>Encrypts and authenticates a datagram with the given secret from the key ring.</summary>
    public void Seal(Span<byte> datagram, SecretKey secret)
    {
        datagram[DatagramHeader.KeyIdOffset] = secret.Id;
        var nonce = datagram[^Overhead..^Gcm.TagSize];
        lock (_gate)
        {
            if (++_counter == 0)
                _prefix = RandomId.Next();
            BinaryPrimitives.WriteUInt64LittleEndian(nonce, _prefix);
            BinaryPrimitives.WriteUInt32LittleEndian(nonce[8..], _counter);
            Gcm.Seal(_keys.GetValue(secret, DeriveKey), nonce, datagram, Overhead);
        }
    }

    public DatagramError Open(Span<byte> datagram) => Open(datagram, out _);

    /// <summary>Authenticates and decrypts a datagram in place, and identifies the secret that was used.</summary>
    /// <param name="datagram">The datagram, which must contain at least the header and the trailer.</param>
    /// <param name="secret">The secret that authenticated the datagram, or null on an error.</param>
    public DatagramError Open(Span<byte> datagram, out SecretKey? secret)
    {
        secret = null;
        var id = datagram[DatagramHeader.KeyIdOffset];
        if (id == 0)
            return DatagramError.Unsealed;
        var candidates = _ring.FindById(id);
        if (candidates.IsEmpty)
            return DatagramError.WrongKey;
        lock (_gate)
        {
            foreach (var candidate in candidates)
            {
                if (
                    !Gcm.TryOpenWithoutException(
                        _keys.GetValue(candidate, DeriveKey),
                        datagram[^Overhead..^Gcm.TagSize],
                        datagram,
                        Overhead
                    )
                )
                    continue;
                secret = candidate;
                return DatagramError.None;
            }
        }
        return DatagramError.Forged;
    }

    private static AesGcm DeriveKey(SecretKey secret)
    {
        Span<byte> key = stackalloc byte[Gcm.KeySize];
        secret.Expand("firecloud-udp handshake"u8, key);
        return new AesGcm(key, Gcm.TagSize);
    }
}
