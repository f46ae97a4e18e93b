// Tests replay attacks by an on-path attacker that records all datagrams and resends them with spoofed source addresses.
using System.Collections.Concurrent;
using Akka.Actor;
using Firecloud.Transport;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Sealing;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class ReplayTests(ITestOutputHelper output)
{
    private const string Secret = TestSecrets.Members;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Whatever_was_recorded_in_several_sessions_and_lives_changes_nothing(bool isSealed)
    {
        var hocon = isSealed ? SealedSystemTests.Members(Secret) : "";
        var (fromA, fromB) = (new ConcurrentQueue<byte[]>(), new ConcurrentQueue<byte[]>());
        await using var a = UdpSystem.Start(hocon: hocon);
        var b = UdpSystem.Start(hocon: hocon);
        await Record(a, b, fromA);
        await Record(b, a, fromB);
        await a.TalkWith(b);
        // Renewing the session adds a Bye frame and a second handshake to the recording.
        await a.Manage(new RenewSession(b.Address));
        await a.TalkWith(b);
        await b.Crash(); // The restarted node responds to packets of the old session with a Reset.
        b = UdpSystem.Start(b.Address.Port!.Value, hocon);
        await Record(b, a, fromB);
        await a.TalkWith(b);
        await b.Manage(new RenewSession(a.Address));
        await b.TalkWith(a);
        await a.TalkWith(b);
        await using var last = b;
        var kinds = fromA.Concat(fromB).Select(d => (DatagramKind)d[1]).ToHashSet();
        Assert.Superset(
            new HashSet<DatagramKind> { DatagramKind.Hello, DatagramKind.Retry, DatagramKind.HelloAck, DatagramKind.Data },
            kinds
        );

        await a.Fault(b, null);
        await b.Fault(a, null);
        var (before, events) = (await Associations(a, b), await Watch(a, b));
        b.At(a, "recorder").Tell("before");
        a.At(b, "recorder").Tell("before");
        await UdpSystem.Until(() => a.Received.Contains("before") && b.Received.Contains("before"), "the messages sent before the replay");
        var (receivedByA, receivedByB) = (a.Received.Count, b.Received.Count);
        // Only the encryption keys distinguish the two directions of a session. Without a secret, reflected data packets cannot
        // be detected, so the test omits them.
        var sentBack = fromB.Where(d => isSealed || d[1] != (byte)DatagramKind.Data).ToArray();
        var random = new Random(11);
        foreach (var (sender, target, recorded) in new[] { (a, b, fromA.ToArray()), (b, a, fromB.ToArray()), (a, b, sentBack) })
        {
            random.Shuffle(recorded);
            foreach (var datagram in recorded.Concat(recorded.Where(d => d[1] != (byte)DatagramKind.Data)))
            {
                await sender.Manage(new Inject(target.Address, datagram));
            }
        }
        await a.TalkWith(b);
        await b.TalkWith(a);
        Assert.Empty(events);
        Assert.Equal(before, await Associations(a, b));
        Assert.Equal((receivedByA, receivedByB), (a.Received.Count, b.Received.Count));
        var (ofA, ofB) = (await a.Statistics(), await b.Statistics());
        Assert.Equal((0, 0), (ofA.InternalErrors, ofB.InternalErrors));
        if (isSealed)
            Assert.True(ofA.Replayed + ofB.Replayed > 10, $"The nodes detected only {ofA.Replayed} and {ofB.Replayed} replayed packets.");
        output.WriteLine(
            $"Recorded {fromA.Count + fromB.Count} datagrams ({string.Join(", ", kinds)}). Node B rejected {ofB.Replayed} as replays and {ofB.UnknownSession} for an unknown session."
        );
    }

    // This is the worst case for a replay. The Hello comes from a process that has since crashed, was never delivered, and still
    // has a valid cookie.
    [Fact]
    public async Task A_Hello_with_a_good_cookie_that_never_arrived_does_not_end_the_next_session()
    {
        var hocon = SealedSystemTests.Members(Secret);
        var hellos = new ConcurrentQueue<byte[]>();
        await using var b = UdpSystem.Start(hocon: hocon);
        var a = UdpSystem.Start(hocon: hocon);
        // Only the first Hello, which obtains the cookie, is delivered. The later Hellos contain the cookie and are recorded but
        // dropped.
        await a.Fault(
            b,
            new LinkFault
            {
                Tap = d =>
                {
                    hellos.Enqueue(d);
                    return hellos.Count == 1;
                },
            }
        );
        a.At(b, "echo").Tell("hi");
        await UdpSystem.Until(() => hellos.Count > 3, "Hellos with a cookie");
        await a.Crash();
        Assert.All((await b.Statistics()).Peers, p => Assert.False(p.Connected));
        await using var again = UdpSystem.Start(a.Address.Port!.Value, hocon);
        await again.TalkWith(b);
        var (before, events) = (await Associations(again, b), await Watch(again, b));
        var answers = new ConcurrentQueue<byte[]>();
        await b.Fault(
            again,
            new LinkFault
            {
                Tap = d =>
                {
                    answers.Enqueue(d);
                    return true;
                },
            }
        );
        foreach (var hello in hellos)
            await again.Manage(new Inject(b.Address, hello));
        await UdpSystem.Until(() => answers.Any(d => d[1] == (byte)DatagramKind.HelloAck), "a HelloAck that shows the cookie is still valid");
        await again.TalkWith(b);
        await b.TalkWith(again);
        Assert.Empty(events);
        Assert.Equal(before, await Associations(again, b));
    }

    [Fact]
    public async Task A_Reset_counts_only_for_a_packet_that_nobody_answered()
    {
        // Without a secret, an attacker can forge a Reset, but must know the number of a packet that is in flight.
        await using var a = UdpSystem.Start();
        await using var b = UdpSystem.Start();
        var sent = new ConcurrentQueue<byte[]>();
        await Record(a, b, sent);
        await a.TalkWith(b);
        var events = await Watch(a, b);
        var data = sent.Last(d => d[1] == (byte)DatagramKind.Data);
        Assert.True(DatagramHeader.TryParse(data, out var header));
        foreach (var number in (long[])[0, header.Number, header.Number + 100_000])
        {
            await UdpSystem.Until(() => a.Peer(b).Result.BytesInFlight == 0, "all packets are acknowledged");
            var reset = new byte[28];
            (header with { Kind = DatagramKind.Reset, Number = number }).Write(reset);
            ChecksumSeal.Instance.Close(reset);
            await b.Manage(new Inject(a.Address, reset));
        }
        await a.TalkWith(b);
        Assert.Empty(events);
    }

    private static Task Record(UdpSystem from, UdpSystem to, ConcurrentQueue<byte[]> queue) =>
        from.Fault(
            to,
            new LinkFault
            {
                Tap = datagram =>
                {
                    queue.Enqueue(datagram);
                    return true;
                },
            }
        );

    private static async Task<(int, int)> Associations(UdpSystem a, UdpSystem b) =>
        ((await a.Peer(b)).Associations, (await b.Peer(a)).Associations);

    private static Task<ConcurrentQueue<object>> Watch(params UdpSystem[] systems)
    {
        var seen = new ConcurrentQueue<object>();
        foreach (var system in systems)
        {
            var actor = system.System.ActorOf(Props.Create(() => new Listener(seen)));
            system.System.EventStream.Subscribe(actor, typeof(PeerReachable));
            system.System.EventStream.Subscribe(actor, typeof(PeerUnreachable));
        }
        return Task.FromResult(seen);
    }

    private sealed class Listener(ConcurrentQueue<object> seen) : UntypedActor
    {
        protected override void OnReceive(object message) => seen.Enqueue(message);
    }
}
