using System.Net;
using System.Net.Sockets;
using System.Text.RegularExpressions;
using Akka.Actor;
using Akka.Event;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Kv739;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that transactions and unusual HTTP requests cannot bypass or mislead the audit log.</summary>
public sealed partial class AuditCoverageTests
{
    private const string Settings = """
        akka { loglevel = INFO, stdout-loglevel = OFF, loggers = [] }
        firecloud { cluster = off, anonymous-access = write, http.listen = "127.0.0.1:0", limits.value = 1 KiB }
        firecloud.resp { listen = "127.0.0.1:0", audit = writes }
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
            ("WATCH b;MULTI;DEL c;EXEC", ["was refused DEL c"]),
            ("MULTI;DEL d;DISCARD;SET e 1", ["ran SET e"]),
        ];
        foreach (var (commands, expected) in cases)
        {
            foreach (var command in commands.Split(';'))
                await client.ExecuteAsync(command.Split(' '));
            Assert.Equal(expected, expected.Select(_ => ReadNextAuditEntry(inbox)).ToArray());
        }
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
    public async Task Audit_log_records_a_deletion_by_prefix_when_only_admin_commands_are_audited()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings + "\nfirecloud.resp.audit = admin");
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
    }

    [Fact]
    public async Task Audit_log_records_an_admin_command_with_its_arguments_for_every_listener()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings + "\nfirecloud.anonymous-access = admin");
        var (resp, web) = (await cluster.StartRespServerAsync(0), await cluster.StartWebServerAsync(0));
        using var inbox = Subscribe(cluster);
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        foreach (var path in new[] { "/api/v1/members", "/api/v1/members/", "/API/V1/%4Dembers/?x" })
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
    public async Task Audit_log_records_a_kv739_put()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Settings);
        await using var server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        using var inbox = Subscribe(cluster);
        using var udp = new UdpClient("127.0.0.1", cluster.Ports[0]);
        await udp.SendAsync("PUT [k] [hidden] [1]"u8.ToArray());
        Assert.Equal("ran PUT k", ReadNextAuditEntry(inbox));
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

    [GeneratedRegex(@"Audit: (?:default|members) at \S+ (.*)")]
    private static partial Regex AuditEntryPattern();
}
