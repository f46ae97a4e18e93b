using System.Globalization;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Server.Ranges;
using Firecloud.Server.Resp.Wire;
using Firecloud.TestSupport.Clients;
using Xunit;

namespace Firecloud.Tests.Resp;

[Collection(nameof(RangeServers))]
public sealed class RespRangeTests(RangeServerFixture fixture)
{
    private static readonly string[] Numbered = [.. Enumerable.Range(10, 25).Select(i => $"p:{i}")];

    [Theory]
    [InlineData("app:*", "app:")]
    [InlineData("a?c", "a")]
    [InlineData("a[bc]d", "a")]
    [InlineData("*a", "")]
    [InlineData(@"a\*\[b*", "a*[b")]
    [InlineData(@"a\\*", @"a\")]
    [InlineData(@"a]\", @"a]\")]
    public void GetLiteralPrefix_returns_the_unescaped_text_before_the_first_wildcard(string pattern, string expected) =>
        Assert.Equal(expected, Encoding.UTF8.GetString(Glob.GetLiteralPrefix(Encoding.UTF8.GetBytes(pattern))));

    [Fact]
    public async Task KEYS_returns_the_matching_keys_in_order()
    {
        await using var client = await fixture.ResetAsync("b", "ac", "a*", "ab");
        Assert.Equal("""["a*", "ab", "ac", "b"]""", await RunAsync(client, "KEYS *"));
        Assert.Equal("""["a*"]""", await RunAsync(client, @"KEYS a\*"));
        Assert.Equal("""["a*", "ac"]""", await RunAsync(client, "KEYS a[^b]"));
        Assert.Equal("[]", await RunAsync(client, $"KEYS {new string('a', 5000)}*"));
    }

    [Theory]
    [InlineData("", """[nil, ["a", "b1", "b2", "c"]]""")]
    [InlineData("prefix b", """[nil, ["b1", "b2"]]""")]
    [InlineData("START b1 END c REV", """[nil, ["b2", "b1"]]""")]
    [InlineData("END b1", """[nil, ["a"]]""")]
    [InlineData("START b1 END b1", "[nil, []]")]
    [InlineData("START b COUNT", "[nil, :3]")]
    public async Task RANGE_returns_the_selected_keys(string options, string expected)
    {
        await using var client = await fixture.ResetAsync("c", "b2", "b1", "a");
        Assert.Equal(expected, await RunAsync(client, $"FIRECLOUD.RANGE {options}"));
    }

    [Fact]
    public async Task RANGE_returns_values_and_versions_of_strings_and_hashes()
    {
        await using var client = await fixture.ResetAsync("s");
        await RunAsync(client, "HSET h f 1");
        var version = (await RunAsync(client, "FIRECLOUD.GET s")).Split('"')[3];
        var response = await RunAsync(client, "FIRECLOUD.RANGE WITHVALUES");
        Assert.StartsWith("""[nil, [["h", ["f", "1"], """, response, StringComparison.Ordinal);
        Assert.EndsWith($"""["s", "v", "{version}"]]]""", response, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("")]
    [InlineData("REV")]
    public async Task RANGE_continues_from_a_cursor_on_any_node(string direction)
    {
        await using var client = await fixture.ResetAsync([.. Numbered, "o", "q"]);
        var (found, option) = (new List<string>(), "");
        for (var node = 0; node < 3; node++)
        {
            await using var other = await fixture.ConnectAsync(node: node);
            var (cursor, keys) = ParsePage(await RunAsync(other, $"FIRECLOUD.RANGE PREFIX p: LIMIT 10 {direction} {option}"));
            Assert.Equal(node == 2, cursor is null);
            found.AddRange(keys);
            option = $"CURSOR {cursor}";
        }
        Assert.Equal(direction == "" ? Numbered : Numbered.OrderDescending(StringComparer.Ordinal), found);
    }

    [Fact]
    public async Task RANGE_fails_when_the_result_exceeds_max_output()
    {
        await using var client = await fixture.ResetAsync();
        foreach (var key in new[] { "a", "b", "c" })
            await client.ExecuteAsync("SET", key, new string('x', 400_000));
        Assert.Matches("^-ERR .*max-output.*LIMIT", await RunAsync(client, "FIRECLOUD.RANGE WITHVALUES"));
        Assert.Equal("[nil, :3]", await RunAsync(client, "FIRECLOUD.RANGE COUNT"));
    }

    [Fact]
    public async Task Range_commands_reject_bad_input_and_change_nothing()
    {
        await using var client = await fixture.ResetAsync("a1", "a2", "b");
        var cursor = ParsePage(await RunAsync(client, "FIRECLOUD.RANGE PREFIX a LIMIT 1")).Cursor;
        (string Command, string Error)[] cases =
        [
            ("RANGE START b END a", "precedes its start"),
            ("RANGE PREFIX a END b", "both a prefix"),
            ("RANGE LIMIT 0", "at least 1"),
            ("RANGE LIMIT x", "at least 1"),
            ("RANGE CURSOR !", "cursor is corrupt"),
            ($"RANGE PREFIX b CURSOR {cursor}", "cursor is corrupt"),
            ($"RANGE PREFIX a REV CURSOR {cursor}", "cursor is corrupt"),
            ($"RANGE PREFIX {new string('a', 5000)}", "firecloud.limits.key"),
            ("RANGE COUNT WITHVALUES", "syntax error"),
            ("RANGE PREFIX a PREFIX b", "syntax error"),
            ("RANGE PREFIX", "syntax error"),
            ("DELPREFIX a LIMIT -1", "at least 1"),
            ($"DELPREFIX b LIMIT 1 CURSOR {cursor}", "cursor is corrupt"),
            ($"DELPREFIX a CURSOR {cursor}", "syntax error"),
            ("DELPREFIX a b", "syntax error"),
        ];
        foreach (var (command, error) in cases)
            Assert.Matches($"^-ERR .*{error}", await RunAsync(client, $"FIRECLOUD.{command}"));
        await using var writer = await fixture.ConnectAsync("writer");
        Assert.Matches("^-NOPERM .*requires admin", await writer.ExecuteAsync("FIRECLOUD.DELPREFIX", ""));
        var transaction = await client.PipelineAsync(["MULTI"], ["FIRECLOUD.DELPREFIX", "a"], ["FIRECLOUD.RANGE"], ["EXEC"]);
        Assert.All(transaction[1..3], response => Assert.Matches("not allowed inside a transaction", response));
        Assert.Equal("""["a1", "a2", "b"]""", await RunAsync(client, "KEYS *"));
        Assert.Equal(":3", await client.ExecuteAsync("FIRECLOUD.DELPREFIX", ""));
    }

    [Fact]
    public async Task Range_commands_run_in_order_with_pipelined_writes()
    {
        await using var client = await fixture.ResetAsync();
        var commands = "SET a1 v;FIRECLOUD.RANGE;SET a2 v;FIRECLOUD.DELPREFIX a;SET a3 v;KEYS a*".Split(';');
        Assert.Equal(
            ["+OK", """[nil, ["a1"]]""", "+OK", ":2", "+OK", """["a3"]"""],
            await client.PipelineAsync([.. commands.Select(c => c.Split(' '))])
        );
    }

    [Fact]
    public async Task DELPREFIX_deletes_in_bounded_steps_when_it_has_a_limit()
    {
        await using var client = await fixture.ResetAsync([.. Enumerable.Range(0, 600).Select(i => $"p:{i}"), "p", "q"]);
        var first = await RunAsync(client, "FIRECLOUD.DELPREFIX p: LIMIT 300");
        Assert.EndsWith(", :300]", first, StringComparison.Ordinal);
        Assert.Equal("[nil, :300]", await RunAsync(client, $"FIRECLOUD.DELPREFIX p: LIMIT 400 CURSOR {first.Split('"')[1]}"));
        Assert.Equal("""["p", "q"]""", await RunAsync(client, "KEYS *"));
    }

    [Fact]
    public async Task Deletion_changes_nothing_when_its_token_is_canceled()
    {
        await using var client = await fixture.ResetAsync("a");
        var ranges = new UserRanges(fixture.Cluster.Node(0), new Principal("", AccessLevel.Admin, []), new(canceled: true));
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => ranges.DeleteAsync(KeyInterval.All, UserRanges.NoLimit));
        Assert.Equal("""["a"]""", await RunAsync(client, "KEYS *"));
    }

    [Fact]
    public async Task Range_commands_access_only_the_prefixes_of_a_restricted_user()
    {
        await using var client = await fixture.ResetAsync("t", "u:a:1", "u:b:1", "u:c:1", "v");
        await using var app = await fixture.ConnectAsync("app");
        Assert.Equal("""[nil, ["u:a:1", "u:c:1"]]""", await RunAsync(app, "FIRECLOUD.RANGE"));
        Assert.Equal("""["0", ["u:a:1", "u:c:1"]]""", await RunAsync(app, "SCAN 0 COUNT 2"));
        Assert.Matches("^\"u:[ac]:1\"$", await RunAsync(app, "RANDOMKEY"));
        Assert.Matches("^-NOPERM ", await RunAsync(app, "FIRECLOUD.DELPREFIX u:b"));
        Assert.Equal(":2", await RunAsync(app, "FIRECLOUD.DELPREFIX u:"));
        Assert.Equal("nil", await RunAsync(app, "RANDOMKEY"));
        Assert.Equal("""["t", "u:b:1", "v"]""", await RunAsync(client, "KEYS *"));
    }

    [Fact]
    public async Task RANDOMKEY_returns_keys_beyond_the_first_page_of_a_restricted_user()
    {
        await using var client = await fixture.ResetAsync([.. Enumerable.Range(100, 500).Select(i => $"u:a:{i}")]);
        await using var app = await fixture.ConnectAsync("app");
        var keys = await app.PipelineAsync([.. Enumerable.Repeat<string[]>(["RANDOMKEY"], 60)]);
        Assert.All(keys, key => Assert.Matches("^\"u:a:", key));
        Assert.Contains(keys, key => string.CompareOrdinal(key, "\"u:a:356\"") >= 0);
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(3, false)]
    [InlineData(3, true)]
    public async Task SCAN_with_a_prefix_returns_each_key_once_and_in_order(int nodes, bool deletesKeys)
    {
        // Each case has its own keys, so that no node has cached a cursor position from another case.
        var prefix = $"{nodes}{deletesKeys}";
        string[] expected = [.. Numbered.Select(key => prefix + key)];
        await using var client = await fixture.ResetAsync([.. expected, "0", "z"]);
        var (cursor, found, calls) = ("0", new List<string>(), 0);
        do
        {
            await using var other = await fixture.ConnectAsync(node: calls++ % nodes);
            (cursor, var keys) = ParsePage(await RunAsync(other, $"SCAN {cursor} MATCH {prefix}* COUNT 5"));
            Assert.InRange(long.Parse(cursor!, CultureInfo.InvariantCulture), 0, (1L << 53) - 1);
            found.AddRange(keys);
            if (deletesKeys)
                await other.ExecuteAsync(["DEL", .. keys]);
        } while (cursor != "0");
        Assert.Equal(expected, found);
        Assert.Equal(5, calls);
    }

    [Fact]
    public async Task SCAN_without_a_prefix_reads_in_key_order_and_skips_no_key_when_it_restarts()
    {
        string[] keys = [.. Numbered.Select(key => $"unprefixed:{key}")];
        await using var client = await fixture.ResetAsync(keys);
        var (cursor, page) = ParsePage(await RunAsync(client, "SCAN 0 COUNT 5"));
        Assert.Equal(keys[..5], page);
        await client.ExecuteAsync("DEL", keys[5]);
        Assert.Equal(keys[6..], await ScanToEndAsync(client, cursor, ""));

        await using var other = await fixture.ConnectAsync(node: 1);
        Assert.Equal(keys.Except([keys[5]]), (await ScanToEndAsync(other, cursor, "")).Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task SCAN_skips_no_key_when_the_key_at_its_cursor_was_deleted()
    {
        await using var client = await fixture.ResetAsync([.. Numbered, "z"]);
        var cursor = ParsePage(await RunAsync(client, "SCAN 0 MATCH p:* COUNT 5")).Cursor;
        await client.ExecuteAsync("DEL", Numbered[5]);
        Assert.Equal(Numbered[6..], await ScanToEndAsync(client, cursor, "MATCH p:*"));

        await using var other = await fixture.ConnectAsync(node: 1);
        var repeated = await ScanToEndAsync(other, cursor, "MATCH p:*");
        Assert.Equal(Numbered.Except([Numbered[5]]), repeated.Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(3, false)]
    [InlineData(3, true)]
    public async Task SCAN_honors_COUNT_and_returns_each_key_once_when_hash_buckets_are_large(int nodes, bool deletesKeys)
    {
        var expected = CreateKeysOfTwoBuckets($"{nodes}{deletesKeys}");
        await using var client = await fixture.ResetAsync(expected);
        var cursor = GetHashOrderCursor(expected[0]);
        var found = new List<string>();
        for (var calls = 0; calls == 0 || cursor != "0"; calls++)
        {
            await using var other = await fixture.ConnectAsync(node: calls % nodes);
            (cursor, var keys) = ParsePage(await RunAsync(other, $"SCAN {cursor} COUNT 10"));
            Assert.InRange(long.Parse(cursor!, CultureInfo.InvariantCulture), 0, (1L << 53) - 1);
            Assert.InRange(keys.Length, 0, 18);
            found.AddRange(keys);
            if (deletesKeys && keys.Length > 0)
                await other.ExecuteAsync(["DEL", .. keys]);
        }
        Assert.Equal(expected.Order(StringComparer.Ordinal), found.Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task SCAN_repeats_only_one_hash_bucket_when_the_key_at_its_cursor_was_deleted()
    {
        var keys = CreateKeysOfTwoBuckets("deleted");
        var second = keys.Where(key => new Key(key).Leaf == 1).Order(StringComparer.Ordinal).ToArray();
        await using var client = await fixture.ResetAsync(keys);
        var cursor = GetHashOrderCursor(keys[0]);
        for (string[] page = []; !page.Contains(second[0]); )
            (cursor, page) = ParsePage(await RunAsync(client, $"SCAN {cursor} COUNT 10"));
        await client.ExecuteAsync("DEL", second[10]);
        Assert.Equal(second[11..], await ScanToEndAsync(client, cursor, ""));

        await using var other = await fixture.ConnectAsync(node: 1);
        Assert.Equal(second.Except([second[10]]), await ScanToEndAsync(other, cursor, ""));
    }

    [Fact]
    public async Task RANDOMKEY_returns_various_keys_of_a_large_hash_bucket()
    {
        await using var client = await fixture.ResetAsync(CreateKeysOfTwoBuckets("random"));
        var keys = await client.PipelineAsync([.. Enumerable.Repeat<string[]>(["RANDOMKEY"], 30)]);
        Assert.InRange(keys.Distinct().Count(), 5, 30);
    }

    [Fact]
    public async Task SCAN_ignores_a_cached_cursor_key_outside_the_rights_of_the_user_or_the_prefix()
    {
        await using var client = await fixture.ResetAsync("u:a:1", "u:b:1", "u:b:2");
        var cursor = ParsePage(await RunAsync(client, "SCAN 0 MATCH u:b* COUNT 1")).Cursor;
        await using var app = await fixture.ConnectAsync("app");
        Assert.Equal(["u:a:1"], await ScanToEndAsync(app, cursor, "MATCH u:*"));
        Assert.Equal(["u:a:1"], await ScanToEndAsync(client, cursor, "MATCH u:a*"));
    }

    [Fact]
    public async Task SCAN_returns_only_the_keys_of_a_restricted_user_when_its_cursor_is_in_hash_order()
    {
        await using var client = await fixture.ResetAsync("t", "u:a:1", "u:b:1", "u:c:1");
        await using var app = await fixture.ConnectAsync("app");
        Assert.Equal(["u:a:1", "u:c:1"], (await ScanToEndAsync(app, "1", "")).Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("MATCH k* TYPE hash", "kh")]
    [InlineData("MATCH k* TYPE STRING", "ks")]
    [InlineData("MATCH k* TYPE list", "")]
    [InlineData("MATCH k*s", "ks")]
    [InlineData("TYPE hash", "kh")]
    [InlineData("TYPE string", "ks")]
    public async Task SCAN_filters_by_type_and_pattern(string options, string expected)
    {
        await using var client = await fixture.ResetAsync("ks");
        await RunAsync(client, "HSET kh f 1");
        Assert.Equal(expected, string.Join(' ', await ScanToEndAsync(client, "0", options)));
    }

    // Returns the cursor of a scan that has restarted in hash order and has reached the shard of a key.
    private string GetHashOrderCursor(string key) =>
        $"{LeafOrder.CountLeaves(new Key(key).Shard(fixture.Cluster.Node(0).Configuration.Shards))}";

    private static string[] CreateKeysOfTwoBuckets(string tag) =>
        [.. Enumerable.Range(0, int.MaxValue).Select(i => $"{{{tag}}}{i}").Where(key => new Key(key).Leaf < 2).Take(120)];

    private static async Task<List<string>> ScanToEndAsync(RespTestClient client, string? cursor, string options)
    {
        var found = new List<string>();
        do
        {
            (cursor, var keys) = ParsePage(await RunAsync(client, $"SCAN {cursor} COUNT 10000 {options}"));
            found.AddRange(keys);
        } while (cursor != "0");
        return found;
    }

    private static Task<string> RunAsync(RespTestClient client, string command) =>
        client.ExecuteAsync(command.Split(' ', StringSplitOptions.RemoveEmptyEntries));

    private static (string? Cursor, string[] Keys) ParsePage(string response)
    {
        Assert.StartsWith("[", response, StringComparison.Ordinal);
        var items = response.Split(['[', ']', ',', ' ', '"'], StringSplitOptions.RemoveEmptyEntries);
        return (items[0] == "nil" ? null : items[0], items[1..]);
    }
}
