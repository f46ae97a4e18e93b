using System.Net;
using System.Text;
using System.Text.Json.Nodes;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Server.Ranges;
using Firecloud.Server.Web;
using Firecloud.Tests.Resp;
using Microsoft.AspNetCore.Http;
using Xunit;

namespace Firecloud.Tests.Web;

[Collection(nameof(RangeServers))]
public sealed class WebRangeTests(RangeServerFixture fixture)
{
    [Theory]
    [InlineData("", "a b1 b2 c")]
    [InlineData("prefix=b&reverse", "b2 b1")]
    [InlineData("start=b2&reverse=false", "b2 c")]
    [InlineData("start=b1&end=c&reverse=true", "b2 b1")]
    public async Task Listing_returns_the_selected_keys_page_by_page(string query, string expected)
    {
        await using var client = await fixture.ResetAsync("c", "b2", "b1", "a");
        Assert.Equal(expected, await ListAsync($"limit=1&{query}"));
        var count = await SendAsync("GET", $"count&{query}");
        Assert.Equal($$"""{"count":{{expected.Split(' ').Length}},"next":null}""", count.ToJsonString());
    }

    [Fact]
    public async Task Key_listing_returns_values_and_ends_a_result_page_early_when_the_values_are_large()
    {
        await using var client = await fixture.ResetAsync("a");
        var large = new string('x', 300_000);
        await client.PipelineAsync(["HSET", "b", "f", "1"], ["SET", "c", large], ["SET", "d", large], ["SET", "e", large]);
        var page = await SendAsync("GET", "values");
        Assert.Equal(("v", "1"), ((string?)page["values"]![0]!["text"], (string?)page["values"]![1]!["fields"]!["f"]));
        Assert.NotNull(page["next"]);
        Assert.Equal("a b c d e", await ListAsync("values"));
    }

    [Fact]
    public async Task Range_endpoints_reject_bad_input_and_change_nothing()
    {
        await using var client = await fixture.ResetAsync("a1", "a2", "b");
        var cursor = (string?)(await SendAsync("GET", "prefix=a&limit=1"))["next"];
        (string Method, string Query, string Error)[] cases =
        [
            ("GET", "start=b&end=a", "precedes its start"),
            ("GET", "prefix=a&start=a", "both a prefix"),
            ("GET", "limit=0", "from 1 to 1000"),
            ("GET", "limit=1001", "from 1 to 1000"),
            ("GET", "count=100", "true or false"),
            ("GET", "count&values", "no values"),
            ("GET", "after=1", "unknown"),
            ("GET", "cursor=%FF", "cursor is corrupt"),
            ("GET", $"prefix=b&cursor={cursor}", "cursor is corrupt"),
            ("GET", $"prefix={new string('a', 2000)}", "firecloud.limits.key"),
            ("DELETE", "", "prefix is missing"),
            ("DELETE", "prefix=a&prefix=b", "repeated"),
            ("DELETE", "prefix=a&end=a2", "unknown"),
            ("DELETE", "prefix=a&limit=0", "at least 1"),
            ("DELETE", $"prefix=b&cursor={cursor}", "cursor is corrupt"),
        ];
        foreach (var (method, query, error) in cases)
            Assert.Matches(error, (string?)(await SendAsync(method, query, HttpStatusCode.BadRequest))["error"]);
        await SendAsync("DELETE", "prefix=", HttpStatusCode.Forbidden, "writer");
        await SendAsync("DELETE", "prefix=a", HttpStatusCode.Forbidden, "app");
        Assert.Equal("a1 a2 b", await ListAsync(""));
        Assert.Equal(3, (int)(await SendAsync("DELETE", "prefix="))["deleted"]!);
    }

    [Fact]
    public async Task Range_deletion_proceeds_in_steps_and_stays_within_the_key_prefixes_of_the_user()
    {
        await using var client = await fixture.ResetAsync("u:a:1", "u:a:2", "u:b:1", "u:c:1");
        Assert.Equal("u:a:1 u:a:2 u:c:1", await ListAsync("", "app"));
        var first = await SendAsync("DELETE", "prefix=u&limit=1", user: "app");
        Assert.Equal(1, (int)first["deleted"]!);
        var rest = await SendAsync("DELETE", $"prefix=u&cursor={first["next"]}", user: "app");
        Assert.Equal("""{"deleted":2,"next":null}""", rest.ToJsonString());
        Assert.Equal("u:b:1", await ListAsync(""));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Limit_bounds_the_work_of_RESP_and_HTTP_requests_when_the_range_holds_many_tombstones()
    {
        // On a slow machine, the shared cluster would purge the tombstones during the test.
        var servers = new RangeServerFixture { Settings = "firecloud.advanced.coordinator.tombstone-purge-delay = 10 m" };
        await servers.InitializeAsync();
        await using (servers.Cluster)
            await new WebRangeTests(servers).AssertTombstonesCountTowardLimitAsync();
    }

    private async Task AssertTombstonesCountTowardLimitAsync()
    {
        await using var client = await fixture.ResetAsync("zz:live");
        foreach (var keys in Enumerable.Range(0, 9000).Chunk(1000))
            await client.PipelineAsync([.. keys.Select(i => new[] { "SET", $"zz:{i}", "v" })]);
        await client.ExecuteAsync("FIRECLOUD.DELPREFIX", "zz:");
        await client.ExecuteAsync("SET", "zz:live", "v");

        Assert.Matches("^.\".+\", \\[]]$", await client.ExecuteAsync("FIRECLOUD.RANGE", "PREFIX", "zz:", "LIMIT", "1"));
        Assert.Matches("^.\".+\", :0]$", await client.ExecuteAsync("FIRECLOUD.DELPREFIX", "zz:", "LIMIT", "1"));
        Assert.Equal("""["0", ["zz:live"]]""", await client.ExecuteAsync("SCAN", "0", "MATCH", "zz:*", "COUNT", "1"));
        Assert.Empty((await SendAsync("GET", "prefix=zz:&limit=1"))["keys"]!.AsArray());
        Assert.Equal("zz:live", await ListAsync("prefix=zz:&limit=1"));
        Assert.Equal(0, (int)(await SendAsync("GET", "prefix=zz:&count&limit=1"))["count"]!);
        var first = await SendAsync("DELETE", "prefix=zz:&limit=1");
        Assert.Equal(0, (int)first["deleted"]!);
        Assert.Equal(1, (int)(await SendAsync("DELETE", $"prefix=zz:&limit=1&cursor={first["next"]}"))["deleted"]!);
    }

    [Theory]
    [InlineData("PUT", "keys/k?expireMs=1", "'expireMs' is unknown.*: expiresMs")]
    [InlineData("PUT", "keys/k?expiresMs=", "Invalid expiresMs")]
    [InlineData("GET", "keys/a?x", "'x' is unknown.*limit, cursor")]
    [InlineData("DELETE", "keys/a?expiresMs=1", "'expiresMs' is unknown")]
    [InlineData("GET", "status?x", "'x' is unknown")]
    [InlineData("GET", "events?x", "'x' is unknown")]
    [InlineData("GET", "watch?x", "'x' is unknown.*prefix, changes, after")]
    [InlineData("GET", "watch?prefix=%FF", "not valid UTF-8")]
    [InlineData("GET", "watch?changes=no", "'no'.*true or false")]
    [InlineData("POST", "members?dryRun", "'dryRun' is unknown", """{"action":"abort"}""")]
    [InlineData("POST", "members", "'dryrun' is unknown.*dryRun", """{"action":"abort","dryrun":true}""")]
    [InlineData("POST", "members", "Invalid request body", """{"action":"abort","dryRun":true,"dryRun":false}""")]
    public async Task Non_range_endpoints_reject_bad_input(string method, string target, string error, string body = "")
    {
        await using var client = await fixture.ResetAsync("a");
        using var browser = fixture.CreateBrowser();
        using var request = new HttpRequestMessage(new HttpMethod(method), $"/api/v1/{target}");
        request.Content = new StringContent(body);
        using var response = await browser.SendAsync(request, HttpCompletionOption.ResponseHeadersRead);
        Assert.Equal(HttpStatusCode.BadRequest, response.StatusCode);
        Assert.Matches(error, (string?)JsonNode.Parse(await response.Content.ReadAsStringAsync())!["error"]);
        Assert.Equal("a", await ListAsync(""));
    }

    [Theory]
    [InlineData(".")]
    [InlineData("a/..")]
    public async Task Key_with_dot_segments_is_treated_as_a_single_key_despite_URL_path_normalization(string key)
    {
        await using var client = await fixture.ResetAsync(key, "b");
        using var browser = fixture.CreateBrowser();
        var asIs = new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true };
        var uri = new Uri($"{browser.BaseAddress}api/v1/keys/{key}", asIs);
        using var refused = await browser.DeleteAsync(new Uri($"{uri.OriginalString}?prefix=b", asIs));
        Assert.Equal(HttpStatusCode.BadRequest, refused.StatusCode);
        Assert.Equal(key, (string?)JsonNode.Parse(await browser.GetStringAsync(uri))!["key"]);
        using var response = await browser.DeleteAsync(uri);
        Assert.Equal("b", await ListAsync(""));
    }

    [Fact]
    public async Task Range_deletion_decodes_a_prefix_that_is_not_valid_UTF8()
    {
        await using var client = await fixture.ResetAsync("%FF");
        await client.ExecuteAsync([
            [.. "SET"u8],
            [0xFF, 1],
            [1],
        ]);
        Assert.Equal(1, (int)(await SendAsync("DELETE", "prefix=%FF"))["deleted"]!);
        Assert.Equal("%FF", await ListAsync(""));
    }

    [Theory]
    [InlineData(0, false, 503, "refused")]
    [InlineData(7, false, 504, "partial")]
    [InlineData(0, true, 504, "unknown")]
    public async Task Range_deletion_reports_progress_when_a_step_fails(int deleted, bool isUnknown, int status, string outcome)
    {
        using var body = new MemoryStream();
        var context = new DefaultHttpContext { Response = { Body = body } };
        var failure = isUnknown ? new OperationResult(ResultKind.Unknown) : OperationResult.Refused(RefusalCode.Busy, "Busy.");
        await RangeEndpoints.WriteDeletionAsync(context, new RangeQuery(), new RangeDeletion(deleted, KeyInterval.All, failure));
        var json = JsonNode.Parse(body.ToArray())!;
        Assert.Equal((status, outcome, deleted), (context.Response.StatusCode, (string?)json["outcome"], (int)json["deleted"]!));
        Assert.NotNull(json["next"]);
    }

    [Theory]
    [InlineData("app:", "", "app:")]
    [InlineData("app:", "app:x", "app:x")]
    [InlineData("u:a: u:c: x", "u", "u:")]
    [InlineData("u:a: x", "", "")]
    [InlineData("a\U0001F600 a\U0001F601", "", "a")]
    public void NarrowPrefix_returns_the_common_prefix_of_the_readable_keys(string allowed, string requested, string expected)
    {
        var user = new Principal("", AccessLevel.Read, [.. allowed.Split(' ').Select(Encoding.UTF8.GetBytes)]);
        Assert.Equal(expected, WatchEndpoint.NarrowPrefix(user, requested));
    }

    [Fact]
    public async Task Watch_restricted_to_key_prefixes_lists_and_reports_only_matching_keys()
    {
        await using var client = await fixture.ResetAsync("a1", "b1", "c1");
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        var (options, keys) = (
            new WatchOptions
            {
                Scope = new RangeScope([
                    [.. "c"u8],
                    [.. "a"u8],
                ]),
            },
            new List<string>()
        );
        await foreach (var next in FirecloudClient.For(fixture.Cluster.System(0)).WatchAsync("", options, timeout.Token))
        {
            if (next.Kind == WatchEventKind.Set)
                keys.Add(Encoding.UTF8.GetString(next.Key.Bytes));
            foreach (var key in next.Kind == WatchEventKind.CaughtUp ? new[] { "b2", "c2" } : [])
                await client.ExecuteAsync("SET", key, "v");
            if (keys.Contains("c2"))
                break;
        }
        Assert.Equal(["a1", "c1", "c2"], keys.Distinct());
    }

    private async Task<string> ListAsync(string query, string user = "boss")
    {
        var (keys, cursor) = (new List<string?>(), default(string));
        do
        {
            var page = await SendAsync("GET", cursor is null ? query : $"{query}&cursor={cursor}", user: user);
            keys.AddRange(page["keys"]!.AsArray().Select(key => (string?)key));
            cursor = (string?)page["next"];
        } while (cursor is not null);
        return string.Join(' ', keys);
    }

    private async Task<JsonNode> SendAsync(
        string method,
        string query,
        HttpStatusCode expected = HttpStatusCode.OK,
        string user = "boss"
    )
    {
        using var browser = fixture.CreateBrowser(user);
        using var request = new HttpRequestMessage(new HttpMethod(method), $"/api/v1/keys?{query}");
        using var response = await browser.SendAsync(request);
        var body = await response.Content.ReadAsStringAsync();
        Assert.True(expected == response.StatusCode, $"{method} {query}: {response.StatusCode} {body}");
        return JsonNode.Parse(body)!;
    }
}
