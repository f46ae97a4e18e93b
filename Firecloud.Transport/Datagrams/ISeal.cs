// Packet protection. Without a secret, a CRC32C checksum (RFC 3720, appendix B.4) detects corruption. With a secret, datagrams
// are encrypted with AES-256-GCM: SessionSeal protects session packets, and HandshakeSeal protects all other datagrams.

namespace Firecloud.Transport.Datagrams;

internal interface ISeal
{
    /// <summary>Gets the key ID that is written to the header, or 0 if no key is used.</summary>
    byte KeyId { get; }

    /// <summary>Gets the size of the trailer in bytes.</summary>
    int Overhead { get; }

    /// <summary>
    /// Encrypts or checksums a datagram in place. The buffer must contain the header, the payload and <see cref="Overhead"/>
    /// bytes for the trailer. If the header has no key ID, this method sets it.
    /// </summary>
    void Seal(Span<byte> datagram);

    /// <summary>
    /// Verifies and decrypts a datagram in place. The datagram must contain at least the header and the trailer.
    /// </summary>
    DatagramError Open(Span<byte> datagram);
}
