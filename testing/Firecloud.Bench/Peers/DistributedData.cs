using Akka.Actor;
using Akka.Cluster;
using Akka.Configuration;
using Akka.DistributedData;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Peers;

/// <summary>
/// Runs Akka.DistributedData as four actor systems in this process, connected by Akka's TCP transport. Each key is a register
/// with majority reads and writes. Callers use their local replicator, so this store avoids the client-to-server hop that all
/// other stores have.
/// </summary>
internal sealed class DistributedDataStore : IBenchmarkStore
{
    private const int Nodes = 4;

    private readonly List<ActorSystem> _systems = [];

    private DistributedDataStore() { }

    public IReadOnlyList<ServerProcess> Servers => [];

    public int PreloadConcurrency => 64;

    public static async Task<DistributedDataStore> StartAsync()
    {
        var peer = new DistributedDataStore();
        var ports = FreePorts.Tcp(Nodes);
        foreach (var port in ports)
        {
            var config = ConfigurationFactory
                .ParseString(
                    $$"""
                    akka {
                      loglevel = OFF
                      stdout-loglevel = OFF
                      coordinated-shutdown.run-by-clr-shutdown-hook = off
                      actor.provider = cluster
                      remote.dot-netty.tcp { hostname = "127.0.0.1", port = {{port}}, maximum-frame-size = 4 MiB }
                      # Gossip for ten thousand keys can delay heartbeat responses on a busy machine.
                      cluster.failure-detector.acceptable-heartbeat-pause = 30 s
                      cluster.seed-nodes = ["akka.tcp://ddata@127.0.0.1:{{ports[0]}}"]
                    }
                    """
                )
                .WithFallback(DistributedData.DefaultConfig());
            var system = ActorSystem.Create("ddata", config);
            peer._systems.Add(system);
            _ = DistributedData.Get(system).Replicator;
        }
        await Readiness.WaitAsync("Akka.DistributedData", [], async () =>
        {
            foreach (var system in peer._systems)
            {
                var count = await DistributedData
                    .Get(system)
                    .Replicator.Ask<ReplicaCount>(Dsl.GetReplicaCount, TimeSpan.FromSeconds(1));
                if (count.N < Nodes)
                    return false;
            }
            return true;
        });
        return peer;
    }

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult<IReadOnlyList<IConnection>>([
            .. Enumerable.Range(0, connections).Select(i => new Connection(_systems[i % Nodes], data)),
        ]);

    public async ValueTask DisposeAsync()
    {
        foreach (var system in _systems)
            await system.Terminate();
    }

    private sealed class Connection(ActorSystem system, Dataset data) : IConnection
    {
        private static readonly TimeSpan OperationTimeout = TimeSpan.FromSeconds(20);
        private static readonly WriteMajority Write = new(OperationTimeout);
        private static readonly ReadMajority Read = new(OperationTimeout);

        private readonly IActorRef _replicator = DistributedData.Get(system).Replicator;
        private readonly UniqueAddress _self = Akka.Cluster.Cluster.Get(system).SelfUniqueAddress;

        public void Send(Call call) => _ = RunAsync(call);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private async Task RunAsync(Call call)
        {
            bool done;
            try
            {
                var key = new LWWRegisterKey<byte[]>($"key:{call.Key:D10}");
                var value = data.Value(call.Key);
                done =
                    call.Kind == Kind.Get
                        ? await _replicator.Ask(Dsl.Get(key, Read), OperationTimeout) is GetSuccess found
                            && found.Get(key).Value.Length == data.Bytes
                        : await _replicator.Ask(
                            Dsl.Update(key, new LWWRegister<byte[]>(_self, value), Write, r => r.WithValue(_self, value)),
                            OperationTimeout
                        ) is UpdateSuccess;
            }
            catch (AskTimeoutException)
            {
                done = false; // Report the timeout as a failed call instead of stopping the benchmark.
            }
            call.Complete(done);
        }
    }
}
