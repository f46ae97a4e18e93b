// Tests the key exchange, forward secrecy, the integrity of the handshake and protocol version negotiation.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using CsCheck;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Org.BouncyCastle.Crypto.EC;
using Org.BouncyCastle.Math;
using Xunit;

namespace Firecloud.Tests.Transport.Sealing;

public class SecrecyTests
{
    private const int HelloSize = DatagramHeader.Size + Hello.PaddedSize + Gcm.NonceSize + Gcm.TagSize;
    private static readonly TimeSpan Timeout = UdpSystem.Timeout;
    private static readonly string SecretHocon = SealedSystemTests.SecretsHocon(TestSecrets.Members);

    [Fact]
    public void KeyPair_derives_the_same_shared_secret_as_an_independent_library() =>
        Gen
            .Byte.Array[Bytes32.Size]
            .Sample(bytes =>
            {
                var curve = CustomNamedCurves.GetByName("P-256");
                var secret = new BigInteger(1, bytes).SetBit(0);
                var theirs = EphemeralKey.From(curve.G.Multiply(secret).GetEncoded(false).AsSpan(1));
                using var pair = new KeyPair();
                byte[] uncompressed = [4, .. new byte[EphemeralKey.Size]];
                pair.Public.CopyTo(uncompressed.AsSpan(1));
                var expected = curve.Curve.DecodePoint(uncompressed).Multiply(secret).Normalize().XCoord.GetEncoded();
                Assert.Equal(expected, pair.DeriveSharedSecret(theirs));
            });

    [Fact]
    public void KeyPair_derives_the_same_secret_as_its_peer_and_rejects_points_that_are_not_on_the_curve()
    {
        using var a = new KeyPair();
        using var b = new KeyPair();
        Assert.Equal(a.DeriveSharedSecret(b.Public), b.DeriveSharedSecret(a.Public));
        Assert.NotNull(a.DeriveSharedSecret(b.Public));
        Assert.Null(a.DeriveSharedSecret(default));
        Assert.Null(a.DeriveSharedSecret(b.Public with { Y = a.Public.Y }));
        Assert.Null(a.DeriveSharedSecret(EphemeralKey.From([.. Enumerable.Repeat(byte.MaxValue, EphemeralKey.Size)])));
        using var third = new KeyPair();
        Assert.NotEqual(a.DeriveSharedSecret(b.Public)!, a.DeriveSharedSecret(third.Public)!);
    }

    // The attacker knows the pre-shared secret and has recorded the whole session, including the handshake. It does not know the
    // ephemeral private key of either side.
    [Fact]
    public async Task Recorded_session_cannot_be_decrypted_with_only_the_pre_shared_secret()
    {
        var recorded = new ConcurrentQueue<byte[]>();
        await using var a = UdpSystem.Start(hocon: SecretHocon);
        await using var b = UdpSystem.Start(hocon: SecretHocon);
        await a.SetFault(b, CreateRecordingTap(recorded));
        await b.SetFault(a, CreateRecordingTap(recorded));
        await a.AskUntilResponse(b, Timeout);
        var stolenKeys = SealTests.CreateKeyRing(TestSecrets.Members);
        var hellos = DecryptHellos(stolenKeys, recorded).ToArray();
        var data = recorded.Where(d => d[1] == (byte)DatagramKind.Data).ToArray();
        Assert.True(data.Length > 3 && hellos.Length >= 2);
        foreach (var (mine, theirs) in from x in hellos from y in hellos where x.BootId != y.BootId select (x, y))
        {
            using var attackerPair = new KeyPair();
            byte[][] guesses = [new byte[Bytes32.Size], attackerPair.DeriveSharedSecret(theirs.Key)!];
            foreach (var guess in guesses)
            {
                using var seal = SealTests.CreateSessionSeal(stolenKeys, new KeyAgreement(guess, mine.Digest, theirs.Digest));
                Assert.All(data, d => Assert.Equal(DatagramError.Forged, seal.Open(d.ToArray())));
            }
        }
    }

    // The version range and the ephemeral key are authenticated, so a Hello in which they are altered or missing is rejected.
    [Fact]
    public async Task Handshake_rejects_an_altered_version_range_or_ephemeral_key()
    {
        var hellos = new ConcurrentQueue<byte[]>();
        await using var a = UdpSystem.Start(hocon: SecretHocon);
        await using var b = UdpSystem.Start(hocon: SecretHocon);
        await a.SetFault(b, CreateRecordingTap(hellos));
        await a.AskUntilResponse(b, Timeout);
        var hello = hellos.First(d => d[1] == (byte)DatagramKind.Hello);
        Assert.Equal(HelloSize, hello.Length);
        var before = await b.Statistics();
        var end = DatagramHeader.Size + 42 + a.Address.ToString().Length;
        for (var offset = end; offset < hello.Length; offset++)
        {
            var altered = hello.ToArray();
            altered[offset] ^= 1;
            await a.Manage(new Inject(b.Address, altered));
        }
        await a.Manage(new Inject(b.Address, hello.AsMemory(0, hello.Length - 76)));
        await Polling.UntilAsync(
            () => b.Statistics().Result.Forged == before.Forged + hello.Length - end + 1,
            "all altered Hellos are rejected"
        );
        Assert.Equal(VersionRange.Supported.Max, UdpTransport.FindPeer(b.System, a.Address)!.Version);
    }

    // The peer supports only a newer protocol version than the local node. The peer initiates the first handshake, and the local
    // node initiates the second.
    [Fact]
    public async Task Handshake_with_an_incompatible_version_fails_with_a_clear_message_in_both_directions()
    {
        var log = new CapturedLog();
        var seal = new HandshakeSeal(SealTests.CreateKeyRing(TestSecrets.Members));
        using var newerPeer = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)newerPeer.Client.LocalEndPoint!).Port;
        await using var a = UdpSystem.Start(hocon: log.Config + SecretHocon);
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@127.0.0.1:{port}") { Versions = new VersionRange(99, 99) };
        await newerPeer.SendAsync(CreateHandshakeDatagram(seal, DatagramKind.Hello, hello), "127.0.0.1", a.Address.Port!.Value);
        var response = (await newerPeer.ReceiveAsync().WaitAsync(Timeout)).Buffer;
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(response, seal, out var header, out var payload));
        Assert.Equal(DatagramKind.Retry, header.Kind);
        Assert.True(response.Length <= HelloSize);
        Assert.True(Hello.TryRead(payload, out var ours));
        Assert.Equal(VersionRange.Supported, ours.Versions);
        var expectedMessage =
            $"the peer supports protocol version 99, but this process supports {VersionRange.Supported}. Upgrade this process";
        await Polling.UntilAsync(
            () =>
                log.Lines.Any(l =>
                    l.Contains(expectedMessage, StringComparison.Ordinal) && l.Contains($":{port}", StringComparison.Ordinal)
                ),
            "the version mismatch is logged"
        );
        Assert.Equal(1, (await a.Statistics()).WrongVersion);
        Assert.DoesNotContain((await a.Statistics()).Peers, p => p.Connected);

        // Now the local node initiates the handshake, and the peer responds with its unsupported version.
        a.System.ActorSelection($"akka.udp://test@127.0.0.1:{port}/user/echo").Tell("hi");
        var received = await newerPeer.ReceiveAsync().WaitAsync(Timeout);
        while (received.Buffer[1] != (byte)DatagramKind.Hello)
            received = await newerPeer.ReceiveAsync().WaitAsync(Timeout);
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(received.Buffer, seal, out _, out var request));
        Assert.True(Hello.TryRead(request, out var theirs));
        await newerPeer.SendAsync(
            CreateHandshakeDatagram(seal, DatagramKind.Retry, hello with { Echo = theirs.Nonce, Cookie = 5 }),
            "127.0.0.1",
            a.Address.Port!.Value
        );
        await Polling.UntilAsync(
            () =>
                log.Lines.Any(l =>
                    l.Contains("Failed to associate with", StringComparison.Ordinal)
                    && l.Contains(expectedMessage, StringComparison.Ordinal)
                ),
            "the association error reports the version mismatch"
        );
    }

    [Fact]
    public async Task Handshake_response_is_never_larger_than_the_request()
    {
        var seal = new HandshakeSeal(SealTests.CreateKeyRing(TestSecrets.Members));
        using var requester = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)requester.Client.LocalEndPoint!).Port;
        await using var a = UdpSystem.Start(hocon: SecretHocon, name: new string('n', 250));
        using var pair = new KeyPair();
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@127.0.0.1:{port}") { Key = pair.Public };
        for (var i = 0; i < 2; i++)
        {
            var request = CreateHandshakeDatagram(seal, DatagramKind.Hello, hello);
            await requester.SendAsync(request, "127.0.0.1", a.Address.Port!.Value);
            var response = (await requester.ReceiveAsync().WaitAsync(Timeout)).Buffer;
            Assert.InRange(response.Length, 1, request.Length);
            Assert.Equal(DatagramError.None, DatagramHeader.TryRead(response, seal, out var header, out var payload));
            Assert.Equal(i == 0 ? DatagramKind.Retry : DatagramKind.HelloAck, header.Kind);
            Assert.True(Hello.TryRead(payload, out var read));
            Assert.Equal(VersionRange.Supported, read.Versions);
            hello = hello with { Cookie = read.Cookie };
        }
    }

    [Fact]
    public async Task Version_with_a_shorter_Hello_learns_the_version_range_unless_the_response_would_be_larger()
    {
        var seal = new HandshakeSeal(SealTests.CreateKeyRing(TestSecrets.Members));
        using var older = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        await using var a = UdpSystem.Start(hocon: SecretHocon);
        foreach (var size in new[] { 120, 406 })
        {
            var request = new byte[DatagramHeader.Size + size + seal.Overhead];
            DatagramHeader.Direct(DatagramKind.Hello, 0, 0).Write(request);
            var hello = new Hello(7, (ulong)size, 0, 0, 65_536, "a") { Versions = new VersionRange(8, 8) };
            hello.Write(request.AsSpan(DatagramHeader.Size));
            seal.Seal(request);
            await older.SendAsync(request, "127.0.0.1", a.Address.Port!.Value);
        }
        var response = (await older.ReceiveAsync().WaitAsync(Timeout)).Buffer;
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(response, seal, out _, out var payload));
        Assert.True(Hello.TryRead(payload, out var retry));
        Assert.Equal((406UL, VersionRange.Supported), (retry.Echo, retry.Versions));
    }

    [Fact]
    public async Task Handshake_accepts_a_later_version_whose_Hello_is_longer_and_has_unknown_fields()
    {
        const int AddedBytes = 150;
        const int LengthFromEnd = 74;
        var seal = new HandshakeSeal(SealTests.CreateKeyRing(TestSecrets.Members));
        using var later = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        await using var a = UdpSystem.Start(hocon: SecretHocon);
        using var pair = new KeyPair();
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@{later.Client.LocalEndPoint}")
        {
            Key = pair.Public,
            Versions = new VersionRange(7, 99),
        };
        for (var i = 0; i < 2; i++)
        {
            var request = new byte[HelloSize + AddedBytes];
            DatagramHeader.Direct(DatagramKind.Hello, 0, 0).Write(request);
            var end = DatagramHeader.Size + hello.Write(request.AsSpan(DatagramHeader.Size));
            request[end - LengthFromEnd] += AddedBytes;
            request.AsSpan(end, AddedBytes).Fill(0xAB);
            seal.Seal(request);
            await later.SendAsync(request, "127.0.0.1", a.Address.Port!.Value);
            var response = (await later.ReceiveAsync().WaitAsync(Timeout)).Buffer;
            Assert.Equal(DatagramError.None, DatagramHeader.TryRead(response, seal, out var header, out var payload));
            Assert.Equal(i == 0 ? DatagramKind.Retry : DatagramKind.HelloAck, header.Kind);
            Assert.True(Hello.TryRead(payload, out var read));
            hello = hello with { Cookie = read.Cookie };
        }
    }

    internal static byte[] CreateHandshakeDatagram(HandshakeSeal seal, DatagramKind kind, Hello hello)
    {
        var payload = new byte[Hello.PaddedSize];
        var length = hello.Write(payload);
        if (kind == DatagramKind.Hello)
            length = Hello.PaddedSize;
        var datagram = new byte[DatagramHeader.Size + length + seal.Overhead];
        DatagramHeader.Direct(kind, 0, 0).Write(datagram);
        payload.AsSpan(0, length).CopyTo(datagram.AsSpan(DatagramHeader.Size));
        seal.Seal(datagram);
        return datagram;
    }

    private static IEnumerable<Hello> DecryptHellos(KeyRing ring, IEnumerable<byte[]> recorded)
    {
        var seal = new HandshakeSeal(ring);
        foreach (
            var datagram in recorded
                .Where(d => d[1] is (byte)DatagramKind.Hello or (byte)DatagramKind.HelloAck)
                .Select(d => d.ToArray())
        )
        {
            if (
                DatagramHeader.TryRead(datagram, seal, out _, out var payload) == DatagramError.None
                && Hello.TryRead(payload, out var hello)
            )
                yield return hello;
        }
    }

    private static LinkFault CreateRecordingTap(ConcurrentQueue<byte[]> queue) =>
        new()
        {
            Tap = datagram =>
            {
                queue.Enqueue(datagram.ToArray());
                return true;
            },
        };
}
