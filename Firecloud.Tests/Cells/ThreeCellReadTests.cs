using System.Net.Http.Headers;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Ranges;
using Firecloud.Client.Watches;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Watch;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Microsoft.Extensions.Time.Testing;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Lists, watches and exports the keys of three cells that require secrets. Cell 0 has a single member, so that the member
/// indexes of the other cells are out of its range. The user "app" may access only the keys that start with "a:" or "c:".
/// </summary>
public sealed class ThreeCellReadTests(ThreeCellReadTests.Fixture fixture) : IClassFixture<ThreeCellReadTests.Fixture>
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);
    private static readonly string[] Keys = [.. from p in "abc" from i in Enumerable.Range(10, 40) select $"{p}:{i}"];
    private static readonly string[] Allowed = [.. Keys.Where(key => key[0] != 'b')];

    private InProcessCluster Cluster => fixture.Cluster;

    [Fact, Trait("Category", "Extended")]
    public async Task Restricted_user_lists_and_watches_exactly_its_keys_while_shards_move_between_two_other_cells()
    {
        await Cluster.StartRespServerAsync(0);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{(await Cluster.StartWebServerAsync(0)).Address}") };
        http.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Basic", Convert.ToBase64String("app:sesame"u8));
        await using RespTestClient redis = await ConnectRedisAsync(protocol: 2),
            tracking = await ConnectRedisAsync(protocol: 3);
        Assert.Equal("+OK", await tracking.ExecuteAsync("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "c:"));
        using var stream = new StreamReader(await http.GetStreamAsync("/api/v1/watch?changes"));
        await using var watch = new RecordedWatch(fixture.App.WatchAsync(""));
        await watch.UntilCaughtUpAsync();

        await Cluster.StartMoveAsync(new ShardMove(1, 2, [.. Cluster.GetMap().GetShards(1).Take(30)]));
        var move = Cluster.UntilMovesFinishedAsync();
        do
        {
            Assert.Equal(Allowed, await fixture.App.KeysAsync(KeyRange.All).Select(key => $"{key}").ToArrayAsync());
            Assert.Equal(Allowed, FindKeys(await redis.ExecuteAsync("KEYS", "*")));
            Assert.Equal(Allowed, await ScanAsync(redis));
            Assert.Equal(Allowed, FindKeys(await http.GetStringAsync("/api/v1/keys?limit=1000")));
        } while (!move.IsCompleted);
        await move;

        foreach (var cell in new[] { 0, 1, 2 })
        {
            var (hidden, key, value) = (FindKey('b', cell), FindKey('a', cell), $"cell {cell}");
            await fixture.Admin.PutAsync(hidden, value);
            await fixture.Admin.PutAsync(key, value);
            await watch.UntilValueAsync(value);
        }
        Assert.Equal(
            Allowed,
            watch.Events.Where(e => e.Entry is not null).Select(e => e.Key.Text).Distinct().Order(StringComparer.Ordinal)
        );
        await AssertReportedAsync(() => stream.ReadLineAsync());
        await AssertReportedAsync(async () => await tracking.ReadAsync());
    }

    [Fact]
    public async Task Import_of_an_export_raises_the_versions_in_every_cell_and_requires_the_secret_of_the_members()
    {
        using var lines = new MemoryStream();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudLines.ExportAsync(fixture.App, Stream.Null));
        Assert.Equal(Keys.Length, await FirecloudLines.ExportAsync(fixture.Admin, lines));
        Assert.Equal(Keys, FindKeys(Encoding.UTF8.GetString(lines.ToArray())));
        var highest = Cluster.RunningNodes.Max(node => Cluster.Node(node).Configuration.Epoch);

        lines.Position = 0;
        var denial = await Assert.ThrowsAsync<FirecloudRefusedException>(() => TestImport.RunAsync(fixture.App, lines));
        Assert.Matches("members' secret.*--ignore-versions", denial.Message);
        lines.Position = 0;
        await TestImport.RunAsync(fixture.Admin, lines);

        var pages = FirecloudScans.ReadPagesAsync(fixture.Admin.Operations, KeyRange.All, null, new(RangeExtent.Page));
        var entries = await pages.SelectMany(page => page.Entries).ToListAsync();
        Assert.Equal(Keys, entries.Select(entry => $"{entry.Key}"));
        Assert.All(entries, entry => Assert.True(entry.Version.Ballot.Epoch > highest));
    }

    [Theory]
    [InlineData(7, 0)]
    [InlineData(0, 11)]
    public async Task Published_message_is_delivered_and_acknowledged_when_the_cells_differ_in_size(int publisher, int subscriber)
    {
        var (user, sent) = ($"user {publisher}", default(Publication));
        Cluster
            .Node(subscriber)
            .SetSubscribers((from, messages, _) => Task.FromResult(messages.Select(_ => from == user ? 1 : 0).ToArray()));

        // A publisher does not wait for a member that is briefly suspected, so the count can be too low.
        await Polling.UntilAsync(IsReceived, "the subscriber's node has acknowledged a message");

        bool IsReceived()
        {
            if (sent is { Task.IsCompleted: false })
                return false;
            if (sent?.Task.Result is [1])
                return true;
            Cluster.Node(publisher).Publish(sent = new Publication(user, [new ChannelMessage([1], [2])]));
            return false;
        }
    }

    [Fact]
    public async Task Watch_reads_a_key_again_when_a_response_from_before_the_listing_is_processed_late()
    {
        var (key, time) = (FindKey('b', cell: 0), new FakeTimeProvider());
        await using var client = await fixture.ConnectAsync(TestSecrets.Members);
        client.Time = time;
        await Polling.UntilAsync(() => client.Nodes.HasOtherCells, "the client has the map");
        var request = new WatchRequest(Make.Bytes(key), 0, 0, null) { IsExactKey = true };
        var coverage = new WatchCoverage(new Key(key), client.Nodes.Map, []);
        using var cell = new CellWatch(client.Operations, 0, request, new WatchOptions(), default);
        await RunStepAsync();
        coverage.OnFullRead();
        await fixture.Admin.PutAsync(key, "before the listing");
        await cell.StartStep().WaitAsync(Timeout);
        await fixture.Admin.PutAsync(key, "listed");
        cell.OnListed();

        time.Advance(TimeSpan.FromMinutes(1));
        List<WatchEvent> events;
        do
        {
            events = await RunStepAsync();
        } while (events.Count == 0);

        Assert.Equal("listed", Assert.Single(events).Entry!.Text);

        async Task<List<WatchEvent>> RunStepAsync()
        {
            await cell.StartStep().WaitAsync(Timeout);
            return await cell.EndStepAsync(coverage, new ResumeTokens(request, coverage));
        }
    }

    private static string[] FindKeys(string text) =>
        [.. Regex.Matches(text, "\"([abc]:\\d\\d)\"").Select(match => match.Groups[1].Value).Order(StringComparer.Ordinal)];

    private static async Task<string[]> ScanAsync(RespTestClient redis)
    {
        var (cursor, responses) = ("0", "");
        do
        {
            var response = await redis.ExecuteAsync("SCAN", cursor, "COUNT", "50");
            Assert.False(response.StartsWith('-'), response);
            (cursor, responses) = (response.Split('"')[1], responses + response);
        } while (cursor != "0");
        return FindKeys(responses);
    }

    // Writes each key until the channel reports it, because the channel may report missed changes instead of a single write.
    private async Task AssertReportedAsync(Func<Task<string?>> readAsync)
    {
        foreach (var key in Enumerable.Range(0, 3).Select(cell => FindKey('c', cell)))
        {
            var hidden = FindKey('b', Cluster.GetMap().Shards[new Key(key).Shard(Cluster.GetMap().Shards.Count)].Cell);
            string[] reported;
            do
            {
                await fixture.Admin.PutAsync(hidden, "v");
                await fixture.Admin.PutAsync(key, "v");
                reported = FindKeys(await readAsync().WaitAsync(Timeout) ?? throw new EndOfStreamException());
                Assert.Empty(reported.Except(Allowed));
            } while (!reported.Contains(key));
        }
    }

    private string FindKey(char prefix, int cell)
    {
        var shards = Cluster.GetMap().Shards;
        return Keys.First(key => key[0] == prefix && shards[new Key(key).Shard(shards.Count)].Cell == cell);
    }

    private async Task<RespTestClient> ConnectRedisAsync(int protocol)
    {
        var redis = await Cluster.ConnectAsync(0);
        Assert.DoesNotMatch("^-", await redis.ExecuteAsync("HELLO", $"{protocol}", "AUTH", "app", "sesame"));
        return redis;
    }

    /// <summary>Three cells with equal shares of the keys.</summary>
    public sealed class Fixture : IAsyncLifetime
    {
        internal InProcessCluster Cluster { get; private set; } = null!;

        internal FirecloudClient Admin { get; private set; } = null!;

        internal FirecloudClient App { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            var settings = $$"""
                {{TestCells.FastMoves}}
                firecloud.security.secrets = ["{{TestSecrets.Members}}"]
                firecloud.security.client-secrets = [{ name = app, secret = "{{TestSecrets.Clients}}" }]
                firecloud { resp.listen = "127.0.0.1:0", http.listen = "127.0.0.1:0" }
                firecloud.security.users = ["app {{PasswordHash.Create("sesame"u8.ToArray(), 1000)}} write a: c:"]
                """;
            Cluster = await InProcessCluster.StartAsync([1], settings, spares: 11);
            await Cluster.AddCellAsync(1);
            await Cluster.AddCellAsync(2);
            await Cluster.BalanceAsync();
            (Admin, App) = (await ConnectAsync(TestSecrets.Members), await ConnectAsync(TestSecrets.Clients));
            await Task.WhenAll(Keys.Select(key => Admin.PutAsync(key, "v")));
        }

        public async Task DisposeAsync()
        {
            await Admin.DisposeAsync();
            await App.DisposeAsync();
            await Cluster.DisposeAsync();
        }

        internal Task<FirecloudClient> ConnectAsync(string secret) =>
            FirecloudClient.ConnectAsync([Cluster.GetEndpoint(0)], new() { Secret = secret, OperationTimeout = Timeout });
    }
}
