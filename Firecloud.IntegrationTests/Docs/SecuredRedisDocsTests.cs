using Firecloud.Actors.Settings;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Hangfire;
using Hangfire.Redis.StackExchange;
using StackExchange.Redis;
using Xunit;

namespace Firecloud.IntegrationTests.Docs;

/// <summary>Runs the Redis code samples with TLS and with a user that is restricted to a prefix.</summary>
[Trait("Category", "Extended")]
public sealed class SecuredRedisDocsTests
{
    [Fact]
    public async Task Hangfire_over_TLS_runs_a_job_only_within_the_prefix_of_its_user()
    {
        using var pki = new TestPki();
        var (password, hash) = PasswordHash.Generate();
        var users = $"users = [\"app {hash} write app:\"]";
        await using var cluster = await InProcessCluster.StartWithRespAsync(users, pki.GetSettings(pki.IssueServer()), [1]);
        var options = ConfigurationOptions.Parse($"127.0.0.1:{cluster.RespPort()},connectTimeout=60000,syncTimeout=60000");
        var passwordFile = pki.Write("app-password", $"{password}\n");
        RedisClientSettings.Secure(options, passwordFile, pki.RootFile);
        await using var connection = await RedisClientSettings.ConnectAsync(options);

        var denial = Assert.Throws<BackgroundJobClientException>(() => Enqueue(new RedisStorage(connection)));
        Assert.Contains("EXECABORT", denial.ToString(), StringComparison.Ordinal);

        var (storage, server) = RedisClientSettings.StartHangfire(connection, "app:{hangfire}:");
        using (server)
        {
            Enqueue(storage);
            await Polling.UntilAsync(() => storage.GetMonitoringApi().GetStatistics().Succeeded == 1, "The job did not run.");
        }
    }

    private static void Enqueue(RedisStorage storage) =>
        new BackgroundJobClient(storage) { RetryAttempts = 0 }.Enqueue(() => Console.WriteLine("Hello, Ada"));
}
