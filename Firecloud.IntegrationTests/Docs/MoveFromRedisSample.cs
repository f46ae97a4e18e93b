using System.Net;
using System.Text.RegularExpressions;
using Firecloud.Actors.Settings;
using Firecloud.IntegrationTests.Resp;
using Firecloud.Server;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Hangfire;
using Hangfire.Redis.StackExchange;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Follows docs/guides/move-from-redis.md with its sample, and with the settings that the guide shows.</summary>
internal sealed class MoveFromRedisSample(string program) : IDisposable
{
    private static readonly string Guide = File.ReadAllText(Path.Combine(Command.Root, "docs", "guides", "move-from-redis.md"));

    private readonly TestPki _pki = new();
    private readonly HttpClient _browser = new() { BaseAddress = new Uri($"http://127.0.0.1:{FreePorts.Tcp(1)[0]}") };

    /// <summary>Runs the sample on Redis, and then on Firecloud without and with Firecloud.Extensions.</summary>
    public async Task MoveAsync()
    {
        await using var redis = await RealRedis.StartAsync();
        string price;
        string job;
        await using (await StartAsync($"127.0.0.1:{redis.Port}"))
        {
            await PostAsync("/login/ada");
            await AssertCustomerAsync(items: 1);
            price = await _browser.GetStringAsync("/price");
            job = await PostAsync("/order/tea?delaySeconds=3600");
        }

        var (password, hash) = PasswordHash.Generate();
        var ports = FreePorts.Tcp(2);
        var settings = $"""
            {_pki.GetSettings(_pki.IssueServer())}
            {Find("firecloud.storage.caches = .*")}
            firecloud.security.users = [{Find("\"app HASH .*?\"").Replace("HASH", $"{hash}", StringComparison.Ordinal)}]
            firecloud.resp.listen = "127.0.0.1:{ports[0]}"
            firecloud.resp.sentinel.listen = "127.0.0.1:{ports[1]}"
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], settings);
        await using var servers = await FirecloudServers.StartAsync(cluster.System(0), cluster.Node(0));
        var node = cluster.GetEndpoint(0);
        var secretFile = _pki.Write("secret", TestSecrets.Members);
        var imported = await Command.RunAsync(
            Command.Host("import", $"redis://127.0.0.1:{redis.Port}", "--node", node, "--secret-file", secretFile)
        );
        Assert.True(imported.ExitCode == 0, $"{imported}");

        var options = Find("serviceName=[^\"]*").Replace("PASSWORD", password, StringComparison.Ordinal);
        var sentinel = $"127.0.0.1:{ports[1]},{options}";
        await using (var app = await StartAsync(sentinel))
        {
            await AssertCustomerAsync(items: 2);
            Assert.Equal(price, await _browser.GetStringAsync("/price"));
            Assert.Contains(
                "Shipped tea",
                await _browser.GetStringAsync("/hangfire/jobs/details/" + job),
                StringComparison.Ordinal
            );
            await RunScheduledJobAsync(ports[1], password, job);
            await Polling.UntilAsync(() => app.Log.Contains("Shipped tea", StringComparison.Ordinal), () => app.Log);
        }

        await using (await StartAsync(sentinel, $"--ConnectionStrings:Firecloud={node},secret=file:{secretFile}"))
        {
            await AssertCustomerAsync(items: 3);
            Assert.Equal(await _browser.GetStringAsync("/price"), await _browser.GetStringAsync("/price"));
            await PostAsync("/order/milk");
            using var visitor = new HttpClient { BaseAddress = _browser.BaseAddress };
            var offer = await visitor.GetStringAsync("/offer");
            // The output cache stores a response after it has sent it.
            await Polling.UntilAsync(async () =>
            {
                var previous = offer;
                offer = await visitor.GetStringAsync("/offer");
                return offer == previous;
            });
        }
    }

    public void Dispose()
    {
        _browser.Dispose();
        _pki.Dispose();
    }

    private static string Find(string pattern) => Assert.Single(Regex.Matches(Guide, pattern)).Value;

    // Connects with the short connection timeout of docs/guides/redis-clients.md, which must also work with TLS.
    private async Task RunScheduledJobAsync(int sentinelPort, string password, string job)
    {
        var options = RedisClientSettings.Create($"127.0.0.1:{sentinelPort}");
        options.SyncTimeout = 60_000;
        options.AsyncTimeout = 60_000;
        RedisClientSettings.Secure(options, _pki.Write("app-password", password), _pki.RootFile);
        await using var connection = await RedisClientSettings.ConnectAsync(options);
        Assert.True(new BackgroundJobClient(new RedisStorage(connection)).Requeue(job, "Scheduled"));
    }

    private async Task AssertCustomerAsync(int items)
    {
        Assert.Equal("ada", await _browser.GetStringAsync("/user"));
        Assert.Equal($"{items}", await _browser.GetStringAsync("/basket"));
    }

    private async Task<string> PostAsync(string path)
    {
        using var response = await _browser.PostAsync(path, null);
        Assert.Equal(HttpStatusCode.OK, response.StatusCode);
        return await response.Content.ReadAsStringAsync();
    }

    private async Task<ServerProcess> StartAsync(string redis, params string[] settings)
    {
        var info = Command.Dotnet(
            program,
            ["--urls", $"{_browser.BaseAddress}", $"--ConnectionStrings:Redis={redis}", .. settings]
        );
        info.Environment["SSL_CERT_FILE"] = _pki.RootFile;
        var app = ServerProcess.Start(info);
        await Polling.UntilAsync(
            () => !app.IsRunning || app.Log.Contains("Application started", StringComparison.Ordinal),
            () => app.Log
        );
        Assert.True(app.IsRunning, app.Log);
        return app;
    }
}
