// SecrecyTests.cs - what the secret alone opens, and what it does not: recordings, other clients' packets, other versions.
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

    // RFC 7748, section 6.1.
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

    // RFC 7748, section 6.1.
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

    // Everything of a session is recorded, handshake included, and the secret is known: with a peer of version 0 that opens every
    // packet, with one of today none.
    [Theory]
    [InlineData(0, true)]
    [InlineData(1, false)]
    public async Task Who_recorded_everything_and_has_the_secret_reads_no_session_but_old_ones(int version, bool opens)
    {
        var hocon = Sealed + $"\nakka.remote.firecloud-udp.handshake-version = {version}\n";
        var recorded = new ConcurrentQueue<byte[]>();
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: hocon);
        await a.Fault(b, Record(recorded));
        await b.Fault(a, Record(recorded));
        await a.AskUntilAnswered(b, Patience);
        var thief = SealTests.Ring(TestSecrets.Members);
        var hellos = Opened(thief, recorded).ToArray();
        var data = recorded.Where(d => d[1] == (byte)DatagramKind.Data).ToArray();
        Assert.True(data.Length > 3 && hellos.Length >= 2);
        var read = new HashSet<byte[]>();
        foreach (var (mine, theirs) in from x in hellos from y in hellos where x.Boot != y.Boot select (x, y))
        {
            var numbers = new SessionNumbers(mine.Boot, mine.Number, theirs.Boot, theirs.Number);
            Agreement?[] guesses = [null, new Agreement(new byte[32], mine.Digest, theirs.Digest)];
            foreach (var guess in guesses)
            {
                using var seal = new SessionSeal(thief.Members[0], numbers, guess);
                read.UnionWith(data.Where(d => seal.Open(d.ToArray()) == DatagramError.None));
            }
        }
        Assert.Equal(opens ? data.Length : 0, read.Count);
        Assert.Equal((!opens, !opens), ((await a.Peer(b)).ForwardSecret, (await b.Peer(a)).ForwardSecret));
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(1, 0)]
    public async Task A_peer_without_forward_secrecy_is_served_as_before_and_named_once(int first, int second)
    {
        var log = new LogOf();
        await using var a = UdpSystem.Start(
            hocon: log.Config + Sealed + $"\nakka.remote.firecloud-udp.handshake-version = {first}\n"
        );
        await using var b = UdpSystem.Start(hocon: Sealed + $"\nakka.remote.firecloud-udp.handshake-version = {second}\n");
        await a.AskUntilAnswered(b, Patience);
        await b.AskUntilAnswered(a, Patience);
        await a.Manage(new RenewSession(b.Address));
        await a.AskUntilAnswered(b, Patience);
        Assert.False((await a.Peer(b)).ForwardSecret);
        if (first == 1)
            Assert.Single(log.Lines, l => l.Contains("without forward secrecy", StringComparison.Ordinal));
    }

    // The field is inside the seal: what is cut, or set to zeros, does not open. What is left of an old build's recording is no
    // session.
    [Fact]
    public async Task Nobody_without_the_secret_takes_forward_secrecy_away()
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
        await UdpSystem.Until(() => b.Statistics().Result.Forged == before.Forged + hello.Length - end + 1, "all are refused");
        Assert.True((await b.Peer(a)).ForwardSecret);
    }

    // In both directions: who asks, and who is asked, by somebody of a later version that does not speak this one any more.
    [Fact]
    public async Task A_later_version_is_refused_in_words_on_both_sides()
    {
        var log = new LogOf();
        var seal = new HandshakeSeal(SealTests.Ring(TestSecrets.Members));
        using var later = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)later.Client.LocalEndPoint!).Port;
        await using var a = UdpSystem.Start(hocon: log.Config + Sealed);
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@127.0.0.1:{port}") { Version = 9, Oldest = 9 };
        await later.SendAsync(Datagram(seal, DatagramKind.Hello, hello), "127.0.0.1", a.Address.Port!.Value);
        var answer = (await later.ReceiveAsync().WaitAsync(Patience)).Buffer;
        Assert.Equal(DatagramError.None, DatagramHeader.TryRead(answer, seal, out var header, out var payload));
        Assert.Equal(DatagramKind.Retry, header.Kind);
        Assert.True(answer.Length <= HelloSize);
        Assert.True(Hello.TryRead(payload, out var ours));
        Assert.Equal((Hello.CurrentVersion, Hello.OldestVersion), (ours.Version, ours.Oldest));
        var words =
            $"it speaks version 9 of the transport at least, this process {Hello.CurrentVersion}: bring this process up to date";
        await UdpSystem.Until(
            () =>
                log.Lines.Any(l =>
                    l.Contains(words, StringComparison.Ordinal) && l.Contains($":{port}", StringComparison.Ordinal)
                ),
            "it is in the log"
        );
        Assert.Equal(1, (await a.Statistics()).WrongVersion);
        Assert.DoesNotContain((await a.Statistics()).Peers, p => p.Connected);

        // Asked itself, it answers with its version.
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
                    l.Contains("No association with", StringComparison.Ordinal) && l.Contains(words, StringComparison.Ordinal)
                ),
            "the association's error says it"
        );
    }

    // A Hello of version 0 gets an answer that is not longer, and so does one of today.
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task No_answer_to_a_handshake_is_longer_than_what_was_asked(byte version)
    {
        var seal = new HandshakeSeal(SealTests.Ring(TestSecrets.Members));
        using var asker = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)asker.Client.LocalEndPoint!).Port;
        await using var a = UdpSystem.Start(hocon: Sealed, name: new string('n', 250));
        using var pair = new KeyPair();
        var hello = new Hello(7, 8, 0, 0, 65_536, $"akka.udp://test@127.0.0.1:{port}") { Version = version, Key = pair.Public };
        for (var i = 0; i < 2; i++)
        {
            var question = Datagram(seal, DatagramKind.Hello, hello);
            await asker.SendAsync(question, "127.0.0.1", a.Address.Port!.Value);
            var answer = (await asker.ReceiveAsync().WaitAsync(Patience)).Buffer;
            Assert.InRange(answer.Length, 1, question.Length);
            Assert.Equal(DatagramError.None, DatagramHeader.TryRead(answer, seal, out var header, out var payload));
            Assert.Equal(i == 0 ? DatagramKind.Retry : DatagramKind.HelloAck, header.Kind);
            Assert.True(Hello.TryRead(payload, out var read));
            Assert.Equal(version == 0 ? 0 : Hello.CurrentVersion, read.Version);
            hello = hello with { Cookie = read.Cookie };
        }
    }

    internal static byte[] Datagram(HandshakeSeal seal, DatagramKind kind, Hello hello)
    {
        var payload = new byte[Hello.PaddedSize];
        var length = hello.Write(payload);
        if (kind == DatagramKind.Hello)
            length = hello.Version > 0 ? Hello.PaddedSize : Hello.UnversionedSize;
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
