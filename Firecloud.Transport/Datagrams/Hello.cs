// The payload of the three handshake datagrams: Hello, Retry and HelloAck. The receiver responds to an initial Hello with a
// cookie derived from the source address, so that a spoofed address cannot create a session. The second Hello echoes the cookie
// and receives a HelloAck. The boot ID changes each time an endpoint restarts, and the nonce distinguishes its handshake
// attempts. The session token is derived from the boot IDs and nonces of both endpoints.
//
// The fields are little-endian, with these sizes in bytes: boot ID 8, nonce 8, echo 8, cookie 8, window 8, address length 2,
// address (ASCII), max version 1, min version 1, length 2 (counted from the max version), session 8, ephemeral key 64.
//
// The fields up to and including the length never move, so that any two releases can read each other's version range. A later
// version may append fields, which this version skips by using the length. The range is authenticated like every other field, so
// an attacker without the secret cannot force a lower version.
//
// The digest is a hash of the fields that are the same in every datagram of one attempt. It excludes echo, cookie and session.
using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Transport.Management;

namespace Firecloud.Transport.Datagrams;

/// <summary>The fields of a Hello, Retry or HelloAck datagram.</summary>
/// <param name="BootId">The random ID of the sender's process, which changes on every restart.</param>
/// <param name="Nonce">The random nonce of the sender's handshake attempt.</param>
/// <param name="Echo">In a response, the <paramref name="Nonce"/> of the Hello that triggered the response.</param>
/// <param name="Cookie">
/// The address validation cookie, which a Retry issues and the next Hello echoes. The value is 0 in the initial Hello.
/// </param>
/// <param name="WindowBytes">
/// The sender's receive window: the number of stream bytes that it accepts beyond the acknowledged offset.
/// </param>
/// <param name="Address">The sender's Akka address. A client behind a NAT sends its translated address.</param>
internal readonly record struct Hello(ulong BootId, ulong Nonce, ulong Echo, ulong Cookie, long WindowBytes, string Address)
{
    private const int FixedSize = 42;
    private const int PrefixSize = 4;
    private const int SessionOffset = 4;
    private const int KeyOffset = 12;
    private const int ExtensionSize = KeyOffset + EphemeralKey.Size;

    /// <summary>
    /// The maximum length of an Akka address, which covers the scheme, the system name, a 253-character host name and the port.
    /// </summary>
    public const int MaxAddressLength = 320;

    /// <summary>The size in bytes to which every Hello is padded, so that no response is larger than the request.</summary>
    public const int PaddedSize = FixedSize + MaxAddressLength + ExtensionSize;

    /// <summary>The protocol versions that the sender supports.</summary>
    public VersionRange Versions { get; init; } = VersionRange.Supported;

    /// <summary>
    /// Gets the token of an existing session to verify, or 0 for none. A Hello sets it to check whether the peer still has that
    /// session. In a HelloAck, the token is echoed if the peer has the session, and is 0 otherwise.
    /// </summary>
    public ulong Session { get; init; }

    /// <summary>
    /// Gets the sender's ephemeral public key, which is all zeros if no secret is configured. A Retry datagram has no key, and
    /// reuses this field to report the address from which the Hello arrived (see HandshakeDatagrams.CreateRetry).
    /// </summary>
    public EphemeralKey Key { get; init; }

    /// <summary>
    /// Gets the hash of the fields that stay the same during one handshake attempt. The hash is an input to the derivation of the
    /// session keys.
    /// </summary>
    public Bytes32 Digest { get; init; }

    /// <summary>Gets the serialized size in bytes, without padding.</summary>
    public int Size => FixedSize + Address.Length + ExtensionSize;

    /// <summary>Serializes the handshake fields.</summary>
    /// <param name="destination">The destination buffer, which must hold at least <see cref="PaddedSize"/> bytes.</param>
    /// <returns>The number of bytes written, which is at most <see cref="PaddedSize"/>.</returns>
    public int Write(Span<byte> destination)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(destination, BootId);
        BinaryPrimitives.WriteUInt64LittleEndian(destination[8..], Nonce);
        BinaryPrimitives.WriteUInt64LittleEndian(destination[16..], Echo);
        BinaryPrimitives.WriteUInt64LittleEndian(destination[24..], Cookie);
        BinaryPrimitives.WriteInt64LittleEndian(destination[32..], WindowBytes);
        BinaryPrimitives.WriteUInt16LittleEndian(destination[40..], (ushort)Address.Length);
        var end = FixedSize + Encoding.ASCII.GetBytes(Address, destination[FixedSize..]);
        var extension = destination[end..];
        extension[0] = Versions.Max;
        extension[1] = Versions.Min;
        BinaryPrimitives.WriteUInt16LittleEndian(extension[2..], ExtensionSize);
        BinaryPrimitives.WriteUInt64LittleEndian(extension[SessionOffset..], Session);
        Key.CopyTo(extension[KeyOffset..]);
        return end + ExtensionSize;
    }

    /// <summary>Returns a copy whose <see cref="Digest"/> is computed from the current fields.</summary>
    public Hello WithDigest()
    {
        Span<byte> payload = stackalloc byte[PaddedSize];
        var length = Write(payload);
        return this with { Digest = ComputeDigest(payload[..length], length - ExtensionSize) };
    }

    /// <summary>Parses the payload of a handshake datagram.</summary>
    /// <returns>False if the payload is truncated or a field is out of range.</returns>
    public static bool TryRead(ReadOnlySpan<byte> source, out Hello hello)
    {
        hello = default;
        if (source.Length < FixedSize)
            return false;
        var length = BinaryPrimitives.ReadUInt16LittleEndian(source[40..]);
        var windowBytes = BinaryPrimitives.ReadInt64LittleEndian(source[32..]);
        if (length > MaxAddressLength || length > source.Length - FixedSize || windowBytes is < 1 or > 1L << 40)
            return false;
        var address = source.Slice(FixedSize, length);
        if (!Ascii.IsValid(address))
            return false;
        hello = new Hello(
            BinaryPrimitives.ReadUInt64LittleEndian(source),
            BinaryPrimitives.ReadUInt64LittleEndian(source[8..]),
            BinaryPrimitives.ReadUInt64LittleEndian(source[16..]),
            BinaryPrimitives.ReadUInt64LittleEndian(source[24..]),
            windowBytes,
            Encoding.ASCII.GetString(address)
        );
        return TryReadExtension(source, FixedSize + length, ref hello);
    }

    private static bool TryReadExtension(ReadOnlySpan<byte> payload, int offset, ref Hello hello)
    {
        var extension = payload[offset..];
        if (extension.Length < PrefixSize)
            return false;
        hello = hello with { Versions = new VersionRange(Min: extension[1], Max: extension[0]) };
        if (hello.Versions.Min > hello.Versions.Max)
            return false;
        var length = BinaryPrimitives.ReadUInt16LittleEndian(extension[2..]);
        // A peer with an unsupported protocol version may use a different layout. Parsing still succeeds for such a peer, so that
        // the caller can report the version mismatch.
        if (length < ExtensionSize || length > extension.Length)
            return VersionRange.Supported.Negotiate(hello.Versions) is null;
        hello = hello with
        {
            Session = BinaryPrimitives.ReadUInt64LittleEndian(extension[SessionOffset..]),
            Key = EphemeralKey.From(extension[KeyOffset..]),
            Digest = ComputeDigest(payload[..(offset + length)], offset),
        };
        return true;
    }

    private static Bytes32 ComputeDigest(ReadOnlySpan<byte> payload, int extensionOffset)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData("firecloud-udp introduction"u8);
        hash.AppendData(payload[..16]);
        hash.AppendData(payload[32..(extensionOffset + SessionOffset)]);
        hash.AppendData(payload[(extensionOffset + KeyOffset)..]);
        Span<byte> digest = stackalloc byte[Bytes32.Size];
        hash.GetHashAndReset(digest);
        return Bytes32.From(digest);
    }

    /// <summary>
    /// Derives the session token from both boot IDs and nonces with the SplitMix64 mixer. Both endpoints compute the same token,
    /// regardless of which endpoint initiated the handshake.
    /// </summary>
    public static ulong DeriveToken(ulong bootId, ulong nonce, ulong peerBootId, ulong peerNonce)
    {
        var local = Mix(Mix(bootId) ^ nonce);
        var remote = Mix(Mix(peerBootId) ^ peerNonce);
        return Mix(Math.Min(local, remote) ^ Mix(Math.Max(local, remote)));
    }

    /// <summary>Applies the SplitMix64 finalizer (Steele, Lea and Flood, OOPSLA 2014).</summary>
    public static ulong Mix(ulong value)
    {
        value = unchecked(value + 0x9E37_79B9_7F4A_7C15);
        value = unchecked((value ^ (value >> 30)) * 0xBF58_476D_1CE4_E5B9);
        value = unchecked((value ^ (value >> 27)) * 0x94D0_49BB_1331_11EB);
        return value ^ (value >> 31);
    }
}
