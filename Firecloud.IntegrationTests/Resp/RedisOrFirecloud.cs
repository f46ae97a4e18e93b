using System.Reflection;
using Firecloud.TestSupport.Clusters;
using StackExchange.Redis;
using Xunit.Sdk;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>A Firecloud cluster or a real redis-server, together with connected StackExchange.Redis clients.</summary>
internal sealed class RedisOrFirecloud : IAsyncDisposable
{
    public const string FirecloudName = "Firecloud";
    public const string RedisName = "redis-server";

    private readonly IAsyncDisposable _server;
    private readonly ConnectionMultiplexer _connection;
    private readonly Lazy<Task<ConnectionMultiplexer[]>> _nodeConnections;

    private RedisOrFirecloud(IAsyncDisposable server, int[] ports, ConnectionMultiplexer connection)
    {
        (_server, Ports, _connection) = (server, ports, connection);
        _nodeConnections = new(() => Task.WhenAll(ports.Select(port => ConnectionMultiplexer.ConnectAsync(GetOptions(port)))));
    }

    /// <summary>Gets the port of each of the four nodes. For redis-server, all four ports are the same.</summary>
    public int[] Ports { get; }

    /// <summary>Gets a client that has all nodes as its endpoints.</summary>
    public IConnectionMultiplexer Connection => _connection;

    public IDatabase Database => _connection.GetDatabase();

    public static async Task<RedisOrFirecloud> StartAsync(string server)
    {
        if (server == RedisName)
        {
            var real = await RealRedis.StartAsync();
            return await ConnectAsync(real, [.. Enumerable.Repeat(real.Port, 4)]);
        }
        var cluster = await InProcessCluster.StartWithRespAsync();
        return await ConnectAsync(cluster, [.. Enumerable.Range(0, cluster.Count).Select(cluster.RespPort)]);
    }

    /// <summary>Returns client options with the given local endpoints, and with timeouts that suit a busy machine.</summary>
    public static ConfigurationOptions GetOptions(params int[] ports)
    {
        var options = new ConfigurationOptions
        {
            ConnectTimeout = 20_000,
            SyncTimeout = 20_000,
            AsyncTimeout = 20_000,
        };
        foreach (var port in ports.Distinct())
            options.EndPoints.Add("127.0.0.1", port);
        return options;
    }

    /// <summary>
    /// Returns the options of <see cref="GetOptions"/> plus the reconnection settings from docs/guides/redis-clients.md.
    /// </summary>
    public static ConfigurationOptions GetFailoverOptions(int[] ports)
    {
        var options = GetOptions(ports);
        (options.BacklogPolicy, options.ReconnectRetryPolicy) = (BacklogPolicy.FailFast, new LinearRetry(500));
        return options;
    }

    /// <summary>Returns one client for each node. The clients are shared, and the caller must not dispose them.</summary>
    public Task<ConnectionMultiplexer[]> GetNodeConnectionsAsync() => _nodeConnections.Value;

    /// <summary>
    /// Waits until the given time has passed on the server's clock. The method sets a key with that time to live and polls until
    /// the key expires.
    /// </summary>
    /// <param name="seconds">The time to wait, in seconds.</param>
    /// <param name="whileWaiting">An action to run repeatedly during the wait, or null for none.</param>
    public async Task WaitOnServerClockAsync(int seconds, Func<Task>? whileWaiting = null)
    {
        await Database.StringSetAsync("clock", "", TimeSpan.FromSeconds(seconds));
        await Polling.UntilAsync(async () =>
        {
            if (!await Database.KeyExistsAsync("clock"))
                return true;
            await (whileWaiting?.Invoke() ?? Task.CompletedTask);
            return false;
        });
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var connection in _nodeConnections.IsValueCreated ? await _nodeConnections.Value : [])
            await connection.DisposeAsync();
        await _connection.DisposeAsync();
        await _server.DisposeAsync();
    }

    private static async Task<RedisOrFirecloud> ConnectAsync(IAsyncDisposable server, int[] ports) =>
        new(server, ports, await ConnectionMultiplexer.ConnectAsync(GetOptions(ports)));
}

/// <summary>Runs a theory against Firecloud. The test receives the server name, followed by the given arguments.</summary>
[AttributeUsage(AttributeTargets.Method, AllowMultiple = true)]
internal sealed class OnFirecloudAttribute(params object[] arguments) : DataAttribute
{
    public override IEnumerable<object[]> GetData(MethodInfo testMethod) =>
        [
            [RedisOrFirecloud.FirecloudName, .. arguments],
        ];
}

/// <summary>
/// Runs a theory against redis-server, if it is installed. The test receives the server name, followed by the given arguments.
/// </summary>
[AttributeUsage(AttributeTargets.Method, AllowMultiple = true)]
internal sealed class OnRedisAttribute(params object[] arguments) : DataAttribute
{
    public override string? Skip { get; set; } = Prerequisites.GetSkipReason(Needs.Redis);

    public override IEnumerable<object[]> GetData(MethodInfo testMethod) =>
        [
            [RedisOrFirecloud.RedisName, .. arguments],
        ];
}
