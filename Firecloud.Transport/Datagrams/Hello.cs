// Hello.cs - the payload of the three handshake datagrams. A first Hello is answered with a cookie made from its source, so a
// forged source gets no session; the second Hello brings the cookie and is answered with HelloAck. Each side's boot number
// tells its incarnations apart, its number (nonce) its attempts; the session token comes from both numbers and boots.
// The fields are little-endian, with these sizes in bytes: boot 8, number 8, echo 8, cookie 8, window 8, address length 2,
// address (ASCII), max version 1, min version 1, length 2 (counted from the max version), session 8, ephemeral key 32.
//
// VERSIONS The fields up to and including the length never move, so that any two releases can read each other's version range.
//          A later version may append fields, which this version skips by using the length. The range is authenticated like
//          every other field, so an attacker without the secret cannot force a lower version.
// DIGEST   A hash of the fields that are the same in every datagram of one attempt. It excludes echo, cookie and session.
using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Firecloud.Transport.Sealing;

namespace Firecloud.Transport.Datagrams;

/// <summary>Handshake fields.</summary>
/// <param name="Boot">Random number of the sender's process.</param>
/// <param name="Number">Random number of the sender's attempt.</param>
/// <param name="Echo">The other side's <paramref name="Number"/>, in answers.</param>
/// <param name="Cookie">In Retry: to be brought back. In Hello: brought back, 0 the first time.</param>
/// <param name="WindowBytes">Bytes of a stream that the sender takes beyond what it acknowledged.</param>
/// <param name="Address">Akka's address of the sender, as its configuration has it.</param>
internal readonly record struct Hello(ulong Boot, ulong Number, ulong Echo, ulong Cookie, long WindowBytes, string Address)
{
    private const int FixedSize = 42;
    private const int PrefixSize = 4;
    private const int SessionAt = 4;
    private const int KeyAt = 12;
    private const int ExtensionSize = KeyAt + Bytes32.Size;

    /// <summary>Longest address: a scheme, a system name, a host of 253, a port.</summary>
    public const int MaxAddress = 320;

    /// <summary>Every Hello is padded to this, so that no answer is longer than what was asked.</summary>
    public const int PaddedSize = FixedSize + MaxAddress + ExtensionSize;

    /// <summary>The protocol versions that the sender supports.</summary>
    public VersionRange Versions { get; init; } = VersionRange.Supported;

    /// <summary>In a Hello: token of a session that the sender has, to be asked whether the other side has it too; 0 for none. In
    /// HelloAck: the same if it has, else 0.</summary>
    public ulong Session { get; init; }

    /// <summary>The sender's public key for this attempt; zeros in a Retry, and where there is no secret.</summary>
    public Bytes32 Key { get; init; }

    /// <summary>The hash of the fields that stay the same during one attempt. The session keys depend on it.</summary>
    public Bytes32 Digest { get; init; }

    /// <summary>Writes the payload.</summary>
    /// <param name="to">Room for <see cref="PaddedSize"/> bytes.</param>
    /// <returns>Bytes written, <see cref="PaddedSize"/> at most.</returns>
    public int Write(Span<byte> to)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(to, Boot);
        BinaryPrimitives.WriteUInt64LittleEndian(to[8..], Number);
        BinaryPrimitives.WriteUInt64LittleEndian(to[16..], Echo);
        BinaryPrimitives.WriteUInt64LittleEndian(to[24..], Cookie);
        BinaryPrimitives.WriteInt64LittleEndian(to[32..], WindowBytes);
        BinaryPrimitives.WriteUInt16LittleEndian(to[40..], (ushort)Address.Length);
        var end = FixedSize + Encoding.ASCII.GetBytes(Address, to[FixedSize..]);
        var extension = to[end..];
        (extension[0], extension[1]) = (Versions.Max, Versions.Min);
        BinaryPrimitives.WriteUInt16LittleEndian(extension[2..], ExtensionSize);
        BinaryPrimitives.WriteUInt64LittleEndian(extension[SessionAt..], Session);
        Key.CopyTo(extension[KeyAt..]);
        return end + ExtensionSize;
    }

    /// <summary>The same with the <see cref="Digest"/> of what it says.</summary>
    public Hello WithDigest()
    {
        Span<byte> payload = stackalloc byte[PaddedSize];
        var length = Write(payload);
        return this with { Digest = DigestOf(payload[..length], length - ExtensionSize) };
    }

    /// <summary>Reads a payload.</summary>
    /// <returns>False if the payload is truncated or a field is out of range.</returns>
    public static bool TryRead(ReadOnlySpan<byte> from, out Hello hello)
    {
        hello = default;
        if (from.Length < FixedSize)
            return false;
        var length = BinaryPrimitives.ReadUInt16LittleEndian(from[40..]);
        var windowBytes = BinaryPrimitives.ReadInt64LittleEndian(from[32..]);
        if (length > MaxAddress || length > from.Length - FixedSize || windowBytes is < 1 or > 1L << 40)
            return false;
        var address = from.Slice(FixedSize, length);
        if (!Ascii.IsValid(address))
            return false;
        hello = new Hello(
            BinaryPrimitives.ReadUInt64LittleEndian(from),
            BinaryPrimitives.ReadUInt64LittleEndian(from[8..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[16..]),
            BinaryPrimitives.ReadUInt64LittleEndian(from[24..]),
            windowBytes,
            Encoding.ASCII.GetString(address)
        );
        return TryReadExtension(from, FixedSize + length, ref hello);
    }

    private static bool TryReadExtension(ReadOnlySpan<byte> payload, int at, ref Hello hello)
    {
        var extension = payload[at..];
        if (extension.Length < PrefixSize)
            return false;
        hello = hello with { Versions = new VersionRange(Min: extension[1], Max: extension[0]) };
        if (hello.Versions.Min > hello.Versions.Max)
            return false;
        var length = BinaryPrimitives.ReadUInt16LittleEndian(extension[2..]);
        // An unsupported version may use another layout from here on. The caller needs only its range, to report the mismatch.
        if (length < ExtensionSize || length > extension.Length)
            return VersionRange.Supported.Negotiate(hello.Versions) is null;
        hello = hello with
        {
            Session = BinaryPrimitives.ReadUInt64LittleEndian(extension[SessionAt..]),
            Key = Bytes32.From(extension[KeyAt..]),
            Digest = DigestOf(payload[..(at + length)], at),
        };
        return true;
    }

    private static Bytes32 DigestOf(ReadOnlySpan<byte> payload, int extensionAt)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData("firecloud-udp introduction"u8);
        hash.AppendData(payload[..16]);
        hash.AppendData(payload[32..(extensionAt + SessionAt)]);
        hash.AppendData(payload[(extensionAt + KeyAt)..]);
        Span<byte> digest = stackalloc byte[Bytes32.Size];
        hash.GetHashAndReset(digest);
        return Bytes32.From(digest);
    }

    /// <summary>The session's token: the same on both sides, whoever began. SplitMix64's mixer over all four numbers.</summary>
    public static ulong Token(ulong boot, ulong number, ulong peerBoot, ulong peerNumber)
    {
        var mine = Mix(Mix(boot) ^ number);
        var theirs = Mix(Mix(peerBoot) ^ peerNumber);
        return Mix(Math.Min(mine, theirs) ^ Mix(Math.Max(mine, theirs)));
    }

    /// <summary>The finaliser of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).</summary>
    public static ulong Mix(ulong value)
    {
        value = unchecked(value + 0x9E37_79B9_7F4A_7C15);
        value = unchecked((value ^ (value >> 30)) * 0xBF58_476D_1CE4_E5B9);
        value = unchecked((value ^ (value >> 27)) * 0x94D0_49BB_1331_11EB);
        return value ^ (value >> 31);
    }
}
