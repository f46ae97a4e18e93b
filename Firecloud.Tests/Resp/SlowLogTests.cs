using System.Net.Http.Headers;
using System.Text;
using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Cluster;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>Tests the slow log and the command counters of a node on which every request counts as slow.</summary>
public sealed class SlowLogTests : IAsyncLifetime
{
    private const string Password = "password";

    private InProcessCluster _cluster = null!;
    private int _port;

    private SlowRequest[] Entries => _cluster.Node(0).Load.SlowLog.GetEntries(user: null);

    public async Task InitializeAsync()
    {
        var hash = PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000);
        var settings = $$"""
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = ["{{TestSecrets.Clients}}"]
            firecloud { http.listen = "127.0.0.1:0", resp.listen = "127.0.0.1:0" }
            firecloud.security.users = ["root {{hash}} admin", "other {{hash}} write", "clients {{hash}} write app:"]
            firecloud.slow-log-threshold = 0 ms
            """;
        _cluster = await InProcessCluster.StartAsync([1], settings);
        _port = (await _cluster.StartRespServerAsync(0)).Address.Port;
    }

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    [Fact]
    public async Task Only_an_administrator_sees_the_keys_of_other_users_and_no_user_sees_values()
    {
        await using var root = await LogInAsync("root");
        await using var other = await LogInAsync("other");
        await using var app = await LogInAsync("clients");

        await app.ExecuteAsync("SET", "app:key", "private");
        await other.ExecuteAsync("SLOWLOG", "RESET");

        var all = await root.ExecuteAsync("SLOWLOG", "GET", "-1");
        Assert.Matches(@"""set"", ""app:key""\], ""127\.0\.0\.1:\d+"", ""clients""", all);
        Assert.DoesNotMatch($"private|{Password}", all);
        Assert.Contains("app:key", await app.ExecuteAsync("SLOWLOG", "GET"), StringComparison.Ordinal);
        Assert.DoesNotContain("app:key", await other.ExecuteAsync("SLOWLOG", "GET"), StringComparison.Ordinal);
        var status = await _cluster.Node(0).StatusAsync(TimeSpan.FromMinutes(1)) with
        {
            Load = new LoadStatus([], [], [new("app:key", 1, 1)], Entries),
        };
        var visible = Encoding.UTF8.GetString(StatusFilter.Restrict(status, StatusView.Totals).ToJson());
        Assert.DoesNotContain("app:key", visible, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Slow_log_covers_HTTP_and_dotnet_clients()
    {
        using var http = new HttpClient { BaseAddress = new Uri($"http://{(await _cluster.StartWebServerAsync(0)).Address}") };
        http.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue(
            "Basic",
            Convert.ToBase64String(Encoding.UTF8.GetBytes($"other:{Password}"))
        );
        await using var client = await FirecloudClient.ConnectAsync(
            [_cluster.GetEndpoint(0)],
            new FirecloudClientOptions { Secret = TestSecrets.Clients }
        );

        await client.PutAsync("app:key", "v");
        await http.GetStringAsync(new Uri("/api/v1/keys/app:key", UriKind.Relative));

        Assert.Contains(Entries, entry => entry is { User: "clients", Command: "dotnet.put", Key: "app:key" });
        await Polling.UntilAsync(() => Entries.Any(entry => entry is { User: "other", Command: "http.get", Key: "app:key" }));
    }

    [Fact]
    public async Task Script_in_a_pipeline_is_charged_its_run_time_and_named_by_its_hash()
    {
        await using var other = await LogInAsync("other");
        var hash = (await other.ExecuteAsync("SCRIPT", "LOAD", "for i = 1, 1000 do end")).Trim('"');

        await other.PipelineAsync([
            ["GET", "a"],
            ["EVALSHA", hash, "1", "b"],
        ]);

        var script = Assert.Single(Entries, entry => entry.Command == "evalsha");
        Assert.Equal((hash, "b"), (script.Script, script.Key));
        Assert.InRange(script.RunMicros, 1, script.DurationMicros);
    }

    [Theory]
    [InlineData("get", "SELECT 0", "GET a", "PING")]
    [InlineData("set", "SELECT 0", "GET a", "SET b 1")]
    [InlineData("exec", "SELECT 0", "MULTI", "SET b 1", "EXEC")]
    public async Task Pipeline_wait_time_is_attributed_to_the_first_write_or_else_first_read(string cause, params string[] lines)
    {
        await using var other = await LogInAsync("other");
        _cluster.Node(0).Load.SlowLog.Clear(user: null);

        for (var i = 0; i < 10; i++)
            await other.PipelineAsync([.. lines.Select(line => line.Split(' '))]);

        // Compare the minimum wait time over several runs, so that process pauses do not affect the result.
        var commands = Entries.GroupBy(entry => entry.Command, entry => entry.DurationMicros - entry.RunMicros);
        Assert.Equal(cause, commands.MaxBy(waits => waits.Min())!.Key);
    }

    [Fact]
    public async Task Commandstats_count_a_queued_command_once_and_hide_other_users_from_a_restricted_user()
    {
        await using var other = await LogInAsync("other");
        await using var app = await LogInAsync("clients");

        await other.PipelineAsync([
            ["MULTI"],
            ["SET", "a", "text"],
            ["INCR", "a"],
            ["EXEC"],
            ["INCR", "b"],
        ]);

        Assert.Matches(
            @"cmdstat_incr:calls=2,usec=\d+,usec_per_call=[\d.]+,failed_calls=1",
            await other.ExecuteAsync("INFO", "commandstats")
        );
        Assert.DoesNotContain("cmdstat_", await other.ExecuteAsync("INFO"), StringComparison.Ordinal);
        Assert.DoesNotContain("cmdstat_incr", await app.ExecuteAsync("INFO", "all"), StringComparison.Ordinal);
    }

    private async Task<RespTestClient> LogInAsync(string user)
    {
        var client = await RespTestClient.ConnectAsync(_port);
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", user, Password));
        return client;
    }
}
