using StackExchange.Redis;

namespace Firecloud.IntegrationTests.Docs;

internal static class RedisClientSettings
{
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
}
