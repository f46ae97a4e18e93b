using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.InteropServices;
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sealing;

/// <summary>Protects datagrams with a CRC32C checksum when no secret is configured.</summary>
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
        crc = BitOperations.Crc32C(crc, (byte)0); // Checksum the header's route (hops) field as 0, because relays modify it.
        bytes = bytes[(DatagramHeader.HopsOffset + 1)..];
        foreach (var word in MemoryMarshal.Cast<byte, ulong>(bytes))
            crc = BitOperations.Crc32C(crc, word);
        foreach (var last in bytes[(bytes.Length & ~7)..])
            crc = BitOperations.Crc32C(crc, last);
        return ~crc;
    }
}
