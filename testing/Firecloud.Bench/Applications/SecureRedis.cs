using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Applications;

/// <summary>One Redis server that requires TLS and a password, and syncs every write before it responds.</summary>
internal sealed class SecureRedis : IAsyncDisposable
{
    private readonly ServerProcess _server;

    private SecureRedis(string directory)
    {
        var identity = Endpoint.Pki.IssueServer();
        var file = Path.Combine(directory, "redis.conf");
        File.WriteAllText(
            file,
            $"""
            bind 127.0.0.1
            port 0
            tls-port {Endpoint.Port}
            tls-cert-file "{identity.ChainFile}"
            tls-key-file "{identity.KeyFile}"
            tls-auth-clients no
            user default off
            user {User.Application.Name} on >{User.Application.Password} allkeys allchannels allcommands
            dir "{directory}"
            save ""
            appendonly yes
            appendfsync always
            """
        );
        _server = ServerProcess.Start(Command.Program("redis-server", file));
    }

    public SecureEndpoint Endpoint { get; } = new(FreePorts.Tcp(1)[0], new TestPki());

    public static async Task<SecureRedis> StartAsync(string directory)
    {
        var redis = new SecureRedis(directory);
        await Readiness.WaitAsync("Redis", [redis._server], async () => await redis.Endpoint.ReadStatisticsAsync() != "");
        return redis;
    }

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        Endpoint.Pki.Dispose();
    }
}
