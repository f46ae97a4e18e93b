using System.Diagnostics;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Runs OpenSSL and Node.js clients against a node, and against redis-server with the same certificates.</summary>
[Trait("Category", "Extended")]
public sealed class TlsClientsTests : IDisposable
{
    private readonly TestPki _pki = new();
    private readonly TestIdentity _client;

    public TlsClientsTests() => _client = _pki.IssueClient();

    public void Dispose() => _pki.Dispose();

    [ConditionalTheory(Needs.Redis, Needs.Node, Needs.OpenSsl)]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Tls_sessions_behave_as_with_Redis_from_handshake_to_close(bool isMutual)
    {
        var (server, redisPort) = (_pki.IssueServer(), FreePorts.Tcp(1)[0]);
        string[] files = ["--tls-cert-file", server.ChainFile, "--tls-key-file", server.KeyFile];
        string[] clients = ["--tls-ca-cert-file", _pki.RootFile, "--tls-auth-clients", isMutual ? "yes" : "no"];
        await using var redis = await RealRedis.StartAsync(["--tls-port", $"{redisPort}", .. files, .. clients]);
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            "",
            $"{_pki.GetSettings(server, isMutual)}firecloud.security.anonymous-access = write\nfirecloud.http.listen = \"127.0.0.1:0\"",
            [1]
        );
        var leafOnly = _pki.Write("leaf.crt", TestPki.ToPem(_client.Certificate));
        var script = Path.Combine(Prerequisites.ClientsDirectory, "tls.mjs");
        foreach (var port in new[] { redisPort, cluster.RespPort() })
        {
            Assert.True(await CanPingAsync(port, "--cert", _client.ChainFile, "--key", _client.KeyFile));
            Assert.Equal(!isMutual, await CanPingAsync(port, "--cert", leafOnly, "--key", _client.KeyFile));
            Assert.Equal(!isMutual, await CanPingAsync(port));
            await AssertKeyUpdateAndCloseAsync(port, "ping\n", "+PONG", "quit\n");

            var run = await Command.RunAsync(
                Command.Program("node", script, $"{port}", _pki.RootFile, _client.ChainFile, _client.KeyFile)
            );
            Assert.True(run.ExitCode == 0, $"{run}");
            var isResumable = port == redisPort || !isMutual;
            Assert.True(isResumable == run.Output.Contains("TLSv1.3 resumed", StringComparison.Ordinal), $"{run}");
        }
        var web = await cluster.StartWebServerAsync(0);
        const string Request = "GET /livez HTTP/1.1\nHost: localhost\n";
        await AssertKeyUpdateAndCloseAsync(web.Address.Port, $"{Request}\n", "200 OK", $"{Request}Connection: close\n\n");
    }

    private async Task<bool> CanPingAsync(int port, params string[] options)
    {
        var command = Command.Program("redis-cli", ["-p", $"{port}", "--tls", "--cacert", _pki.RootFile, .. options, "PING"]);
        return (await Command.RunAsync(command)).Output == "PONG\n";
    }

    private async Task AssertKeyUpdateAndCloseAsync(int port, string request, string response, string lastRequest)
    {
        string[] options = ["-connect", $"127.0.0.1:{port}", "-crlf", "-msg", "-verify_return_error", "-CAfile", _pki.RootFile];
        string[] identity = ["-cert", _client.ChainFile, "-cert_chain", _client.ChainFile, "-key", _client.KeyFile];
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        using var openssl = Process.Start(Command.Program("openssl", ["s_client", .. options, .. identity]))!;
        try
        {
            await ExchangeAsync(request, response);
            // The "K" command of openssl s_client triggers a TLS key update on both sides.
            await ExchangeAsync("K\n", "KeyUpdate");
            await ExchangeAsync(request, response);
            await ExchangeAsync(lastRequest, "<<< TLS 1.3, Alert [length 0002], warning close_notify");
        }
        finally
        {
            openssl.Kill();
        }

        async Task ExchangeAsync(string input, string expected)
        {
            await openssl.StandardInput.WriteAsync(input);
            while (await openssl.StandardOutput.ReadLineAsync(timeout.Token) is { } line)
            {
                if (line.Contains(expected, StringComparison.Ordinal))
                    return;
            }
            Assert.Fail($"The output ended before '{expected}': {await openssl.StandardError.ReadToEndAsync(timeout.Token)}");
        }
    }
}
