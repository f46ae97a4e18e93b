using dotnet_etcd;
using Etcdserverpb;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;
using Grpc.Core;
using Grpc.Net.Client;

namespace Firecloud.Bench.Stores.Etcd;

/// <summary>Runs an etcd cluster with default settings and accesses it over gRPC.</summary>
internal sealed class EtcdServers : IRangeStore, ITransferStore
{
    public const int MemberCount = 3;

    // The storage quota is 32 GiB, because millions of keys or large values exceed the default of 2 GiB.
    public static readonly string[] Flags = ["--logger=zap", "--log-level=error", "--quota-backend-bytes=34359738368"];

    private const int SharedChannels = 4;

    private readonly List<ServerProcess> _servers = [];
    private readonly List<GrpcChannel> _channels = [];
    private readonly EtcdMember[] _members;

    private EtcdServers(EtcdMember[] members) => _members = members;

    public IReadOnlyList<ServerProcess> Servers => _servers;

    public string[] ClientUrls => Array.ConvertAll(_members, member => member.ClientUrl);

    /// <summary>Starts the members and waits until each has completed a put.</summary>
    /// <param name="directory">The directory for the data of the members.</param>
    /// <param name="network">The network in which the members run, or null to use the loopback interface.</param>
    public static async Task<EtcdServers> StartAsync(string directory, DelayedNetwork? network = null)
    {
        var members = EtcdMember.CreateCluster(MemberCount, network is null ? null : network.Slot.Address);
        var etcd = new EtcdServers(members);
        try
        {
            foreach (var member in members)
            {
                var arguments = member.Arguments(members, Path.Combine(directory, member.Name), Flags);
                var command = Command.Program("etcd", arguments);
                etcd._servers.Add(ServerProcess.Start(network?.Wrap(member.Number, command) ?? command));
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

    /// <summary>Creates connections that share a few gRPC channels to the leader.</summary>
    public async Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        [.. (await ConnectToLeaderAsync(connections)).Select(invoker => new EtcdConnection(invoker, data))];

    /// <summary>Connects to the current leader, which serves linearizable reads with the fewest messages.</summary>
    public async Task<IRangeClient> ConnectRangesAsync() =>
        new EtcdRangeClient(_channels[await FindLeaderAsync()].CreateCallInvoker());

    /// <summary>Creates connections to the current leader. Each connection has its own gRPC channel.</summary>
    public async Task<IReadOnlyList<IConnection>> ConnectSeparatelyAsync(int connections, Dataset data)
    {
        var leader = await FindLeaderAsync();
        OpenChannels(connections * _members.Length);
        return
        [
            .. Enumerable
                .Range(0, connections)
                .Select(i => new EtcdConnection(_channels[leader + (i * _members.Length)].CreateCallInvoker(), data)),
        ];
    }

    public async Task<IReadOnlyList<ITransferClient>> ConnectTransfersAsync(int clients) =>
        [.. (await ConnectToLeaderAsync(clients)).Select(invoker => new EtcdTransferClient(invoker))];

    public async ValueTask DisposeAsync()
    {
        foreach (var channel in _channels)
            channel.Dispose();
        foreach (var server in _servers)
            await server.DisposeAsync();
    }

    // Firecloud's clients use the owner, so etcd's clients use the leader. A follower would add a round trip to each request.
    private async Task<IEnumerable<CallInvoker>> ConnectToLeaderAsync(int clients)
    {
        var leader = await FindLeaderAsync();
        OpenChannels(SharedChannels * _members.Length);
        return Enumerable
            .Range(0, clients)
            .Select(i => _channels[leader + (i % SharedChannels * _members.Length)].CreateCallInvoker());
    }

    private async Task<int> FindLeaderAsync()
    {
        OpenChannels(_members.Length);
        for (var i = 0; i < _members.Length; i++)
        {
            var status = await new Maintenance.MaintenanceClient(_channels[i]).StatusAsync(new StatusRequest());
            if (status.Leader == status.Header.MemberId)
                return i;
        }
        throw new InvalidOperationException("etcd has no leader. Run the benchmark again on an idle machine.");
    }

    // A channel opens its TCP connection on first use.
    private void OpenChannels(int count)
    {
        while (_channels.Count < count)
            _channels.Add(Channel(_channels.Count));
    }

    private async Task<bool> IsReadyAsync()
    {
        for (var i = 0; i < _members.Length; i++)
        {
            using var channel = Channel(i);
            using var client = new EtcdClient(channel.CreateCallInvoker());
            await client.PutAsync("ready", "yes");
        }
        return true;
    }

    private GrpcChannel Channel(int index) =>
        GrpcChannel.ForAddress(
            _members[index % _members.Length].ClientUrl,
            new GrpcChannelOptions { MaxReceiveMessageSize = null }
        );
}
