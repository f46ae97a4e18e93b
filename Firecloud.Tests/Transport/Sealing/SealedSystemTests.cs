// Tests actor systems with secrets on real sockets, covering authentication, secret rotation, bind address restrictions and the
// validation of secrets.
using Akka.Configuration;
using Firecloud.Common.Settings;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport;
using Firecloud.Transport.Management;
using Firecloud.Transport.Sealing;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Transport.Sealing;

public class SealedSystemTests
{
    private const string OldSecret = TestSecrets.Old;
    private const string NewSecret = TestSecrets.New;
    private static readonly TimeSpan Timeout = UdpSystem.Timeout;

    [Fact]
    public async Task Nodes_with_the_same_secret_communicate_without_sending_plaintext()
    {
        await using var a = UdpSystem.Start(hocon: SecretsHocon(OldSecret));
        await using var b = UdpSystem.Start(hocon: SecretsHocon(OldSecret));
        var leaked = 0;
        await a.SetFault(
            b,
            new LinkFault
            {
                Tap = bytes =>
                {
                    if (bytes.AsSpan().IndexOf("recorder"u8) >= 0 || bytes.AsSpan().IndexOf("akka"u8) >= 0)
                        leaked++;
                    return true;
                },
            }
        );
        await a.AskUntilResponse(b, Timeout);
        await b.AskUntilResponse(a, Timeout);
        for (var i = 0; i < 1_000; i++)
            a.SelectActor(b, "recorder").Tell(i);
        await Polling.UntilAsync(() => b.Received.Count == 1_000, "1,000 messages");
        Assert.Equal(Enumerable.Range(0, 1_000).Cast<object>(), b.Received);
        Assert.Equal(0, leaked);
        var statistics = await b.Statistics();
        Assert.Equal((0, 0, 0, 0), (statistics.WrongKey, statistics.Forged, statistics.Unsealed, statistics.InternalErrors));
    }

    // Each argument lists one node's secrets, separated by commas. Each case runs twice: first only one node initiates the
    // connection, and then both nodes connect at the same time.
    [Theory]
    [InlineData(OldSecret, NewSecret + "," + OldSecret)]
    [InlineData(NewSecret + "," + OldSecret, OldSecret)]
    [InlineData(NewSecret + "," + OldSecret, OldSecret + "," + NewSecret)]
    [InlineData(NewSecret, OldSecret + "," + NewSecret)]
    public async Task Nodes_that_share_at_least_one_secret_communicate_during_a_rotation(string first, string second)
    {
        foreach (var connectsConcurrently in (bool[])[false, true])
        {
            await using var a = UdpSystem.Start(hocon: SecretsHocon(first.Split(',')));
            await using var b = UdpSystem.Start(hocon: SecretsHocon(second.Split(',')));
            var reversePing = connectsConcurrently ? b.AskUntilResponse(a, Timeout) : Task.FromResult(TimeSpan.Zero);
            await a.AskUntilResponse(b, Timeout);
            await reversePing;
            Assert.Equal((0, 0), ((await a.Statistics()).Forged, (await b.Statistics()).Forged));
        }
    }

    [Fact]
    public async Task Node_with_only_the_old_secret_reconnects_to_a_peer_that_restarted_with_both_secrets()
    {
        await using var a = UdpSystem.Start(hocon: SecretsHocon(OldSecret));
        var b = UdpSystem.Start(hocon: SecretsHocon(OldSecret));
        await a.AskUntilResponse(b, Timeout);
        await b.Crash();
        await using var changed = UdpSystem.Start(b.Address.Port!.Value, SecretsHocon(NewSecret, OldSecret));
        await a.AskUntilResponse(changed, Timeout);
        await changed.AskUntilResponse(a, Timeout);
    }

    [Theory]
    [InlineData(OldSecret, NewSecret, "a secret that this node does not have")]
    [InlineData(OldSecret, "", "are not encrypted, but this node requires a secret")]
    [InlineData("", NewSecret, "are encrypted, but this node has no secret")]
    public async Task Transport_rejects_a_wrong_or_missing_secret_and_logs_a_specific_warning(
        string first,
        string second,
        string warning
    )
    {
        var log = new CapturedLog();
        await using var a = UdpSystem.Start(hocon: log.Config + SecretsHocon(first));
        await using var b = UdpSystem.Start(hocon: SecretsHocon(second));
        a.SelectActor(b, "recorder").Tell("hi");
        b.SelectActor(a, "recorder").Tell("hi");
        await Polling.UntilAsync(
            () =>
                log.Lines.Any(l =>
                    l.Contains(warning, StringComparison.Ordinal)
                    && l.Contains($"127.0.0.1:{b.Address.Port}", StringComparison.Ordinal)
                ),
            warning
        );
        // The warning is logged at most once every 10 s, not for every datagram.
        Assert.Single(log.Lines, l => l.Contains(warning, StringComparison.Ordinal));
        await Polling.UntilAsync(
            () => a.Statistics().Result is { } s && s.WrongKey + s.Unsealed > 3,
            "several Hellos are rejected"
        );
        var statistics = await a.Statistics();
        Assert.All(statistics.Peers, p => Assert.False(p.Connected));
        Assert.All((await b.Statistics()).Peers, p => Assert.False(p.Connected));
        Assert.True(second.Length > 0 ? statistics.WrongKey > 3 : statistics.Unsealed > 3);
        Assert.Empty(a.Received);
        Assert.Empty(b.Received);
    }

    [Fact]
    public async Task Transport_binds_a_non_loopback_address_only_with_a_secret_or_the_AllowInsecure_setting()
    {
        var e = Assert.ThrowsAny<Exception>(() => UdpSystem.Start(hocon: "akka.remote.firecloud-udp.hostname = 0.0.0.0"));
        foreach (var part in (string[])["hostname = 0.0.0.0: without a secret", "firecloud new-secret", "allow-insecure = on"])
        {
            Assert.Contains(part, $"{e}", StringComparison.Ordinal);
        }
        await using var allowed = UdpSystem.Start(
            hocon: "akka.remote.firecloud-udp.hostname = 0.0.0.0\nfirecloud.security.allow-insecure = on"
        );
        await using var secret = UdpSystem.Start(
            hocon: "akka.remote.firecloud-udp.hostname = 0.0.0.0\n" + SecretsHocon(OldSecret)
        );
        Assert.Equal(("0.0.0.0", "0.0.0.0"), (allowed.Address.Host, secret.Address.Host));
    }

    [Theory]
    [InlineData(
        "secrets = [\"too short\"]",
        "secrets[0] has 9 characters and does not encode 32 random bytes. Generate a secret with: firecloud new-secret"
    )]
    [InlineData("secrets = [\"" + OldSecret + "\", \"shorty\"]", "secrets[1] has 6 characters")]
    [InlineData("secrets = [\"a fine long secret of fifty letters and more than that\"]", "does not encode 32 random bytes")]
    [InlineData("secrets = [\"00112233445566778899aabbccddeeff\"]", "has 32 characters and does not encode 32 random bytes")]
    [InlineData("secrets = [\"00112233445566778899aabbccddeeff0011223344556677\"]", "does not encode 32 random bytes")]
    [InlineData(
        "secrets = [\"1111111111111111111111111111111111111111111111111111111111111111\"]",
        "is too repetitive to be random"
    )]
    [InlineData("secrets = [\"file:/no/such/file\"]", "secrets[0]: cannot read the file /no/such/file")]
    [InlineData("secrets = { fine = \"" + OldSecret + "\" }", "secrets = {…}: expected a list")]
    [InlineData("client-secrets = [\"" + OldSecret + "\"]", "client-secrets is set, but secrets is empty")]
    [InlineData("secrets = [\"" + OldSecret + "\", \"" + OldSecret + "\"]", "are the same secret")]
    [InlineData(
        "secrets = [\"" + OldSecret + "\"]\n client-secrets = [{ name = billing, secret = \"" + OldSecret + "\" }]",
        "are the same secret"
    )]
    [InlineData(
        "secrets = [\"" + OldSecret + "\"]\n client-secrets = [{ name = billing, secret = \"shorty\" }]",
        "client-secrets[0] has 6 characters"
    )]
    [InlineData(
        "secrets = [\"" + OldSecret + "\"]\n client-secrets = [{ name = billing }]",
        "client-secrets[0].secret is missing"
    )]
    [InlineData(
        "secrets = [\"" + OldSecret + "\"]\n client-secrets = [{ name = \"a b\", secret = \"" + NewSecret + "\" }]",
        "client-secrets[0].name must consist of 1 to 64 letters"
    )]
    [InlineData(
        "secrets = [\"" + OldSecret + "\"]\n client-secrets = [{ name = members, secret = \"" + NewSecret + "\" }]",
        "is a reserved name. Choose another name"
    )]
    [InlineData(
        "secrets = [\"" + OldSecret + "\"]\n client-secrets = [{ name = b, secret = \"" + NewSecret + "\", sercet = x }]",
        "client-secrets[0].sercet is not a known setting"
    )]
    [InlineData("allow-insecure = perhaps", "allow-insecure = perhaps: cannot be parsed. Expected on or off")]
    public void UdpSettings_rejects_invalid_secrets_without_revealing_them_in_the_error(string setting, string message)
    {
        var config = ConfigurationFactory
            .ParseString($"firecloud.security {{ {setting} }}")
            .WithFallback(UdpTransport.DefaultConfig());
        var e = Assert.Throws<ConfigurationException>(() => new UdpSettings(config));
        Assert.Contains(message, e.Message, StringComparison.Ordinal);
        foreach (var secret in (string[])["too short", "fine long", "shorty", "11111111", "00112233", OldSecret, NewSecret])
            Assert.DoesNotContain(secret, $"{e}", StringComparison.Ordinal);
    }

    [Fact]
    public void UdpSettings_reads_one_secret_per_line_from_a_file()
    {
        var file = Path.GetTempFileName();
        try
        {
            File.WriteAllText(file, $"\n{NewSecret}\n\n  {OldSecret}  \n");
            var config = ConfigurationFactory
                .ParseString($"firecloud.security.secrets = [{Hocon.Quote($"file:{file}")}]")
                .WithFallback(UdpTransport.DefaultConfig());
            var ring = new UdpSettings(config).Ring!;
            Assert.Equal(SealTests.CreateKeyRing(NewSecret, OldSecret).Members.Select(k => k.Id), ring.Members.Select(k => k.Id));
            Assert.Equal(KeyRing.DeriveClientSecret(NewSecret), Secrets.DeriveClientSecret($"file:{file}"));
            File.WriteAllText(file, string.Join('\n', Enumerable.Range(0, 9).Select(_ => Secrets.Generate())));
            var e = Assert.Throws<ConfigurationException>(() => new UdpSettings(config));
            Assert.Contains("has 9 secrets, but at most 8 are allowed", e.Message, StringComparison.Ordinal);
        }
        finally
        {
            File.Delete(file);
        }
    }

    internal static string SecretsHocon(params string[] secrets) =>
        $"\nfirecloud.security.secrets = [{string.Join(", ", secrets.Where(s => s.Length > 0).Select(s => $"\"{s}\""))}]\n";
}
