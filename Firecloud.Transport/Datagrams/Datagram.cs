// Every datagram consists of a fixed 24-byte little-endian header, the payload and an integrity trailer. The header fields, with
// their sizes in bytes, are: magic 0xF1 (1), kind (1), hops (1), key ID (1), origin (2), destination (2), session token (8) and
// packet number (8).
//
// The first byte is both the magic number and the format version. It is not an ASCII letter, which distinguishes these datagrams
// from plain-text requests, which start with "GET [" or "PUT [".
//
// Between cluster members, origin and destination hold the member IDs, and hops holds the remaining route (see RoutePath). Other
// senders write NoMemberId and 0. Relays modify the hops field, so the header is authenticated with that field set to 0. The key
// ID identifies the secret, and 0 means that no secret is used (see ISeal).
using System.Buffers.Binary;

namespace Firecloud.Transport.Datagrams;

internal enum DatagramKind : byte
{
    None = 0,

    // Requests a session. The datagram is padded so that no response is larger, which prevents amplification attacks.
    Hello = 1,
    Retry = 2, // Responds to an initial Hello with a cookie, which the sender must echo to validate its address.
    HelloAck = 3, // Accepts a Hello that carries a valid cookie.
    Data = 4, // Carries the frames of an established session.
    Reset = 5, // Reports that a packet has an unknown session token, and echoes that packet's number.

    // A link probe: a periodic heartbeat between two members, which lists the members that the sender receives from directly.
    Probe = 6,
}

/// <summary>The reason why a received datagram is dropped.</summary>
internal enum DatagramError
{
    None,
    Malformed,
    Checksum,
    WrongKey, // The datagram is encrypted with a secret that this node does not have.

    // Authentication failed. Either the datagram was modified, or the sender used a different secret that has the same key ID.
    Forged,
    Replayed, // The packet number was already received or is too old to be checked.
    Unsealed, // The datagram is not encrypted, but this node requires a secret.
}

internal readonly record struct DatagramHeader(
    DatagramKind Kind,
    byte Hops,
    byte KeyId,
    ushort Origin,
    ushort Destination,
    ulong Token,
    long Number
)
{
    public const byte Magic = 0xF1;
    public const int Size = 24;
    public const int KeyIdOffset = 3;
    public const int NumberOffset = 16;

    /// <summary>The origin or destination ID of a node that is not a cluster member.</summary>
    public const ushort NoMemberId = 0xFFFF;

    /// <summary>The maximum UDP payload size over IPv4 in bytes: 65,535 - 20 (IP header) - 8 (UDP header).</summary>
    public const int MaxDatagramSize = 65_507;

    /// <summary>The byte offset of the header's hops field, which encodes the remaining relay route.</summary>
    public const int HopsOffset = 2;

    /// <summary>
    /// Creates the header of a datagram without member IDs, for use when at least one endpoint is not a cluster member.
    /// </summary>
    public static DatagramHeader Direct(DatagramKind kind, ulong token, long number) =>
        Between((NoMemberId, NoMemberId), kind, token, number);

    /// <summary>
    /// Creates a header with the given origin and destination IDs. The relay route is filled in when the datagram is sent.
    /// </summary>
    public static DatagramHeader Between((ushort Origin, ushort Destination) ids, DatagramKind kind, ulong token, long number) =>
        new(kind, 0, 0, ids.Origin, ids.Destination, token, number);

    /// <summary>Returns true if a serialized header has no origin member ID. Relays reject such datagrams.</summary>
    public static bool HasNoOriginId(ReadOnlySpan<byte> datagram) =>
        BinaryPrimitives.ReadUInt16LittleEndian(datagram[4..]) == NoMemberId;

    /// <summary>Reads the routing fields of a datagram without authenticating or decrypting it.</summary>
    /// <returns>
    /// False if the datagram is too short or has a different format version. <see cref="TryRead"/> performs the full validation.
    /// </returns>
    public static bool TryPeek(
        ReadOnlySpan<byte> datagram,
        out DatagramKind kind,
        out byte hops,
        out ushort origin,
        out ushort destination
    )
    {
        kind = DatagramKind.None;
        hops = 0;
        origin = NoMemberId;
        destination = NoMemberId;
        if (datagram.Length < Size || datagram[0] != Magic)
            return false;
        kind = (DatagramKind)datagram[1];
        hops = datagram[HopsOffset];
        origin = BinaryPrimitives.ReadUInt16LittleEndian(datagram[4..]);
        destination = BinaryPrimitives.ReadUInt16LittleEndian(datagram[6..]);
        return true;
    }

    public void Write(Span<byte> buffer)
    {
        buffer[0] = Magic;
        buffer[1] = (byte)Kind;
        buffer[2] = Hops;
        buffer[3] = KeyId;
        BinaryPrimitives.WriteUInt16LittleEndian(buffer[4..], Origin);
        BinaryPrimitives.WriteUInt16LittleEndian(buffer[6..], Destination);
        BinaryPrimitives.WriteUInt64LittleEndian(buffer[8..], Token);
        BinaryPrimitives.WriteInt64LittleEndian(buffer[16..], Number);
    }

    /// <summary>Parses the header without authenticating the datagram.</summary>
    /// <returns>False if the datagram is too short, has a different format version or contains an out-of-range field.</returns>
    public static bool TryParse(ReadOnlySpan<byte> datagram, out DatagramHeader header)
    {
        header = default;
        if (datagram.Length < Size || datagram[0] != Magic)
            return false;
        if (datagram[1] is < (byte)DatagramKind.Hello or > (byte)DatagramKind.Probe)
            return false;
        var number = BinaryPrimitives.ReadInt64LittleEndian(datagram[NumberOffset..]);
        if (number is < 0 or > (long)Varint.Max)
            return false;
        header = new DatagramHeader(
            (DatagramKind)datagram[1],
            datagram[2],
            datagram[3],
            BinaryPrimitives.ReadUInt16LittleEndian(datagram[4..]),
            BinaryPrimitives.ReadUInt16LittleEndian(datagram[6..]),
            BinaryPrimitives.ReadUInt64LittleEndian(datagram[8..]),
            number
        );
        return true;
    }

    /// <summary>Parses, authenticates and decrypts a datagram.</summary>
    /// <param name="datagram">The received bytes, which may be decrypted in place.</param>
    /// <param name="seal">The cipher or checksum that verifies the datagram.</param>
    /// <param name="header">The parsed header, or the default value on an error.</param>
    /// <param name="payload">The bytes between the header and the trailer, or an empty span on an error.</param>
    public static DatagramError TryRead(
        Span<byte> datagram,
        ISeal seal,
        out DatagramHeader header,
        out ReadOnlySpan<byte> payload
    )
    {
        payload = default;
        if (!TryParse(datagram, out header))
            return DatagramError.Malformed;
        var error = datagram.Length < Size + seal.Overhead ? DatagramError.Malformed : seal.Open(datagram);
        if (error == DatagramError.None)
            payload = datagram[Size..^seal.Overhead];
        else
            header = default;
        return error;
    }
}
