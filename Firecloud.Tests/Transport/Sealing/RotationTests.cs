// Tests relaying during a secret rotation, when members on real sockets have different sets of secrets.
using Firecloud.Transport;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class RotationTests(ITestOutputHelper output)
{
    private const string Old = TestSecrets.Old;
    private const string New = TestSecrets.New;
    private static readonly TimeSpan Patience = UdpSystem.Timeout;

    // Two nodes have both secrets and can reach each other only through a relay. The relay has only the old secret or only the
    // new secret.
    [Theory]
    [InlineData(New + "," + Old, Old)]
    [InlineData(Old + "," + New, New)]
    public async Task A_node_that_has_one_of_the_secrets_only_relays(string ofTwo, string ofRelay)
    {
        var ports = FreePorts.Udp(3);
        var names = ports.Select(p => $"127.0.0.1:{p}").ToArray();
        await using var a = Start(ports, 0, ofTwo);
        await using var b = Start(ports, 1, ofRelay);
        await using var c = Start(ports, 2, ofTwo);
        foreach (var (from, to) in new[] { (a, b), (b, a), (b, c), (c, b), (a, c), (c, a) })
            await from.AskUntilAnswered(to, Patience);
        await a.Fault(c, LinkFault.Cut);
        await c.Fault(a, LinkFault.Cut);
        await UdpSystem.Until(() => RelaysOf(a, c) == names[1] && RelaysOf(c, a) == names[1], "both routes use the relay");
        output.WriteLine($"Response times through the relay: {await a.AskUntilAnswered(c, Patience)} and {await c.AskUntilAnswered(a, Patience)}");
        // The relay must be able to decrypt every link probe from the members that it has a session with.
        var before = (await b.Statistics()).WrongKey;
        var probes = (await b.Statistics()).DatagramsIn;
        await UdpSystem.Until(
            () => b.Statistics().Result.DatagramsIn > probes + 100,
            "the relay receives 100 more datagrams, including link probes"
        );
        Assert.Equal(before, (await b.Statistics()).WrongKey);
        Assert.Equal((0, 0), ((await a.Statistics()).InternalErrors, (await b.Statistics()).InternalErrors));
    }

    private static string RelaysOf(UdpSystem from, UdpSystem to) =>
        from.Peer(to).Result is { RouteKnown: true } peer ? string.Join(' ', peer.Relays) : "";

    private static UdpSystem Start(int[] ports, int node, string secrets) =>
        UdpSystem.Start(
            ports[node],
            SealedSystemTests.Members(secrets.Split(','))
                + $"akka.remote.firecloud-udp.members = [{string.Join(", ", ports.Select(p => $"\"127.0.0.1:{p}\""))}]"
        );
}
