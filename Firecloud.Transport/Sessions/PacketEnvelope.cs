// The lock of the owning link protects this class.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>Adds a header with a unique packet number to each packet of a session, and encrypts or checksums it.</summary>
/// <param name="token">The session token.</param>
/// <param name="seal">The cipher or checksum that protects the packets of the session.</param>
/// <param name="counters">The counters of the session.</param>
internal sealed class PacketEnvelope(ulong token, ISeal seal, SessionCounters counters)
{
    public ulong Token => token;

    public ISeal Seal => seal;

    /// <summary>Gets the combined size of the header and the trailer in bytes.</summary>
    public int Overhead => DatagramHeader.Size + seal.Overhead;

    /// <summary>Gets or sets the IDs of the sending and receiving members, which are written to each datagram header.</summary>
    public (ushort Origin, ushort Destination) Ids { get; set; } = (DatagramHeader.NoMemberId, DatagramHeader.NoMemberId);

    /// <summary>Gets the packet number of the next datagram.</summary>
    public long NextNumber { get; private set; }

    /// <summary>Returns the slice of a datagram buffer to which frames are written.</summary>
    /// <param name="datagram">The buffer for the complete datagram.</param>
    /// <param name="size">The maximum size of the datagram in bytes.</param>
    public Span<byte> GetPayloadBuffer(Span<byte> datagram, int size) => datagram[DatagramHeader.Size..(size - seal.Overhead)];

    /// <summary>Writes the header with the next packet number, and then encrypts or checksums the datagram.</summary>
    /// <param name="datagram">The datagram buffer, which already contains the frames.</param>
    /// <param name="payloadLength">The total length of the frames in bytes.</param>
    /// <returns>The length of the datagram in bytes.</returns>
    public int Finish(Span<byte> datagram, int payloadLength)
    {
        var length = payloadLength + Overhead;
        DatagramHeader.Between(Ids, DatagramKind.Data, token, NextNumber++).Write(datagram);
        seal.Seal(datagram[..length]);
        counters.PacketsOut++;
        counters.BytesOut += length;
        return length;
    }
}
