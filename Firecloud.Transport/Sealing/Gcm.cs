// Encrypts datagrams with AES-256-GCM (NIST SP 800-38D). The header, with the hops field set to 0, is the associated data. The
// payload is encrypted in place, and the last 16 bytes of the datagram hold the tag.
//
// .NET reports a tag mismatch with an exception, which takes about 10 microseconds and allocates, so forged datagrams would be
// cheaper to send than to reject. TryOpenWithoutException avoids the exception by recomputing the tag, at twice the cryptographic
// cost.
using System.Security.Cryptography;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

internal static class Gcm
{
    public const int KeySize = 32;
    public const int NonceSize = 12;
    public const int TagSize = 16;

    [ThreadStatic]
    private static byte[]? _scratch;

    /// <summary>Encrypts and authenticates a datagram in place.</summary>
    /// <param name="key">The AES-GCM key, which no other thread may use concurrently.</param>
    /// <param name="nonce">The nonce, which must be unique for this key.</param>
    /// <param name="datagram">The complete datagram, including the header, the payload and the trailer.</param>
    /// <param name="trailerSize">The size of the trailer in bytes. The authentication tag is at the end of the trailer.</param>
    public static void Seal(AesGcm key, ReadOnlySpan<byte> nonce, Span<byte> datagram, int trailerSize)
    {
        Span<byte> header = stackalloc byte[DatagramHeader.Size];
        GetAssociatedData(datagram, header);
        var payload = datagram[DatagramHeader.Size..^trailerSize];
        key.Encrypt(nonce, payload, payload, datagram[^TagSize..], header);
    }

    /// <summary>
    /// Authenticates and decrypts a datagram in place. This method is fast for valid datagrams but slow for forged datagrams.
    /// </summary>
    /// <returns>False if authentication fails, in which case the payload is undefined.</returns>
    /// <inheritdoc cref="Seal"/>
    public static bool TryOpen(AesGcm key, ReadOnlySpan<byte> nonce, Span<byte> datagram, int trailerSize)
    {
        Span<byte> header = stackalloc byte[DatagramHeader.Size];
        GetAssociatedData(datagram, header);
        var payload = datagram[DatagramHeader.Size..^trailerSize];
        try
        {
            key.Decrypt(nonce, payload, datagram[^TagSize..], payload, header);
            return true;
        }
        catch (AuthenticationTagMismatchException)
        {
            return false;
        }
    }

    /// <summary>
    /// Authenticates and decrypts a datagram without the costly exception that AesGcm throws on failure. Use it for datagrams
    /// that are likely to be forged.
    /// </summary>
    /// <returns>False if authentication fails, in which case the datagram is unchanged and another key can be tried.</returns>
    /// <inheritdoc cref="Seal"/>
    public static bool TryOpenWithoutException(AesGcm key, ReadOnlySpan<byte> nonce, Span<byte> datagram, int trailerSize)
    {
        Span<byte> header = stackalloc byte[DatagramHeader.Size];
        GetAssociatedData(datagram, header);
        Span<byte> tag = stackalloc byte[TagSize];
        var payload = datagram[DatagramHeader.Size..^trailerSize];
        var scratch = (_scratch ??= GC.AllocateUninitializedArray<byte>(65_536)).AsSpan(0, payload.Length);
        // In counter mode, encryption and decryption are the same operation. The first call recovers the plaintext, and the
        // second call computes the expected tag.
        key.Encrypt(nonce, payload, payload, tag, header);
        key.Encrypt(nonce, payload, scratch, tag, header);
        if (CryptographicOperations.FixedTimeEquals(tag, datagram[^TagSize..]))
            return true;
        scratch.CopyTo(payload);
        return false;
    }

    private static void GetAssociatedData(ReadOnlySpan<byte> datagram, Span<byte> header)
    {
        datagram[..DatagramHeader.Size].CopyTo(header);
        header[DatagramHeader.HopsOffset] = 0;
    }
}
