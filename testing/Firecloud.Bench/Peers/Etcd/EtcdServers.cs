using System.Globalization;
using dotnet_etcd;
using Etcdserverpb;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers.Ranges;
using Firecloud.Bench.Peers.Transfers;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Grpc.Net.Client;

namespace Firecloud.Bench.Peers.Etcd;

/// <summary>Runs a three-member etcd cluster with default settings and accesses it over gRPC.</summary>
internal sealed class EtcdServers : IRangeStore, ITransferStore
{
    private const int Members = 3;
    private const int MaxChannels = 12;

    private readonly List<ServerProcess> _servers = [];
    private readonly List<GrpcChannel> _channels = [];
    private int[] _ports = [];

    private EtcdServers() { }

    public IReadOnlyList<ServerProcess> Servers => _servers;

    public static async Task<EtcdServers> StartAsync(string directory)
    {
        var etcd = new EtcdServers { _ports = FreePorts.Tcp(Members) };
        EtcdMember[] members = [.. FreePorts.Tcp(Members).Select((port, i) => new EtcdMember(i, Url(port), Url(etcd._ports[i])))];
        try
        {
            foreach (var member in members)
            {
                // Raise etcd's storage quota, because the benchmarks with millions of keys exceed the default of 2 GiB.
                var arguments = member.Arguments(
                    members,
                    Path.Combine(directory, member.Name),
                    "--logger",
                    "zap",
                    "--log-level",
                    "error",
                    "--quota-backend-bytes",
                    "8589934592"
                );
                etcd._servers.Add(ServerProcess.Start(Command.Program("etcd", arguments)));
            }
            await Readiness.WaitAsync("etcd", etcd._servers, etcd.IsReadyAsync);
            return etcd;
        }
        catch
        {
            await etcd.DisposeAsync();
            throw;
        }
    }

    /// <summary>
    /// Creates connections that share at most twelve gRPC channels. Each channel is one TCP connection, and the channels are
    /// distributed over the members.
    /// </summary>
    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data)
    {
        while (_channels.Count < Math.Min(connections, MaxChannels))
            _channels.Add(Channel(_channels.Count));
        return Task.FromResult<IReadOnlyList<IConnection>>([
            .. Enumerable
                .Range(0, connections)
                .Select(i => new EtcdConnection(_channels[i % _channels.Count].CreateCallInvoker(), data)),
        ]);
    }

    /// <summary>Connects to the current leader, which serves linearizable reads with the fewest messages.</summary>
    public async Task<IRangeClient> ConnectRangesAsync()
    {
        await ConnectAsync(Members, PrefixedKeys.Data);
        foreach (var channel in _channels.Take(Members))
        {
            var status = await new Maintenance.MaintenanceClient(channel).StatusAsync(new StatusRequest());
            if (status.Leader == status.Header.MemberId)
                return new EtcdRangeClient(channel.CreateCallInvoker());
        }
        throw new SetupException("etcd has no leader. Run the benchmark again on an idle machine.");
    }

    public async Task<IReadOnlyList<ITransferClient>> ConnectTransfersAsync(int clients)
    {
        await ConnectAsync(clients, PrefixedKeys.Data);
        return
        [
            .. Enumerable
                .Range(0, clients)
                .Select(i => new EtcdTransferClient(_channels[i % _channels.Count].CreateCallInvoker())),
        ];
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var channel in _channels)
            channel.Dispose();
        foreach (var server in _servers)
            await server.DisposeAsync();
    }

    private async Task<bool> IsReadyAsync()
    {
        for (var i = 0; i < Members; i++)
        {
            using var channel = Channel(i);
            using var client = new EtcdClient(channel.CreateCallInvoker());
            await client.PutAsync("ready", "yes");
        }
        return true;
    }

    private GrpcChannel Channel(int index) =>
        GrpcChannel.ForAddress(Url(_ports[index % Members]), new GrpcChannelOptions { MaxReceiveMessageSize = null });

    private static string Url(int port) => string.Create(CultureInfo.InvariantCulture, $"http://127.0.0.1:{port}");
}
