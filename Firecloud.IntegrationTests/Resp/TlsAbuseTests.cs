using System.Net.Sockets;
using Firecloud.Actors.Settings;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Floods a real node with TLS key updates, while a second user checks that all of its own requests succeed.</summary>
[Trait("Category", "Extended")]
public sealed class TlsAbuseTests
{
    private const int Connections = 32;
    private const int UpdatesPerWrite = 200;

    // The socket buffers hold less than a tenth of this number.
    private const int MaxUpdatesPerConnection = 200_000;

    // These are the heaps of containers with 512 MiB and 2 GiB.
    [ConditionalTheory(Needs.OpenSsl)]
    [InlineData(384)]
    [InlineData(1536)]
    public async Task Node_serves_another_user_and_disconnects_clients_that_flood_it_with_key_updates(long heapMebibytes)
    {
        using var pki = new TestPki();
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(2));
        var ports = FreePorts.Tcp(2);
        var (password, hash) = PasswordHash.Generate();
        await using var cluster = ProcessCluster.Create(
            new ProcessClusterOptions
            {
                Votes = [1],
                RespPorts = [ports[0]],
                Settings = $"""
                {pki.GetSettings(pki.IssueServer())}
                firecloud.http.listen = "127.0.0.1:{ports[1]}"
                firecloud.security.users = ["attacker {hash} read", "other {hash} write"]
                """,
            }
        );
        cluster.Start(0, heapLimit: heapMebibytes << 20);
        await cluster.UntilReadyAsync();
        await using var other = await pki.ConnectAsync(ports[0]);
        Assert.Equal("+OK", await other.ExecuteAsync("AUTH", "other", password));

        (int Port, bool LogsIn)[] targets = [(ports[0], false), (ports[0], true), (ports[1], false)];
        var attack = Task.WhenAll(targets.SelectMany(target => Enumerable.Repeat(target, Connections)).Select(FloodAsync));
        for (var i = 0; !attack.IsCompleted; i++)
            Assert.Equal(["+OK", $"\"{i}\""], await other.PipelineAsync(["SET", "k", $"{i}"], ["GET", "k"]));

        Assert.All(await attack, Assert.True);
        Assert.Equal("+PONG", await other.ExecuteAsync("PING"));
        await Polling.UntilAsync(() => cluster.Logs.Contains("TLS records without data", StringComparison.Ordinal));
        Assert.DoesNotMatch("OutOfMemory|F305", cluster.Logs);

        // Returns true if the node has closed the connection.
        async Task<bool> FloodAsync((int Port, bool LogsIn) target)
        {
            using var client = await RawTlsClient.ConnectAsync(target.Port, timeout.Token);
            if (target.LogsIn)
            {
                client.Write($"AUTH attacker {password}\r\n");
                Assert.Equal("+OK\r\n", await client.ExchangeAsync("\r\n", timeout.Token));
            }
            try
            {
                for (var sent = 0; sent < MaxUpdatesPerConnection; sent += UpdatesPerWrite)
                {
                    client.UpdateKeys(UpdatesPerWrite);
                    await client.FlushAsync(timeout.Token);
                    await Task.Yield();
                }
                return false;
            }
            catch (SocketException)
            {
                return true;
            }
        }
    }
}
