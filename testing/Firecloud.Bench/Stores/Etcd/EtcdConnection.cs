using dotnet_etcd;
using Etcdserverpb;
using Firecloud.Bench.Load;
using Google.Protobuf;
using Grpc.Core;

namespace Firecloud.Bench.Stores.Etcd;

/// <summary>
/// An etcd client that uses one gRPC channel and does not retry. Reads are linearizable, which is etcd's default.
/// </summary>
internal sealed class EtcdConnection(CallInvoker invoker, Dataset data) : IConnection
{
    // Avoid the EtcdClient constructors that take a connection string. They add retries and load balancing, which would distort
    // the results.
    private readonly EtcdClient _client = new(invoker);

    public void Send(Call call) => _ = RunAsync(call);

    public ValueTask DisposeAsync()
    {
        _client.Dispose();
        return ValueTask.CompletedTask;
    }

    private async Task RunAsync(Call call)
    {
        bool done;
        try
        {
            var key = UnsafeByteOperations.UnsafeWrap(data.Key(call.Key));
            if (call.Kind == Kind.Get)
            {
                var range = await _client.GetAsync(new RangeRequest { Key = key });
                done = range.Kvs is [var found] && found.Value.Length == data.Bytes;
            }
            else
            {
                await _client.PutAsync(
                    new PutRequest { Key = key, Value = UnsafeByteOperations.UnsafeWrap(data.Value(call.Key)) }
                );
                done = true;
            }
        }
        catch (RpcException)
        {
            done = false; // Report the error as a failed call instead of stopping the benchmark.
        }
        call.Complete(done);
    }
}
