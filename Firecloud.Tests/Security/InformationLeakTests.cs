using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Resp.Commands;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>
/// Checks that a user who is restricted to key prefixes learns nothing about other users, and that denied requests are audited.
/// </summary>
public sealed class InformationLeakTests : IAsyncLifetime
{
    private const string Marker = "MARKER";
    private const string Password = Marker + "-password";
    private static readonly string Hash = PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000).ToString();
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);

    private InProcessCluster _cluster = null!;
    private int _port;

    public async Task InitializeAsync()
    {
        var settings = $$"""
            akka { loglevel = INFO, stdout-loglevel = OFF, loggers = [] }
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = ["{{TestSecrets.Clients}}"]
            firecloud { http.listen = "127.0.0.1:0", resp.listen = "127.0.0.1:0" }
            firecloud.security.users = ["other {{Hash}} write", "clients {{Hash}} write app:"]
            """;
        _cluster = await InProcessCluster.StartAsync([1], settings);
        _port = (await _cluster.StartRespServerAsync(0)).Address.Port;
    }

    public async Task DisposeAsync() => await _cluster.DisposeAsync();

    [Fact]
    public async Task Cursors_and_counts_do_not_depend_on_the_data_of_other_users()
    {
        await using var app = await LogInAsync("clients");
        await using var other = await LogInAsync("other");
        await app.PipelineAsync([.. Enumerable.Range(0, 40).Select(i => new[] { "SET", $"app:{i}", "v" })]);
        var before = await ObserveAsync();
        await other.PipelineAsync([.. Enumerable.Range(0, 500).Select(i => new[] { "SET", $"{(char)('a' + i % 2)}{i}", "v" })]);
        await other.ExecuteAsync("SCRIPT", "LOAD", "return 1");
        await other.ExecuteAsync("PSUBSCRIBE", "b*");
        await using var subscriber = await LogInAsync("other");
        await subscriber.ExecuteAsync("SUBSCRIBE", "b");
        Assert.Equal(before, await ObserveAsync());

        async Task<List<string>> ObserveAsync()
        {
            var responses = new List<string>();
            for (var cursor = "1"; cursor != "0"; cursor = responses[^1].Split('"')[1])
                responses.Add(await app.ExecuteAsync("SCAN", cursor, "COUNT", "1"));
            Assert.Equal(40, responses.Sum(response => response.AsSpan().Count("app:")));
            const string Probes =
                "DBSIZE;INFO keyspace clients stats;PUBSUB NUMPAT;SCAN 0;FIRECLOUD.RANGE LIMIT 40;FIRECLOUD.RANGE REV LIMIT 40;"
                + "SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db;MULTI;DBSIZE;EXEC";
            return [.. responses, .. await RunAsync(app, Probes)];
        }
    }

    [Fact]
    public async Task Outputs_contain_no_secrets_and_no_names_of_other_users()
    {
        using var inbox = SubscribeToLog();
        using var http = await CreateHttpClientAsync();
        await using var other = await LogInAsync("other");
        await using var udp = await ConnectUdpAsync();
        await RunAsync(
            other,
            $"SET {Marker} {Marker};FIRECLOUD.LOCK {Marker} {Marker} 60000;CLIENT SETNAME {Marker};SUBSCRIBE {Marker}"
        );
        var status = await udp.StatusAsync(_cluster.GetEndpoint(0), Timeout);
        List<string> outputs = [Encoding.UTF8.GetString(status.ToJson())];
        foreach (var spec in CommandTable.Supported.Where(spec => spec.Keys.IsEmpty && spec.Name is not ("QUIT" or "AUTH")))
        {
            await using var app = await LogInAsync("clients");
            foreach (var command in spec.Subcommands.Select(name => $"{spec.Name} {name}").Append(spec.Name))
                outputs.AddRange(await RunAsync(app, $"{command};{command} *;{command} 1"));
        }
        foreach (var path in new[] { "/", "/api/v1/status", "/api/v1/keys?prefix=" })
            outputs.Add(await http.GetStringAsync(path));
        await using var mistaken = await RespTestClient.ConnectAsync(_port);
        outputs.AddRange(await RunAsync(mistaken, $"AUTH {Password} other;HELLO 3 AUTH {Password} other"));
        http.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String(Encoding.UTF8.GetBytes($"{Password}:")));
        await Assert.ThrowsAsync<HttpRequestException>(() => http.GetStringAsync("/metrics"));
        outputs.AddRange(ReadLog(inbox));
        foreach (var secret in new[] { Marker, Hash, TestSecrets.Members, TestSecrets.Clients, "\"heldBytes\"" })
            Assert.All(outputs, output => Assert.DoesNotContain(secret, output, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Status_hides_key_and_request_counts_from_users_restricted_to_key_prefixes()
    {
        using var http = await CreateHttpClientAsync();
        await using var app = await LogInAsync("clients");
        await using var other = await LogInAsync("other");
        await using var udp = await ConnectUdpAsync();
        await other.ExecuteAsync("SET", "a", "v");
        await _cluster.UntilAsync(0, status => status.Operations.Count > 0);
        var unrestricted = await other.ExecuteAsync("FIRECLOUD.STATUS");
        string[] restricted =
        [
            await app.ExecuteAsync("FIRECLOUD.STATUS"),
            await http.GetStringAsync("/api/v1/status"),
            Encoding.UTF8.GetString((await udp.StatusAsync(_cluster.GetEndpoint(0), Timeout)).ToJson()),
        ];
        foreach (var field in new[] { "\"keys", "clientRequests", "p50Micros" })
        {
            Assert.Contains(field, unrestricted, StringComparison.Ordinal);
            Assert.All(restricted, status => Assert.DoesNotContain(field, status, StringComparison.Ordinal));
        }
    }

    [Theory]
    [InlineData("/metrics")]
    [InlineData("/METRICS/")]
    public async Task Metrics_endpoint_returns_403_to_a_user_restricted_to_key_prefixes(string path)
    {
        using var http = await CreateHttpClientAsync();
        using var response = await http.GetAsync(path);
        Assert.Equal(HttpStatusCode.Forbidden, response.StatusCode);
        Assert.DoesNotContain("firecloud_", await response.Content.ReadAsStringAsync(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task StatusFilter_hides_the_store_size_from_users_restricted_to_key_prefixes()
    {
        var store = new StoreStatus("memory", null, 1, false, []) { SizeBytes = 2, PendingCompactionBytes = 3 };
        var status = await _cluster.Node(0).StatusAsync(Timeout) with { Store = store };
        var user = new Principal("app", AccessLevel.Read, []);
        Assert.Equal(store, StatusFilter.Restrict(status, user).Store);
        var restricted = StatusFilter.Restrict(status, user with { Prefixes = ["app:"u8.ToArray()] }).Store;
        Assert.Equal(store with { SizeBytes = 0, PendingCompactionBytes = 0, FreeBytes = -1 }, restricted);
    }

    [Fact]
    public async Task Only_administrators_see_the_paths_and_errors_of_a_store()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], onDisk: true);
        var path = cluster.GetDataDirectory(0);
        cluster.Wipe(0);
        await cluster.UntilAsync(0, s => s is { State: "failed", Store: not null });
        var status = await cluster.Node(0).StatusAsync(Timeout);
        status = status with { Store = status.Store! with { MovedAsideDirectories = [$"{path}.damaged"] } };
        Assert.Contains(path, StatusFilter.Restrict(status, StatusView.Full).NotVotingReason, StringComparison.Ordinal);
        string?[] outputs =
        [
            Encoding.UTF8.GetString(StatusFilter.Restrict(status, StatusView.Totals).ToJson()),
            Encoding.UTF8.GetString(StatusFilter.Restrict(status, StatusView.Health).ToJson()),
            new ReadinessGate().GetObstacle(status),
        ];
        Assert.All(outputs, output => Assert.Contains("stopped voting", output, StringComparison.Ordinal));
        Assert.All(outputs, output => Assert.DoesNotContain(path, output, StringComparison.Ordinal));
    }

    [Fact]
    public async Task Client_IDs_increase_with_time_instead_of_counting_connections()
    {
        var first = await GetIdAsync();
        var watch = Stopwatch.StartNew();
        await GetIdAsync();
        var elapsedMicros = (long)watch.Elapsed.TotalMicroseconds;
        Assert.InRange(await GetIdAsync() - first, elapsedMicros, long.MaxValue);

        async Task<long> GetIdAsync()
        {
            await using var app = await LogInAsync("clients");
            return long.Parse((await app.ExecuteAsync("CLIENT", "ID"))[1..], CultureInfo.InvariantCulture);
        }
    }

    [Theory]
    [InlineData("master")] // The transport drops the message.
    [InlineData("clients")] // ClientRouterActor drops the message.
    public async Task Audit_log_records_an_admin_command_that_is_sent_with_a_client_secret(string actor)
    {
        using var inbox = SubscribeToLog();
        using var stop = new CancellationTokenSource();
        await using var udp = await ConnectUdpAsync();
        var request = udp.Nodes.RequestAsync(
            _cluster.GetEndpoint(0),
            actor,
            new AdminRequest(AdminCommand.Bootstrap),
            Timeout,
            stop.Token
        );
        var line = "";
        while (!line.Contains("Audit:", StringComparison.Ordinal))
            line = $"{((LogEvent)await inbox.ReceiveAsync(Timeout)).Message}";
        Assert.Matches(@"Audit: clients at 127\.0\.0\.1:\d+ was refused RestrictedMessage$", line);
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => request);
    }

    [Fact]
    public async Task Cross_origin_request_gets_403_whether_or_not_the_key_exists()
    {
        using var http = await CreateHttpClientAsync();
        await _cluster.PutAsync(0, "app:1", "v");
        (string, string)[] headers =
        [
            ("Sec-Fetch-Site", "cross-site"),
            ("Sec-Fetch-Site", "same-site"),
            ("Upgrade-Insecure-Requests", "1"),
        ];
        foreach (var (name, value) in headers)
        {
            http.DefaultRequestHeaders.Add(name, value);
            foreach (var path in new[] { "/api/v1/keys/app:1", "/api/v1/keys/app:2", "/" })
            {
                using var response = await http.GetAsync(path);
                Assert.Equal(path == "/" ? HttpStatusCode.OK : HttpStatusCode.Forbidden, response.StatusCode);
                Assert.Equal("same-origin", response.Headers.GetValues("Cross-Origin-Resource-Policy").Single());
            }
            http.DefaultRequestHeaders.Remove(name);
        }
        http.DefaultRequestHeaders.Add("Sec-Fetch-Site", "same-origin");
        Assert.NotEmpty(await http.GetStringAsync("/api/v1/keys/app:1"));
    }

    [Fact]
    public async Task Audit_log_records_only_the_denials_of_the_final_run_when_a_script_is_rerun()
    {
        using var inbox = SubscribeToLog();
        await using var app = await LogInAsync("clients");
        const string Eval = "EVAL redis.pcall('GET',redis.call('GET','app:p')or(ARGV[1])) 0";
        await RunAsync(app, $"{Eval} a;MULTI;{Eval} b;EXEC;SET app:p app:q;{Eval} x;PING");
        Assert.Equal(["GET a", "GET b"], ReadLog(inbox).SelectMany(line => line.Split(" was refused ").Skip(1)));
    }

    [Fact]
    public async Task Audit_log_records_denials_on_every_listener_at_the_default_level()
    {
        using var inbox = SubscribeToLog();
        using var http = await CreateHttpClientAsync();
        await using var app = await LogInAsync("clients");
        await using var udp = await ConnectUdpAsync();
        // The script reads a key that is not listed in KEYS, so the server has to run the script more than once.
        await app.ExecuteAsync("EVAL", "redis.pcall('SET', 'a', 'value') redis.call('GET', 'app:1')", "0");
        await RunAsync(app, "GET b;MULTI;SET c value;EXEC;SUBSCRIBE d;RESET;GET e;QUIT");
        (await http.GetAsync("/api/v1/keys/f")).Dispose();
        // Audit entries are written after the response, so send one more request to wait for the last entry.
        await http.GetStringAsync("/livez");
        await Assert.ThrowsAnyAsync<FirecloudException>(() => udp.GetAsync("g"));
        await Assert.ThrowsAnyAsync<FirecloudException>(() => udp.PutAsync("h", "value"));
        await Assert.ThrowsAnyAsync<FirecloudException>(() => udp.GetPageAsync(KeyRange.Prefix("i"), 1));
        await Assert.ThrowsAnyAsync<FirecloudException>(() => udp.WatchAsync("j").FirstAsync().AsTask());
        var denials = ReadLog(inbox).SelectMany(line => line.Split(" was refused ").Skip(1)).ToList();
        Assert.Equal("SET a;GET b;SET c;SUBSCRIBE d;GET e;GET /api/v1/keys/f", string.Join(';', denials.Take(6)));
        // The client library can send a request more than once.
        Assert.Equal("Get g;Put h;Range i;Watch j", string.Join(';', denials.Skip(6).Distinct()));
    }

    private static async Task<List<string>> RunAsync(RespTestClient client, string commands)
    {
        var responses = new List<string>();
        foreach (var command in commands.Split(';'))
            responses.Add(await client.ExecuteAsync(command.Split(' ')));
        return responses;
    }

    private async Task<RespTestClient> LogInAsync(string user)
    {
        var client = await RespTestClient.ConnectAsync(_port);
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", user, Password));
        return client;
    }

    private Task<FirecloudClient> ConnectUdpAsync() =>
        FirecloudClient.ConnectAsync([_cluster.GetEndpoint(0)], new() { Secret = TestSecrets.Clients });

    private async Task<HttpClient> CreateHttpClientAsync()
    {
        var web = await _cluster.StartWebServerAsync(0);
        var http = new HttpClient { BaseAddress = new Uri($"http://{web.Address}") };
        http.DefaultRequestHeaders.Authorization = new(
            "Basic",
            Convert.ToBase64String(Encoding.UTF8.GetBytes($"clients:{Password}"))
        );
        return http;
    }

    private Inbox SubscribeToLog()
    {
        var inbox = Inbox.Create(_cluster.System(0));
        _cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(LogEvent));
        return inbox;
    }

    private IEnumerable<string> ReadLog(Inbox inbox)
    {
        _cluster.System(0).Log.Info("the end");
        while ($"{((LogEvent)inbox.Receive(Timeout)).Message}" is var line and not "the end")
            yield return line;
    }
}
