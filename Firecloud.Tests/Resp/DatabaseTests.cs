using System.Text;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Client.Ranges;
using Firecloud.Host.Backup;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests that the sixteen databases are isolated from each other.</summary>
public sealed class DatabaseTests : IAsyncLifetime
{
    private static readonly string LongestName = new('k', 40);

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory();
    private InProcessCluster _cluster = null!;
    private RespTestClient _redis = null!;

    public async Task InitializeAsync()
    {
        const string Settings = "firecloud { limits.key = 40 B, request-timeout = 30 s, http.listen = \"127.0.0.1:0\" }";
        _cluster = await InProcessCluster.StartWithRespAsync("scripts.max-time = 60 s", Settings, [1]);
        _redis = await _cluster.ConnectAsync();
    }

    public async Task DisposeAsync()
    {
        await _redis.DisposeAsync();
        await _cluster.DisposeAsync();
        _directory.Delete(recursive: true);
    }

    [Fact]
    public async Task Commands_see_only_the_selected_database()
    {
        (string Commands, string Expected)[] cases =
        [
            ("GET a", "'one'"),
            ("KEYS *", "['a', 'b']"),
            ("SCAN 0", "['0', ['a', 'b']]"),
            ("SELECT 0;SCAN 0", "['a']"),
            ("SELECT 10;RANDOMKEY", "'c'"),
            ("DBSIZE", ":2"),
            ("SELECT 0;DBSIZE", ":1"),
            ("SELECT 0;MSET b 1 c 1 d 1 e 1;DBSIZE", ":5"),
            ("EXPIRE a 1000;INFO keyspace", "db1:keys=2,expires=1"),
            ("CLIENT INFO", " db=1 "),
            ("FIRECLOUD.RANGE REV", "[nil, ['b', 'a']]"),
            ("FIRECLOUD.DELPREFIX ", ":2"),
            ("FIRECLOUD.LOCK l me 600000;SELECT 0;FIRECLOUD.UNLOCK l me", ":0"),
            ("FLUSHDB;FIRECLOUD.UNLOCK l me", ":1"),
            ("FLUSHDB;DBSIZE", ":0"),
            ("FLUSHDB;SELECT 10;GET c", "'ten'"),
            ("SELECT 0;FLUSHDB;SELECT 1;DBSIZE", ":2"),
            ("SELECT 0;FLUSHALL;SELECT 1;DBSIZE", ":0"),
            ("MOVE a 0", ":0"),
            ("MOVE b 0;SELECT 0;GET b", "'two'"),
            ("COPY a a DB 2;SELECT 2;GET a", "'one'"),
            ("MULTI;GET a;SELECT 0;GET a;EXEC", "['one', +OK, 'zero']"),
            ("MULTI;SELECT 0;EXEC;GET a", "'zero'"),
            ("MULTI;SELECT 0;DISCARD;GET a", "'one'"),
            ("WATCH b;DEL b;MULTI;SELECT 0;EXEC;GET a", "'one'"),
            ("WATCH a;SELECT 0;SET a new;MULTI;GET a;EXEC", "['new']"),
            ("EVAL return{redis.call('GET','a'),redis.call('SELECT',0),redis.call('GET','a')} 0", "['one', +OK, 'zero']"),
            ("EVAL redis.call('SELECT',0) 0;GET a", "'one'"),
            ($"SET {LongestName} v;KEYS {LongestName}", $"['{LongestName}']"),
            ($"SET {LongestName}k v", "The key has 41 bytes"),
        ];
        foreach (var (commands, expected) in cases)
        {
            await FillAsync();
            var actual = await RunAsync(commands);
            Assert.True(actual.Contains(expected, StringComparison.Ordinal), $"{commands}: {actual}");
        }
    }

    [Fact]
    public async Task Notifications_and_blocking_pops_use_the_names_of_their_database()
    {
        (string Commands, string Expected)[] cases =
        [
            ("SUBSCRIBE __keyspace@12__:#", "'__keyspace@12__:#', 'set'"),
            ("PSUBSCRIBE __keyspace@12__:#*", "'__keyspace@12__:#', 'set'"),
            ("SUBSCRIBE __keyevent@12__:set", "'__keyevent@12__:set', '#'"),
            ("SELECT 12;FIRECLOUD.WATCH #", "'#', 'twelve'"),
            ("SELECT 12;CLIENT TRACKING ON;GET #2", "'invalidate', ['#2']"),
            ("CLIENT TRACKING ON BCAST PREFIX #2", "'invalidate', ['#2']"),
        ];
        foreach (var (index, (commands, expected)) in cases.Index())
        {
            await using var listener = await _cluster.ConnectAsync(protocol: 3);
            var key = $"k{index}";
            var written = commands.EndsWith("#2", StringComparison.Ordinal) ? $"{key}2" : key;
            await RunAsync(commands.Replace("#", key, StringComparison.Ordinal), listener);
            await RunAsync($"SELECT 0;SET {key} zero");
            await RunAsync($"SELECT 12;SET {written} twelve");
            var message = (await listener.ReadAsync())!.Replace('"', '\'');
            Assert.Contains(expected.Replace("#", key, StringComparison.Ordinal), message, StringComparison.Ordinal);
        }

        await using var worker = await _cluster.ConnectAsync();
        var pop = RunAsync("RPUSH q zero;SELECT 12;BLPOP q 0", worker);
        await Polling.UntilAsync(async () => (await RunAsync("CLIENT LIST")).Contains("flags=b db=12", StringComparison.Ordinal));
        await RunAsync("RPUSH q twelve");
        Assert.Equal("['q', 'twelve']", await pop);

        var read = RunAsync("XREAD BLOCK 0 STREAMS s $", worker);
        await Polling.UntilAsync(async () => (await RunAsync("CLIENT LIST")).Contains("flags=b db=12", StringComparison.Ordinal));
        await RunAsync("XADD s 1 f v");
        Assert.Equal("[['s', [['1-0', ['f', 'v']]]]]", await read);
    }

    [Fact]
    public async Task DBSIZE_and_RANDOMKEY_of_database_0_are_right_whether_it_is_smaller_or_larger_than_the_others()
    {
        await RunAsync($"SELECT 1;{MSet(600)}");
        Assert.Equal("nil", await RunAsync("SELECT 0;RANDOMKEY"));
        Assert.Equal("'k0'", await RunAsync($"{MSet(1)};RANDOMKEY"));
        foreach (var count in (int[])[3, 30, 300, 700])
            Assert.Equal($":{count}", await RunAsync($"{MSet(count)};DBSIZE"));

        static string MSet(int count) => $"MSET {string.Join(' ', Enumerable.Range(0, count).Select(i => $"k{i} v"))}";
    }

    [Fact]
    public async Task Clearing_a_database_ignores_the_size_of_database_0_and_outlasts_its_client()
    {
        await AddKeysAsync(2000);
        await RunAsync("SELECT 1");
        await AddKeysAsync(100);
        var cursor = "0";
        for (var i = 0; i < 10; i++)
        {
            var page = JsonNode.Parse(await _redis.ExecuteAsync("SCAN", cursor))!;
            cursor = $"{page[0]}";
            Assert.Equal(":10", await RunAsync($"DEL {string.Join(' ', page[1]!.AsArray().Select(key => $"{key}"))}"));
        }
        Assert.Equal("0", cursor);

        await AddKeysAsync(2000);
        await using (var impatient = await _cluster.ConnectAsync())
        {
            await RunAsync("SELECT 1", impatient);
            await impatient.SendAsync([.. "FLUSHDB\r\n"u8]);
            await Polling.UntilAsync(async () => await RunAsync("EXISTS k0") == ":0");
            impatient.Socket.Close(timeout: 0);
        }
        await Polling.UntilAsync(async () => await RunAsync("DBSIZE") == ":0");
        Assert.Equal(":2000", await RunAsync("SELECT 0;DBSIZE"));

        Task AddKeysAsync(int count) => RunAsync(string.Join(';', Enumerable.Range(0, count).Select(i => $"SET k{i} v")));
    }

    [Fact]
    public async Task Other_protocols_see_only_database_0()
    {
        await using var client = await FirecloudClient.ConnectAsync(_cluster.GetEndpoint(0));
        var web = await _cluster.StartWebServerAsync(0);
        using var http = new HttpClient();
        using var timeout = new CancellationTokenSource(TimeSpan.FromMinutes(1));
        await RunAsync("SELECT 1;SET a one");
        await using var watch = client.WatchAsync("", null, timeout.Token).GetAsyncEnumerator();
        await watch.MoveNextAsync();
        Assert.Equal(WatchEventKind.CaughtUp, watch.Current.Kind);
        await RunAsync("SET b two");
        await client.PutAsync("zero", "v");
        await watch.MoveNextAsync();

        Assert.Equal("zero", watch.Current.Key.Text);
        Assert.Equal(1, await client.CountAsync(KeyRange.All));
        Assert.Equal(0, await client.DeletePrefixAsync("\0"));
        Assert.Single(JsonNode.Parse(await http.GetStringAsync($"http://{web.Address}/api/v1/keys"))!["keys"]!.AsArray());
    }

    [Fact]
    public async Task Prefix_export_covers_all_databases_but_prefix_deletion_covers_only_one()
    {
        await using var client = await FirecloudClient.ConnectAsync(_cluster.GetEndpoint(0));
        using var lines = new MemoryStream();
        await RunAsync("SET p:0 v;SELECT 1;SET p:1 v;SET other v;SELECT 2;SET p:2 v;SELECT 15;RPUSH p:15 v");

        Assert.Equal(1, await PrefixDeletion.RunAsync(client.Operations, "p:", database: 2, null, default));
        await FirecloudLines.ExportAsync(client, KeyRange.Prefix("p:"), lines);

        var rows = Encoding.UTF8.GetString(lines.ToArray()).TrimEnd().Split('\n')[1..^1].Select(line => JsonNode.Parse(line)!);
        Assert.Equal(["p:0@", "p:1@1", "p:15@15"], rows.Select(row => $"{row["key"]}@{row["database"]}"));
    }

    [Fact]
    public async Task Databases_survive_a_backup_and_an_export()
    {
        const string Read = "MULTI;SELECT 0;GET a;SELECT 10;GET c;SELECT 1;GET a;EXEC";
        await using var client = await FirecloudClient.ConnectAsync(_cluster.GetEndpoint(0));
        using var lines = new MemoryStream();
        await FillAsync();
        await RunAsync($"RPUSH {LongestName} {string.Join(' ', Enumerable.Range(1_000_000, 3000))}");
        var expected = await RunAsync(Read);
        var file = Path.Combine(_directory.FullName, "backup");
        await FirecloudBackup.BackupAsync(client, file);
        await FirecloudLines.ExportAsync(client, lines);
        Assert.Contains("\"key\":\"c\",\"database\":10,", Encoding.UTF8.GetString(lines.ToArray()), StringComparison.Ordinal);
        lines.Position = 0;

        await CheckAsync(() => FirecloudBackup.RestoreAsync(client, file));
        await CheckAsync(() => TestImport.RunAsync(client, lines));

        async Task CheckAsync(Func<Task> load)
        {
            await RunAsync("FLUSHALL");
            await load();
            Assert.Equal(expected, await RunAsync(Read));
            Assert.Equal("'1001500'", await RunAsync($"LINDEX {LongestName} 1500"));
        }
    }

    private Task<string> FillAsync() => RunAsync("FLUSHALL;SELECT 0;SET a zero;SELECT 10;SET c ten;SELECT 1;MSET a one b two");

    // Sends a pipeline, and returns its last response with single quotes.
    private async Task<string> RunAsync(string commands, RespTestClient? client = null)
    {
        var responses = await (client ?? _redis).PipelineAsync([.. commands.Split(';').Select(text => text.Split(' '))]);
        return responses[^1].Replace('"', '\'');
    }
}
