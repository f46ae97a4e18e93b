using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using NATS.Client.Core;
using NATS.Client.JetStream;
using NATS.Client.KeyValueStore;

namespace Firecloud.Bench.Peers;

/// <summary>
/// Runs three NATS servers with a file-backed bucket that has three replicas. A put is acknowledged when two replicas have
/// received it, before they sync to disk. Any replica can serve a get, so reads may be stale.
/// </summary>
internal sealed class NatsServers : IBenchmarkStore
{
    private const int Members = 3;
    private const int MaxClients = 6;

    private readonly List<ServerProcess> _servers = [];
    private readonly List<(NatsConnection Connection, INatsKVStore Store)> _clients = [];
    private int[] _ports = [];

    private NatsServers() { }

    public IReadOnlyList<ServerProcess> Servers => _servers;

    public static async Task<NatsServers> StartAsync(string directory)
    {
        var nats = new NatsServers { _ports = FreePorts.Tcp(Members) };
        var routes = FreePorts.Tcp(Members);
        try
        {
            for (var i = 0; i < Members; i++)
            {
                string[] arguments =
                [
                    "--name",
                    Text(i),
                    "--addr",
                    "127.0.0.1",
                    "--port",
                    Text(nats._ports[i]),
                    "--jetstream",
                    "--store_dir",
                    Path.Combine(directory, Text(i)),
                    "--cluster_name",
                    "bench",
                    "--cluster",
                    $"nats://127.0.0.1:{Text(routes[i])}",
                    "--routes",
                    string.Join(',', routes.Where(r => r != routes[i]).Select(r => $"nats://127.0.0.1:{Text(r)}")),
                ];
                nats._servers.Add(ServerProcess.Start(Command.Program(Command.Find("nats-server")!, arguments)));
            }
            await Readiness.WaitAsync("NATS", nats._servers, nats.IsReadyAsync);
            return nats;
        }
        catch
        {
            await nats.DisposeAsync();
            throw;
        }
    }

    /// <summary>
    /// Creates connections that share at most six NATS clients. Each client has one TCP connection, and the clients are
    /// distributed over the servers.
    /// </summary>
    public async Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data)
    {
        while (_clients.Count < Math.Min(connections, MaxClients))
            _clients.Add(await CreateClientAsync(_ports[_clients.Count % Members]));
        return [.. Enumerable.Range(0, connections).Select(i => new Connection(_clients[i % _clients.Count].Store, data))];
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var (connection, _) in _clients)
            await connection.DisposeAsync();
        foreach (var server in _servers)
            await server.DisposeAsync();
    }

    private async Task<bool> IsReadyAsync()
    {
        _clients.Add(await CreateClientAsync(_ports[0]));
        return true;
    }

    private static async Task<(NatsConnection, INatsKVStore)> CreateClientAsync(int port)
    {
        var connection = new NatsConnection(new NatsOpts { Url = $"nats://127.0.0.1:{Text(port)}" });
        try
        {
            var bucket = new NatsKVConfig("bench") { NumberOfReplicas = Members, Storage = NatsKVStorageType.File };
            return (connection, await new NatsKVContext(new NatsJSContext(connection)).CreateStoreAsync(bucket));
        }
        catch
        {
            await connection.DisposeAsync();
            throw;
        }
    }

    private static string Text(int number) => number.ToString(CultureInfo.InvariantCulture);

    private sealed class Connection(INatsKVStore store, Dataset data) : IConnection
    {
        public void Send(Call call) => _ = RunAsync(call);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private async Task RunAsync(Call call)
        {
            bool done;
            try
            {
                var key = data.KeyText(call.Key);
                if (call.Kind == Kind.Get)
                {
                    done =
                        (await store.TryGetEntryAsync<byte[]>(key)) is { Success: true, Value.Value.Length: var length }
                        && length == data.Bytes;
                }
                else
                {
                    done = call.Kind == Kind.Put && await store.PutAsync(key, data.Value(call.Key)) > 0;
                }
            }
            catch (NatsException e)
            {
                // Report the error as a failed call instead of stopping the benchmark.
                (done, call.FailureReason) = (false, e.Message);
            }
            call.Complete(done);
        }
    }
}
