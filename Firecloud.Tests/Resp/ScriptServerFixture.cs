using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>
/// A cluster with low limits for scripts. The user "boss" is an admin, "app" may write the keys under "app:", "reader" may only
/// read, and "plain" may write but not run scripts.
/// </summary>
public sealed class ScriptServerFixture : IAsyncLifetime
{
    internal const string Password = "sesame";

    internal static string Hash { get; } = $"{PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000)}";

    internal InProcessCluster Cluster { get; private set; } = null!;

    // The time limits are high, so that a busy machine does not change which limit stops a script.
    public async Task InitializeAsync()
    {
        Cluster = await InProcessCluster.StartWithRespAsync(
            $$"""
            allow-flushall = off
            scripts { max-instructions = 1000000, max-memory = 4 MiB, max-time = 60 s }
            users = ["boss {{Hash}} admin", "app {{Hash}} write app:", "reader {{Hash}} read", "plain {{Hash}} write/no-scripts"]
            """,
            "firecloud { request-timeout = 30 s, limits.transaction = 2 MiB }",
            [1, 1, 1]
        );
    }

    public async Task DisposeAsync() => await Cluster.DisposeAsync();

    /// <summary>Returns a key that no other test uses, and that the user "app" may write.</summary>
    internal static string NewKey() => $"app:{Guid.NewGuid():N}";

    internal async Task<RespTestClient> ConnectAsync(string user = "boss", int node = 0, int protocol = 2)
    {
        var client = await Cluster.ConnectAsync(node);
        Assert.DoesNotMatch("^-", await client.ExecuteAsync("HELLO", $"{protocol}", "AUTH", user, Password));
        return client;
    }
}

/// <summary>The tests that share a <see cref="ScriptServerFixture"/>. They run sequentially.</summary>
[CollectionDefinition(nameof(ScriptServers))]
public sealed class ScriptServers : ICollectionFixture<ScriptServerFixture>;

internal static class ScriptClientExtensions
{
    public static Task<string> EvalAsync(this RespTestClient client, string script, params string[] keys) =>
        client.ExecuteAsync(["EVAL", script, $"{keys.Length}", .. keys]);
}
