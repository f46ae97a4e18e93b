// Tests the binary encoding of datagram headers, variable-length integers, checksums and Hello payloads.
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Xunit;

namespace Firecloud.Tests.Transport.Datagrams;

public class DatagramLayoutTests
{
    // The test vectors come from RFC 9000, appendix A.1.
    [Theory]
    [InlineData("C2197C5EFF14E88C", 151_288_809_941_952_652)]
    [InlineData("9D7F3E7D", 494_878_333)]
    [InlineData("7BBD", 15_293)]
    [InlineData("25", 37)]
    public void Varint_matches_the_test_vectors_of_RFC_9000(string hex, long value)
    {
        var bytes = Convert.FromHexString(hex);
        var from = (ReadOnlySpan<byte>)bytes;
        Assert.True(Varint.TryRead(ref from, out var read));
        Assert.Equal((value, 0), (read, from.Length));
        var to = new byte[8];
        Assert.Equal(bytes, to[..Varint.Write(to, (ulong)value)]);
        from = bytes.AsSpan(0, bytes.Length - 1);
        Assert.False(Varint.TryRead(ref from, out _));
    }

    [Fact]
    public void DatagramHeader_round_trips_and_rejects_corrupt_or_truncated_datagrams()
    {
        var datagram = new byte[100];
        var header = new DatagramHeader(DatagramKind.Data, 0, 0, 7, 9, 0x1122_3344_5566_7788, 42);
        header.Write(datagram);
        new Random(3).NextBytes(datagram.AsSpan(24, 72));
        ChecksumSeal.Instance.Seal(datagram);
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out var read, out var payload));
        Assert.Equal((header, 72), (read, payload.Length));
        for (var bit = 0; bit < datagram.Length * 8; bit++)
        {
            if (bit / 8 == 2)
                continue; // Byte 2 is the hops field, which the checksum excludes because relays modify it.
            datagram[bit / 8] ^= (byte)(1 << (bit % 8));
            Assert.NotEqual(DatagramError.None, DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out _, out _));
            datagram[bit / 8] ^= (byte)(1 << (bit % 8));
        }
        for (var length = 0; length < datagram.Length; length++)
        {
            Assert.NotEqual(
                DatagramError.None,
                DatagramHeader.TryRead(datagram.AsSpan(0, length), ChecksumSeal.Instance, out _, out _)
            );
        }
    }

    [Fact]
    public void DatagramHeader_reads_and_writes_without_allocating()
    {
        var datagram = new byte[1_200];
        void WriteAndRead()
        {
            DatagramHeader.Direct(DatagramKind.Data, 1, 2).Write(datagram);
            ChecksumSeal.Instance.Seal(datagram);
            DatagramHeader.TryRead(datagram, ChecksumSeal.Instance, out _, out _);
        }
        Assert.Equal(0, Allocations.MeasureBytes(1_000, WriteAndRead));
    }

    [Fact]
    public void Datagram_checksum_matches_a_reference_CRC32C_implementation()
    {
        // The standard CRC-32C check value for "123456789" is E3069283 (RFC 3720). The datagram checksum treats byte 2, the hops
        // field, as 0.
        static uint ReferenceCrc32C(ReadOnlySpan<byte> bytes)
        {
            var crc = uint.MaxValue;
            foreach (var b in bytes)
            {
                crc ^= b;
                for (var i = 0; i < 8; i++)
                    crc = (crc >> 1) ^ ((crc & 1) * 0x82F6_3B78);
            }
            return ~crc;
        }
        Assert.Equal(0xE306_9283, ReferenceCrc32C("123456789"u8));
        for (var length = 28; length < 60; length++)
        {
            var datagram = new byte[length];
            new Random(length).NextBytes(datagram);
            ChecksumSeal.Instance.Seal(datagram);
            datagram[2] = 0;
            Assert.Equal(ReferenceCrc32C(datagram.AsSpan(0, length - 4)), BitConverter.ToUInt32(datagram.AsSpan(length - 4)));
        }
    }

    [Fact]
    public void Hello_message_round_trips_at_its_maximum_size_and_rejects_truncated_input()
    {
        var bytes = new byte[Hello.PaddedSize];
        var hello = new Hello(1, 2, 3, 4, 5, new string('a', Hello.MaxAddressLength))
        {
            Session = 6,
            Key = EphemeralKey.From([.. Enumerable.Range(1, 64).Select(i => (byte)i)]),
        }.WithDigest();
        var length = hello.Write(bytes);
        Assert.Equal(Hello.PaddedSize, length);
        Assert.True(Hello.TryRead(bytes, out var read));
        Assert.Equal(hello, read);
        for (var truncated = 0; truncated < length; truncated++)
            Assert.False(Hello.TryRead(bytes.AsSpan(0, truncated), out _));
        Assert.Equal(Hello.DeriveToken(1, 2, 3, 4), Hello.DeriveToken(3, 4, 1, 2));
        Assert.NotEqual(Hello.DeriveToken(1, 2, 3, 4), Hello.DeriveToken(1, 3, 2, 4));
    }

    // The Hello layout is append-only. A later version may add fields at the end, but must not move the four bytes that hold the
    // version range and the length.
    [Fact]
    public void Hello_layout_is_stable_and_forward_compatible()
    {
        var key = Enumerable.Range(0x40, 64).Select(i => (byte)i).ToArray();
        var hello = new Hello(1, 2, 3, 4, 5, "a:b")
        {
            Versions = new VersionRange(3, 5),
            Session = 6,
            Key = EphemeralKey.From(key),
        };
        var bytes = new byte[Hello.PaddedSize];
        var length = hello.Write(bytes);
        Assert.Equal(
            "0100000000000000"
                + "0200000000000000"
                + "0300000000000000"
                + "0400000000000000"
                + "0500000000000000"
                + "0300613A62"
                + "05"
                + "03"
                + "4C00"
                + "0600000000000000"
                + Convert.ToHexString(key),
            Convert.ToHexString(bytes, 0, length)
        );
        // A Hello from a newer, compatible protocol version is parsed even though it has additional trailing bytes.
        byte[] later = [.. bytes[..length], 7, 7, 7];
        var supported = VersionRange.Supported.Max;
        (later[45], later[47]) = (supported, 79);
        Assert.True(Hello.TryRead(later, out var read));
        Assert.Equal((new VersionRange(3, supported), 6UL), (read.Versions, read.Session));
        Assert.Equal(ComputeDigest(later[..16], later[32..49], later[57..]), read.Digest);
        Assert.Equal(ComputeDigest(bytes[..16], bytes[32..49], bytes[57..length]), hello.WithDigest().Digest);
        // For a Hello from an incompatible version, only the version range is parsed, because the remaining layout is unknown.
        (later[45], later[46], later[47]) = (200, 200, 0);
        Assert.True(Hello.TryRead(later, out read));
        Assert.Equal(new VersionRange(200, 200), read.Versions);
        // Each case corrupts one byte. The first makes the length too small, the second makes it too large, and the third makes
        // the minimum version exceed the maximum version.
        foreach (var (offset, value) in new[] { (47, 75), (47, 250), (46, supported + 1) })
        {
            var bad = bytes[..length];
            bad[45] = supported; // The length is checked only if the maximum version is supported.
            bad[offset] = (byte)value;
            Assert.False(Hello.TryRead(bad, out _));
        }
    }

    [Theory]
    [InlineData(4, 4, 4, 4, 4)]
    [InlineData(4, 5, 5, 7, 5)]
    [InlineData(4, 9, 5, 6, 6)]
    [InlineData(4, 5, 6, 7, null)]
    public void VersionRange_negotiates_the_highest_common_version(byte minA, byte maxA, byte minB, byte maxB, int? expected)
    {
        var (a, b) = (new VersionRange(minA, maxA), new VersionRange(minB, maxB));
        Assert.Equal(expected, a.Negotiate(b));
        Assert.Equal(expected, b.Negotiate(a));
    }

    private static Bytes32 ComputeDigest(params byte[][] parts) =>
        Bytes32.From(
            System.Security.Cryptography.SHA256.HashData([.. "firecloud-udp introduction"u8, .. parts.SelectMany(p => p)])
        );
}
