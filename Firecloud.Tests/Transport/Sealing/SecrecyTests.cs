// Tests the key exchange, forward secrecy, the integrity of the handshake and protocol version negotiation.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using CsCheck;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Xunit;
using Rfc7748 = Org.BouncyCastle.Math.EC.Rfc7748;

namespace Firecloud.Tests.Transport.Sealing;

public class SecrecyTests
{
    private const int HelloSize = DatagramHeader.Size + Hello.PaddedSize + Gcm.NonceSize + Gcm.TagSize;
    private static readonly TimeSpan Patience = UdpSystem.Timeout;
    private static readonly string Sealed = SealedSystemTests.Members(TestSecrets.Members);

    // The test vectors come from RFC 7748, section 6.1.
    [Fact]
    public void A_pair_is_the_one_of_the_standard()
    {
        using var alice = new KeyPair(Convert.FromHexString("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a"));
        var bob = Convert.FromHexString("de9edb7d7b7dc1b4d35b61c2ece435373f8343c85b78674dadfc7e146f882b4f");
        Assert.Equal("8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a", Hex(alice.Public));
        Assert.Equal(
            "4a5d9d5ba4ce2de1728e3bf480350f25e07e21c947d19e3376f09b3c1e161742",
            Convert.ToHexStringLower(alice.Agree(Bytes32.From(bob))!)
        );
    }

    [Fact]
    public void Pairs_agree_as_another_library_has_it() =>
        Gen.Select(Gen.Byte.Array[Bytes32.Size], Gen.Byte.Array[Bytes32.Size])
            .Sample(
                (secret, theirs) =>
                {
                    var expected = new byte[Bytes32.Size];
                    var isFit = Rfc7748.X25519.CalculateAgreement(secret, 0, theirs, 0, expected, 0);
                    using var pair = new KeyPair([.. secret]);
                    Assert.Equal(isFit ? expected : null, pair.Agree(Bytes32.From(theirs)));
                },
                iter: 2_000
            );

    // RFC 7748, section 6.1, describes the check for an all-zero shared secret, which a low-order public key produces.
    [Fact]
    public void Key_pairs_agree_and_a_key_that_gives_the_same_to_everybody_is_refused()
    {
        using var a = new KeyPair();
        using var b = new KeyPair();
        Assert.Equal(a.Agree(b.Public), b.Agree(a.Public));
        Assert.NotNull(a.Agree(b.Public));
        Assert.Null(a.Agree(default));
        Assert.Null(a.Agree(Bytes32.From([1, .. new byte[31]])));
        using var third = new KeyPair();
        Assert.NotEqual(a.Agree(b.Public)!, a.Agree(third.Public)!);
    }

    // The attacker has the secret and a recording of the whole session, including the handshake, but neither ephemeral key.
    [Fact]
    public async Task Recorded_session_cannot_be_decrypted_with_the_secret_alone()
    {
        var recorded = new ConcurrentQueue<byte[]>();
        await using var a = UdpSystem.Start(hocon: Sealed);
        await using var b = UdpSystem.Start(hocon: Sealed);
        await a.Fault(b, Record(recorded));
        await b.Fault(a, Record(recorded));
        await a.AskUntilAnswered(b, Patience);
        var thief = SealTests.Ring(TestSecrets.Members);
        var hellos = Opened(thief, recorded).ToArray();
        var data = recorded.Where(d => d[1] == (byte)DatagramKind.Data).ToArray();
        Assert.True(data.Length > 3 && hellos.Length >= 2);
        foreach (var (mine, theirs) in from x in hellos from y in hellos where x.Boot != y.Boot select (x, y))
        {
            using var ownPair = new KeyPair();
            byte[][] guesses = [new byte[Bytes32.Size], ownPair.Agree(theirs.Key)!];
            foreach (var guess in guesses)
            {
                using var seal = SealTests.Session(thief, new Agreement(guess, mine.Digest, theirs.Digest));
                Assert.All(data, d => Assert.Equal(DatagramError.Forged, seal.Open(d.ToArray())));
            }
        }
    }

    // The version range and the ephemeral key are authenticated, so a Hello in which they are altered or missing is rejected.
    [Fact]
    public async Task Handshake_rejects_an_altered_version_range_or_ephemeral_key()
    {
        var hellos = new ConcurrentQueue<byte[]>();
        await using var a = UdpSystem.Start(hocon: Sealed);
        await using var b = UdpSystem.Start(hocon: Sealed);
        await a.Fault(b, Record(hellos));
        await a.AskUntilAnswered(b, Patience);
        var hello = hellos.First(d => d[1] == (byte)DatagramKind.Hello);
        Assert.Equal(HelloSize, hello.Length);
        var before = await b.Statistics();
        var end = DatagramHeader.Size + 42 + a.Address.ToString().Length;
        for (var at = end; at < hello.Length; at++)
        {
            var altered = hello.ToArray();
            altered[at] ^= 1;
            await a.Manage(new Inject(b.Address, altered));
        }
        await a.Manage(new Inject(b.Address, hello.AsMemory(0, hello.Length - 44)));
        await UdpSystem.Until(() => b.Statistics().Result.Forged == before.Forged + hello.Length - end + 1, "all altered Hellos are rejected");
        Assert.Equal(VersionRange.Supported.Max, UdpTransport.PeerOf(b.System, a.Address)!.Version);
    }

    // The peer supports only a later protocol version. The test covers a handshake that the peer initiates and one that the local
    // node initiates.
    [Fact]
    public async Task A_later_version_is_refused_in_words_on_both_sides()
    {
        var log = new LogOf();
        var seal = new HandshakeSeal(SealTests.Ring(TestSecrets.Members));
        using var later = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)later.Client.LocalEndPoint!).Port;
        await using var a = UdpSystem.Start(hocon: log.Config + Sealed);
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@127.0.0.1:{port}") { Versions = new VersionRange(9, 9) };
        await later.SendAsync(Datagram(seal, DatagramKind.Hello, hello), "127.0.0.1", a.Address.Port!.Value);
        var answer = (await later.ReceiveAsync().WaitAsync(Patience)).Buffer;
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(answer, seal, out var header, out var payload));
        Assert.Equal(DatagramKind.Retry, header.Kind);
        Assert.True(answer.Length <= HelloSize);
        Assert.True(Hello.TryRead(payload, out var ours));
        Assert.Equal(VersionRange.Supported, ours.Versions);
        var words =
            $"the peer supports protocol version 9, but this process supports {VersionRange.Supported}. Upgrade this process";
        await UdpSystem.Until(
            () =>
                log.Lines.Any(l =>
                    l.Contains(words, StringComparison.Ordinal) && l.Contains($":{port}", StringComparison.Ordinal)
                ),
            "the version mismatch is logged"
        );
        Assert.Equal(1, (await a.Statistics()).WrongVersion);
        Assert.DoesNotContain((await a.Statistics()).Peers, p => p.Connected);

        // Now the local node initiates the handshake, and the peer responds with its unsupported version.
        a.System.ActorSelection($"akka.udp://test@127.0.0.1:{port}/user/echo").Tell("hi");
        var asked = await later.ReceiveAsync().WaitAsync(Patience);
        while (asked.Buffer[1] != (byte)DatagramKind.Hello)
            asked = await later.ReceiveAsync().WaitAsync(Patience);
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(asked.Buffer, seal, out _, out var question));
        Assert.True(Hello.TryRead(question, out var theirs));
        await later.SendAsync(
            Datagram(seal, DatagramKind.Retry, hello with { Echo = theirs.Number, Cookie = 5 }),
            "127.0.0.1",
            a.Address.Port!.Value
        );
        await UdpSystem.Until(
            () =>
                log.Lines.Any(l =>
                    l.Contains("Failed to associate with", StringComparison.Ordinal) && l.Contains(words, StringComparison.Ordinal)
                ),
            "the association error reports the version mismatch"
        );
    }

    [Fact]
    public async Task No_answer_to_a_handshake_is_longer_than_what_was_asked()
    {
        var seal = new HandshakeSeal(SealTests.Ring(TestSecrets.Members));
        using var asker = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)asker.Client.LocalEndPoint!).Port;
        await using var a = UdpSystem.Start(hocon: Sealed, name: new string('n', 250));
        using var pair = new KeyPair();
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@127.0.0.1:{port}") { Key = pair.Public };
        for (var i = 0; i < 2; i++)
        {
            var question = Datagram(seal, DatagramKind.Hello, hello);
            await asker.SendAsync(question, "127.0.0.1", a.Address.Port!.Value);
            var answer = (await asker.ReceiveAsync().WaitAsync(Patience)).Buffer;
            Assert.InRange(answer.Length, 1, question.Length);
            Assert.Equal(DatagramError.None, DatagramHeader.TryRead(answer, seal, out var header, out var payload));
            Assert.Equal(i == 0 ? DatagramKind.Retry : DatagramKind.HelloAck, header.Kind);
            Assert.True(Hello.TryRead(payload, out var read));
            Assert.Equal(VersionRange.Supported, read.Versions);
            hello = hello with { Cookie = read.Cookie };
        }
    }

    internal static byte[] Datagram(HandshakeSeal seal, DatagramKind kind, Hello hello)
    {
        var payload = new byte[Hello.PaddedSize];
        var length = hello.Write(payload);
        if (kind == DatagramKind.Hello)
            length = Hello.PaddedSize;
        var datagram = new byte[DatagramHeader.Size + length + seal.Overhead];
        DatagramHeader.Direct(kind, 0, 0).Write(datagram);
        payload.AsSpan(0, length).CopyTo(datagram.AsSpan(DatagramHeader.Size));
        seal.Close(datagram);
        return datagram;
    }

    private static IEnumerable<Hello> Opened(KeyRing ring, IEnumerable<byte[]> recorded)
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

    private static LinkFault Record(ConcurrentQueue<byte[]> queue) =>
        new()
        {
            Tap = datagram =>
            {
                queue.Enqueue(datagram.ToArray());
                return true;
            },
        };

    private static string Hex(in Bytes32 bytes)
    {
        Span<byte> copy = stackalloc byte[Bytes32.Size];
        bytes.CopyTo(copy);
        return Convert.ToHexStringLower(copy);
    }
}
