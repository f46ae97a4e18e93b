using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Settings;
using Firecloud.Server.Access;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Connections;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Time.Testing;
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
        var transport = new HandshakeTransport(CreateConnection(pipe), HandshakeTransport.SharedQueue);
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

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task HandshakeTransport_drops_only_the_first_TLS_flight_when_the_connection_closes(bool isFirst)
    {
        using var closed = new CancellationTokenSource();
        var pipe = new Pipe();
        var queue = new HandshakeQueue();
        await using var connection = CreateConnection(pipe);
        var slot = new ConnectionSlot(connection, IPAddress.Loopback);
        connection.ConnectionClosed = closed.Token;
        connection.Features.Set(slot);
        var transport = new HandshakeTransport(connection, queue);
        await pipe.Writer.WriteAsync(new byte[1]);
        var read = transport.ReadAsync().AsTask();
        Assert.True(slot.IsWaitingForNode);
        if (!isFirst)
        {
            queue.RunNext();
            transport.AdvanceTo((await read).Buffer.Start);
            Assert.False(slot.IsWaitingForNode);
            read = transport.ReadAsync().AsTask();
        }

        await closed.CancelAsync();

        if (isFirst)
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => read.WaitAsync(TimeSpan.FromSeconds(30)));
        else
        {
            await Task.Run(queue.RunNext).WaitAsync(TimeSpan.FromSeconds(30));
            Assert.Equal(1, (await read).Buffer.Length);
        }
    }

    [Fact]
    public async Task HandshakeQueue_alternates_between_picking_by_address_and_by_handshake_progress()
    {
        var queue = new HandshakeQueue();
        string[] names = ["a1", "a2", "a3 begun", "a4", "b1", "a5", "a6"];
        var waiting = names.ToDictionary(name =>
            queue.WaitAsync(new IPAddress(name[0]), name.EndsWith("begun", StringComparison.Ordinal), CancellationToken.None)
        );
        foreach (var expected in (string[])["a1", "a3 begun", "b1", "a6", "a2", "a5", "a4"])
        {
            queue.RunNext();
            Assert.True(waiting.Remove(await Task.WhenAny(waiting.Keys), out var served));
            Assert.Equal(expected, served);
        }
    }

    [Fact]
    [Trait("Category", "Extended")]
    public async Task Reconnect_storm_logs_in_every_client_at_its_first_attempt()
    {
        using var pki = new TestPki();
        var (password, hash) = PasswordHash.Generate();
        var settings = $$"""
            {{pki.GetSettings(pki.IssueServer(), requiresClientCertificate: false)}}
            firecloud.resp.listen = "127.0.0.1:0"
            firecloud.security.users = ["default {{hash}} write"]
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        var port = (await cluster.StartRespServerAsync(0)).Address.Port;

        // No client logs in before all have connected.
        var clients = await Task.WhenAll(Enumerable.Range(0, 800).Select(_ => pki.ConnectAsync(port)));

        foreach (var client in clients)
        {
            Assert.Equal("+OK", await client.ExecuteAsync("AUTH", password));
            await client.DisposeAsync();
        }
    }

    [Fact]
    public async Task Login_timeout_closes_a_connection_that_stalls_in_its_handshake()
    {
        using var pki = new TestPki();
        var time = new FakeTimeProvider();
        await using var cluster = await StartAsync(pki, isMutual: false);
        await using var server = await RespServer.StartAsync(cluster.System(0), cluster.Node(0), time: time);
        using var stalled = new Socket(SocketType.Stream, ProtocolType.Tcp);
        await stalled.ConnectAsync(server.Address);
        await stalled.SendAsync(new byte[] { 22 });

        await Polling.UntilAsync(() =>
        {
            time.Advance(TimeSpan.FromMinutes(1));
            return stalled.Poll(0, SelectMode.SelectRead);
        });

        Assert.Equal(0, stalled.Available);
    }

    private static DefaultConnectionContext CreateConnection(Pipe pipe) =>
        new() { Transport = new DuplexPipe(pipe.Reader, pipe.Writer) };

    private Task<InProcessCluster> StartAsync(TestPki pki, bool isMutual) =>
        _rejections.StartNodeAsync(
            "",
            pki.GetSettings(pki.IssueServer(), isMutual)
                + "firecloud.security.anonymous-access = write\nfirecloud.http.listen = \"127.0.0.1:0\""
        );

    private sealed record DuplexPipe(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
