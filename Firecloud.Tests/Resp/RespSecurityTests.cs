using System.Net;
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Settings;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class RespSecurityTests
{
    [Fact]
    public async Task Lock_commands_apply_the_key_prefixes_of_the_user_to_the_lock_name()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync($"users = [\"app {Hash("own")} write app:\"]", 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", "app", "own"));
        (string Command, string[] Arguments, string Allowed)[] calls =
        [
            ("FIRECLOUD.LOCK", ["me", "60000"], "^\"\\w{58}\"$"),
            ("FIRECLOUD.RENEW", ["me", "60000"], "^\"\\w{58}\"$"),
            ("FIRECLOUD.UNLOCK", ["me"], "^:1$"),
        ];
        foreach (var (command, arguments, allowed) in calls)
        {
            Assert.Matches(allowed, await client.ExecuteAsync([command, "app:job", .. arguments]));
            Assert.Matches("^-NOPERM ", await client.ExecuteAsync([command, "other:job", .. arguments]));
        }
    }

    [Fact]
    public async Task Server_enforces_the_credentials_and_permissions_of_each_user()
    {
        var users = $"""
            users = ["default {Hash("open sesame")} admin", "reader {Hash("reader's own")} read", "app {Hash(
                "app's own"
            )} write app: shared:"]
            """;
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, 2, 1);
        await using var client = await cluster.ConnectAsync();
        Assert.Equal($"-NOAUTH Authentication required. {AccessPolicy.Remedy}", await client.ExecuteAsync("GET", "k"));
        Assert.Equal($"-NOAUTH Authentication required. {AccessPolicy.Remedy}", await client.ExecuteAsync("PING"));
        Assert.StartsWith(
            "-NOAUTH HELLO must be called with the client already authenticated",
            await client.ExecuteAsync("HELLO", "3"),
            StringComparison.Ordinal
        );
        Assert.Equal(
            "-WRONGPASS invalid username-password pair or user is disabled.",
            await client.ExecuteAsync("AUTH", "wrong")
        );
        Assert.Equal(
            "-WRONGPASS invalid username-password pair or user is disabled.",
            await client.ExecuteAsync("AUTH", "nobody", "open sesame")
        );
        // Send AUTH and the commands that depend on it in the same pipeline.
        Assert.Equal(
            ["+OK", "+OK", "+OK"],
            await client.PipelineAsync(["AUTH", "open sesame"], ["SET", "app:k", "v"], ["SET", "k", "v"])
        );

        await using var reader = await cluster.ConnectAsync();
        Assert.Contains(
            "\"proto\": :3",
            await reader.ExecuteAsync("HELLO", "3", "AUTH", "reader", "reader's own"),
            StringComparison.Ordinal
        );
        Assert.Equal("\"v\"", await reader.ExecuteAsync("GET", "k"));
        Assert.Equal(
            "-NOPERM User reader has no permissions to run the 'set' command",
            await reader.ExecuteAsync("SET", "k", "w")
        );
        Assert.Equal(
            "-NOPERM User reader has no permissions to run the 'flushall' command",
            await reader.ExecuteAsync("FLUSHALL")
        );
        Assert.Equal(
            "-NOPERM User reader has no permissions to run the 'client|list' command",
            await reader.ExecuteAsync("CLIENT", "LIST")
        );

        await using var app = await cluster.ConnectAsync();
        Assert.Equal("+OK", await app.ExecuteAsync("AUTH", "app", "app's own"));
        Assert.Equal("+OK", await app.ExecuteAsync("MSET", "app:a", "1", "shared:b", "2"));
        Assert.Equal("-NOPERM No permissions to access a key", await app.ExecuteAsync("GET", "k"));
        Assert.Equal("-NOPERM No permissions to access a key", await app.ExecuteAsync("MSET", "app:a", "1", "k", "2"));
        Assert.Equal("-NOPERM No permissions to access a key", await app.ExecuteAsync("COPY", "app:a", "k"));
        Assert.Equal("-NOPERM User app has no permissions to run the 'flushall' command", await app.ExecuteAsync("FLUSHALL"));
        Assert.DoesNotContain("\"k\"", await app.ExecuteAsync("KEYS", "*"), StringComparison.Ordinal);
        var responses = await app.PipelineAsync(
            ["MULTI"],
            ["SET", "app:a", "2"],
            ["RENAME", "shared:b", "k"],
            ["EXEC"],
            ["GET", "app:a"]
        );
        Assert.Equal(
            ["-NOPERM No permissions to access a key", "-EXECABORT Transaction discarded because of previous errors.", "\"1\""],
            responses[2..]
        );
        // A key that an earlier user of the connection has watched requires the rights of the current user.
        responses = await reader.PipelineAsync(
            ["WATCH", "k"],
            ["AUTH", "app", "app's own"],
            ["MULTI"],
            ["DEL", "app:a"],
            ["EXEC"]
        );
        Assert.Equal(["+OK", "+OK", "+OK", "+QUEUED", "-NOPERM No permissions to access a key"], responses);
        Assert.Equal("+RESET", await app.ExecuteAsync("RESET"));
        Assert.Equal($"-NOAUTH Authentication required. {AccessPolicy.Remedy}", await app.ExecuteAsync("GET", "app:a"));
    }

    [Fact]
    public async Task Server_closes_an_unauthenticated_connection_that_sends_an_oversized_command()
    {
        await using var cluster = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {Hash("open sesame")} admin\"]",
            2,
            1
        );
        await using var client = await cluster.ConnectAsync();
        await client.SendAsync(Encoding.ASCII.GetBytes("*2\r\n$4\r\nAUTH\r\n$20000\r\n"));
        Assert.Equal("-ERR Protocol error: unauthenticated bulk length", await client.ReadAsync());
        Assert.Null(await client.ReadAsync());
    }

    [Fact]
    public async Task Protected_mode_accepts_only_local_clients_unless_users_are_configured()
    {
        await using (var open = await InProcessCluster.StartWithRespAsync("", 2, 1))
        {
            Assert.False(open.Resp(0).Admission.AcceptsRemoteClients);
            Assert.StartsWith(
                "DENIED ",
                open.Resp(0).Admission.GetRejectionReason(IPAddress.Parse("192.0.2.1")),
                StringComparison.Ordinal
            );
            Assert.Null(open.Resp(0).Admission.GetRejectionReason(IPAddress.Loopback));
        }
        await using var off = await InProcessCluster.StartWithRespAsync("protected-mode = off", 2, 1);
        Assert.Null(off.Resp(0).Admission.GetRejectionReason(IPAddress.Parse("192.0.2.1")));
        await using var users = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {Hash("open sesame")} admin\"]",
            2,
            1
        );
        Assert.Null(users.Resp(0).Admission.GetRejectionReason(IPAddress.Parse("192.0.2.1")));
        // Configuring users allows remote clients to connect, but anonymous access remains limited to local clients.
        await using var both = await InProcessCluster.StartWithRespAsync(
            $"users = [\"default {Hash("open sesame")} admin\"]",
            "firecloud.security.anonymous-access = read",
            [1]
        );
        Assert.Null(both.Resp(0).Admission.GetAnonymousPrincipal(IPAddress.Parse("192.0.2.1")));
        await using var local = await both.ConnectAsync();
        var replies = await local.PipelineAsync(
            ["AUTH", "open sesame"],
            ["SET", "k", "v"],
            ["RESET"],
            ["GET", "k"],
            ["DEL", "k"]
        );
        Assert.Equal(["+OK", "+OK", "+RESET", "\"v\"", "-NOPERM"], replies.Select(r => r.Split(' ')[0]));
    }

    [Theory]
    [InlineData("advertise = \"0.0.0.0:7379\"", "firecloud.resp.advertise = 0.0.0.0:7379", "wildcard")]
    [InlineData("listen = nowhere", "firecloud.resp.listen = nowhere", "Use host:port")]
    [InlineData("listen = \"a:65536\"", "firecloud.resp.listen = a:65536", "port from 0 to 65535")]
    [InlineData("max-clients = 0", "firecloud.resp.max-clients = 0", "allowed range is 1 to 1000000")]
    [InlineData("max-pipeline = 100000", "firecloud.advanced.resp.max-pipeline = 100000", "allowed range is 1 to 65536")]
    [InlineData("max-query-buffer = 1 KiB", "firecloud.advanced.resp.max-query-buffer = 1024 B", "1048576 B to")]
    [InlineData(
        "max-output = 2 GiB",
        "firecloud.advanced.resp.max-output = 2147483648 B",
        "allowed range is 1048576 B to 1073741824 B"
    )]
    [InlineData("memory = 1 KiB", "firecloud.resp.memory = 1024 B", "0 for the default, or a size from 1048576 B to")]
    [InlineData("output-timeout = 1 ms", "firecloud.advanced.resp.output-timeout = 1 ms", "100 ms to")]
    [InlineData("idle-timeout = 2 d", "firecloud.resp.idle-timeout = 172800000 ms", "allowed range is 0 ms to 86400000 ms")]
    [InlineData("users = [\"a b\"]", "firecloud.security.users = *** (entry 1)", "NAME HASH RIGHTS")]
    [InlineData(
        "users = [\"a secret read\"]",
        "firecloud.security.users = *** (entry 1)",
        "Run 'firecloud new-password FILE' to create a password and its hash"
    )]
    [InlineData("audit = all", "firecloud.security.audit = all", "must be off, admin")]
    [InlineData("scripts.enabled = perhaps", "firecloud.resp.scripts.enabled = perhaps", "Expected on or off")]
    [InlineData("scripts.max-instructions = 0", "firecloud.resp.scripts.max-instructions = 0", "allowed range is 10000 to")]
    [InlineData("scripts.max-time = 1 ms", "firecloud.resp.scripts.max-time = 1 ms", "200 ms to 60000 ms")]
    [InlineData("scripts.max-memory = 1 KiB", "firecloud.resp.scripts.max-memory = 1024 B", "4194304 B to")]
    [InlineData("users = [\"a - write/scripts\"]", "is not a valid access level", "/no-scripts")]
    [InlineData("users = [\"a - no-scripts\"]", "is not a valid access level", "Use status, read, backup, write or admin")]
    [InlineData("users = [\"a - backup app:\"]", "cannot have prefixes", "Remove them")]
    [InlineData("tls.certificate = x", "firecloud.security.tls.certificate = \"x\"", "set both the certificate and the key")]
    [InlineData("tls.client-ca = x", "firecloud.security.tls.client-ca = \"x\"", "Set tls.certificate")]
    [InlineData("tls.client-crl = x", "firecloud.security.tls.client-crl = \"x\"", "Set tls.client-ca as well")]
    [InlineData("tls.subject-is-user = on", "firecloud.security.tls.subject-is-user = on", "Set tls.client-ca as well")]
    [InlineData(
        "max-unauthenticated-connections = 0",
        "firecloud.advanced.resp.max-unauthenticated-connections = 0",
        "allowed range is 1 to 100000"
    )]
    [InlineData("login-timeout = 1 ms", "firecloud.advanced.resp.login-timeout = 1 ms", "100 ms to")]
    [InlineData("keepalive = 3 h", "firecloud.advanced.resp.keepalive = 10800000 ms", "allowed range is 0 ms to 7200000 ms")]
    [InlineData("protected-mode = perhaps", "firecloud.security.protected-mode = perhaps", "Expected on or off")]
    [InlineData("max-client = 1", "firecloud.resp.max-client is not a Firecloud setting", "firecloud.resp.max-clients")]
    public void RespSettings_rejects_an_invalid_value_with_an_actionable_error(
        string setting,
        string expectedProblem,
        string remedy
    )
    {
        var e = Assert.ThrowsAny<ConfigurationException>(() => ParseSettings(setting));
        Assert.Contains(expectedProblem, e.Message, StringComparison.Ordinal);
        Assert.Contains(remedy, e.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void RespSettings_parses_and_validates_the_list_of_users()
    {
        var hash = Hash("a password");
        var users = ParseSettings($"users = [\"a {hash} read\", \"b {hash} admin x: y:\"]").Security.Users;
        Assert.Equal(
            [("a", AccessLevel.Read, 0), ("b", AccessLevel.Admin, 2)],
            users.Select(u => (u.Name, u.Level, u.Prefixes.Count))
        );
        Assert.True(users[0].Passwords[0].Matches("a password"u8));
        Assert.False(users[0].Passwords[0].Matches("a passwort"u8));
        Assert.False(users[0].Passwords[0].Matches("a password\0"u8));
        Assert.Contains(
            "the user name appears twice",
            Assert
                .ThrowsAny<ConfigurationException>(() => ParseSettings($"users = [\"a {hash} read\", \"a {hash} read\"]"))
                .Message,
            StringComparison.Ordinal
        );
        Assert.Contains(
            "the third field is not a valid access level",
            Assert.ThrowsAny<ConfigurationException>(() => ParseSettings($"users = [\"a {hash} all\"]")).Message,
            StringComparison.Ordinal
        );
    }

    [Fact, Trait("Category", "Extended")]
    public async Task New_password_command_saves_a_private_password_and_never_uses_an_existing_file()
    {
        var path = Path.Combine(Path.GetTempPath(), Path.GetRandomFileName());
        try
        {
            var result = await Command.RunAsync(Command.Host("new-password", path));
            var repeated = await Command.RunAsync(Command.Host("new-password", path));

            Assert.Equal((2, ""), (repeated.ExitCode, repeated.Output));
            Assert.True(PasswordHash.TryParse(result.Output.Trim(), out var hash), $"{result}");
            Assert.True(hash!.IsGenerated);
            Assert.True(hash.Matches(await File.ReadAllBytesAsync(path)));
            if (!OperatingSystem.IsWindows())
                Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(path));
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Hash_password_command_prints_a_salted_hash_of_a_valid_password()
    {
        var result = await Command.RunAsync(Command.Host("hash-password"), "correct horse\n");
        Assert.True(result.ExitCode == 0, $"{result}");
        Assert.True(PasswordHash.TryParse(result.Output.Trim(), out var hash));
        Assert.True(hash!.Matches("correct horse"u8));
        Assert.False(hash.IsGenerated);
        Assert.NotEqual(result.Output, (await Command.RunAsync(Command.Host("hash-password"), "correct horse\n")).Output);
        var tooShort = await Command.RunAsync(Command.Host("hash-password"), "short\n");
        Assert.Equal(
            (2, "firecloud: The password is too short (5 characters). Use at least 8 characters.\n"),
            (tooShort.ExitCode, tooShort.Errors)
        );
    }

    private static NodeSettings ParseSettings(string setting) =>
        NodeSettings.From(
            ConfigurationFactory.ParseString(
                $"firecloud {{\nmembers = [\"a:1\"], votes = [1], node = 0\n}}\n{TestSecrets.AddIfMissing(ListenerSettings.ToHocon(setting))}"
            )
        );

    // Hashes a password with a low iteration count to keep the tests fast.
    private static string Hash(string password) => PasswordHash.Create(Encoding.UTF8.GetBytes(password), 1000).ToString();
}
