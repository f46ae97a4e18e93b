using System.Net;
using System.Net.Http.Headers;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Server.Kv739;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Verifies the authorization of every kind of action on every listener with every kind of credential.</summary>
public sealed class AuthorizationMatrixTests
{
    private const string Password = "open sesame";
    private const string Secret = $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]\n";
    private const string Listeners = "firecloud { resp.listen = \"127.0.0.1:0\", http.listen = \"127.0.0.1:0\" }\n";
    private const string Users = "firecloud.security.users = [\"reader # read\", \"writer # write\", \"boss # admin\"]\n";

    private static readonly string[] Levels = ["none", "status", "read", "write", "admin"];

    // A semicolon separates the commands of one pipeline.
    private static readonly (string Level, string Commands)[] RespActions =
    [
        ("read", "GET k"),
        ("read", "SCAN 0"),
        ("read", "MULTI;GET k;EXEC"),
        ("read", "SUBSCRIBE __keyspace@0__:other"),
        ("read", "PUBSUB NUMPAT"),
        ("read", "CLIENT TRACKING ON"),
        ("read", "FIRECLOUD.WATCH other"),
        ("read", "FIRECLOUD.STATUS"),
        ("read", "FIRECLOUD.RANGE"),
        ("write", "FIRECLOUD.DELPREFIX k"),
        ("write", "SET k v"),
        ("write", "PUBLISH c m"),
        ("write", "MULTI;SET k v;EXEC"),
        ("read", "EVAL return(redis.pcall('GET','k')) 0"),
        ("write", "EVAL return(redis.pcall('SET',KEYS[1],'v')) 1 k"),
        ("admin", "CLIENT LIST"),
        ("admin", "FLUSHALL"),
        ("admin", "FIRECLOUD.MEMBER REMOVE 127.0.0.1:1"),
    ];

    private static readonly (string Level, string Method, string Path)[] HttpActions =
    [
        ("status", "GET", "/"),
        ("status", "GET", "/api/v1/status"),
        ("status", "GET", "/API/v1/Status/"),
        ("status", "GET", "/metrics"),
        ("read", "GET", "/api/v1/keys"),
        ("read", "GET", "/API/v1/Keys/"),
        ("read", "GET", "/api/v1/keys/k"),
        ("read", "GET", "/api/v1/watch?prefix=other"),
        ("read", "POST", "/api/v1/txn"),
        ("write", "POST", "/API/v1/Txn/"),
        ("write", "PUT", "/api/v1/keys/k"),
        ("write", "DELETE", "/api/v1/keys/k"),
        ("write", "DELETE", "/api/v1/keys?prefix=k"),
        ("admin", "POST", "/api/v1/members"),
        ("admin", "POST", "/api/v1/members/"),
    ];

    [Theory]
    [InlineData("", "admin", "write")]
    [InlineData(Secret, "none", "none")]
    [InlineData(Secret + "firecloud.security.protected-mode = off\nfirecloud.kv739 = on", "none", "write")]
    [InlineData(Secret + Users, "none", "none")]
    [InlineData(Secret + "firecloud.security.anonymous-access = status", "status", "none")]
    [InlineData(Secret + Users + "firecloud.security.anonymous-access = read", "read", "none")]
    [InlineData(Secret + "firecloud.security.anonymous-access = write", "write", "none")]
    [InlineData(Secret + "firecloud.security.anonymous-access = admin", "admin", "none")]
    [InlineData(Secret + Users + "firecloud { security.anonymous-access = read, kv739 = on }", "read", "read")]
    // An empty list represents a configuration from which the last user was removed.
    [InlineData("firecloud.security.users = [\n]", "none", "none")]
    [InlineData("firecloud { security.users = [], security.anonymous-access = auto }", "none", "none")]
    public async Task Listeners_allow_only_the_actions_that_a_credential_grants(string settings, string anonymous, string kv739)
    {
        var hash = PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000).ToString();
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            Listeners + settings.Replace("#", hash, StringComparison.Ordinal)
        );
        var resp = await cluster.StartRespServerAsync(0);
        var web = await cluster.StartWebServerAsync(0);
        await using var kv739Server = await Kv739Server.StartAsync(cluster.System(0), cluster.Node(0));
        using var http = new HttpClient { BaseAddress = new Uri($"http://{web.Address}") };
        Assert.Equal(HttpStatusCode.OK, (await http.GetAsync("/livez")).StatusCode);
        Assert.Equal(HttpStatusCode.OK, (await http.GetAsync("/readyz")).StatusCode);

        // If no users exist, logging in as the default user must not grant more than anonymous access.
        (string? User, string Level)[] credentials = settings.Contains(Users, StringComparison.Ordinal)
            ? [(null, anonymous), ("reader", "read"), ("writer", "write"), ("boss", "admin")]
            : [(null, anonymous), ("default", anonymous)];
        var failures = new List<string>();
        foreach (var (user, level) in credentials)
        {
            foreach (var (requiredLevel, commands) in RespActions)
                Expect($"RESP {commands}", requiredLevel, await GetRespDenialAsync(resp.Address.Port, user, commands));
            foreach (var (requiredLevel, method, path) in HttpActions)
                Expect($"HTTP {method} {path}", requiredLevel, await GetHttpDenialAsync(http, user, method, path));

            void Expect(string action, string requiredLevel, string? denial)
            {
                if (Includes(level, requiredLevel) != denial is null)
                    failures.Add($"{action} as {user ?? "anonymous"}: {denial ?? "allowed"}");
                else if (user is null && denial is not null && !ExplainsRemedy(denial))
                    failures.Add($"{action} does not explain the remedy: {denial}");
            }
        }
        using var textClient = new TextProtocolClient();
        foreach (var (requiredLevel, request) in new[] { ("read", "GET [k] [1]"), ("write", "PUT [k] [v] [2]") })
        {
            var response = await textClient.RequestAsync(cluster.Ports[0], request);
            if (Includes(kv739, requiredLevel) != response.StartsWith("OK", StringComparison.Ordinal))
                failures.Add($"kv739 {request}: {response}");
        }
        Assert.True(failures.Count == 0, string.Join('\n', failures));
    }

    // The transport normally drops client messages to the master actor, which handles admin commands. This test lets them through
    // with client-paths, to verify that the node performs its own authorization check.
    [Fact]
    public async Task Udp_admin_commands_require_the_cluster_secret_even_when_anonymous_access_is_admin()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            $$"""
            {{Secret}}
            firecloud { security.anonymous-access = admin }
            firecloud.security.client-secrets = ["{{TestSecrets.Clients}}"]
            akka.remote.firecloud-udp.advanced.client-paths = ["/user/firecloud/clients", "/user/firecloud/master"]
            """
        );
        var (node, timeout) = (cluster.GetEndpoint(0), TimeSpan.FromSeconds(10));
        foreach (var (secret, isDenied) in new[] { (TestSecrets.Clients, true), (TestSecrets.Members, false) })
        {
            await using var client = await FirecloudClient.ConnectAsync([node], new FirecloudClientOptions { Secret = secret });
            await client.PutAsync("k", "v");
            AdminReply[] replies =
            [
                await client.Nodes.ExecuteCommandAsync(node, AdminCommand.Bootstrap, timeout),
                await client.Nodes.ExecuteCommandAsync(
                    node,
                    new MemberRequest(MembershipCommand.Remove, "127.0.0.1:1", ""),
                    timeout
                ),
            ];
            Assert.All(replies, r => Assert.Equal(isDenied, r.Message.Contains("members' secret", StringComparison.Ordinal)));
        }
    }

    [Fact]
    public async Task Derived_client_secret_is_rejected_when_the_client_secrets_setting_is_an_empty_list()
    {
        const string Named = $"firecloud.security.client-secrets = [{{ name = web, secret = \"{TestSecrets.Clients}\" }}]";
        await using var cluster = await InProcessCluster.StartAsync([1], $"{Secret}{Named}");
        await cluster.CrashAsync(0);
        cluster.StartNode(0, "firecloud.security.client-secrets = []");
        await cluster.UntilAsync(0, status => status.Serving);
        await using var member = Connect(TestSecrets.Members);
        await member.WithTimeout(TimeSpan.FromSeconds(30)).PutAsync("k", "v");
        await using var derived = Connect(Secrets.DeriveClientSecret(TestSecrets.Members));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => derived.WithTimeout(TimeSpan.FromSeconds(1)).GetAsync("k"));
        await cluster.UntilAsync(0, status => status.Counters["datagramsWrongKey"] > 0);

        FirecloudClient Connect(string secret) =>
            FirecloudClient.Create([cluster.GetEndpoint(0)], new FirecloudClientOptions { Secret = secret });
    }

    private static bool Includes(string level, string requiredLevel) =>
        Array.IndexOf(Levels, level) >= Array.IndexOf(Levels, requiredLevel);

    private static bool ExplainsRemedy(string denial) =>
        denial.Contains("firecloud.security.users", StringComparison.Ordinal)
        && denial.Contains("firecloud.security.anonymous-access", StringComparison.Ordinal);

    private static async Task<string?> GetRespDenialAsync(int port, string? user, string commands)
    {
        await using var client = await RespTestClient.ConnectAsync(port);
        await client.ExecuteAsync(user is null ? ["HELLO", "3"] : new[] { "HELLO", "3", "AUTH", user, Password });
        var replies = await client.PipelineAsync([.. commands.Split(';').Select(c => c.Split(' '))]);
        Assert.DoesNotContain("closed", replies);
        return replies.FirstOrDefault(r => r.Split(' ')[0] is "-NOAUTH" or "-NOPERM");
    }

    private static async Task<string?> GetHttpDenialAsync(HttpClient http, string? user, string method, string path)
    {
        using var request = new HttpRequestMessage(new HttpMethod(method), path);
        request.Headers.Add(WebAccess.CsrfHeader, "1");
        if (method is "PUT" or "POST")
            request.Content = new StringContent(
                path switch
                {
                    "/api/v1/txn" => """{"then":[{"op":"get","key":"k"}]}""",
                    "/API/v1/Txn/" => """{"else":[{"op":"delete","key":"k"}]}""",
                    _ => """{"action":"abort"}""",
                }
            );
        if (user is not null)
        {
            var encoded = Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:{Password}"));
            request.Headers.Authorization = new AuthenticationHeaderValue("Basic", encoded);
        }
        using var response = await http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead);
        Assert.True((int)response.StatusCode < 500, $"{method} {path}: {response.StatusCode}");
        return response.StatusCode is HttpStatusCode.Unauthorized or HttpStatusCode.Forbidden
            ? await response.Content.ReadAsStringAsync()
            : null;
    }
}
