using System.Diagnostics;
using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Host.Migration;
using Firecloud.IntegrationTests.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Tests that an import or an export destroys no data without the operator's consent.</summary>
[Trait("Category", "Extended")]
public sealed class ImportSafetyTests : IAsyncLifetime, IDisposable
{
    private readonly WorkDirectory _work = new();
    private InProcessCluster _cluster = null!;
    private RespTestClient _firecloud = null!;

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartWithRespAsync("", "", [1]);
        _firecloud = await _cluster.ConnectAsync();
    }

    public async Task DisposeAsync()
    {
        await _firecloud.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    public void Dispose() => _work.Dispose();

    [ConditionalFact(Needs.Redis)]
    public async Task Cut_over_and_return_delete_only_the_keys_that_came_from_the_source()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        var url = $"redis://127.0.0.1:{server.Port}";
        await SendAsync(redis, "MSET blog:1 a blog:2 a blog:3 a");
        await SendAsync(_firecloud, "MSET shop:1 a blog:other a");
        await RunAsync(0, "import", url);

        await SendAsync(redis, "DEL blog:1");
        Assert.Matches("deleted 1\\s+Kept 2 extra keys", await RunAsync(0, "import", url, "--overwrite", "--delete-extra"));
        Assert.Equal(["blog:2", "blog:3", "blog:other", "shop:1"], await GetKeysAsync(_firecloud));
        await RunAsync(1, "import", url, "--verify");
        await RunAsync(0, "import", url, "--verify", "--ignore-foreign");

        await SendAsync(_firecloud, "DEL blog:2");
        await SendAsync(redis, "SET wiki:1 a");
        await RunAsync(0, "export", url, "--overwrite", "--delete-extra");
        Assert.Equal(["blog:3", "blog:other", "shop:1", "wiki:1"], await GetKeysAsync(redis));

        // The export has not made these keys part of the source.
        await SendAsync(redis, "DEL shop:1 blog:other wiki:1");
        await RunAsync(0, "import", url, "--delete-extra");
        Assert.Equal(["blog:3", "blog:other", "shop:1"], await GetKeysAsync(_firecloud));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Cut_over_does_not_replace_a_key_of_another_application_with_the_same_name()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        var url = $"redis://127.0.0.1:{server.Port}";
        await SendAsync(redis, "SET shop:1 a");
        await SendAsync(_firecloud, "RPUSH queue:default blog1 blog2");
        await RunAsync(0, "import", url);
        await SendAsync(redis, "RPUSH queue:default shop");
        string[] import = ["import", url, "--overwrite", "--delete-extra"];

        Assert.Matches("(?s)different\tqueue:default.*--delete-foreign", await RunAsync(3, import));
        Assert.Equal(":2", await _firecloud.ExecuteAsync("LLEN", "queue:default"));

        await RunAsync(0, [.. import, "--delete-foreign", "queue:"]);
        Assert.Equal(":1", await _firecloud.ExecuteAsync("LLEN", "queue:default"));
    }

    [ConditionalTheory(Needs.Redis), InlineData("DEL schema"), InlineData("SET schema 2")]
    public async Task Cut_over_changes_a_key_that_it_has_only_found_equal_only_if_the_operator_names_it(string change)
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        var url = $"redis://127.0.0.1:{server.Port}";
        await SendAsync(redis, "MSET blog:1 a schema 1");
        await SendAsync(_firecloud, "SET schema 1");
        await RunAsync(0, "import", url);
        await RunAsync(0, "import", url);
        await SendAsync(redis, change);
        string[] import = ["import", url, "--overwrite", "--delete-extra"];

        Assert.Matches("(?s)\tschema\t.*--delete-foreign", await RunAsync(3, import));
        Assert.Equal("\"1\"", await _firecloud.ExecuteAsync("GET", "schema"));

        await RunAsync(0, [.. import, "--delete-foreign", "schema"]);
        Assert.Equal(await redis.ExecuteAsync("GET", "schema"), await _firecloud.ExecuteAsync("GET", "schema"));
    }

    [ConditionalTheory(Needs.Redis), InlineData("blog:2"), InlineData("blog:3")]
    public async Task Cut_over_after_a_restart_of_Redis_asks_about_a_key_that_was_deleted_before(string remaining)
    {
        await using var server = await RealRedis.StartAsync();
        var url = $"redis://127.0.0.1:{server.Port}";
        await using (var before = await RespTestClient.ConnectAsync(server.Port))
            await SendAsync(before, "MSET blog:1 a blog:2 a");
        await RunAsync(0, "import", url);
        await server.RestartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await SendAsync(redis, $"SET {remaining} a");
        await RunAsync(0, "import", url);
        string[] import = ["import", url, "--overwrite", "--delete-extra"];

        Assert.Matches("(?s)extra\tblog:1.*restart of Redis", await RunAsync(3, import));
        Assert.Matches("(?s)extra\tblog:1.*restart of Redis", await RunAsync(3, "import", url, "--follow", "--overwrite"));

        await RunAsync(0, [.. import, "--delete-foreign", "blog:"]);
        Assert.Equal([remaining], await GetKeysAsync(_firecloud));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Cut_over_after_a_move_of_Redis_asks_about_the_copies_from_its_old_address()
    {
        await using var oldServer = await RealRedis.StartAsync();
        await using var newServer = await RealRedis.StartAsync();
        await using var before = await RespTestClient.ConnectAsync(oldServer.Port);
        await using var after = await RespTestClient.ConnectAsync(newServer.Port);
        var url = $"redis://127.0.0.1:{newServer.Port}";
        await SendAsync(before, "SET blog:1 a");
        await SendAsync(after, "SET blog:2 a");
        await RunAsync(0, "import", $"redis://127.0.0.1:{oldServer.Port}");
        await RunAsync(0, "import", url);
        string[] import = ["import", url, "--overwrite", "--delete-extra"];

        Assert.Matches("(?s)extra\tblog:1.*--delete-foreign", await RunAsync(3, import));

        await RunAsync(0, [.. import, "--delete-foreign", "blog:"]);
        Assert.Equal(["blog:2"], await GetKeysAsync(_firecloud));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Export_does_not_delete_the_keys_that_the_cluster_has_lost_with_its_stores()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        var url = $"redis://127.0.0.1:{server.Port}";
        await SendAsync(redis, "MSET blog:1 a blog:2 a");
        await RunAsync(0, "import", url);
        var id = await RunAsync(0, "cell", "id");
        await _cluster.CrashAsync(0);
        _cluster.StartNode(0, $"firecloud.cluster-id = \"{id.Trim()}\"");
        await _cluster.UntilAsync(0, status => status.SuspensionReason is not null);
        await RunAsync(0, "cell", "accept-loss", "0", "--only-cell");
        await _cluster.UntilAsync(0, status => status is { Serving: true, SuspensionReason: null });
        await RunAsync(0, "put", "blog:1", "a");
        Assert.Equal(id, await RunAsync(0, "cell", "id"));

        Assert.Contains(
            "extra\tblog:2",
            await RunAsync(3, "export", url, "--overwrite", "--delete-extra"),
            StringComparison.Ordinal
        );

        Assert.Equal(["blog:1", "blog:2"], await GetKeysAsync(redis));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Export_keeps_the_keys_that_a_Redis_client_creates_after_the_comparison()
    {
        await using var server = await RealRedis.StartAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await SendAsync(_firecloud, "SET plain old", "SET expiring old EX 3600", "RPUSH list old", "XADD stream 1 a b");
        await SendAsync(_firecloud, "SADD free a", "EXPIRE free 3600");
        await using var client = FirecloudClient.For(_cluster.System(0));
        var view = await ClusterView.FetchAsync(client, default);
        using var session = new RedisSession(StackExchange.Redis.ConfigurationOptions.Parse($"127.0.0.1:{server.Port}"));
        await session.ConnectAsync();
        var target = new RedisKeys(session, [], view.Limits) { IsTarget = true, KeepsExistingKeys = true };
        using var transfer = new Transfer(new ClusterKeys(client, view, default), target, default);
        await transfer.CompareAsync(view.Limits, TimeProvider.System, null);
        string[] created = ["expiring", "list", "plain", "stream"];
        await SendAsync(redis, [.. created.Select(key => $"SET {key} new")]);

        await transfer.WriteAsync("export", deletesExtraKeys: false, null);

        Assert.Equal(created, target.KeptKeys.Select(Encoding.UTF8.GetString).Order(StringComparer.Ordinal));
        foreach (var key in created)
            Assert.Equal(["\"new\"", ":-1"], await redis.PipelineAsync(["GET", key], ["TTL", key]));
        Assert.Equal(["expiring", "free", "list", "plain", "stream"], await GetKeysAsync(redis));
        Assert.Equal(await _firecloud.ExecuteAsync("PEXPIRETIME", "free"), await redis.ExecuteAsync("PEXPIRETIME", "free"));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Import_from_another_server_deletes_only_the_prefix_that_the_operator_names()
    {
        await using var first = await RealRedis.StartAsync();
        await using var second = await RealRedis.StartAsync();
        await using var shop = await RespTestClient.ConnectAsync(first.Port);
        await using var blog = await RespTestClient.ConnectAsync(second.Port);
        await SendAsync(shop, "SET shop:1 a");
        await SendAsync(blog, "SET blog:1 a");
        await SendAsync(_firecloud, "SET blog:stale a");
        await RunAsync(0, "import", $"redis://127.0.0.1:{first.Port}");
        string[] import = ["import", $"redis://127.0.0.1:{second.Port}", "--delete-extra"];

        Assert.Matches("(?s)extra\tshop:1.*--delete-foreign", await RunAsync(3, import));
        await RunAsync(2, [.. import, "--delete-foreign", ""]);
        await RunAsync(0, [.. import, "--delete-foreign", "blog:"]);
        Assert.Equal(["blog:1", "shop:1"], await GetKeysAsync(_firecloud));
        await RunAsync(0, [.. import, "--delete-all-foreign"]);
        Assert.Equal(["blog:1"], await GetKeysAsync(_firecloud));
    }

    [Fact]
    public async Task Import_of_lines_replaces_and_deletes_keys_only_with_the_options_for_that()
    {
        var file = Path.Combine(_work.Path, "keys.jsonl");
        await SendAsync(_firecloud, "MSET balance 100 gone 1");
        await RunAsync(0, "export", file);
        await SendAsync(_firecloud, "MSET balance 250 new 1", "DEL gone");
        string[] import = ["import", file, "--ignore-versions"];

        Assert.Matches("(?s)different\tbalance.*--overwrite", await RunAsync(3, import));
        await RunAsync(3, [.. import, "--overwrite", "--delete-extra"]);
        Assert.Equal("""["250", "1"]""", await _firecloud.ExecuteAsync("MGET", "balance", "new"));
        await RunAsync(0, [.. import, "--overwrite"]);
        Assert.Equal("""["100", "1", "1"]""", await _firecloud.ExecuteAsync("MGET", "balance", "gone", "new"));
    }

    [Fact]
    public async Task Import_refuses_an_interrupted_export_on_standard_input()
    {
        await SendAsync(_firecloud, "MSET a 1 b 1");
        var lines = (await RunAsync(0, "export", "-")).Split('\n');
        await SendAsync(_firecloud, "DEL a");
        var import = CreateCommand("import", "-", "--ignore-versions", "--overwrite");

        foreach (var input in new[] { $"{lines[0]}\n{lines[1]}\n", "" })
            Assert.Equal(2, (await Command.RunAsync(import, input)).ExitCode);
        Assert.Equal(["b"], await GetKeysAsync(_firecloud));
    }

    [Fact]
    public async Task Import_refuses_the_output_of_an_export_that_could_not_connect()
    {
        var export = await Command.RunAsync(Command.Host("export", "-", "--node", "127.0.0.1:1"));
        var file = Path.Combine(_work.Path, "failed.jsonl");
        await File.WriteAllTextAsync(file, export.Output);

        Assert.Equal(3, export.ExitCode);
        Assert.Contains("interrupted", await RunAsync(2, "import", file), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Import_names_the_file_and_the_line_of_text_in_a_legacy_encoding()
    {
        var file = Path.Combine(_work.Path, "latin.jsonl");
        await File.WriteAllTextAsync(
            file,
            "{\"key\":\"a\",\"value\":\"1\"}\r\n{\"key\":\"b\",\"value\":\"é\"}\r\n",
            Encoding.Latin1
        );

        Assert.Matches("latin.jsonl: Line 2: .*UTF-8", await RunAsync(2, "import", file));
        Assert.Empty(await GetKeysAsync(_firecloud));
    }

    [ConditionalFact(Needs.Redis)]
    public async Task Import_works_without_MEMORY_USAGE_and_reports_the_functions_that_it_does_not_copy()
    {
        const string Fill = """
            for i = 1, 3000 do
              redis.call('RPUSH', 'list', string.rep('v', i % 500) .. i)
              redis.call('HSET', 'hash', i, string.rep('v', 100))
            end
            """;
        await using var server = await RealRedis.StartAsync("--rename-command", "MEMORY", "");
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        await redis.ExecuteAsync("EVAL", Fill, "0");
        await redis.ExecuteAsync("FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('f', function() end)");
        await SendAsync(redis, "SET string 1", "SADD set a", "XADD stream 1 a b");

        Assert.Matches(@"function libraries \(1\)", await RunAsync(0, "import", $"redis://127.0.0.1:{server.Port}"));
        foreach (var query in new[] { "LRANGE list 0 -1", "HLEN hash", "GET string", "SMEMBERS set", "XLEN stream" })
            Assert.Equal(await redis.ExecuteAsync(query.Split(' ')), await _firecloud.ExecuteAsync(query.Split(' ')));
    }

    [ConditionalFact(Needs.RecentRedis), Trait("Category", "Soak")]
    public async Task Import_keeps_released_stream_entries_claimable_and_leaves_idle_times_alone()
    {
        await using var server = await RealRedis.StartRecentAsync();
        await using var redis = await RespTestClient.ConnectAsync(server.Port);
        var url = $"redis://127.0.0.1:{server.Port}";
        await SendAsync(redis, "XADD s 1 a b", "XADD s 2 a b", "XADD s 3 a b", "XGROUP CREATE s g 0");
        await SendAsync(redis, "XREADGROUP GROUP g w STREAMS s >", "XNACK s g SILENT IDS 1 1-0", "XNACK s g FATAL IDS 1 2-0");
        await SendAsync(redis, "XADD once IDMP producer message * a b", "SET unused 1");
        await redis.ExecuteAsync(
            "EVAL",
            "redis.call('RESTORE', 'unused', 0, redis.call('DUMP', 'unused'), 'REPLACE', 'IDLETIME', 5000)",
            "0"
        );

        Assert.Matches("unsupported\tonce\t.*IDMP", await RunAsync(0, "import", url, "--skip-unsupported"));
        await RunAsync(0, "import", url, "--skip-unsupported", "--verify");

        Assert.Matches(@"^:(499\d|5\d{3})$", await redis.ExecuteAsync("OBJECT", "IDLETIME", "unused"));
        var claim = "XAUTOCLAIM s g next 3600000 0".Split(' ');
        Assert.Equal(await redis.ExecuteAsync(claim), await _firecloud.ExecuteAsync(claim));
        Assert.Matches(
            $"\"1-0\", \"next\", :\\d+, :1].*:{long.MaxValue}]",
            await _firecloud.ExecuteAsync("XPENDING s g - + 2".Split(' '))
        );
    }

    private static async Task SendAsync(RespTestClient client, params string[] commands)
    {
        foreach (var command in commands)
            Assert.DoesNotMatch("^-", await client.ExecuteAsync(command.Split(' ')));
    }

    private static async Task<string[]> GetKeysAsync(RespTestClient client) =>
        [
            .. (await client.ExecuteAsync("KEYS", "*"))
                .Split(['[', ']', '"', ',', ' '], StringSplitOptions.RemoveEmptyEntries)
                .Order(StringComparer.Ordinal),
        ];

    private ProcessStartInfo CreateCommand(params string[] arguments) =>
        Command.Host([.. arguments, "--node", _cluster.GetEndpoint(0)]).WithEnvironment([new("XDG_DATA_HOME", _work.Path)]);

    private async Task<string> RunAsync(int exitCode, params string[] arguments)
    {
        var result = await Command.RunAsync(CreateCommand(arguments));
        Assert.True(result.ExitCode == exitCode, $"{result}");
        return result.Output + result.Errors;
    }
}
