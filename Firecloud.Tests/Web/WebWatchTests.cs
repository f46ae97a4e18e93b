using System.Net;
using System.Net.Http.Headers;
using System.Net.Sockets;
using System.Text;
using System.Text.Json.Nodes;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Server.Web;
using Firecloud.Tests.Resp;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Network;
using Xunit;

namespace Firecloud.Tests.Web;

public sealed class WebWatchTests : IAsyncLifetime, IDisposable
{
    private const string Heartbeat = ": keep-alive";

    private readonly HttpClient _browser = new();
    private readonly List<HttpResponseMessage> _openResponses = [];
    private InProcessCluster _cluster = null!;
    private WebServer _server = null!;

    public async Task InitializeAsync()
    {
        var hash = PasswordHash.Create("sesame"u8.ToArray(), 1000);
        _cluster = await InProcessCluster.StartAsync(
            [1],
            $"firecloud.http.listen = \"127.0.0.1:0\"\nfirecloud.security.users = [\"ann {hash} admin\", \"bob {hash} read app:\"]"
                + "\nfirecloud.advanced.http.peer-timeout = 2 s"
        );
        _server = await _cluster.StartWebServerAsync(0);
        _browser.BaseAddress = new Uri($"http://{_server.Address}");
        _browser.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
    }

    public async Task DisposeAsync()
    {
        await _cluster.DisposeAsync();
    }

    public void Dispose()
    {
        _openResponses.ForEach(r => r.Dispose());
        _browser.Dispose();
    }

    [Fact]
    public async Task Watch_reports_only_the_keys_and_changes_that_the_user_may_read()
    {
        await PutAsync("hidden", "0");
        await PutAsync("app:a", "1");
        using var events = new StreamReader(await (await WatchAsync("bob")).Content.ReadAsStreamAsync());
        Assert.Contains("set data: {\"key\":\"app:a\",\"value\":\"1\"", await ReadEventAsync(events), StringComparison.Ordinal);
        Assert.Contains("event: caughtup", await ReadEventAsync(events), StringComparison.Ordinal);
        await PutAsync("hidden", "2");
        await PutAsync("app:b", "3");
        Assert.Contains("set data: {\"key\":\"app:b\",\"value\":\"3\"", await ReadEventAsync(events), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Watch_lists_the_existing_keys_when_the_changes_parameter_is_false()
    {
        await PutAsync("a", "1");
        using var events = new StreamReader(await (await WatchAsync("ann", "?changes=false")).Content.ReadAsStreamAsync());
        Assert.Contains("event: set", await ReadEventAsync(events), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Watch_and_key_list_encode_binary_keys_and_line_breaks_losslessly()
    {
        await PutAsync("%FF", "a\n\nevent: gap");
        using var events = new StreamReader(await (await WatchAsync("ann")).Content.ReadAsStreamAsync());
        Assert.Contains(
            """{"keyBase64":"/w==","value":"a\n\nevent: gap",""",
            await ReadEventAsync(events),
            StringComparison.Ordinal
        );
        Assert.Contains("\"keysBase64\":[\"/w==\"]", await _browser.GetStringAsync("/api/v1/keys"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Watch_and_read_preserve_a_large_value_with_multibyte_characters()
    {
        var value = string.Concat(Enumerable.Repeat("€😀\n\"", 10_000));
        await PutAsync("large", value);
        using var events = new StreamReader(await (await WatchAsync("ann")).Content.ReadAsStreamAsync());
        Assert.Equal(value, (string?)JsonNode.Parse((await ReadEventAsync(events)).Split("data: ")[1])!["value"]);
        Assert.Equal(value, (string?)JsonNode.Parse(await _browser.GetStringAsync("/api/v1/keys/large"))!["text"]);
    }

    [Fact]
    public async Task Watch_reports_every_change_when_large_values_need_several_reads()
    {
        using var events = new StreamReader(await (await WatchAsync("ann", "?changes")).Content.ReadAsStreamAsync());
        Assert.Contains("event: caughtup", await ReadEventAsync(events), StringComparison.Ordinal);
        await using var client = FirecloudClient.For(_cluster.System(0));
        var keys = Enumerable.Range(0, 20).Select(i => $"k{i}").ToHashSet();
        await Task.WhenAll(keys.Select(key => client.PutAsync(key, new string('v', 100_000))));
        var last = "";
        while (keys.Count > 0)
            keys.Remove((string)JsonNode.Parse((last = await ReadEventAsync(events)).Split("data: ")[1])!["key"]!);
        Assert.StartsWith("id: ", last, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Watch_and_read_return_a_hash_as_fields()
    {
        const string Fields = """{"key":"h","type":"hash","fields":{"a":"1"},"version":""";
        await using var client = FirecloudClient.For(_cluster.System(0));
        await client.HashSetAsync("h", "a", "1");
        using var events = new StreamReader(await (await WatchAsync("ann")).Content.ReadAsStreamAsync());
        Assert.Contains(Fields, await ReadEventAsync(events), StringComparison.Ordinal);
        Assert.StartsWith(Fields, await _browser.GetStringAsync("/api/v1/keys/h"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Watch_and_read_wait_in_the_work_queue_when_a_hash_is_large()
    {
        await using var client = FirecloudClient.For(_cluster.System(0));
        var value = new string('v', 5000);
        using var events = new StreamReader(await (await WatchAsync("ann", "?changes")).Content.ReadAsStreamAsync());
        Assert.Contains("event: caughtup", await ReadEventAsync(events), StringComparison.Ordinal);
        Task<string[]> reads;
        using (await RespFairnessTests.OccupyAsync(_server.Work))
        {
            await client.HashSetAsync("h", "a", value);
            reads = Task.WhenAll(_browser.GetStringAsync("/api/v1/keys/h"), _browser.GetStringAsync("/api/v1/keys?values=true"));
            await Polling.UntilAsync(() => _server.Work.Count == 3);
        }
        Assert.Contains(value, await ReadEventAsync(events), StringComparison.Ordinal);
        Assert.All(await reads, read => Assert.Contains(value, read, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Watch_reports_missed_changes_when_it_resumes_from_an_incomplete_initial_snapshot()
    {
        await PutAsync("a", "1");
        using var first = new StreamReader(await (await WatchAsync("ann")).Content.ReadAsStreamAsync());
        var listed = await ReadEventAsync(first);
        Assert.Matches(@"^id: \S+ event: set", listed);
        Assert.Equal(HttpStatusCode.OK, (await _browser.DeleteAsync("/api/v1/keys/a")).StatusCode);

        _browser.DefaultRequestHeaders.Add("Last-Event-ID", listed.Split(' ')[1]);
        using var resumed = new StreamReader(await (await WatchAsync("ann")).Content.ReadAsStreamAsync());
        Assert.Contains("event: gap", await ReadEventAsync(resumed), StringComparison.Ordinal);
        Assert.Contains("event: caughtup", await ReadEventAsync(resumed), StringComparison.Ordinal);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Quiet_watch_sends_a_new_ID_without_an_event_that_only_the_same_prefix_accepts()
    {
        using var events = new StreamReader(await (await WatchAsync("ann", "?prefix=quiet")).Content.ReadAsStreamAsync());
        Assert.Contains("event: caughtup", await ReadEventAsync(events), StringComparison.Ordinal);
        await using var client = FirecloudClient.For(_cluster.System(0));

        await client.PutManyAsync(Enumerable.Range(0, 1500).Select(i => KeyValuePair.Create($"other/{i}", "x")));

        var renewal = await ReadEventAsync(events);
        Assert.Matches(@"^id: \S+$", renewal);
        var token = renewal["id: ".Length..];
        Assert.Equal(HttpStatusCode.BadRequest, (await WatchAsync("ann", $"?prefix=other&after={token}")).StatusCode);
        var response = await WatchAsync("ann", $"?prefix=quiet&after={token}");
        using var resumed = new StreamReader(await response.Content.ReadAsStreamAsync());
        Assert.Contains("event: caughtup", await ReadEventAsync(resumed), StringComparison.Ordinal);
        await client.PutAsync("quiet", "x", Expiry.After(TimeSpan.FromMilliseconds(1)));
        var change = await ReadEventAsync(resumed);
        while (change.Contains("event: set", StringComparison.Ordinal))
            change = await ReadEventAsync(resumed);
        Assert.EndsWith("""event: deleted data: {"key":"quiet","expired":true}""", change, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Watch_endpoint_limits_each_user_to_half_of_the_available_watches()
    {
        for (var i = 0; i < 32; i++)
            Assert.Equal(HttpStatusCode.OK, (await WatchAsync("bob", "?changes")).StatusCode);
        Assert.Equal(HttpStatusCode.ServiceUnavailable, (await WatchAsync("bob")).StatusCode);
        Assert.Equal(HttpStatusCode.OK, (await WatchAsync("ann")).StatusCode);
    }

    [LinuxFact]
    public async Task Watch_ends_when_its_client_becomes_unreachable_but_not_when_the_client_is_merely_silent()
    {
        using var events = new StreamReader(await (await WatchAsync("ann", "?changes")).Content.ReadAsStreamAsync());
        Assert.Contains("event: caughtup", await ReadEventAsync(events), StringComparison.Ordinal);
        using var vanishing = new Socket(SocketType.Stream, ProtocolType.Tcp);
        await vanishing.ConnectAsync(_server.Address);
        var authorization = _browser.DefaultRequestHeaders.Authorization;
        await vanishing.SendAsync(
            Encoding.ASCII.GetBytes($"GET /api/v1/watch?changes HTTP/1.1\r\nHost: h\r\nAuthorization: {authorization}\r\n\r\n")
        );
        Assert.NotEqual(0, await vanishing.ReceiveAsync(new byte[1024]));
        Assert.Equal(2, _server.Connections.Count);

        SocketFaults.DropIncomingPackets(vanishing);
        // The unreachable client never acknowledges this event, and TCP sends no keep-alive probes while data is unacknowledged.
        await PutAsync("a", "1");
        await Polling.UntilAsync(() => _server.Connections.Count == 2);

        Assert.Contains("event: set", await ReadEventAsync(events), StringComparison.Ordinal);
        Assert.Equal(Heartbeat, await ReadEventAsync(events, skipsHeartbeats: false));
    }

    // Reads the next server-sent event and returns its lines joined with spaces.
    private static async Task<string> ReadEventAsync(StreamReader events, bool skipsHeartbeats = true)
    {
        var lines = new List<string>();
        while (await events.ReadLineAsync().WaitAsync(TimeSpan.FromSeconds(30)) is { Length: > 0 } line)
            lines.Add(line);
        return lines is [Heartbeat] && skipsHeartbeats ? await ReadEventAsync(events) : string.Join(' ', lines);
    }

    private async Task<HttpResponseMessage> WatchAsync(string user, string query = "")
    {
        LogIn(user);
        _openResponses.Add(await _browser.GetAsync($"/api/v1/watch{query}", HttpCompletionOption.ResponseHeadersRead));
        return _openResponses[^1];
    }

    private async Task PutAsync(string key, string value)
    {
        LogIn("ann");
        using var content = new StringContent(value);
        Assert.Equal(HttpStatusCode.OK, (await _browser.PutAsync($"/api/v1/keys/{key}", content)).StatusCode);
    }

    private void LogIn(string user) =>
        _browser.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue(
            "Basic",
            Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:sesame"))
        );
}
