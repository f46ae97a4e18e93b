// Tests relaying during a secret rotation, when members on real sockets have different sets of secrets.
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Transport.Sealing;

public class SecretRotationRelayTests(ITestOutputHelper output)
{
    private const string Old = TestSecrets.Old;
    private const string New = TestSecrets.New;
    private static readonly TimeSpan Timeout = UdpSystem.Timeout;

    // Two nodes have both secrets and can reach each other only through a relay. The relay has only the old secret or only the
    // new secret.
    [Theory]
    [InlineData(New + "," + Old, Old)]
    [InlineData(Old + "," + New, New)]
    public async Task Node_relays_traffic_during_a_secret_rotation_even_if_it_has_only_one_of_the_two_secrets(
        string endpointSecrets,
        string relaySecrets
    )
    {
        var ports = FreePorts.Udp(3);
        var names = ports.Select(p => $"127.0.0.1:{p}").ToArray();
        await using var a = Start(ports, 0, endpointSecrets);
        await using var b = Start(ports, 1, relaySecrets);
        await using var c = Start(ports, 2, endpointSecrets);
        foreach (var (from, to) in new[] { (a, b), (b, a), (b, c), (c, b), (a, c), (c, a) })
            await from.AskUntilResponse(to, Timeout);
        await a.SetFault(c, LinkFault.Partition);
        await c.SetFault(a, LinkFault.Partition);
        await Polling.UntilAsync(
            () => FormatRelays(a, c) == names[1] && FormatRelays(c, a) == names[1],
            "both routes use the relay"
        );
        output.WriteLine(
            $"Response times through the relay: {await a.AskUntilResponse(c, Timeout)} and {await c.AskUntilResponse(a, Timeout)}"
        );
        // The relay has only one of the two secrets, but it must still be able to decrypt every link probe from the other two
        // nodes.
        var before = (await b.Statistics()).WrongKey;
        var datagramsBefore = (await b.Statistics()).DatagramsIn;
        await Polling.UntilAsync(
            () => b.Statistics().Result.DatagramsIn > datagramsBefore + 100,
            "the relay receives 100 more datagrams, including link probes"
        );
        Assert.Equal(before, (await b.Statistics()).WrongKey);
        Assert.Equal((0, 0), ((await a.Statistics()).InternalErrors, (await b.Statistics()).InternalErrors));
    }

    private static string FormatRelays(UdpSystem from, UdpSystem to) =>
        from.GetPeerStatistics(to).Result is { RouteKnown: true } peer ? string.Join(' ', peer.Relays) : "";

    private static UdpSystem Start(int[] ports, int node, string secrets) =>
        UdpSystem.Start(
            ports[node],
            SealedSystemTests.SecretsHocon(secrets.Split(','))
                + $"akka.remote.firecloud-udp.members = [{string.Join(", ", ports.Select(p => $"\"127.0.0.1:{p}\""))}]"
        );
}
