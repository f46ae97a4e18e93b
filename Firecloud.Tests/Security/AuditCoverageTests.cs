using System.Net;
using System.Net.Sockets;
using System.Text.RegularExpressions;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Ranges;
using Firecloud.Common.Logs;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;
using Firecloud.Server.Kv739;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that transactions and unusual HTTP requests cannot bypass or mislead the audit log.</summary>
public sealed partial class AuditCoverageTests
{
    private const string Settings = """
        akka { loglevel = INFO, stdout-loglevel = OFF, loggers = [] }
        firecloud { security.anonymous-access = write, http.listen = "127.0.0.1:0", limits.value = 1 KiB }
        firecloud.resp { listen = "127.0.0.1:0" }
        firecloud.security.audit = writes
        """;

    [Fact]
    public async Task Audit_contains_each_command_of_a_transaction_once_with_its_outcome()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        var resp = await cluster.StartRespServerAsync(0);
        using var inbox = Subscribe(cluster);
        await using var client = await RespTestClient.ConnectAsync(resp.Address.Port);
        (string Commands, string[] Expected)[] cases =
        [
            ("MULTI;SET a 1;INCR a;EXEC", ["ran SET a", "ran INCR a"]),
            ("MULTI;FLUSHALL;EXEC", ["was refused FLUSHALL"]),
            ("WATCH b;SET b 1;MULTI;DEL b;EXEC", ["ran SET b", "was refused DEL b"]),
            ("WATCH b;MULTI;DEL c;EXEC", ["ran DEL c"]),
            ("WATCH b c;MSET c 1 d 1;MULTI;RENAME c d;EXEC", ["ran MSET c d", "was refused RENAME c d"]),
            ("MULTI;DEL d;DISCARD;SET e 1", ["ran SET e"]),
            ("PUBLISH c secret;MULTI;PUBLISH d secret;EXEC", ["ran PUBLISH c", "ran PUBLISH d"]),
            ("PUBLISH __redis__:x secret;PUBLISH", ["was refused PUBLISH __redis__:x", "was refused PUBLISH"]),
            ("SELECT 1;SET a 1;MOVE a 2;FLUSHDB", ["ran SET@1 a", "ran MOVE@1,2 a", "ran FLUSHDB@1"]),
            ("EVAL redis.call('SELECT',3)redis.call('INCR','a') 0", ["ran EVAL@3 a"]),
        ];
        foreach (var (commands, expected) in cases)
        {
            foreach (var command in commands.Split(';'))
                await client.ExecuteAsync(command.Split(' '));
            Assert.Equal(expected, expected.Select(_ => ReadNextAuditEntry(inbox)).ToArray());
        }
    }

    [Fact]
    public async Task Audit_log_records_a_blocking_pop_as_refused_if_it_ends_without_a_response()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        var resp = await cluster.StartRespServerAsync(0);
        using var inbox = Subscribe(cluster);
        await using var client = await RespTestClient.ConnectAsync(resp.Address.Port);
        await client.SendAsync(RespClient.EncodeCommand(["BLPOP", "q", "0"]));
        await Polling.UntilAsync(() => resp.Context.Counters.BlockedClients == 1);

        client.Socket.Shutdown(SocketShutdown.Send);

        Assert.Equal("was refused BLPOP q", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public async Task Audit_log_records_the_key_of_a_collection_instead_of_each_B_tree_page()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)]);
        using var inbox = Subscribe(cluster);
        var pages = Enumerable.Range(0, 20).Select(id => (PageKeys.Create(Make.Key, 1, (ulong)id), Make.Put("v")));

        await client.Transactions.RunAsync([new Phase([.. pages], 30_000)], null, CancellationToken.None);
        await client.PutAsync("last", Make.Bytes("v"));

        var entries = pages.TakeWhile(_ => ReadNextAuditEntry(inbox) == "ran Page.Put k");
        // Page writes are logged once per time interval, and these writes can span several intervals.
        Assert.InRange(entries.Count(), 1, 5);
    }

    [Fact]
    public async Task Audit_log_records_the_unnormalized_path_and_the_outcome_of_an_HTTP_write()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        var web = await cluster.StartWebServerAsync(0);
        using var inbox = Subscribe(cluster);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        var verbatim = new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true };
        (string Path, int Bytes, HttpStatusCode Status, string Outcome)[] cases =
        [
            ("/api/v1/keys/private/../public", 1, HttpStatusCode.OK, "ran"),
            ("/api/v1/keys/large", 10_001, HttpStatusCode.RequestEntityTooLarge, "was refused"),
        ];
        foreach (var (path, bytes, status, outcome) in cases)
        {
            using var value = new ByteArrayContent(new byte[bytes]);
            using var response = await http.PutAsync(new Uri($"http://{web.Address}{path}", verbatim), value);
            Assert.Equal(status, response.StatusCode);
            Assert.Equal($"{outcome} PUT {path}", ReadNextAuditEntry(inbox));
        }
    }

    [Fact]
    public async Task Audit_log_records_the_written_keys_of_an_HTTP_transaction()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        var web = await cluster.StartWebServerAsync(0);
        using var inbox = Subscribe(cluster);
        using var http = new HttpClient { BaseAddress = new Uri($"http://{web.Address}") };
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        const string Branches = """
            {"if":[{"check":"absent","key":"a b"}],
             "then":[{"op":"put","key":"a b","value":"x"},{"op":"get","key":"r"},{"op":"delete","key":"c"}],
             "else":[{"op":"increment","key":"a b"},{"op":"delete","key":"d"}]}
            """;
        foreach (var body in new[] { """{"then":[{"op":"get","key":"r"}]}""", Branches, Branches })
            (await http.PostAsync(TxnEndpoint.Path, new StringContent(body))).Dispose();
        Assert.Equal(@"ran POST /api/v1/txn a\x20b c", ReadNextAuditEntry(inbox));
        Assert.Equal(@"was refused POST /api/v1/txn a\x20b c d", ReadNextAuditEntry(inbox));
    }

    [Theory]
    [InlineData("admin")]
    [InlineData("writes")]
    public async Task Audit_log_names_the_forbidden_key_of_every_request_with_several_keys(string level)
    {
        var hash = PasswordHash.Create("a password"u8.ToArray(), 1000);
        var security = $$"""

            firecloud.security { audit = {{level}}, secrets = ["{{TestSecrets.Members}}"], users = ["app {{hash}} write a"] }
            firecloud.security.client-secrets = [{ name = app, secret = "{{TestSecrets.Clients}}" }]
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], Settings + security);
        var (resp, web) = (await cluster.StartRespServerAsync(0), await cluster.StartWebServerAsync(0));
        using var inbox = Subscribe(cluster);
        string[] keys = [.. Enumerable.Repeat("a", 9), "b"];
        var (permitted, forbidden) = (new Key("a"), new Key("b"));

        await using var forger = new ForgingClient(TestSecrets.Clients, cluster.GetEndpoint(0));
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        var snapshot = AtomicRead.TryCreate([permitted, forbidden], map: null)!;
        await forger.SendAsync(ForgedFrames.Repeat(1, permitted, snapshot), 1, timeout.Token);
        Assert.Equal("was refused Get b", ReadNextAuditEntry(inbox));

        var commit = new CommitRecord(1, [new(permitted, default, [1], default, 0, 0)]) { Reads = [(forbidden, default)] };
        var frame = ForgedFrames.Repeat(1, TransactionKeys.ForSlot(7), TransactionStep.CreateCommit(default, commit.Encode()));
        await forger.SendAsync(frame, 1, timeout.Token);
        Assert.Equal("was refused Transaction b", ReadNextAuditEntry(inbox));

        await forger.SendAsync(
            Codec.AnyCluster.Encode(new WatchRequest([], 0, 0, null) { Filter = [forbidden.Bytes] }),
            1,
            timeout.Token
        );
        Assert.Equal("was refused Watch b", ReadNextAuditEntry(inbox));

        await using var client = await RespTestClient.ConnectAsync(resp.Address.Port);
        await client.ExecuteAsync(["AUTH", "app", "a password"]);
        await client.ExecuteAsync(["MGET", .. keys]);
        Assert.Equal("was refused MGET b a a a a a a a and 2 more", ReadNextAuditEntry(inbox));

        using var http = new HttpClient { BaseAddress = new Uri($"http://{web.Address}") };
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        http.DefaultRequestHeaders.Authorization = new("Basic", Convert.ToBase64String("app:a password"u8));
        const string Body = """{"then":[{"op":"put","key":"a","value":"x"},{"op":"get","key":"b"}]}""";
        (await http.PostAsync(TxnEndpoint.Path, new StringContent(Body))).Dispose();
        Assert.Equal("was refused POST /api/v1/txn b", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public async Task Audit_log_records_a_deletion_by_prefix_when_only_admin_commands_are_audited()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings + "\nfirecloud.security.audit = admin");
        var (resp, web) = (await cluster.StartRespServerAsync(0), await cluster.StartWebServerAsync(0));
        using var inbox = Subscribe(cluster);
        await using var client = await RespTestClient.ConnectAsync(resp.Address.Port);
        await client.PipelineAsync(
            ["SET", "a", "1"],
            ["FIRECLOUD.DELPREFIX", "a", "LIMIT", "5"],
            ["FIRECLOUD.DELPREFIX", "a", "x"]
        );
        Assert.Equal("ran FIRECLOUD.DELPREFIX a LIMIT 5", ReadNextAuditEntry(inbox));
        Assert.Equal("was refused FIRECLOUD.DELPREFIX a x", ReadNextAuditEntry(inbox));
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        using var response = await http.DeleteAsync(new Uri($"http://{web.Address}/API/v1/keys/?limit=5&prefix=a%FF"));
        Assert.Equal("ran DELETE /api/v1/keys?prefix=a%FF", ReadNextAuditEntry(inbox));
        await client.PipelineAsync(["SELECT", "3"], ["FIRECLOUD.DELPREFIX", "b"], ["SET", "c d", "1"]);
        Assert.Equal("ran FIRECLOUD.DELPREFIX@3 b", ReadNextAuditEntry(inbox));
        await using var library = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)]);
        Assert.Equal(1, await PrefixDeletion.RunAsync(library.Operations, "c ", database: 3, null, default));
        Assert.Equal(@"started DeletePrefix@3 c\x20", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public async Task Audit_log_omits_the_handshake_of_StackExchange_Redis_for_a_user_with_prefixes()
    {
        var (password, hash) = PasswordHash.Generate();
        var users = $"firecloud.security {{ audit = admin, users = [\"default {hash} write app:\"] }}";
        await using var cluster = await InProcessCluster.StartAsync([1], $"{Settings}\n{users}");
        var resp = await cluster.StartRespServerAsync(0);
        using var inbox = Subscribe(cluster);

        await using var redis = await ConnectionMultiplexer.ConnectAsync($"{resp.Address},password={password}");
        foreach (var key in new[] { "__Booksleeve_TieBreak", "other" })
            await Assert.ThrowsAsync<RedisServerException>(() => redis.GetDatabase().StringGetAsync(key));

        Assert.Equal("was refused GET other", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public async Task Audit_log_records_an_admin_command_with_its_arguments_for_every_listener()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            Settings + "\nfirecloud.security.anonymous-access = admin"
        );
        var (resp, web) = (await cluster.StartRespServerAsync(0), await cluster.StartWebServerAsync(0));
        using var inbox = Subscribe(cluster);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        foreach (var path in new[] { "/api/v1/members", "/api/v1/members/", "/API/V1/%4Dembers/?" })
        {
            using var body = new StringContent("""{ "action": "move-master", "new": "a b\n:1", "dryRun": true }""");
            using var response = await http.PostAsync(new Uri($"http://{web.Address}{path}"), body);
            Assert.Equal(@"started Member.MoveMaster a\x20b\n:1 --dry-run", ReadNextAuditEntry(inbox));
            Assert.Equal(@"was refused Member.MoveMaster a\x20b\n:1 --dry-run", ReadNextAuditEntry(inbox));
            Assert.StartsWith("was refused POST ", ReadNextAuditEntry(inbox), StringComparison.Ordinal);
        }
        await using var redis = await RespTestClient.ConnectAsync(resp.Address.Port);
        await redis.ExecuteAsync("FIRECLOUD.MEMBER", "REMOVE", "x:1");
        Assert.Equal("started Member.Remove x:1", ReadNextAuditEntry(inbox));
        Assert.Equal("was refused Member.Remove x:1", ReadNextAuditEntry(inbox));
        Assert.Equal("was refused FIRECLOUD.MEMBER REMOVE x:1", ReadNextAuditEntry(inbox));
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)]);
        var (node, timeout) = (cluster.GetEndpoint(0), TimeSpan.FromSeconds(10));
        await client.Nodes.ExecuteCommandAsync(node, AdminCommand.Bootstrap, timeout);
        Assert.Equal("started Admin.Bootstrap", ReadNextAuditEntry(inbox));
        Assert.Equal("was refused Admin.Bootstrap", ReadNextAuditEntry(inbox));
        await client.Nodes.ExecuteCommandAsync(node, new MemberRequest(MembershipCommand.RaiseEpoch, "", "", 5), timeout);
        Assert.Equal("started Member.RaiseEpoch 5", ReadNextAuditEntry(inbox));
        Assert.Equal("ran Member.RaiseEpoch 5", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public async Task Audit_log_records_a_put_sent_over_the_kv739_text_protocol()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        using var inbox = Subscribe(cluster);
        using var udp = new UdpClient("127.0.0.1", cluster.Ports[0]);
        await udp.SendAsync("PUT [k] [hidden] [1]"u8.ToArray());
        Assert.Equal("ran PUT k", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public async Task Audit_log_summarizes_refusals_above_its_rate_limit_but_logs_every_executed_command()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        var (resp, web) = (await cluster.StartRespServerAsync(0), await cluster.StartWebServerAsync(0));
        using var inbox = Subscribe(cluster);
        await using var client = await RespTestClient.ConnectAsync(resp.Address.Port);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        for (var i = 0; i < AuditWriter.MaxRefusalsPerPrincipal + 3; i++)
        {
            await client.ExecuteAsync("FLUSHALL");
            if (i < AuditWriter.MaxRefusalsPerPrincipal)
                Assert.Equal("was refused FLUSHALL", ReadNextAuditEntry(inbox));
        }
        await client.ExecuteAsync("SET", "a", "1");
        Assert.Equal("ran SET a", ReadNextAuditEntry(inbox));
        await client.ExecuteAsync("PING");
        resp.Context.Audit.LogRefusalCounts();
        Assert.Equal("was refused 3 more requests", ReadNextAuditEntry(inbox));
        for (var i = 0; i < AuditWriter.MaxRefusalsPerPrincipal + 3; i++)
        {
            using var refused = await http.PostAsync(new Uri($"http://{web.Address}/api/v1/members"), null);
            if (i < AuditWriter.MaxRefusalsPerPrincipal)
                Assert.Equal("was refused POST /api/v1/members", ReadNextAuditEntry(inbox));
        }
        using var deleted = await http.DeleteAsync(new Uri($"http://{web.Address}/api/v1/keys/a"));
        Assert.Equal("ran DELETE /api/v1/keys/a", ReadNextAuditEntry(inbox));
        web.Audit.LogRefusalCounts();
        Assert.Equal("was refused 3 more requests", ReadNextAuditEntry(inbox));
    }

    [Fact]
    public void AuditWriter_applies_a_shared_rate_limit_when_there_are_too_many_client_addresses()
    {
        var limiter = new AuditWriter(NoLogger.Instance, "requests", time: null);
        Assert.Equal(AuditWriter.MaxRefusalsPerAddress, Enumerable.Range(0, 1000).Count(_ => Admit(0)));
        limiter.EndInterval();
        Assert.Equal(AuditWriter.MaxAddresses + AuditWriter.MaxRefusalsPerAddress, Enumerable.Range(0, 1000).Count(Admit));
        Assert.True(limiter.AdmitRefusal("user", null));

        bool Admit(int address) => limiter.AdmitRefusal("(nobody)", null, new IPAddress(address));
    }

    [Fact]
    public async Task Audited_requests_wait_while_the_log_has_a_backlog()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        var (resp, web) = (await cluster.StartRespServerAsync(0), await cluster.StartWebServerAsync(0));
        var (isOpening, stream) = (new TaskCompletionSource(), new TaskCompletionSource<Stream>());
        var output = new LogWriter(() =>
        {
            isOpening.SetResult();
            return stream.Task.GetAwaiter().GetResult();
        });
        resp.Context.Audit.Output = web.Audit.Output = output;
        output.Write("first");
        await isOpening.Task;
        output.Write(new string('a', LogWriter.AuditBacklogChars), isAudit: true);
        await using var writer = await RespTestClient.ConnectAsync(resp.Address.Port);
        await using var reader = await RespTestClient.ConnectAsync(resp.Address.Port);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        var set = writer.ExecuteAsync("SET", "a", "1");
        var delete = http.DeleteAsync(new Uri($"http://{web.Address}/api/v1/keys/b"));
        for (var i = 0; i < 20; i++)
        {
            await reader.ExecuteAsync("GET", "a");
            using var read = await http.GetAsync(new Uri($"http://{web.Address}/api/v1/keys/a"));
            Assert.Equal(HttpStatusCode.NotFound, read.StatusCode);
        }
        Assert.False(set.IsCompleted || delete.IsCompleted);
        var clientAudit = new ClientWriteAudit(cluster.System(0), NoLogger.Instance) { Output = output };
        var put = new RequestBatch(1, 1, [Make.Request(1, Make.Put("v"))]);
        Assert.True(clientAudit.MustDiscard(put));
        Assert.False(clientAudit.MustDiscard(new RequestBatch(1, 2, [Make.Request(2, Operation.Get)])));
        stream.SetResult(Stream.Null);
        await set;
        Assert.False(clientAudit.MustDiscard(put));
        using var deleted = await delete;
        using var written = await http.GetAsync(new Uri($"http://{web.Address}/api/v1/keys/a"));
        Assert.Equal(HttpStatusCode.OK, written.StatusCode);
    }

    private static Inbox Subscribe(InProcessCluster cluster)
    {
        var inbox = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        return inbox;
    }

    private static string ReadNextAuditEntry(Inbox inbox)
    {
        while (true)
        {
            var line = Assert.IsType<Info>(inbox.Receive(TimeSpan.FromSeconds(10)));
            if (AuditEntryPattern().Match($"{line.Message}") is { Success: true } match)
                return match.Groups[1].Value;
        }
    }

    [GeneratedRegex(@"Audit: (?:app|default|members|127\.0\.0\.1) at \S+ (.*)")]
    private static partial Regex AuditEntryPattern();
}
