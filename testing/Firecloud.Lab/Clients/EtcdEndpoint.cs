using dotnet_etcd;
using Grpc.Net.Client;

namespace Firecloud.Lab.Clients;

/// <summary>A gRPC client for exactly one etcd member, without retries, load balancing or reconnect backoff.</summary>
internal sealed class EtcdEndpoint : IDisposable
{
    private readonly GrpcChannel _channel;

    public EtcdEndpoint(string url)
    {
        // Give the channel an HttpClient, so that any request reconnects immediately if no connection is open. By default, a
        // channel waits at least a second before reconnecting, which the tests would count as etcd downtime.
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
