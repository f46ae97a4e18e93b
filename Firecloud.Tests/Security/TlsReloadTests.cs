using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Host.Doctor;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Tests the replacement and the expiry of TLS files in a running node.</summary>
public sealed class TlsReloadTests : IAsyncLifetime, IDisposable
{
    private readonly CertificateRejections _rejections = new();
    private readonly TestPki _pki = new();
    private readonly TestIdentity _server;
    private readonly TestIdentity _client;
    private readonly TestIdentity _revoked;
    private readonly string _crlFile;
    private InProcessCluster _cluster = null!;

    public TlsReloadTests()
    {
        _server = _pki.IssueServer(notAfter: Now.AddDays(13));
        (_client, _revoked) = (_pki.IssueClient(), _pki.IssueClient("revoked"));
        _crlFile = _pki.Write("crl.pem", CreateCrl());
    }

    private static DateTimeOffset Now => DateTimeOffset.UtcNow;

    public async Task InitializeAsync() =>
        _cluster = await _rejections.StartNodeAsync(
            "",
            $"""
            {_pki.GetSettings(_server, requiresClientCertificate: true)}
            firecloud.security.tls.client-crl = {Hocon.Quote(_crlFile)}
            firecloud.security.anonymous-access = write
            firecloud.http.listen = "127.0.0.1:0"
            """
        );

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    public void Dispose() => _pki.Dispose();

    [Fact]
    public async Task Certificate_renewal_keeps_connections_open_and_clears_the_expiry_warning()
    {
        var web = await _cluster.StartWebServerAsync(0);
        await using var established = await _pki.ConnectAsync(_cluster.RespPort(), _client);
        Assert.Contains("tls.certificate expires at", Assert.Single(await FindTlsProblemsAsync()), StringComparison.Ordinal);

        var renewed = _pki.IssueServer().Certificate;
        Assert.Null(Reload());
        await AssertServesAsync(_cluster.RespPort(), renewed);
        await AssertServesAsync(web.Address.Port, renewed);
        Assert.Empty(await FindTlsProblemsAsync());
        using var http = _pki.CreateHttpClient(_client);
        Assert.Matches(
            $"firecloud_tls_certificate_expiry_timestamp_seconds.* {new DateTimeOffset(renewed.NotAfter).ToUnixTimeSeconds()}",
            await http.GetStringAsync($"https://{web.Address}/metrics")
        );
        Assert.Equal("+PONG", await established.ExecuteAsync("PING"));
    }

    [Fact]
    public async Task Spare_node_serves_a_renewed_certificate_while_it_waits_to_join()
    {
        var port = FreePorts.Tcp(1)[0];
        var config = ConfigurationFactory
            .ParseString($"firecloud.http.listen = \"127.0.0.1:{port}\"")
            .WithFallback(_cluster.System(0).Settings.Config);
        var settings = NodeSettings.From(config);
        using var reloader = new SettingsReloader(config, settings, NoLogger.Instance, TimeProvider.System);
        await using var probes = await SpareProbeServer.StartAsync(settings, reloader);
        await AssertServesAsync(port, _server.Certificate);

        var renewed = _pki.IssueServer().Certificate;
        Assert.Null(reloader.Reload());
        await AssertServesAsync(port, renewed);
    }

    [Fact]
    public async Task Reload_reports_an_unusable_file_and_keeps_the_previous_files()
    {
        await using var established = await _pki.ConnectAsync(_cluster.RespPort(), _client);
        var foreignKey = await File.ReadAllTextAsync(_client.KeyFile);
        foreach (var file in new[] { _server.ChainFile, _server.KeyFile, _pki.RootFile, _crlFile })
        {
            var (name, original) = (Path.GetFileName(file), await File.ReadAllTextAsync(file));
            foreach (var content in new[] { "", "text", original[..^50], foreignKey, TestPki.ToPem(_client.Certificate) })
            {
                _pki.Write(name, content);
                Assert.Contains(file, Reload(), StringComparison.Ordinal);
            }
            File.Delete(file);
            Assert.Contains(file, Reload(), StringComparison.Ordinal);
            await using var accepted = await _pki.ConnectAsync(_cluster.RespPort(), _client);
            Assert.Equal("+PONG", await accepted.ExecuteAsync("PING"));
            await AssertRejectedAsync(_revoked, CertificateRejections.Revoked);
            _pki.Write(name, original);
        }
        _pki.IssueServer(notAfter: Now.AddHours(-1));
        Assert.Contains("expired at", Reload(), StringComparison.Ordinal);
        await AssertServesAsync(_cluster.RespPort(), _server.Certificate);
        Assert.Equal("+PONG", await established.ExecuteAsync("PING"));
    }

    [Theory]
    [InlineData("root removed", "self-signed certificate in certificate chain", CertificateRejections.UnknownIssuer)]
    [InlineData("intermediate revoked", CertificateRejections.Revoked, CertificateRejections.Revoked)]
    [InlineData("list expires", "expired at", "expired at")]
    public async Task Listener_closes_only_connections_whose_certificate_is_no_longer_trusted(
        string change,
        string closeReason,
        string reason
    )
    {
        using var next = new TestPki();
        var nextCrl = TestPki.CreateCrl(next.ClientCa, Now.AddDays(2));
        _pki.Write("root.crt", TestPki.ToPem(_pki.Root, next.Root));
        _pki.Write("crl.pem", CreateCrl() + nextCrl);
        Assert.Null(Reload());
        await using var kept = await _pki.ConnectAsync(_cluster.RespPort(), next.IssueClient());
        await using var closed = await _pki.ConnectAsync(_cluster.RespPort(), _client);
        Assert.Equal("+PONG", await closed.ExecuteAsync("PING"));

        await _rejections.AssertLoggedAsync(closeReason, async () =>
        {
            if (change == "root removed")
                _pki.Write("root.crt", TestPki.ToPem(next.Root));
            else if (change == "intermediate revoked")
                _pki.Write("crl.pem", CreateCrl() + nextCrl + TestPki.CreateCrl(_pki.Root, Now.AddDays(2), _pki.ClientCa));
            else
                _pki.Write("crl.pem", TestPki.CreateCrl(_pki.ClientCa, Now.AddSeconds(1.5)) + nextCrl);
            Assert.Null(Reload());
            Assert.Null(await closed.ReadAsync());
        });
        await AssertRejectedAsync(_client, reason);
        Assert.Equal("+PONG", await kept.ExecuteAsync("PING"));
    }

    private string CreateCrl() => TestPki.CreateCrl(_pki.ClientCa, Now.AddDays(2), _revoked.Certificate);

    private string? Reload() => _cluster.Node(0).Reloader.Reload();

    private Task AssertRejectedAsync(TestIdentity client, string reason) =>
        _rejections.AssertRejectedAsync(reason, () => _pki.ConnectAsync(_cluster.RespPort(), client));

    private async Task<IEnumerable<string>> FindTlsProblemsAsync()
    {
        var status = await _cluster.Node(0).StatusAsync(TimeSpan.FromSeconds(30));
        return ClusterChecks
            .FindProblems([new NodeProbeResult(status.Address, status, status.ClockMs, status.ClockMs)])
            .Select(finding => finding.Problem)
            .Where(problem => problem.Contains(".tls.", StringComparison.Ordinal));
    }

    private async Task AssertServesAsync(int port, X509Certificate2 expected)
    {
        using var tcp = new TcpClient();
        await tcp.ConnectAsync("127.0.0.1", port);
        await using var stream = (SslStream)await _pki.AuthenticateAsync(tcp.GetStream(), _client);
        Assert.Equal(expected.RawData, stream.RemoteCertificate!.GetRawCertData());
    }
}
