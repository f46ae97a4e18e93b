// The tests keep requests pending by partitioning the cluster. The partition heals before the nodes start to refuse requests for
// lack of a quorum.
using System.Net;
using System.Net.Http.Headers;
using System.Net.Sockets;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Fairness;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class WebOverloadTests(WebOverloadTests.Nodes nodes) : IClassFixture<WebOverloadTests.Nodes>
{
    private const int WindowBytes = 64 << 10;

    private WebServer Server => nodes.Server;

    [Fact]
    public async Task Submitted_writes_get_responses_when_connections_exceed_the_limit()
    {
        using HttpClient ann = CreateClient("ann"),
            probe = CreateClient("bob");
        var (puts, sockets) = (new List<Task<HttpResponseMessage>>(), new List<TcpClient>());
        try
        {
            await WhilePartitionedAsync(async () =>
            {
                puts.AddRange(Enumerable.Range(0, 200).Select(i => ann.PutAsync($"flood{i}", new StringContent("v"))));
                await Polling.UntilAsync(() => Server.Connections.WriteCount == 200);
                Assert.Equal(HttpStatusCode.ServiceUnavailable, (await ann.DeleteAsync("flood0")).StatusCode);
                for (var i = 0; i < 100; i++)
                {
                    sockets.Add(new TcpClient());
                    await sockets[i].ConnectAsync(Server.Address);
                }
                (await probe.GetAsync(HealthEndpoints.LivenessPath)).EnsureSuccessStatusCode();
            });
            Assert.All(await Task.WhenAll(puts), response => Assert.Equal(HttpStatusCode.OK, response.StatusCode));
        }
        finally
        {
            sockets.ForEach(socket => socket.Dispose());
        }
    }

    [Fact]
    public async Task Queued_write_counts_toward_the_user_quota_and_is_dropped_when_aborted_before_it_starts()
    {
        using HttpClient ann = CreateClient("ann"),
            bob = CreateClient("bob");
        using var abort = new CancellationTokenSource();
        await WhilePartitionedAsync(async () =>
        {
            // Fill the node's limit on bytes in flight. Each user then has only enough reserved capacity to start one write.
            _ = nodes.Cluster.PutAsync(0, "filler", new string('v', WindowBytes), timeoutMs: 60_000);
            var puts = Task.WhenAll(PutAsync(ann, "ann1"), PutAsync(ann, "ann2"), PutAsync(bob, "bob"));
            await Polling.UntilAsync(() => Server.Connections.WriteCount == 3);
            await abort.CancelAsync();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => puts);
            await Polling.UntilAsync(() => Server.Connections.WriteCount < 3);
        });
        await Polling.UntilAsync(() => Server.Connections.WriteCount == 0);
        Assert.Single(await Task.WhenAll(ann.GetAsync("ann1"), ann.GetAsync("ann2")), response => response.IsSuccessStatusCode);
        (await bob.GetAsync("bob")).EnsureSuccessStatusCode();

        Task PutAsync(HttpClient user, string key) => user.PutAsync(key, new ByteArrayContent(new byte[1000]), abort.Token);
    }

    [Fact]
    public async Task Requests_reserve_memory_for_their_expected_size()
    {
        const int LargeBytes = 100_000;
        using var ann = CreateClient("ann");
        (await ann.PutAsync("l", new ByteArrayContent(new byte[LargeBytes]))).EnsureSuccessStatusCode();
        var requests = new List<Task<HttpResponseMessage>>();
        await WhilePartitionedAsync(async () =>
        {
            requests.AddRange(Enumerable.Range(0, 20).Select(_ => ann.GetAsync("s")));
            requests.AddRange(ann.GetAsync("l"), ann.GetAsync("?prefix=l&values"), ann.DeleteAsync("d"));
            requests.Add(ann.PutAsync("chunked", JsonContent.Create(1234)));
            const int ReadBytes = 20 * (1 + LargeValueSizes.MinBytes) + 1 + LargeBytes + (16 << 10);
            await Polling.UntilAsync(() => Server.Memory.Used == 9 * ReadBytes + 3 * 4);
        });
        Assert.All((await Task.WhenAll(requests))[20..], response => response.EnsureSuccessStatusCode());
        Assert.Contains("\"text\":\"1234\"", await ann.GetStringAsync("chunked"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Read_releases_its_reserved_memory_and_waits_when_its_result_exceeds_the_available_memory()
    {
        using var bob = CreateClient("bob");
        (await bob.PutAsync("wide", new StringContent(new string('v', 1 << 20)))).EnsureSuccessStatusCode();
        await Polling.UntilAsync(() => Server.Memory.Used == 0);
        const int HeldBytes = 30 << 20;
        Assert.True(Server.Memory.TryAcquire("bob", HeldBytes));
        Task<string> listing = null!;
        await WhilePartitionedAsync(() =>
        {
            listing = bob.GetStringAsync("?prefix=wide&values");
            return Polling.UntilAsync(() => Server.Memory.Used > HeldBytes);
        });
        await Polling.UntilAsync(() => Server.Memory.Used == HeldBytes);
        Assert.False(listing.IsCompleted);
        Server.Memory.Release("bob", HeldBytes);
        Assert.Contains(new string('v', 1 << 20), await listing, StringComparison.Ordinal);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Transaction_writes_nothing_when_its_client_disconnects_before_the_commit()
    {
        using var ann = CreateClient("ann");
        using var abort = new CancellationTokenSource();
        await WhilePartitionedAsync(async () =>
        {
            var body = new StringContent("""{"then":[{"op":"increment","key":"t1"},{"op":"increment","key":"t2"}]}""");
            var post = ann.PostAsync(TxnEndpoint.Path, body, abort.Token);
            await Polling.UntilAsync(() => Server.Connections.WriteCount == 1);
            await abort.CancelAsync();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => post);
            // The server must notice the disconnect before the quorum returns.
            await Polling.UntilAsync(() => Server.Connections.WriteCount == 0);
        });
        await Polling.UntilAsync(() => Server.Memory.Used == 0);
        Assert.Equal(HttpStatusCode.NotFound, (await ann.GetAsync("t1")).StatusCode);
    }

    [Fact]
    public async Task Transaction_writes_nothing_when_its_response_exceeds_the_memory_share_of_its_user()
    {
        using var bob = CreateClient("bob");
        var gets = string.Concat(Enumerable.Repeat(""",{"op":"get","key":"t3"}""", 200));
        var body = $$"""{"then":[{"op":"put","key":"t3","value":"{{new string('v', 8000)}}"}{{gets}}]}""";
        const int HeldBytes = 30 << 20;
        await Polling.UntilAsync(() => Server.Memory.Used == 0);
        Assert.True(Server.Memory.TryAcquire("bob", HeldBytes));
        var refused = await bob.PostAsync(TxnEndpoint.Path, new StringContent(body));
        Server.Memory.Release("bob", HeldBytes);
        Assert.Equal(HttpStatusCode.ServiceUnavailable, refused.StatusCode);
        Assert.Equal(HttpStatusCode.NotFound, (await bob.GetAsync("t3")).StatusCode);
        (await bob.PostAsync(TxnEndpoint.Path, new StringContent(body))).EnsureSuccessStatusCode();
    }

    private async Task WhilePartitionedAsync(Func<Task> run)
    {
        await Polling.UntilAsync(() => Server.Connections.WriteCount == 0);
        await nodes.Cluster.PartitionAsync([0], [1]);
        try
        {
            await run();
        }
        finally
        {
            await nodes.Cluster.PartitionAsync([0], [1], heal: true);
        }
    }

    private HttpClient CreateClient(string user)
    {
        var client = new HttpClient { BaseAddress = new Uri($"http://{Server.Address}/api/v1/keys/") };
        var credentials = Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:sesame"));
        client.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Basic", credentials);
        client.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        return client;
    }

    public sealed class Nodes : IAsyncLifetime
    {
        internal InProcessCluster Cluster { get; private set; } = null!;

        internal WebServer Server { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
            Cluster = await InProcessCluster.StartAsync(
                [1, 1],
                $$"""
                firecloud.http { listen = "127.0.0.1:0", memory = 64 MiB }
                firecloud.advanced.gateway { window = {{WindowBytes}}, quorum-grace = 10 s }
                firecloud.request-timeout = 1 minute
                firecloud.security.users = ["ann {{hash}} write", "bob {{hash}} write"]
                """
            );
            Server = await Cluster.StartWebServerAsync(0);
        }

        public async Task DisposeAsync() => await Cluster.DisposeAsync();
    }
}
