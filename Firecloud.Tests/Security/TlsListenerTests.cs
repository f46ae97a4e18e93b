using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Tests the TLS handshakes of the Redis protocol and HTTP listeners.</summary>
public sealed class TlsListenerTests
{
    private readonly CertificateRejections _rejections = new();

    [Fact]
    public async Task Listeners_send_their_certificate_chain_and_never_fetch_URLs_from_certificates()
    {
        using var downloads = new TcpListener(IPAddress.Loopback, 0);
        downloads.Start();
        using var pki = new TestPki($"http://{downloads.LocalEndpoint}");
        using var foreign = new TestPki($"http://{downloads.LocalEndpoint}");
        await using var cluster = await StartAsync(pki, isMutual: true);
        var url = $"https://{(await cluster.StartWebServerAsync(0)).Address}/api/v1/status";
        var trusted = pki.IssueClient();
        await using var client = await pki.ConnectAsync(cluster.RespPort(), trusted);
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        using var http = pki.CreateHttpClient(trusted);
        Assert.Equal(HttpStatusCode.OK, (await http.GetAsync(url)).StatusCode);

        foreach (var untrusted in new[] { foreign.IssueClient(), pki.IssueClient() with { Issuer = pki.ServerCa } })
        {
            const string Reason = CertificateRejections.UnknownIssuer;
            await _rejections.AssertRejectedAsync(Reason, () => pki.ConnectAsync(cluster.RespPort(), untrusted));
            using var rejected = pki.CreateHttpClient(untrusted);
            await _rejections.AssertLoggedAsync(Reason, () =>
                Assert.ThrowsAsync<HttpRequestException>(() => rejected.GetAsync(url))
            );
        }
        Assert.False(downloads.Pending(), "The node connected to a URL from a certificate.");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Only_health_probes_work_without_TLS_or_a_client_certificate(bool isMutual)
    {
        using var pki = new TestPki();
        await using var cluster = await StartAsync(pki, isMutual);
        var address = (await cluster.StartWebServerAsync(0)).Address;
        using var http = pki.CreateHttpClient();
        foreach (var path in (string[])["/livez", "/readyz", "/", "/metrics", "/api/v1/status"])
        {
            var expected = path.EndsWith('z') ? HttpStatusCode.OK : HttpStatusCode.Forbidden;
            Assert.Equal(expected, (await http.GetAsync($"http://{address}{path}")).StatusCode);
            Assert.Equal(isMutual ? expected : HttpStatusCode.OK, (await http.GetAsync($"https://{address}{path}")).StatusCode);
        }
    }

    [Fact]
    public async Task Certificate_login_is_audited_and_a_password_takes_precedence()
    {
        using var pki = new TestPki();
        var hash = PasswordHash.Create("right"u8.ToArray(), 1000);
        var settings = $$"""
            {{pki.GetSettings(pki.IssueServer(), requiresClientCertificate: true)}}
            akka { loglevel = INFO, stdout-loglevel = OFF, loggers = [] }
            firecloud { http.listen = "127.0.0.1:0", resp.listen = "127.0.0.1:0" }
            firecloud.security.tls.subject-is-user = on
            firecloud.security.users = ["boss {{hash}} admin"]
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        using var inbox = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        var boss = pki.IssueClient("boss");
        await using var client = await pki.ConnectAsync((await cluster.StartRespServerAsync(0)).Address.Port, boss);
        Assert.Equal("+PONG", await client.ExecuteAsync("PING"));
        var entry = inbox.ReceiveWhere(line => $"{line}".Contains("F303", StringComparison.Ordinal), TimeSpan.FromSeconds(20));
        Assert.Contains("logged in as user boss", $"{entry}", StringComparison.Ordinal);

        var url = $"https://{(await cluster.StartWebServerAsync(0)).Address}/api/v1/members";
        using var http = pki.CreateHttpClient(boss);
        http.DefaultRequestHeaders.Add("X-Firecloud", "1");
        // The body is validated after authorization, so BadRequest shows that the login has admin rights.
        Assert.Equal(HttpStatusCode.BadRequest, await PostAsync("boss:right"));
        Assert.Equal(HttpStatusCode.Forbidden, await PostAsync(null));
        Assert.Equal(HttpStatusCode.Unauthorized, await PostAsync("boss:wrong"));

        async Task<HttpStatusCode> PostAsync(string? login)
        {
            // Use lowercase "basic", because the authentication scheme is case-insensitive.
            http.DefaultRequestHeaders.Authorization = login is null
                ? null
                : new("basic", Convert.ToBase64String(Encoding.UTF8.GetBytes(login)));
            using var body = new StringContent("{}", Encoding.UTF8, "application/json");
            using var response = await http.PostAsync(url, body);
            return response.StatusCode;
        }
    }

    [Fact]
    public async Task HandshakeTransport_uses_a_handshake_thread_only_until_the_session_is_established()
    {
        var pipe = new Pipe();
        var transport = new HandshakeTransport(new DuplexPipe(pipe.Reader, pipe.Writer));
        // A read occasionally completes synchronously on the calling thread, so repeat it until it runs on the handshake thread.
        var threads = new List<string?>();
        while (threads.Count < 10_000 && !threads.Contains(HandshakeTransport.ThreadName))
            threads.Add(await Task.Run(ReadAsync));
        Assert.Contains(HandshakeTransport.ThreadName, threads);
        transport.IsEstablished = true;
        Assert.NotEqual(HandshakeTransport.ThreadName, await Task.Run(ReadAsync));

        async Task<string?> ReadAsync()
        {
            await pipe.Writer.WriteAsync(new byte[1]);
            transport.AdvanceTo((await transport.ReadAsync()).Buffer.End);
            var thread = Thread.CurrentThread.Name;
            await Task.Yield();
            return thread;
        }
    }

    private Task<InProcessCluster> StartAsync(TestPki pki, bool isMutual) =>
        _rejections.StartNodeAsync(
            "",
            pki.GetSettings(pki.IssueServer(), isMutual)
                + "firecloud.security.anonymous-access = write\nfirecloud.http.listen = \"127.0.0.1:0\""
        );

    private sealed record DuplexPipe(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
