// Tests attacks by an on-path attacker that has no secret but can redirect datagrams and spoof source addresses. The attacker
// makes a third node send authentic Resets for a session, or redirects a handshake to the wrong node.
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Datagrams;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class ResetTests(ITestOutputHelper output)
{
    private static readonly TimeSpan Timeout = UdpSystem.Timeout;
    private static readonly string SecretHocon = SealedSystemTests.SecretsHocon(TestSecrets.Members);

    // The attacker copies the packets that A sends to B and delivers the copies to C. C does not know the session between A and
    // B, so it responds with an authentic Reset for that session.
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Session_survives_a_Reset_that_a_third_node_was_tricked_into_sending(bool isSealed)
    {
        var hocon = isSealed ? SecretHocon : "";
        await using var a = UdpSystem.Start(hocon: hocon);
        await using var b = UdpSystem.Start(hocon: hocon);
        await using var c = UdpSystem.Start(hocon: hocon);
        await a.PingBothDirections(b);
        await a.PingBothDirections(c);
        var (resets, unreachableEvents) = (new ConcurrentQueue<byte[]>(), await SubscribeToUnreachable(a));
        // The attacker intercepts node C's Reset datagram and forwards it to node A, spoofing the address of node B.
        await c.SetFault(
            a,
            new LinkFault
            {
                Tap = d =>
                {
                    if (d[1] != (byte)DatagramKind.Reset)
                        return true;
                    resets.Enqueue(d);
                    _ = b.Manage(new Inject(a.Address, d.ToArray()));
                    return false;
                },
            }
        );
        // Delay the acknowledgements from B, so that the packets from A are still in flight when the Reset arrives.
        await b.SetFault(a, new LinkFault { Delay = TimeSpan.FromMilliseconds(20) });
        await a.SetFault(
            b,
            new LinkFault
            {
                Tap = d =>
                {
                    if (d[1] == (byte)DatagramKind.Data)
                        _ = a.Manage(new Inject(c.Address, d.ToArray()));
                    return true;
                },
            }
        );
        for (var i = 0; i < 2_000; i++)
        {
            a.SelectActor(b, "recorder").Tell(i);
            if (i % 20 == 0)
                await Polling.UntilAsync(() => b.Received.Count > i, "the previous messages");
        }
        await Polling.UntilAsync(() => b.Received.Count == 2_000, "2,000 messages");
        await Polling.UntilAsync(() => resets.Count > 20, "resets from C");
        Assert.Equal(Enumerable.Range(0, 2_000).Cast<object>(), b.Received);
        Assert.Empty(unreachableEvents);
        Assert.Equal((1, 1), ((await a.GetPeerStatistics(b)).Sessions, (await b.GetPeerStatistics(a)).Sessions));
        output.WriteLine($"C sent {resets.Count} authentic Resets");
    }

    // The restarted peer responds to packets of the old session with a Reset. The node then starts a new handshake to verify the
    // Reset, and closes the old session as soon as the peer responds.
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Transport_opens_a_new_session_when_a_response_shows_that_the_peer_restarted(bool isSealed)
    {
        var hocon = isSealed ? SecretHocon : "";
        // Only A sends requests, so A can detect the restart only from the responses to its own packets.
        await using var a = UdpSystem.Start(hocon: hocon);
        var b = UdpSystem.Start(hocon: hocon);
        await a.PingBothDirections(b);
        await b.Crash();
        await using var restarted = UdpSystem.Start(b.Address.Port!.Value, hocon);
        var elapsed = await a.AskUntilResponse(restarted, Timeout);
        Assert.Equal(2, (await a.GetPeerStatistics(restarted)).Sessions);
        output.WriteLine($"The restarted peer responded after {elapsed.TotalMilliseconds:0} ms");
    }

    // B closes the session, but the Bye frame that would notify A is lost. B does not restart, so A cannot detect the closed
    // session from a changed boot ID.
    [Fact]
    public async Task Transport_replaces_a_session_that_the_peer_closed_when_the_Bye_frame_was_lost()
    {
        await using var a = UdpSystem.Start(hocon: SecretHocon);
        await using var b = UdpSystem.Start(hocon: SecretHocon);
        await a.PingBothDirections(b);
        await a.SetFault(b, new LinkFault { DropIn = 1 });
        await b.SetFault(a, new LinkFault { DropIn = 1 });
        await b.Manage(new RenewSession(a.Address));
        await a.SetFault(b, null);
        // Drop B's handshake requests, so that A can detect the closed session only from B's responses to A's packets.
        await b.SetFault(a, new LinkFault { Tap = d => d[1] != (byte)DatagramKind.Hello });
        await a.AskUntilResponse(b, Timeout);
        Assert.True((await a.GetPeerStatistics(b)).Sessions >= 2);
    }

    // A connects to an address at which no node is running. The attacker forwards A's Hellos from that address to node C, and
    // returns C's responses from the same address. A must detect that C is not the intended peer, whether C identifies itself by
    // IP address or by host name.
    [Theory]
    [InlineData("127.0.0.1")]
    [InlineData("localhost")]
    public async Task Handshake_fails_when_a_node_other_than_the_intended_peer_responds(string name)
    {
        await using var a = UdpSystem.Start(hocon: SecretHocon);
        await using var c = UdpSystem.Start(hocon: SecretHocon + $"akka.remote.firecloud-udp.hostname = {name}\n");
        await a.PingBothDirections(c);
        var port = c.Address.Port!.Value;
        using var attacker = new UdpClient(new IPEndPoint(IPAddress.Parse("127.0.0.2"), port));
        var responses = new ConcurrentQueue<byte[]>();
        var unreachableEvents = await SubscribeToUnreachable(a, c);
        // The attacker intercepts node C's handshake responses and forwards them to node A from the attacker's address.
        await c.SetFault(
            a,
            new LinkFault
            {
                Tap = d =>
                {
                    if (d[1] is not ((byte)DatagramKind.Retry or (byte)DatagramKind.HelloAck))
                        return true;
                    responses.Enqueue(d);
                    attacker.Send(d, d.Length, "127.0.0.1", a.Address.Port!.Value);
                    return false;
                },
            }
        );
        using var stop = new CancellationTokenSource();
        var relay = Task.Run(async () =>
        {
            try
            {
                while (true)
                    await a.Manage(new Inject(c.Address, (await attacker.ReceiveAsync(stop.Token)).Buffer));
            }
            catch (OperationCanceledException)
            {
                // Cancellation stops the forwarding loop at the end of the test.
            }
        });
        var target = new Address("akka.udp", "test", "127.0.0.2", port);
        a.System.ActorSelection($"{target}/user/echo").Tell("hi");
        await Polling.UntilAsync(
            () => responses.Any(d => d[1] == (byte)DatagramKind.HelloAck),
            "C responds to the redirected Hello"
        );
        await a.PingBothDirections(c);
        Assert.Empty(unreachableEvents);
        Assert.Equal((1, 1), ((await a.GetPeerStatistics(c)).Sessions, (await c.GetPeerStatistics(a)).Sessions));
        Assert.All((await a.Statistics()).Peers.Where(p => p.EndPoint == $"127.0.0.2:{port}"), p => Assert.False(p.Connected));
        await stop.CancelAsync();
        await relay;
    }

    private static Task<ConcurrentQueue<object>> SubscribeToUnreachable(params UdpSystem[] systems)
    {
        var seen = new ConcurrentQueue<object>();
        foreach (var system in systems)
        {
            var actor = system.System.ActorOf(Props.Create(() => new Listener(seen)));
            system.System.EventStream.Subscribe(actor, typeof(PeerUnreachable));
        }
        return Task.FromResult(seen);
    }

    private sealed class Listener(ConcurrentQueue<object> seen) : UntypedActor
    {
        protected override void OnReceive(object message) => seen.Enqueue(message);
    }
}
