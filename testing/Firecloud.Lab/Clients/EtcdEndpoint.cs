using dotnet_etcd;
using Grpc.Net.Client;

namespace Firecloud.Lab.Clients;

/// <summary>A gRPC client for exactly one etcd member, without retries, load balancing or reconnect backoff.</summary>
internal sealed class EtcdEndpoint : IDisposable
{
    private readonly GrpcChannel _channel;

    public EtcdEndpoint(string url)
    {
        // Supply an HttpClient so that the channel reconnects immediately. By default, a gRPC channel waits at least a second
        // before reconnecting, and the tests would count that wait as etcd downtime.
        var http = new HttpClient(new SocketsHttpHandler { ConnectTimeout = TimeSpan.FromSeconds(1) })
        {
            Timeout = Timeout.InfiniteTimeSpan,
        };
        _channel = GrpcChannel.ForAddress(url, new GrpcChannelOptions { HttpClient = http, DisposeHttpClient = true });

        // Create the client from a call invoker. A client created from a connection string retries failed requests and could
        // apply a write twice.
        Client = new EtcdClient(_channel.CreateCallInvoker());
    }

    public EtcdClient Client { get; }

    public void Dispose()
    {
        Client.Dispose();
        _channel.Dispose();
    }
}
