// Unit tests for key derivation, datagram encryption and the replay window.
using System.Text;
using Akka.Configuration;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Xunit;

namespace Firecloud.Tests.Transport.Sealing;

public class SealTests
{
    private const string OldSecret = TestSecrets.Old;
    private const string NewSecret = TestSecrets.New;

    // Validates the reference implementations against test case 1 of RFC 5869 (appendix A) and test case 16 of the GCM
    // specification (McGrew and Viega).
    [Fact]
    public void ReferenceCrypto_matches_the_published_HKDF_and_GCM_test_vectors()
    {
        var root = ReferenceCrypto.Extract(
            Convert.FromHexString("000102030405060708090a0b0c"),
            [.. Enumerable.Repeat((byte)0x0b, 22)]
        );
        Assert.Equal("077709362C2E32DF0DDC3F0DC47BBA6390B6C73BB50F9C3122EC844AD7C2B3E5", Convert.ToHexString(root));
        Assert.Equal(
            "3CB25F25FAACD57A90434F64D0362F2A2D2D0A90CF1A5A4C5DB02D56ECC4C5BF34007208D5B887185865",
            Convert.ToHexString(ReferenceCrypto.Expand(root, Convert.FromHexString("f0f1f2f3f4f5f6f7f8f9"), 42))
        );
        var (text, tag) = ReferenceCrypto.Gcm(
            Convert.FromHexString("feffe9928665731c6d6a8f9467308308feffe9928665731c6d6a8f9467308308"),
            Convert.FromHexString("cafebabefacedbaddecaf888"),
            Convert.FromHexString("feedfacedeadbeeffeedfacedeadbeefabaddad2"),
            Convert.FromHexString(
                "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a721c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39"
            )
        );
        Assert.Equal("76FC6ECE0F4E1768CDDF8853BB2D551B", Convert.ToHexString(tag));
        Assert.StartsWith("522DC1F099567D07F47F37A32A84427D", Convert.ToHexString(text), StringComparison.Ordinal);
    }

    // The HKDF salt is derived from the pre-shared secret, and the HKDF info contains the handshake digests of both sides.
    [Theory]
    [InlineData(0)]
    [InlineData(SessionSeal.PacketsPerKey - 1)]
    [InlineData(SessionSeal.PacketsPerKey)]
    [InlineData(3 * SessionSeal.PacketsPerKey)]
    public void SessionSeal_uses_AES_GCM_with_a_key_derived_from_the_secret_and_the_handshake(long number)
    {
        byte[] Bytes(int from) => [.. Enumerable.Range(from, 32).Select(i => (byte)i)];
        var agreement = new KeyAgreement(Bytes(1), Bytes32.From(Bytes(50)), Bytes32.From(Bytes(100)));
        var ring = CreateKeyRing(OldSecret);
        using var seal = new SessionSeal(ring.Members[0], agreement);
        using var receiver = new SessionSeal(ring.Members[0], agreement.Reverse());
        var root = ReferenceCrypto.Extract("firecloud-udp 1"u8.ToArray(), Encoding.UTF8.GetBytes(OldSecret));
        byte[] info =
        [
            .. "firecloud-udp session 1"u8,
            .. Bytes(50),
            .. Bytes(100),
            .. BitConverter.GetBytes(number / SessionSeal.PacketsPerKey),
        ];
        var key = ReferenceCrypto.Expand(ReferenceCrypto.Extract(root, Bytes(1)), info, 32);
        var datagram = CreateDatagram(50, number);
        var sent = SealCopy(seal, datagram);
        Assert.Equal(ReferenceCrypto.Expand(root, "firecloud-udp key id"u8.ToArray(), 1)[0], sent[3]);
        var header = sent[..24];
        header[2] = 0; // The hop count is not authenticated, because relays decrement it.
        var (text, tag) = ReferenceCrypto.Gcm(key, [0, 0, 0, 0, .. BitConverter.GetBytes(number)], header, datagram[24..^16]);
        Assert.Equal([.. sent[..24], .. text, .. tag], sent);
        Assert.Equal(DatagramError.None, receiver.Open(sent.ToArray()));
        // A peer that saw a different handshake digest or shared secret derives a different key.
        foreach (
            var other in (KeyAgreement[])
                [
                    new(Bytes(1), agreement.PeerDigest, Bytes32.From(Bytes(51))),
                    new(Bytes(1), Bytes32.From(Bytes(99)), agreement.LocalDigest),
                    new(Bytes(2), agreement.PeerDigest, agreement.LocalDigest),
                ]
        )
        {
            using var mismatchedSeal = new SessionSeal(ring.Members[0], other);
            Assert.Equal(DatagramError.Forged, mismatchedSeal.Open(sent.ToArray()));
        }
    }

    [Fact]
    public void HandshakeSeal_uses_AES_GCM_with_unique_nonces_and_a_key_derived_from_the_secret()
    {
        var seal = new HandshakeSeal(CreateKeyRing(OldSecret));
        var key = ReferenceCrypto.Expand(
            ReferenceCrypto.Extract("firecloud-udp 1"u8.ToArray(), Encoding.UTF8.GetBytes(OldSecret)),
            "firecloud-udp handshake"u8.ToArray(),
            32
        );
        var nonces = new HashSet<string>();
        for (var i = 0; i < 1_000; i++)
        {
            var datagram = CreateDatagram(40, 0, DatagramKind.Hello);
            var sent = SealCopy(i % 2 == 0 ? seal : new HandshakeSeal(CreateKeyRing(OldSecret)), datagram);
            Assert.True(nonces.Add(Convert.ToHexString(sent[^28..^16])));
            if (i > 3)
                continue;
            var (text, tag) = ReferenceCrypto.Gcm(key, sent[^28..^16], sent[..24], datagram[24..^28]);
            Assert.Equal([.. text, .. sent[^28..^16], .. tag], sent[24..]);
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Decryption_detects_any_flipped_bit_outside_the_hop_count(bool handshake)
    {
        var ring = CreateKeyRing(NewSecret, OldSecret);
        ISeal sender = handshake ? new HandshakeSeal(ring) : CreateSessionSeal(ring, NewAgreement());
        ISeal receiver = handshake ? sender : CreateSessionSeal(ring, NewAgreement().Reverse());
        var plain = CreateDatagram(80, 5, handshake ? DatagramKind.Hello : DatagramKind.Data);
        var sent = SealCopy(sender, plain);
        for (var bit = 0; bit < sent.Length * 8; bit++)
        {
            if (bit / 8 == 2)
                continue;
            var altered = sent.ToArray();
            altered[bit / 8] ^= (byte)(1 << (bit % 8));
            Assert.NotEqual(DatagramError.None, DatagramHeader.TryRead(altered, receiver, out _, out _));
        }
        for (var length = 0; length < sent.Length; length++)
        {
            Assert.NotEqual(DatagramError.None, DatagramHeader.TryRead(sent.AsSpan(0, length).ToArray(), receiver, out _, out _));
        }
        sent[2] = 7;
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(sent, receiver, out var header, out var payload));
        Assert.Equal((7, 5L), ((int)header.Hops, header.Number));
        Assert.Equal(plain[24..^sender.Overhead], payload.ToArray());
    }

    [Fact]
    public void SessionSeal_decrypts_each_reordered_packet_exactly_once_across_a_key_update()
    {
        var ring = CreateKeyRing(OldSecret);
        using var sender = CreateSessionSeal(ring, NewAgreement());
        using var receiver = CreateSessionSeal(ring, NewAgreement().Reverse());
        var first = SessionSeal.PacketsPerKey - 2_000;
        var sent = Enumerable.Range(0, 4_000).Select(i => SealCopy(sender, CreateDatagram(20, first + i))).ToList();
        var order = Enumerable.Range(0, sent.Count).ToArray();
        new Random(4).Shuffle(order);
        foreach (var i in order)
            Assert.Equal(DatagramError.None, receiver.Open(sent[i].ToArray()));
        foreach (var i in order)
            Assert.Equal(DatagramError.Replayed, receiver.Open(sent[i].ToArray()));
        // The receiver accepts a large jump in the packet number, which can follow a long partition. The jump advances the replay
        // window, so a packet numbered before the jump is then rejected.
        Assert.Equal(DatagramError.None, receiver.Open(SealCopy(sender, CreateDatagram(20, 900 * SessionSeal.PacketsPerKey))));
        Assert.Equal(DatagramError.Replayed, receiver.Open(SealCopy(sender, CreateDatagram(20, first - 1))));
    }

    [Fact]
    public void SessionSeal_accepts_a_genuine_packet_after_a_forgery_with_the_same_packet_number()
    {
        var ring = CreateKeyRing(OldSecret);
        using var sender = CreateSessionSeal(ring, NewAgreement());
        using var receiver = CreateSessionSeal(ring, NewAgreement().Reverse());
        for (var number = 0; number < 3_000; number++)
        {
            var genuine = SealCopy(sender, CreateDatagram(30, number));
            if (number % 7 == 0)
            {
                var forged = genuine.ToArray();
                forged[30] ^= 1;
                Assert.Equal(DatagramError.Forged, receiver.Open(forged));
            }
            Assert.Equal(DatagramError.None, receiver.Open(genuine));
            Assert.Equal(CreateDatagram(30, number)[24..^16], genuine[24..^16]);
        }
    }

    [Fact]
    public void SessionSeal_rejects_packets_that_were_encrypted_with_a_different_key()
    {
        var ring = CreateKeyRing(OldSecret);
        using var sender = CreateSessionSeal(ring, NewAgreement());
        KeyAgreement[] others =
        [
            NewAgreement(),
            NewAgreement(boot: 9).Reverse(),
            NewAgreement(number: 9).Reverse(),
            NewAgreement(peerBoot: 9).Reverse(),
            NewAgreement(peerNumber: 9).Reverse(),
        ];
        foreach (var other in others)
        {
            using var receiver = CreateSessionSeal(ring, other);
            Assert.Equal(DatagramError.Forged, receiver.Open(SealCopy(sender, CreateDatagram(20, 1))));
        }
        using var mismatchedSeal = CreateSessionSeal(CreateKeyRing(NewSecret), NewAgreement().Reverse());
        Assert.Equal(DatagramError.WrongKey, mismatchedSeal.Open(SealCopy(sender, CreateDatagram(20, 1))));
        var plain = CreateDatagram(20, 1);
        ChecksumSeal.Instance.Seal(plain);
        Assert.Equal(DatagramError.Unsealed, mismatchedSeal.Open(plain));
        Assert.Equal(DatagramError.WrongKey, ChecksumSeal.Instance.Open(SealCopy(sender, CreateDatagram(20, 1))));
    }

    [Fact]
    public void Session_with_a_member_accepts_any_member_secret_but_no_client_secret()
    {
        var (one, two) = (CreateKeyRing(OldSecret, NewSecret), CreateKeyRing(NewSecret, OldSecret));
        using var a = new SessionSeal(one.Members[0], NewAgreement());
        using var b = new SessionSeal(two.Members[0], NewAgreement().Reverse());
        using var client = new SessionSeal(two.Clients[0].Keys[0], NewAgreement().Reverse());
        Assert.Equal(DatagramError.None, b.Open(SealCopy(a, CreateDatagram(20, 1))));
        Assert.Equal(DatagramError.None, a.Open(SealCopy(b, CreateDatagram(20, 1))));
        Assert.Equal(DatagramError.WrongKey, a.Open(SealCopy(client, CreateDatagram(20, 2))));
        Assert.Equal(DatagramError.WrongKey, client.Open(SealCopy(a, CreateDatagram(20, 2))));
    }

    [Fact]
    public void KeyRing_derives_the_same_key_IDs_regardless_of_the_order_of_the_secrets()
    {
        var (one, two) = (CreateKeyRing(OldSecret, NewSecret), CreateKeyRing(NewSecret, OldSecret));
        Assert.Equal(one.Members[0].Id, two.Members[1].Id);
        Assert.Equal(4, one.Members.Count + one.Clients.Sum(client => client.Keys.Count));
        var clients = Assert.Single(one.Clients).Keys;
        Assert.All(clients, key => Assert.Contains(key, one.FindById(key.Id).ToArray()));
        Assert.Equal(clients[0].Id, CreateKeyRing(KeyRing.DeriveClientSecret(OldSecret)).Members[0].Id);
        Assert.True(one.FindById(0).IsEmpty);
        Assert.DoesNotContain("Root", $"{one.Members[0]}", StringComparison.Ordinal);
    }

    [Fact]
    public void Rotation_works_if_the_old_and_the_new_secret_have_the_same_key_ID()
    {
        var id = ComputeKeyId(OldSecret);
        var colliding = Enumerable.Range(0, 10_000).Select(i => $"another secret {i:D5}").First(s => ComputeKeyId(s) == id);
        KeyRing[] rings = [CreateKeyRing(OldSecret, colliding), CreateKeyRing(colliding, OldSecret)];
        foreach (var (sending, receiving) in rings.SelectMany(_ => rings, (first, second) => (first, second)))
        {
            using var sender = CreateSessionSeal(sending, NewAgreement());
            using var receiver = CreateSessionSeal(receiving, NewAgreement().Reverse());
            var datagram = SealCopy(sender, CreateDatagram(20, 1));
            Assert.Equal(DatagramError.None, receiver.Open(datagram));
            Assert.Equal(CreateDatagram(20, 1)[DatagramHeader.Size..^Gcm.TagSize], datagram[DatagramHeader.Size..^Gcm.TagSize]);
        }
    }

    [Fact]
    public void KeyRing_rejects_duplicate_secrets()
    {
        Assert.Contains(
            "are the same secret",
            Assert.Throws<ConfigurationException>(() => CreateKeyRing(OldSecret, OldSecret)).Message,
            StringComparison.Ordinal
        );
        Assert.Contains(
            "are the same secret",
            Assert
                .Throws<ConfigurationException>(() => new KeyRing([OldSecret], [(KeyRing.DefaultClientName, OldSecret)]))
                .Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void ReplayWindow_accepts_each_packet_number_inside_the_window_exactly_once()
    {
        Assert.True(ReplayWindow.Size >= 4_096);
        for (var seed = 0; seed < 20; seed++)
        {
            var (random, window, received, highest) = (new Random(seed), new ReplayWindow(), new HashSet<long>(), -1L);
            for (var i = 0; i < 20_000; i++)
            {
                var jump = random.Next(200) == 0 ? random.Next(3 * ReplayWindow.Size) : random.Next(8);
                var number = Math.Max(0, highest + jump - (random.Next(2) * random.Next(ReplayWindow.Size + 100)));
                var expected = number > highest - ReplayWindow.Size && !received.Contains(number);
                Assert.True(window.IsNew(number) == expected, $"seed {seed}, step {i}: {number} after {highest}");
                if (!expected)
                    continue;
                window.MarkReceived(number);
                received.Add(number);
                highest = Math.Max(highest, number);
                Assert.Equal(highest, window.Highest);
            }
        }
    }

    [Fact]
    public void SessionSeal_encrypts_and_decrypts_without_allocating()
    {
        var ring = CreateKeyRing(OldSecret);
        using var sender = CreateSessionSeal(ring, NewAgreement());
        using var receiver = CreateSessionSeal(ring, NewAgreement().Reverse());
        var (datagram, number) = (new byte[1_200], 0);
        void ProcessDatagram()
        {
            DatagramHeader.Direct(DatagramKind.Data, 1, number++).Write(datagram);
            sender.Seal(datagram);
            if (receiver.Open(datagram) != DatagramError.None)
                throw new InvalidOperationException("The receiver failed to open a valid datagram.");
        }
        Assert.Equal(0, Allocations.MeasureBytes(1_000, ProcessDatagram));
    }

    [Fact]
    public void Decryption_rejects_forged_datagrams_without_allocating_per_datagram()
    {
        var ring = CreateKeyRing(OldSecret);
        var handshake = new HandshakeSeal(ring);
        using var session = CreateSessionSeal(ring, NewAgreement());
        void ProcessDatagram(int i)
        {
            Span<byte> datagram = stackalloc byte[200];
            DatagramHeader.Direct(i % 2 == 0 ? DatagramKind.Hello : DatagramKind.Data, 1, i).Write(datagram);
            datagram[3] = ring.Members[0].Id;
            Assert.True((i % 2 == 0 ? handshake : (ISeal)session).Open(datagram) == DatagramError.Forged);
        }
        for (var i = 0; i < 100; i++)
            ProcessDatagram(i);
        var before = GC.GetAllocatedBytesForCurrentThread();
        for (var i = 0; i < 2_000; i++)
            ProcessDatagram(i);
        // The tolerance covers one-time allocations by the runtime when it recompiles a hot loop.
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 10_000);
    }

    private static byte ComputeKeyId(string secret) =>
        ReferenceCrypto.Expand(
            ReferenceCrypto.Extract("firecloud-udp 1"u8.ToArray(), Encoding.UTF8.GetBytes(secret)),
            "firecloud-udp key id"u8.ToArray(),
            1
        )[0];

    internal static KeyRing CreateKeyRing(params string[] members) =>
        new(members, [.. members.Select(secret => (KeyRing.DefaultClientName, KeyRing.DeriveClientSecret(secret)))]);

    internal static SessionSeal CreateSessionSeal(KeyRing ring, KeyAgreement agreement) => new(ring.Members[0], agreement);

    // Creates a new key agreement. Each SessionSeal needs its own, because Dispose erases the agreement's shared secret.
    internal static KeyAgreement NewAgreement(ulong boot = 1, ulong number = 2, ulong peerBoot = 3, ulong peerNumber = 4) =>
        new(
            [.. Enumerable.Repeat((byte)7, Bytes32.Size)],
            new Hello(boot, number, 0, 0, 1, "local").WithDigest().Digest,
            new Hello(peerBoot, peerNumber, 0, 0, 1, "peer").WithDigest().Digest
        );

    private static byte[] CreateDatagram(int payload, long number, DatagramKind kind = DatagramKind.Data)
    {
        var datagram = new byte[24 + payload + (kind == DatagramKind.Data ? 16 : 28)];
        DatagramHeader.Direct(kind, 77, number).Write(datagram);
        new Random((int)(number % 1_000)).NextBytes(datagram.AsSpan(24, payload));
        return datagram;
    }

    private static byte[] SealCopy(ISeal seal, byte[] datagram)
    {
        var copy = datagram.ToArray();
        seal.Seal(copy);
        return copy;
    }
}
