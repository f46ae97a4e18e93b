// The clients for the overload benchmark. Unlike the clients in the store comparison benchmarks, they report the kind of each
// failure, and they keep sending after a node has refused a request or closed a connection.
using System.Net.Sockets;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores;
using Firecloud.Bench.Stores.Resp;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Fairness;

/// <summary>Sends puts through four .NET clients with default options.</summary>
internal sealed class LibraryPuts(MultiUserCluster cluster) : IBenchmarkStore
{
    private const int Clients = 4;

    private readonly List<FirecloudClient> _clients = [];

    public IReadOnlyList<ServerProcess> Servers => cluster.Servers;

    public async Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data)
    {
        var options = new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(30), Secret = TestSecrets.Members };
        while (_clients.Count < Clients)
            _clients.Add(await FirecloudClient.ConnectAsync(cluster.Addresses, options));
        return [.. Enumerable.Range(0, connections).Select(i => new Connection(_clients[i % Clients], data))];
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients)
            await client.DisposeAsync();
    }

    private sealed class Connection(FirecloudClient client, Dataset data) : IConnection
    {
        public void Send(Call call) => _ = RunAsync(call);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        // PutAsync would throw an exception for each refusal, and those exceptions would use the CPU time that the nodes need.
        private async Task RunAsync(Call call)
        {
            var result = await client.RunAsync(data.Key(call.Key), Operation.Put(data.Value(call.Key)), null, default);
            call.FailureReason = result switch
            {
                { Kind: ResultKind.Done } => null,
                { Kind: ResultKind.Unknown } => OutcomeCounts.Unknown,
                { Reason: RefusalCode.NoQuorum } => OutcomeCounts.NoQuorum,
                { Reason: RefusalCode.TimedOut } => "TIMEDOUT",
                _ => Enum.GetName(result.Reason),
            };
            call.Complete(result.Kind == ResultKind.Done);
        }
    }
}

/// <summary>Sends puts over the Redis protocol, with the connections distributed over all nodes.</summary>
internal sealed class RespPuts(MultiUserCluster cluster) : IBenchmarkStore
{
    private static readonly TimeSpan ReconnectDelay = TimeSpan.FromMilliseconds(100);

    private readonly RespLoop _loop = new();
    private int _closedConnections;

    public IReadOnlyList<ServerProcess> Servers => cluster.Servers;

    /// <summary>Gets the number of connections that had to be replaced, because a node had closed them.</summary>
    public int ClosedConnections => _closedConnections;

    public Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data) =>
        Task.FromResult<IReadOnlyList<IConnection>>([
            .. Enumerable.Range(0, connections).Select(i => new Connection(this, i % cluster.RespPorts.Length, data)),
        ]);

    public ValueTask DisposeAsync()
    {
        _loop.Dispose();
        return ValueTask.CompletedTask;
    }

    // Returns null if the node is down or refuses the login.
    private RespConnection? TryLogIn(int node, Dataset data)
    {
        Socket? socket = null;
        try
        {
            socket = RespConnection.Connect(cluster.RespPorts[node]);
            if (RespConnection.TryLogIn(socket, User.Victim))
                return new RespConnection(_loop, socket, new RespDialect(RespCompareAndSetMode.IfEqual, 0), data);
        }
        catch (SocketException)
        {
            // The calls of this connection are counted as failed.
        }
        socket?.Dispose();
        return null;
    }

    /// <summary>A connection that reconnects after it was closed. Calls wait while the connection is replaced.</summary>
    private sealed class Connection(RespPuts store, int node, Dataset data) : IConnection
    {
        private readonly Lock _lock = new();
        private volatile RespConnection? _current = store.TryLogIn(node, data);
        private Task _reconnecting = Task.CompletedTask;

        public void Send(Call call)
        {
            if (_current is { IsBroken: false } connection)
                connection.Send(call);
            else
                _ = SendAfterReconnectAsync(call);
        }

        public ValueTask DisposeAsync()
        {
            var connection = Interlocked.Exchange(ref _current, null);
            if (connection is { IsBroken: true })
                Interlocked.Increment(ref store._closedConnections);
            return connection?.DisposeAsync() ?? ValueTask.CompletedTask;
        }

        private async Task SendAfterReconnectAsync(Call call)
        {
            Task reconnecting;
            lock (_lock)
            {
                if (_reconnecting.IsCompleted && _current is not { IsBroken: false })
                    _reconnecting = ReconnectAsync();
                reconnecting = _reconnecting;
            }
            await reconnecting.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
            if (_current is { } connection)
                connection.Send(call);
            else
                call.Complete(succeeded: false);
        }

        private async Task ReconnectAsync()
        {
            await DisposeAsync();
            await Task.Delay(ReconnectDelay);
            // The login blocks, so it runs on its own thread.
            _current = await Task.Factory.StartNew(
                () => store.TryLogIn(node, data),
                CancellationToken.None,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            );
        }
    }
}
