using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Resp;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Stores;

/// <summary>The durability and replication mode of Redis. No mode makes Redis linearizable.</summary>
internal enum RedisDurability
{
    /// <summary>
    /// All three servers use "appendfsync always", and the client sends WAIT 2 after each write so that the write reaches both
    /// replicas.
    /// </summary>
    SyncedAndWaited,

    /// <summary>Data is kept in memory and replicated asynchronously.</summary>
    Asynchronous,
}

/// <summary>Runs a Redis master with two replicas.</summary>
internal sealed class RedisServers : IRespStore
{
    private const int Replicas = 2;

    private readonly List<ServerProcess> _servers = [];
    private readonly RespLoop _loop = new();
    private readonly RedisDurability _safety;
    private int _master;

    private RedisServers(RedisDurability safety) => _safety = safety;

    public IReadOnlyList<ServerProcess> Servers => _servers;

    public int[] Ports => [_master];

    public static async Task<RedisServers> StartAsync(string directory, RedisDurability safety)
    {
        var redis = new RedisServers(safety);
        var ports = FreePorts.Tcp(1 + Replicas);
        redis._master = ports[0];
        try
        {
            foreach (var port in ports)
            {
                var data = Directory.CreateDirectory(Path.Combine(directory, Text(port))).FullName;
                List<string> arguments =
                [
                    "--port",
                    Text(port),
                    "--bind",
                    "127.0.0.1",
                    "--dir",
                    data,
                    "--save",
                    "",
                    "--repl-diskless-sync-delay",
                    "0",
                    // Use a long replication timeout, because Redis is paused while other stores are measured.
                    "--repl-timeout",
                    "3600",
                ];
                arguments.AddRange(
                    safety == RedisDurability.SyncedAndWaited
                        ? ["--appendonly", "yes", "--appendfsync", "always"]
                        : ["--appendonly", "no"]
                );
                if (port != ports[0])
                    arguments.AddRange(["--replicaof", $"127.0.0.1 {Text(ports[0])}"]);
                redis._servers.Add(ServerProcess.Start(Command.Program("redis-server", [.. arguments])));
            }
            await Readiness.WaitAsync("Redis", redis._servers, redis.IsReadyAsync);
            return redis;
        }
        catch
        {
            await redis.DisposeAsync();
            throw;
        }
    }

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data)
    {
        var replicas = _safety == RedisDurability.SyncedAndWaited ? Replicas : 0;
        return Task.FromResult(_loop.Connect(connections, Ports, data, replicas: replicas));
    }

    public async ValueTask DisposeAsync()
    {
        _loop.Dispose();
        foreach (var server in _servers)
            await server.DisposeAsync();
    }

    private async Task<bool> IsReadyAsync()
    {
        var info = (await RespClient.ExecuteOnceAsync(_master, "INFO", "replication")).Text;
        return info.Split('\n')
                .Count(l =>
                    l.StartsWith("slave", StringComparison.Ordinal) && l.Contains("state=online", StringComparison.Ordinal)
                ) == Replicas;
    }

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);
}
