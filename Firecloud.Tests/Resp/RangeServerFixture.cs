using System.Net.Http.Headers;
using System.Text;
using Firecloud.Actors.Settings;
using Firecloud.Server.Web;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Resp;

/// <summary>
/// A cluster with RESP and HTTP servers. The user "boss" is an admin, "writer" may write all keys, and "app" may write the keys
/// under "u:a:" and "u:c:".
/// </summary>
public sealed class RangeServerFixture : IAsyncLifetime
{
    private const string Password = "sesame";

    private Uri _web = null!;

    internal InProcessCluster Cluster { get; private set; } = null!;

    /// <summary>Gets additional HOCON settings.</summary>
    internal string Settings { get; init; } = "";

    public async Task InitializeAsync()
    {
        var hash = PasswordHash.Create(Encoding.UTF8.GetBytes(Password), 1000);
        Cluster = await InProcessCluster.StartWithRespAsync(
            $"""max-output = 1 MiB, users = ["boss {hash} admin", "writer {hash} write", "app {hash} write u:c: u:a:"]""",
            $"firecloud.http.listen = \"127.0.0.1:0\"\n{Settings}",
            [1, 1, 1]
        );
        _web = new Uri($"http://{(await Cluster.StartWebServerAsync(0)).Address}");
    }

    public async Task DisposeAsync() => await Cluster.DisposeAsync();

    internal async Task<RespTestClient> ConnectAsync(string user = "boss", int node = 0)
    {
        var client = await Cluster.ConnectAsync(node);
        Assert.Equal("+OK", await client.ExecuteAsync("AUTH", user, Password));
        return client;
    }

    /// <summary>Replaces all keys with the given ones, which have the value "v", and returns an admin's connection.</summary>
    internal async Task<RespTestClient> ResetAsync(params string[] keys)
    {
        var client = await ConnectAsync();
        var responses = await client.PipelineAsync([
            ["FLUSHALL"],
            .. keys.Select(key => new[] { "SET", key, "v" }),
        ]);
        Assert.All(responses, response => Assert.Equal("+OK", response));
        return client;
    }

    internal HttpClient CreateBrowser(string user = "boss")
    {
        var browser = new HttpClient { BaseAddress = _web };
        var credentials = Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:{Password}"));
        browser.DefaultRequestHeaders.Authorization = new AuthenticationHeaderValue("Basic", credentials);
        browser.DefaultRequestHeaders.Add(WebAccess.CsrfHeader, "1");
        return browser;
    }
}

/// <summary>The tests that share a <see cref="RangeServerFixture"/>. They run sequentially.</summary>
[CollectionDefinition(nameof(RangeServers))]
public sealed class RangeServers : ICollectionFixture<RangeServerFixture>;
