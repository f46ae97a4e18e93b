using Xunit;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>
/// One Firecloud cluster and one redis-server, shared by tests that run one after another. Each test uses its own keys and
/// leaves all nodes running. docs/reference/redis-compatibility.md lists the libraries that these tests cover.
/// </summary>
public sealed class SharedRedisServers : IAsyncLifetime
{
    private readonly Dictionary<string, RedisOrFirecloud> _servers = [];

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        foreach (var server in _servers.Values)
            await server.DisposeAsync();
    }

    /// <summary>Returns the server with the given name, and starts it on first use.</summary>
    internal async Task<RedisOrFirecloud> GetAsync(string name) =>
        _servers.TryGetValue(name, out var server) ? server : _servers[name] = await RedisOrFirecloud.StartAsync(name);
}

/// <summary>The xUnit collection of the test classes that share one <see cref="SharedRedisServers"/>.</summary>
[CollectionDefinition(nameof(SharedRedisServers))]
public sealed class SharedRedisServersTestGroup : ICollectionFixture<SharedRedisServers>;
