using Akka.Actor;
using Akka.Hosting;
using Akka.Persistence;
using Akka.Persistence.Journal;
using Akka.Persistence.Query;
using Akka.Streams;
using Akka.Streams.Dsl;
using Firecloud.Client;
using Firecloud.Hosting;
using Firecloud.Tests.Persistence;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Compatibility;

/// <summary>Writes and verifies the keys of a fixture as applications do, through a running node.</summary>
internal sealed class SampleData(InProcessCluster cluster, FirecloudClient client, IHost application) : IAsyncDisposable
{
    public const int Shards = 4;

    private const string Entity = "cart {é}";
    private const string LeaseMs = "86400000";

    private static readonly DateTimeOffset Expiration = new(2200, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly byte[] Binary = [0, 10, 13, 255];
    private static readonly string Blob = new('b', 5000);
    private static readonly string Numbers = string.Join(' ', Enumerable.Range(0, 1001));
    private static readonly string[] Elements = [.. Enumerable.Range(100, 70).Select(i => $"{i}".PadRight(250, '.'))];
    private static readonly Registration Registration = new("akka.tcp://shop@a:1#2", "a", 3, TimeSpan.FromSeconds(4), true);

    // Each entry has a Redis write command, a read command, and the strings expected in the read's response.
    private static readonly (string Write, string Read, string Response)[] Commands =
    [
        ("SET string café", "GET string", "café"),
        ($"SET blob {Blob}", "GET blob", Blob),
        ("INCRBY counter -42", "GET counter", "-42"),
        ("SET expiring a PXAT 7258118400000", "PEXPIRETIME expiring", "7258118400000"),
        ("MSET committed new aborted old copied a", "MGET committed aborted copied", "new old a"),
        ("DEL deleted", "EXISTS deleted", "0"),
        ("HSET hash a 1 b 2", "HGETALL hash", "a 1 b 2"),
        ("SADD set a b", "SORT set ALPHA", "a b"),
        ("ZADD sorted 1.5 a -inf b", "ZRANGE sorted 0 -1 WITHSCORES", "b -inf a 1.5"),
        ("RPUSH list b a b", "LRANGE list 0 -1", "b a b"),
        ($"RPUSH chunks {Numbers}", "LRANGE chunks 0 -1", Numbers),
        ($"RPUSH tree:list {Each(e => e)}", "LRANGE tree:list 0 -1", Each(e => e)),
        ($"SADD tree:set {Each(e => e)}", "SORT tree:set ALPHA", Each(e => e)),
        ($"HSET tree:hash {Each(e => $"{e[..3]} {e}")}", $"HMGET tree:hash {Each(e => e[..3])}", Each(e => e)),
        ($"ZADD tree:sorted {Each(e => $"{e[..3]} {e}")}", "ZRANGE tree:sorted 0 -1 WITHSCORES", Each(e => $"{e} {e[..3]}")),
        ("PEXPIREAT tree:set 7258118400000", "PEXPIRETIME tree:set", "7258118400000"),
    ];

    private readonly ContractFixture.Plugins _plugins = new(application.Services.GetRequiredService<ActorSystem>());
    private readonly IDistributedCache _cache = application.Services.GetRequiredService<IDistributedCache>();

    public FirecloudClient Client => client;

    /// <summary>Starts a node on the directory node-0/store in <paramref name="directory"/>, or in memory.</summary>
    public static async Task<SampleData> StartAsync(string? directory = null)
    {
        var settings = $"firecloud {{ shards = {Shards}, resp.listen = \"127.0.0.1:0\" }}";
        var cluster = await InProcessCluster.StartAsync([1], settings, directory: directory, time: new FixtureClock());
        await cluster.StartRespServerAsync(0);
        var options = new FirecloudClientOptions
        {
            ConnectTimeout = ContractFixture.Deadline,
            OperationTimeout = ContractFixture.Deadline,
        };
        var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(0), options);
        var application = new HostBuilder()
            .ConfigureServices(services =>
                services
                    .AddSingleton<IFirecloudClient>(client)
                    .AddFirecloudCache()
                    .AddAkka("fixture", akka =>
                        akka.WithFirecloud(cluster.GetEndpoint(0))
                            .WithFirecloudPersistence()
                            .AddHocon("akka { loglevel = off, stdout-loglevel = off }", HoconAddMode.Prepend)
                    )
            )
            .Build();
        await application.StartAsync();
        return new SampleData(cluster, client, application);
    }

    public async Task WriteAsync()
    {
        foreach (var (write, _, _) in Commands)
            await ExecuteAsync(write);
        foreach (
            var write in "XADD log 1 a b;XADD log 2 c d;XGROUP CREATE log g 0;XREADGROUP GROUP g c STREAMS log >;XDEL log 2".Split(
                ';'
            )
        )
            await ExecuteAsync(write);
        await ExecuteAsync($"FIRECLOUD.LOCK job holder {LeaseMs}");
        await client.PutAsync("token", await RenewLockAsync());
        await client.PutAsync(Binary, Binary);
        await client.PutAsync("empty", "");
        await client.PutAsync("sliding", "a", Expiry.Sliding(TimeSpan.FromDays(1)));
        await client.PutAsync(Registration.Key("my/shop"), Registration.ToJson());
        await _cache.SetStringAsync("plain", "a");
        await _cache.SetStringAsync(
            "both",
            "b",
            new DistributedCacheEntryOptions { AbsoluteExpiration = Expiration, SlidingExpiration = TimeSpan.FromDays(1) }
        );
        await _plugins.StoreAsync(Entity, 1, ["a"], [new Tagged("b", ["tag"]), "c"]);
        await _plugins.DeleteEventsAsync(Entity, 1);
        await _plugins.RequestAsync<SaveSnapshotSuccess>(new SaveSnapshot(new(Entity, 2, DateTime.UnixEpoch), "ab"));
    }

    public async Task VerifyAsync(bool hasStream = true)
    {
        foreach (var (_, read, response) in Commands)
            Assert.Equal((read, response), (read, await ExecuteAsync(read)));
        Assert.Equal(Binary, (await client.GetAsync(Binary))?.Value.ToArray());
        Assert.Equal("", (await client.GetAsync("empty"))?.Text);
        Assert.Equal(FixtureClock.Start.AddDays(1).Date, (await client.GetAndRenewAsync("sliding"))?.ExpiresAt?.UtcDateTime.Date);
        Assert.Equal(Registration, Assert.Single(await Registration.ReadAllAsync(client, "my/shop")).Value);
        Assert.Equal(("a", "b"), (await _cache.GetStringAsync("plain"), await _cache.GetStringAsync("both")));
        Assert.Equal("[2b 3c] 3", $"{await _plugins.ReplayAsync(Entity)}");
        var loaded = await _plugins.RequestAsync<LoadSnapshotResult>(
            new LoadSnapshot(Entity, SnapshotSelectionCriteria.Latest, 3)
        );
        Assert.Equal("ab", loaded.Snapshot?.Snapshot);
        var tagged = await _plugins
            .Queries.CurrentEventsByTag("tag", Offset.NoOffset())
            .RunWith(Sink.Seq<EventEnvelope>(), _plugins.System.Materializer());
        Assert.Equal("b", Assert.Single(tagged).Event);

        // The data must also remain writable.
        Assert.Equal("71", await ExecuteAsync("LPUSH tree:list a"));
        Assert.Equal("1", await ExecuteAsync($"ZREM tree:sorted {Elements[30]}"));
        await _plugins.StoreAsync(Entity, 4, [new Tagged("d", ["tag"])]);
        if (!hasStream)
            return;
        Assert.Equal("""{"id":"1-0","fields":["a","b"]}""", (await client.ElementsAsync("log").SingleAsync()).Value.Text);
        Assert.Equal("2-1", await ExecuteAsync("XADD log 2-* e f"));
        Assert.Equal("2", await ExecuteAsync("XGROUP DELCONSUMER log g c"));
    }

    /// <summary>Returns the fencing token of the lock, or an empty string if its holder has lost it.</summary>
    public Task<string> RenewLockAsync() => ExecuteAsync($"FIRECLOUD.RENEW job holder {LeaseMs}");

    public async Task<string> ExecuteAsync(string command)
    {
        var response = await RespClient.ExecuteOnceAsync(cluster.RespPort(), command.Split(' '));
        Assert.False(response.IsError, $"{response}: {command}");
        return response.Kind == '*' ? string.Join(' ', response.Items.Select(item => item.Text)) : response.Text;
    }

    public async ValueTask DisposeAsync()
    {
        await application.StopAsync();
        application.Dispose();
        await client.DisposeAsync();
        await cluster.DisposeAsync();
    }

    private static string Each(Func<string, string> format) => string.Join(' ', Elements.Select(format));

    // Every node starts at the same wall-clock time, so the leases in a fixture never expire.
    private sealed class FixtureClock : TimeProvider
    {
        public static readonly DateTimeOffset Start = new(2100, 1, 1, 0, 0, 0, TimeSpan.Zero);

        private readonly long _created = System.GetTimestamp();

        public override DateTimeOffset GetUtcNow() => Start + GetElapsedTime(_created);
    }
}
