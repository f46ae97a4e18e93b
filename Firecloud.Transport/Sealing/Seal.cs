// Packet protection. Without a secret, a CRC32C checksum (RFC 3720, appendix B.4) detects corruption. With a secret, datagrams
// are encrypted with AES-256-GCM: SessionSeal protects session packets, and HandshakeSeal protects all other datagrams.
using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.InteropServices;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

internal interface ISeal
{
    /// <summary>Gets the key ID that is written to the header, or 0 if no key is used.</summary>
    byte KeyId { get; }

    /// <summary>Gets the size of the trailer in bytes.</summary>
    int Overhead { get; }

    /// <summary>
    /// Protects a datagram in place. The buffer must contain the header, the payload and <see cref="Overhead"/> bytes for the
    /// trailer. The key ID is written to the header if that field is 0.
    /// </summary>
    void Seal(Span<byte> datagram);

    /// <summary>
    /// Verifies and decrypts a datagram in place. The datagram must contain at least the header and the trailer.
    /// </summary>
    DatagramError Open(Span<byte> datagram);
}

internal sealed class ChecksumSeal : ISeal
{
    public static ChecksumSeal Instance { get; } = new();

    public byte KeyId => 0;

    public int Overhead => 4;

    public void Seal(Span<byte> datagram) =>
        BinaryPrimitives.WriteUInt32LittleEndian(datagram[^Overhead..], Checksum(datagram[..^Overhead]));

    public DatagramError Open(Span<byte> datagram) =>
        datagram[DatagramHeader.KeyIdOffset] != 0 ? DatagramError.WrongKey
        : BinaryPrimitives.ReadUInt32LittleEndian(datagram[^Overhead..]) == Checksum(datagram[..^Overhead]) ? DatagramError.None
        : DatagramError.Checksum;

    private static uint Checksum(ReadOnlySpan<byte> bytes)
    {
        var crc = BitOperations.Crc32C(uint.MaxValue, BinaryPrimitives.ReadUInt16LittleEndian(bytes));
        crc = BitOperations.Crc32C(crc, (byte)0); // The hops field is treated as 0 because relays modify it.
        bytes = bytes[(DatagramHeader.HopsOffset + 1)..];
        foreach (var word in MemoryMarshal.Cast<byte, ulong>(bytes))
            crc = BitOperations.Crc32C(crc, word);
        foreach (var last in bytes[(bytes.Length & ~7)..])
            crc = BitOperations.Crc32C(crc, last);
        return ~crc;
    }
}
