using System.Diagnostics;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.Host.Migration;
using Firecloud.IntegrationTests.Resp;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;
using Xunit.Abstractions;
using ConfigurationOptions = StackExchange.Redis.ConfigurationOptions;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Moves keys from a real redis-server to Firecloud and back.</summary>
[Trait("Category", "Extended")]
public sealed class MigrationTests(InProcessNode node, ITestOutputHelper output) : IClassFixture<InProcessNode>, IDisposable
{
    private const string MixedKeys = """
        for i = ARGV[1], ARGV[2] do
          local key, kind = 'k:' .. i, i % 10
          if kind == 0 then redis.call('HSET', key, 'name', i, '', '', '\255', '007')
          elseif kind == 1 then redis.call('SADD', key, i, '', '-0', '1.0')
          elseif kind == 2 then redis.call('ZADD', key, i / 7, 'a', 'inf', 'b', '-inf', '', '1e-300', 'c')
          elseif kind == 3 then redis.call('RPUSH', key, 'b', i, '', 'b')
          else redis.call('SET', key, redis.sha1hex(i) .. '\0\255' .. redis.sha1hex(key)) end
          if i % 3 == 0 then redis.call('PEXPIREAT', key, 4000000000000 + i) end
        end
        """;

    private const string LargeCollections = """
        for i = ARGV[1], ARGV[2] do
          local name = string.rep('x', ARGV[3]) .. i
          redis.call('HSET', 'hash', name, i)
          redis.call('SADD', 'set', name)
          redis.call('ZADD', 'zset', i / 3, name)
          redis.call('RPUSH', 'list', name)
        end
        """;

    private const string UnusualKeys = """
        redis.call('SET', '\255\0', '')
        redis.call('SETBIT', 'bitmap', 100, 1)
        redis.call('GEOADD', 'geo', 13.4, 52.5, 'Berlin')
        redis.call('SET', '', 'v')
        redis.call('SET', '\0firecloud\0x', 'v')
        redis.call('SETRANGE', 'long value', 1048576, 'v')
        redis.call('RPUSH', 'long element', 'a', string.rep('v', 1048577), 'b')
        redis.call('XADD', 'stream', '*', 'a', 'b')
        redis.call('PFADD', 'visitors', 'a')
        redis.call('SET', 'one:a', 'from 0')
        redis.call('SELECT', 1)
        redis.call('SET', 'a', 'from 1')
        redis.call('SET', '', 'v')
        redis.call('SET', string.rep('k', 1024), 'v')
        """;

    private static readonly SizeLimits Limits = new(1024, 1 << 20);

    private readonly WorkDirectory _work = new();
    private string _address = node.Address;

    public void Dispose() => _work.Dispose();

    [ConditionalFact(Needs.Redis)]
    public async Task Import_and_export_move_all_supported_keys_and_keep_the_others_in_Redis()
    {
        await using var server = await RealRedis.StartAsync("--enable-debug-command", "yes");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await FillAsync(redis, keys: 1500, elements: 600, padding: 500);
        await redis.ExecuteAsync("EVAL", UnusualKeys, "0");
        string[] source = [$"redis://127.0.0.1:{server.Port}", "--database", "0", "--database", "1=one:"];
        await node.Client.PutAsync("k:4", "old");
        await node.Client.PutAsync("old", "old");

        var emptySource = await RunAsync(3, "import", source[0], "--database", "2=", "--delete-extra", "--delete-all-foreign");
        Assert.Contains("would delete all keys", $"{emptySource[^1]["message"]}", StringComparison.Ordinal);

        var report = await RunAsync(3, ["import", .. source]);
        string[] skipped = ["", "\0firecloud\0x", "long element", "long value", "one:a", "one:" + new string('k', 1024)];
        Assert.Equal([.. skipped.Select(key => $"unsupported {key}"), "different k:4"], GetFindings(report));
        Assert.Matches("--skip-unsupported.*--overwrite", $"{report[^1]["message"]}");
        Assert.Null(await node.Client.GetAsync("k:5"));

        await RunAsync(
            0,
            ["import", .. source, "--skip-unsupported", "--overwrite", "--delete-extra", "--delete-foreign", "old"]
        );
        Assert.Equal("from 1", (await node.Client.GetAsync("one:a"))!.Text);
        Assert.Equal(4000000000006, (await node.Client.GetAsync("k:6"))!.ExpiresAt!.Value.ToUnixTimeMilliseconds());

        var digest = await redis.ExecuteAsync("DEBUG", "DIGEST");
        await PlantAndFindDifferencesAsync(redis, source);
        await redis.ExecuteAsync("DEL", "hash", "set", "zset", "geo", "bitmap", "k:1", "k:2", "k:3", "k:30", "k:9");
        await RunAsync(0, ["export", .. source, "--overwrite", "--delete-extra", "--delete-foreign", "new"]);
        Assert.Equal(digest, await redis.ExecuteAsync("DEBUG", "DIGEST"));

        await redis.PipelineAsync(["FLUSHALL"], ["CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", "16mb"]);
        for (var i = 0; i < 24; i++)
            await node.Client.PutAsync($"large:{i}", new string('v', 1_000_000));
        Assert.Contains("evicted", $"{(await RunAsync(4, ["export", .. source]))[^1]["message"]}", StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Import_and_export_carry_HyperLogLogs_that_the_other_server_can_extend()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        _address = cluster.GetEndpoint(0);
        var url = $"redis://127.0.0.1:{server.Port}";
        await ExtendAsync(redis, "a");

        await RunAsync(0, "import", url);
        var expected = await ExtendAsync(redis, "b");
        Assert.Equal(expected, await ExtendAsync(firecloud, "b"));
        await redis.ExecuteAsync("FLUSHALL");
        await RunAsync(0, "export", url);
        Assert.Equal(await ExtendAsync(firecloud, "c"), await ExtendAsync(redis, "c"));

        // The first value stays sparse, and the others become dense in the first, second or third call.
        static async Task<List<string>> ExtendAsync(RespTestClient client, string prefix)
        {
            List<string> responses = [];
            foreach (var count in (int[])[10, 5000, 1200, 700])
            {
                string[] add = ["PFADD", $"{count}", .. Enumerable.Range(0, count).Select(i => $"{prefix}{i}")];
                responses.AddRange(await client.PipelineAsync(add, ["PFCOUNT", $"{count}"], ["GETRANGE", $"{count}", "0", "4"]));
            }
            Assert.DoesNotContain(responses, response => response.StartsWith('-'));
            return responses;
        }
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Import_and_export_keep_the_groups_and_pending_entries_of_streams()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await using var cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        await using var firecloud = await cluster.ConnectAsync();
        _address = cluster.GetEndpoint(0);
        var url = $"redis://127.0.0.1:{server.Port}";
        const string Commands =
            "XGROUP CREATE s workers 0;XGROUP CREATE s z $;XREADGROUP GROUP workers b COUNT 1100 STREAMS s >;"
            + "XREADGROUP GROUP workers a STREAMS s >;XCLAIM s workers a 0 9 TIME 1000000000000 RETRYCOUNT 4;XDEL s 20 1200;"
            + "XTRIM s MINID 5;XGROUP CREATECONSUMER s z idle;PEXPIREAT s 4000000000000;XGROUP CREATE new g $ MKSTREAM;"
            + "XADD empty 5-5 a b;XGROUP CREATE empty g 0;XREADGROUP GROUP g c STREAMS empty >;XTRIM empty MAXLEN 0";
        await redis.ExecuteAsync("EVAL", @"for i = 1, 1200 do redis.call('XADD', 's', i, 'n', i, '\255', '') end", "0");
        foreach (var command in Commands.Split(';'))
            Assert.DoesNotMatch("^-", await redis.ExecuteAsync(command.Split(' ')));
        var expected = await DescribeAsync(redis);

        await RunAsync(0, "import", url);
        Assert.Equal(expected, await DescribeAsync(firecloud));
        await redis.ExecuteAsync("XACK", "s", "workers", "30");
        Assert.Equal(["different s"], GetFindings(await RunAsync(1, "import", url, "--verify")));
        await redis.ExecuteAsync("DEL", "new", "empty");
        await RunAsync(0, "export", url, "--overwrite");
        Assert.Equal(expected, await DescribeAsync(redis));

        // Omits the times, which are approximate, and the details of the storage.
        static async Task<string> DescribeAsync(RespTestClient client)
        {
            Assert.Equal(":4000000000000", await client.ExecuteAsync("PEXPIRETIME", "s"));
            Assert.Matches(
                """^\[\["9-0", "a", :\d+, :4]]$""",
                await client.ExecuteAsync("XPENDING s workers IDLE 9000000 - + 5".Split(' '))
            );
            var replies = await client.PipelineAsync([
                .. "s new empty".Split(' ').Select(key => $"XINFO STREAM {key} FULL COUNT 0".Split(' ')),
            ]);
            return Regex.Replace(string.Concat(replies), """:\d{12,}|, "(radix-tree-\w+|active-time)", :-?\d+""", "");
        }
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Databases_keep_their_numbers_and_the_command_line_reads_them()
    {
        await using var server = await RealRedis.StartAsync("--enable-debug-command", "yes", "--databases", "4");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await using var cluster = await InProcessCluster.StartWithRespAsync("", 1);
        await redis.PipelineAsync(["SET", "a", "zero"], ["SELECT", "3"], ["SET", "a", "three"], ["RPUSH", "list", "element"]);
        var digest = await redis.ExecuteAsync("DEBUG", "DIGEST");
        var url = $"redis://127.0.0.1:{server.Port}";
        _address = cluster.GetEndpoint(0);

        await RunAsync(0, "import", url);
        Assert.Equal(["a", "list"], (await RunAsync(0, "scan", "--database", "3")).Select(row => $"{row["key"]}"));
        Assert.Matches("\"element\"", $"{(await RunAsync(0, "get", "list", "--database", "3"))[0]}");
        await redis.ExecuteAsync("FLUSHALL");
        await RunAsync(0, "export", url);
        Assert.Equal(digest, await redis.ExecuteAsync("DEBUG", "DIGEST"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Export_reports_a_refusal_only_if_Redis_refused_every_write()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = FirecloudClient.For(cluster.System(0));
        await client.PutAsync("string", "v");
        await client.HashSetAsync("hash", "field", "v");
        _address = cluster.GetEndpoint(0);
        var url = $"redis://127.0.0.1:{server.Port}";

        await redis.ExecuteAsync("ACL", "SETUSER", "default", "-@write");
        Assert.Matches("NOPERM.*another Redis user", $"{(await RunAsync(3, "export", url))[^1]["message"]}");
        await redis.ExecuteAsync("ACL", "SETUSER", "default", "+set");
        await RunAsync(4, "export", url);
    }

    [ConditionalFact(Needs.Redis), Trait("Category", "Soak")]
    public async Task Import_moves_a_million_keys_although_it_is_killed_once()
    {
        await using var server = await RealRedis.StartAsync("--enable-debug-command", "yes");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await using var cluster = await ProcessCluster.StartAsync(new ProcessClusterOptions { OnDisk = true });
        await FillAsync(redis, keys: 1_000_000, elements: 100_000, padding: 10);
        var url = $"redis://127.0.0.1:{server.Port}";
        _address = cluster.Addresses[0];

        await using (
            var killed = ServerProcess.Start(
                Command.Host("import", url, "--node", _address).WithEnvironment([new("XDG_DATA_HOME", _work.Path)])
            )
        )
        {
            // Use the 111 keys with this prefix as a sample, and wait until about a third of them have been imported.
            for (var clock = Stopwatch.StartNew(); await cluster.Client.KeysAsync(KeyRange.Prefix("k:7777")).CountAsync() < 40; )
            {
                Assert.True(killed.IsRunning, killed.LogTail);
                await Polling.DelayAsync(clock.Elapsed);
            }
            output.WriteLine($"Killed at {killed.ResidentBytes >> 20} MiB:\n{killed.Log}");
        }
        Assert.InRange((int)(await RunAsync(0, "import", url))[^1]["missing"]!, 1, 999_999);
        Assert.Equal(1_000_004, (int)(await RunAsync(0, "import", url, "--verify"))[^1]["equal"]!);

        var digest = await redis.ExecuteAsync("DEBUG", "DIGEST");
        await PlantAndFindDifferencesAsync(redis, [url]);
        await redis.ExecuteAsync("FLUSHALL");
        await RunAsync(0, "export", url);
        Assert.Equal(digest, await redis.ExecuteAsync("DEBUG", "DIGEST"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task RedisKeys_throws_instead_of_returning_an_incomplete_set_of_keys()
    {
        await using var server = await RealRedis.StartAsync("--rename-command", "PEXPIRETIME", "");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await redis.PipelineAsync(["SELECT", "1"], ["SET", "a", "v", "PXAT", "4000000000000"]);
        var options = ConfigurationOptions.Parse($"127.0.0.1:{server.Port}");
        using var session = new RedisSession(options);
        await session.ConnectAsync();
        Assert.Equal(4e12, Assert.Single(await ReadExpirationsAsync(1)), tolerance: 60_000);
        session.KeyCounts[DatabaseKeys.Count] = 1;
        Assert.Throws<Host.Options.BadInputException>(() => new RedisKeys(session, [], Limits));

        await redis.ExecuteAsync("REPLICAOF", "127.0.0.1", "1");
        Assert.Contains("replica", await GetErrorAsync(1), StringComparison.Ordinal);
        Assert.Contains("SELECT", await GetErrorAsync(99), StringComparison.Ordinal);
        await server.DisposeAsync();
        Assert.Contains("SCAN failed", await GetErrorAsync(0), StringComparison.Ordinal);

        async Task<List<long>> ReadExpirationsAsync(int database) =>
            await new RedisKeys(session, [new(database, [])], Limits)
                .ReadAsync()
                .Select(each => each.Record.ExpiresAt)
                .ToListAsync();

        async Task<string> GetErrorAsync(int database) =>
            (await Assert.ThrowsAsync<FirecloudRefusedException>(() => ReadExpirationsAsync(database))).Message;
    }

    [ConditionalFact(Needs.Redis)]
    public async Task RedisSession_rejects_a_wrong_password_although_the_default_user_needs_none()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await redis.ExecuteAsync("ACL", "SETUSER", "app", "on", ">right", "~*", "+@all");
        using var right = new RedisSession(ConfigurationOptions.Parse($"127.0.0.1:{server.Port},user=app,password=right"));
        using var wrong = new RedisSession(ConfigurationOptions.Parse($"127.0.0.1:{server.Port},user=app,password=other"));

        await right.ConnectAsync();
        var error = await Assert.ThrowsAsync<FirecloudRefusedException>(wrong.ConnectAsync);

        Assert.Contains("WRONGPASS", error.Message, StringComparison.Ordinal);
    }

    [ConditionalFact(Needs.Redis)]
    public async Task RedisKeys_reads_a_large_list_in_pages_although_it_starts_with_small_elements()
    {
        await using var server = await RealRedis.StartAsync("--list-max-ziplist-size", "1");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await redis.ExecuteAsync(["RPUSH", "list", .. Enumerable.Range(0, 25).Select(i => new string('v', i < 5 ? 1 : 100_000))]);
        using var session = new RedisSession(ConfigurationOptions.Parse($"127.0.0.1:{server.Port}"));
        await session.ConnectAsync();

        var chunks = await new RedisKeys(session, [], Limits).ReadAsync().ToListAsync();
        Assert.InRange(chunks.Max(chunk => chunk.Record.Value.Length), 100_000, 500_000);
    }

    [ConditionalFact(Needs.Redis)]
    public async Task RedisCounts_reports_the_keys_and_the_elements_that_a_reader_has_missed()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await redis.PipelineAsync(["SADD", "set", "a"], ["RPUSH", "list", "a"], ["XADD", "s", "1", "a", "b"]);
        await redis.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0");
        await redis.ExecuteAsync("XGROUP", "CREATECONSUMER", "s", "g", "c");
        using var session = new RedisSession(ConfigurationOptions.Parse($"127.0.0.1:{server.Port}"));
        await session.ConnectAsync();
        var records = await new RedisKeys(session, [], Limits).ReadAsync().ToListAsync();
        await redis.PipelineAsync(["SADD", "set", "b"], ["SET", "string", "v"], "XREADGROUP GROUP g c STREAMS s >".Split(' '));

        List<string> reported = [];
        var counts = new RedisCounts(session, new(0, []), (key, _) => reported.Add($"{key}"));
        await counts.CheckAsync(records.ToAsyncEnumerable()).CountAsync();

        Assert.Equal(["", "s", "set"], reported.Order(StringComparer.Ordinal));
    }

    private static async Task FillAsync(RespTestClient redis, int keys, int elements, int padding)
    {
        const int Step = 10_000;
        foreach (var (script, count) in new[] { (MixedKeys, keys), (LargeCollections, elements) })
        {
            for (var done = 0; done < count; done += Step)
                await redis.ExecuteAsync("EVAL", script, "0", $"{done + 1}", $"{Math.Min(done + Step, count)}", $"{padding}");
        }
    }

    private static IEnumerable<string> GetFindings(JsonNode[] lines) =>
        lines[..^1].Select(line => $"{line["finding"]} {line["key"]}");

    private async Task PlantAndFindDifferencesAsync(RespTestClient redis, string[] source)
    {
        await redis.PipelineAsync(["DEL", "k:5"], ["PERSIST", "k:6"], ["LSET", "list", "550", "other"], ["SET", "new", "v"]);
        var findings = GetFindings(await RunAsync(1, ["import", .. source, "--verify", "--skip-unsupported"]));
        Assert.Equal(
            ["extra k:5", "different k:6", "different list", "missing new"],
            findings.Where(finding => !finding.StartsWith("unsupported", StringComparison.Ordinal))
        );
    }

    private async Task<JsonNode[]> RunAsync(int exitCode, params string[] arguments)
    {
        var clock = Stopwatch.StartNew();
        var result = await Command.RunAsync(
            Command.Host([.. arguments, "--node", _address, "--json"]).WithEnvironment([new("XDG_DATA_HOME", _work.Path)]),
            "",
            TimeSpan.FromMinutes(10)
        );
        Assert.True(result.ExitCode == exitCode, $"{result}");
        var lines = result.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        output.WriteLine($"{string.Join(' ', arguments)} took {clock.Elapsed.TotalSeconds:F1} s: {lines[^1]}");
        return Array.ConvertAll(lines, line => JsonNode.Parse(line)!);
    }
}
