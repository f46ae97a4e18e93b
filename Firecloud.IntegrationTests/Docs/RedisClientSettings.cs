using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using Hangfire.Redis.StackExchange;
using Hangfire.Server;
using StackExchange.Redis;

namespace Firecloud.IntegrationTests.Docs;

internal static class RedisClientSettings
{
    public static void Secure(ConfigurationOptions options, string passwordFile, string caFile)
    {
        // Start of the code sample in redis-clients.md.
        options.User = "app";
        options.Password = File.ReadAllText(passwordFile).Trim();
        options.Ssl = true;
        var authority = X509CertificateLoader.LoadCertificateFromFile(caFile);
        options.SslClientAuthenticationOptions = host => new SslClientAuthenticationOptions
        {
            TargetHost = host,
            CertificateChainPolicy = new X509ChainPolicy
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                CustomTrustStore = { authority },
                RevocationMode = X509RevocationMode.NoCheck, // This CA publishes no revocation list.
            },
        };
        // End of the code sample in redis-clients.md.
    }

    public static ConfigurationOptions Create(string sentinels)
    {
        // Start of the code sample in redis-clients.md.
        var options = ConfigurationOptions.Parse(sentinels); // "db1:7479,db2:7479,db3:7479,db4:7479"
        options.ServiceName = "firecloud";
        options.AbortOnConnectFail = false;

        // The client closes a silent connection after about four timeouts.
        options.SyncTimeout = 750;
        options.AsyncTimeout = 750;
        options.KeepAlive = 1;

        // With the defaults, commands and reconnections would wait for the failed node.
        options.ConnectTimeout = 500;
        options.ConnectRetry = 1;
        options.BacklogPolicy = BacklogPolicy.FailFast;
        options.ReconnectRetryPolicy = new LinearRetry(500);
        // End of the code sample in redis-clients.md.
        return options;
    }

    public static async Task<ConnectionMultiplexer> ConnectAsync(ConfigurationOptions options)
    {
        // Start of the code sample in redis-clients.md.
        for (var attempt = 1; ; attempt++)
        {
            try
            {
                return await ConnectionMultiplexer.ConnectAsync(options);
            }
            catch (Exception e) when (e is RedisException or TimeoutException && attempt < 20)
            {
                await Task.Delay(500);
            }
        }
        // End of the code sample in redis-clients.md.
    }

    public static (RedisStorage Storage, IDisposable Server) StartHangfire(IConnectionMultiplexer connection, string prefix)
    {
        // Start of the code sample in redis-clients.md.
        // A worker misses the notifications that are published while it reconnects.
        var timeout = TimeSpan.FromMilliseconds(500);
        var storage = new RedisStorage(connection, new RedisStorageOptions { Prefix = prefix, FetchTimeout = timeout });

        // The workers of a BackgroundJobServer would pause for 1, 4 and then 9 seconds after consecutive errors.
        var server = new BackgroundProcessingServer(
            storage,
            [
                new Worker().UseBackgroundPool(threadCount: 20),
                new DelayedJobScheduler().UseBackgroundPool(threadCount: 1),
                new RecurringJobScheduler().UseBackgroundPool(threadCount: 1),
            ],
            new Dictionary<string, object> { ["Queues"] = (string[])["default"], ["WorkerCount"] = 20 },
            new BackgroundProcessingServerOptions { RetryDelay = _ => TimeSpan.FromMilliseconds(200) }
        );
        // End of the code sample in redis-clients.md.
        return (storage, server);
    }
}
