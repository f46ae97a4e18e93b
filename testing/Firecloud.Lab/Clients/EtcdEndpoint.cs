using dotnet_etcd;
using Grpc.Net.Client;

namespace Firecloud.Lab.Clients;

/// <summary>A gRPC client for exactly one etcd member, without retries, load balancing or reconnect backoff.</summary>
internal sealed class EtcdEndpoint : IDisposable
{
    private readonly GrpcChannel _channel;

    public EtcdEndpoint(string url)
    {
        // A channel that manages its own sockets waits a second or more before it reconnects, which the tests would count as etcd
        // downtime. A channel that is given an HttpClient connects on every request that finds no open connection.
        var http = new HttpClient(new SocketsHttpHandler { ConnectTimeout = TimeSpan.FromSeconds(1) })
        {
            Timeout = Timeout.InfiniteTimeSpan,
        };
        _channel = GrpcChannel.ForAddress(url, new GrpcChannelOptions { HttpClient = http, DisposeHttpClient = true });

        // The constructors that take a connection string retry failed requests, which could apply a write twice.
        Client = new EtcdClient(_channel.CreateCallInvoker());
    }

    public EtcdClient Client { get; }

    public void Dispose()
    {
        Client.Dispose();
        _channel.Dispose();
    }
}
