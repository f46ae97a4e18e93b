using System.Net;
using System.Text;
using Akka.Actor;
using Akka.Configuration;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Host.Doctor;
using Firecloud.Host.Settings;
using Firecloud.Server;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that users and client secrets can be changed without restarting the node.</summary>
public sealed class SettingsReloadTests
{
    private const string Member = "firecloud { members = [\"127.0.0.1:1\"], votes = [1], node = 0 }\n";

    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(30);
    private static readonly PasswordHash OldHash = PasswordHash.Create("old"u8.ToArray(), 1000);
    private static readonly PasswordHash NewHash = PasswordHash.Create("new"u8.ToArray(), 1000);

    [Fact]
    public async Task Password_rotation_ends_only_the_logins_with_the_removed_password()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Hocon($"app {OldHash} read"));
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        await using var first = await RespTestClient.ConnectAsync(servers.RespEndPoint!.Port);
        await using var second = await RespTestClient.ConnectAsync(servers.RespEndPoint.Port);
        await AssertReplyAsync(first, "AUTH app old", "OK");
        await AssertReplyAsync(second, "AUTH app new", "WRONGPASS");
        using var http = CreateHttpClient(servers, "app:old");
        await using var events = await http.GetStreamAsync("/api/v1/events");
        Assert.Equal(HttpStatusCode.OK, (await http.GetAsync("/metrics")).StatusCode);

        Reload(cluster, Hocon($"app {NewHash}|{OldHash} write"));
        await AssertReplyAsync(second, "AUTH app new", "OK");
        await AssertReplyAsync(first, "SET key value", "OK");
        await AssertReplyAsync(first, "SUBSCRIBE news", "subscribe");

        Reload(cluster, Hocon($"app {NewHash} write"));
        Assert.Null(await first.ReadAsync());
        await Assert.ThrowsAnyAsync<IOException>(() => events.CopyToAsync(Stream.Null).WaitAsync(MaxWait));
        Assert.Equal(HttpStatusCode.Unauthorized, (await http.GetAsync("/metrics")).StatusCode);
        await AssertReplyAsync(second, "GET key", "value");

        Reload(cluster, Hocon($"app {NewHash} write app:"));
        Assert.Null(await second.ReadAsync());
    }

    [Fact]
    public async Task User_with_status_access_can_monitor_but_cannot_read_keys()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Hocon($"app {OldHash} status"));
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        using var http = CreateHttpClient(servers, "app:old");
        Assert.Contains("firecloud_users_checksum", await http.GetStringAsync("/metrics"), StringComparison.Ordinal);
        Assert.Equal(HttpStatusCode.Forbidden, (await http.GetAsync("/api/v1/keys/key")).StatusCode);
        await using var redis = await RespTestClient.ConnectAsync(servers.RespEndPoint!.Port);
        await AssertReplyAsync(redis, "AUTH app old", "OK");
        await AssertReplyAsync(redis, "INFO", "redis_version");
        foreach (var command in (string[])["GET key", "SCAN 0", "SUBSCRIBE news", "EVAL return 0"])
            await AssertReplyAsync(redis, command, "NOPERM");
    }

    [Fact]
    public async Task Client_secret_rotation_ends_only_the_sessions_of_the_removed_secret()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Hocon("app - write", TestSecrets.Old));
        await using var first = await ConnectAsync(cluster, TestSecrets.Old);
        Reload(cluster, Hocon("app - write", TestSecrets.Clients, TestSecrets.Old));
        await using var second = await ConnectAsync(cluster, TestSecrets.Clients);
        await first.PutAsync("key", "1");
        Assert.Equal(2, (await cluster.Node(0).StatusAsync(MaxWait)).Clients.Count);

        Reload(cluster, Hocon("app - write", TestSecrets.Clients));
        await second.PutAsync("key", "2");
        Assert.Single((await cluster.Node(0).StatusAsync(MaxWait)).Clients);
        Reload(cluster, Hocon("app - write"));
        Assert.Empty((await cluster.Node(0).StatusAsync(MaxWait)).Clients);
    }

    [Fact]
    public async Task Reduced_rights_apply_to_a_connected_client_and_its_watch()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], Hocon("app - write", TestSecrets.Old));
        await using var client = await ConnectAsync(cluster, TestSecrets.Old);
        using var timeout = new CancellationTokenSource(MaxWait);
        await using var watch = client.WatchAsync("other:", null, timeout.Token).GetAsyncEnumerator();
        Assert.True(await watch.MoveNextAsync());
        var next = watch.MoveNextAsync().AsTask();
        await client.PutAsync("key", "1");

        Reload(cluster, Hocon("app - write app:", TestSecrets.Old));
        await FirecloudClient.For(cluster.System(0)).PutAsync("other:key", "1");
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => next);
        await Assert.ThrowsAsync<FirecloudRefusedException>(async () => await client.PutAsync("key", "2"));
        await client.PutAsync("app:key", "1");
    }

    [Theory]
    [InlineData("[\"app - write\"]")]
    [InlineData("[]")]
    public async Task Unnamed_client_secret_has_no_rights_once_its_user_is_removed_even_after_a_restart(string remainingUsers)
    {
        var secrets = $"{Hocon("clients - write app:")}\nfirecloud.security.client-secrets = [\"{TestSecrets.Clients}\"]";
        var removed = $"{secrets}\nfirecloud.security.users = {remainingUsers}";
        await using var cluster = await InProcessCluster.StartAsync([1], secrets);
        await PutAsync();
        Reload(cluster, removed);
        await AssertDeniedAsync();

        await cluster.CrashAsync(0);
        cluster.StartNode(0, removed);
        await cluster.UntilAsync(0, status => status.Serving);
        await AssertDeniedAsync();
        Reload(cluster, secrets);
        await PutAsync();

        async Task PutAsync()
        {
            await using var client = await ConnectAsync(cluster, TestSecrets.Clients);
            await client.WithTimeout(MaxWait).PutAsync("app:key", "1");
        }

        async Task AssertDeniedAsync() =>
            Assert.Equal(RefusalReason.PermissionDenied, (await Assert.ThrowsAsync<FirecloudRefusedException>(PutAsync)).Reason);
    }

    [Fact]
    public async Task Reload_is_refused_when_removing_the_user_list_would_grant_rights_to_unnamed_client_secrets()
    {
        var settings = $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]\n";
        await using var cluster = await InProcessCluster.StartAsync([1], settings + "firecloud.security.users = []");
        var error = Assert.Throws<ConfigurationException>(() => Reload(cluster, settings));
        Assert.Contains("unnamed client secrets", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Reload_names_the_users_when_they_are_added_to_a_node_without_a_secret()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        var error = Assert.Throws<ConfigurationException>(() => Reload(cluster, Hocon("app - read")));
        Assert.StartsWith("firecloud.security.users cannot be added", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("status", false)]
    [InlineData("write", false)]
    [InlineData("admin", true)]
    public async Task Http_status_has_the_details_of_a_failed_reload_only_for_administrators(string rights, bool hasDetails)
    {
        var settings = Hocon($"app {OldHash} {rights}");
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        Assert.Throws<ConfigurationException>(() => Reload(cluster, Hocon($"app {OldHash} {rights}", "file:/missing/path")));
        using var http = CreateHttpClient(servers, "app:old");
        var status = await http.GetStringAsync("/api/v1/status");
        Assert.Equal(hasDetails, status.Contains("/missing/path", StringComparison.Ordinal));
        Assert.Equal(!hasDetails, status.Contains("F341", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Doctor_reports_client_secrets_that_differ_in_value_or_name_but_not_in_order()
    {
        var settings = Hocon("app - write", TestSecrets.Old, TestSecrets.Clients);
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        var before = await cluster.Node(0).StatusAsync(MaxWait);
        Assert.False(await IsReportedAsync(Hocon("app - write", TestSecrets.Clients, TestSecrets.Old)));
        Assert.True(await IsReportedAsync(Hocon("app - write", TestSecrets.Clients)));
        Assert.True(await IsReportedAsync(settings.Replace("name = app", "name = web", StringComparison.Ordinal)));

        async Task<bool> IsReportedAsync(string changed)
        {
            Reload(cluster, changed);
            return ClusterChecks
                .FindProblems([new("a:1", before, 0, 0), new("b:1", await cluster.Node(0).StatusAsync(MaxWait), 0, 0)])
                .Any(finding => finding.Problem.Contains("client secrets", StringComparison.Ordinal));
        }
    }

    [UnixFact("symbolic links")]
    public async Task Reload_follows_a_swapped_directory_symlink_and_rejects_a_truncated_settings_file()
    {
        using var work = new WorkDirectory();
        await using var cluster = await InProcessCluster.StartAsync([1], Hocon("app - read app:"));
        var (node, link) = (cluster.Node(0), Path.Combine(work.Path, "data"));
        var before = await node.StatusAsync(MaxWait);
        Publish(Member + Hocon("app - read app:"));
        Assert.Null(node.Reloader.Reload(files => ConfigFiles.Read(Path.Combine(link, "node.conf"), files)));
        var text = Member + Hocon("web - read web:");
        Publish(text);
        for (var length = 0; length < text.Length; length++)
        {
            Publish(text[..length]);
            Assert.True(node.Reloader.Error is not null, text[..length]);
            Assert.Equal(["web"], node.Settings.Access.Users.ByName.Keys);
        }
        var findings = ClusterChecks.FindProblems([new("a:1", before, 0, 0), new("b:1", await node.StatusAsync(MaxWait), 0, 0)]);
        Assert.Contains(findings, finding => finding.Problem.Contains("cannot reload", StringComparison.Ordinal));
        Assert.Contains(findings, finding => finding.Problem.Contains("users with the checksum", StringComparison.Ordinal));
        Publish(text);
        Assert.Null(node.Reloader.Error);

        void Publish(string content)
        {
            var directory = Directory.CreateDirectory(Path.Combine(work.Path, Path.GetRandomFileName())).FullName;
            File.WriteAllText(Path.Combine(directory, "node.conf"), content);
            File.Delete(link);
            Directory.CreateSymbolicLink(link, directory);
            node.Reloader.Poll();
            node.Reloader.Poll();
        }
    }

    [Fact]
    public async Task Reload_reads_the_cluster_ID_from_a_file_that_appears_later()
    {
        using var work = new WorkDirectory();
        var file = Path.Combine(work.Path, "cluster-id");
        var settings = $"firecloud.cluster-id = \"file:{file.Replace('\\', '/')}\"";
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        var id = (await cluster.Node(0).StatusAsync(MaxWait)).Cluster;

        Assert.Contains("another cluster", Publish("1"), StringComparison.Ordinal);
        Assert.Contains("hexadecimal", Publish("none"), StringComparison.Ordinal);
        Assert.Null(Publish($"{id}\n"));
        Assert.Equal(id, $"{NodeSettings.From(cluster.Node(0).Reloader.Reloaded!).DeclaredClusterId:x}");

        string? Publish(string content)
        {
            File.WriteAllText(file, content);
            cluster.Node(0).Reloader.Poll();
            cluster.Node(0).Reloader.Poll();
            return cluster.Node(0).Reloader.Error;
        }
    }

    [Fact]
    public async Task Reload_names_the_changed_settings_that_need_a_restart()
    {
        using var work = new WorkDirectory();
        await using var cluster = await InProcessCluster.StartAsync([1], Hocon("app - read") + "\nakka.loglevel = WARNING");
        using var inbox = Inbox.Create(cluster.System(0));
        cluster.System(0).EventStream.Subscribe(inbox.Receiver, typeof(Warning));
        var (file, settings) = (Path.Combine(work.Path, "secret"), Hocon("app - read"));
        await TestSecrets.WriteAsync(file, TestSecrets.Members);
        var secrets = ConfigurationFactory.ParseString($"firecloud.security.secrets = [\"file:{file.Replace('\\', '/')}\"]");
        cluster.Node(0).Reloader.Follow(_ => secrets.WithFallback(Member + settings));

        await TestSecrets.WriteAsync(file, $"{TestSecrets.Members}\n{TestSecrets.Old}");
        settings = Hocon("app - write") + "\nfirecloud.request-timeout = 7 s";
        Assert.Null(cluster.Node(0).Reloader.Reload());

        var warning = (Warning)inbox.ReceiveWhere(e => $"{e}".Contains("F342", StringComparison.Ordinal), MaxWait);
        Assert.Equal(
            ["firecloud.request-timeout", "firecloud.security.secrets"],
            $"{warning.Message}".Split(": ")[1].Split(", ").Order()
        );
    }

    [Fact]
    public void Configuration_error_never_contains_a_hash_or_a_secret()
    {
        using var work = new WorkDirectory();
        var (file, text) = (Path.Combine(work.Path, "node.conf"), Member + Hocon($"app {OldHash} read", TestSecrets.Old));
        var damaged = Enumerable
            .Range(0, text.Length)
            .Where(i => !char.IsAsciiLetterOrDigit(text[i]))
            .SelectMany(i => (string[])[text.Remove(i, 1), text.Insert(i, "\"")]);
        foreach (var content in damaged.Append(Member + Hocon($"{OldHash} app read")).Append($"{TestSecrets.Old} = 1"))
        {
            File.WriteAllText(file, content);
            var error = $"{Record.Exception(() => FirecloudNode.SystemConfig(ConfigFiles.Read(file)))}";
            foreach (var secret in (string[])[OldHash.Salt, $"{OldHash}"[^20..], TestSecrets.Old, TestSecrets.Members])
                Assert.False(error.Contains(secret[..12], StringComparison.Ordinal), error);
        }
    }

    private static string Hocon(string user, params string[] secrets) =>
        $$"""
            firecloud { resp.listen = "127.0.0.1:0", http.listen = "127.0.0.1:0" }
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = [{{string.Join(
                ", ",
                secrets.Select(s => $"{{ name = app, secret = \"{s}\" }}")
            )}}]
            firecloud.security.users = ["{{user}}"]
            """;

    private static void Reload(InProcessCluster cluster, string settings) => cluster.Node(0).ReloadCredentials(Member + settings);

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster, string secret) =>
        FirecloudClient.ConnectAsync([cluster.GetEndpoint(0)], new FirecloudClientOptions { Secret = secret });

    private static async Task AssertReplyAsync(RespTestClient client, string command, string expected) =>
        Assert.Contains(expected, await client.ExecuteAsync(command.Split(' ')), StringComparison.Ordinal);

    private static HttpClient CreateHttpClient(FirecloudServers servers, string login) =>
        new()
        {
            BaseAddress = new Uri($"http://{servers.HttpEndPoint}"),
            DefaultRequestHeaders = { Authorization = new("Basic", Convert.ToBase64String(Encoding.UTF8.GetBytes(login))) },
        };
}
