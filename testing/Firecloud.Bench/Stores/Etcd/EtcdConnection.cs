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
            switch (call.Kind)
            {
                case Kind.Get:
                    var range = await _client.GetAsync(new RangeRequest { Key = key });
                    done = range.Kvs is [var found] && found.Value.Length == data.Bytes;
                    break;
                case Kind.Put:
                    await _client.PutAsync(Put(key, call));
                    done = true;
                    break;
                default:
                    done = (await _client.TransactionAsync(IfValueIsUnchanged(Put(key, call)))).Succeeded;
                    break;
            }
        }
        catch (RpcException)
        {
            done = false; // Report the error as a failed call instead of stopping the benchmark.
        }
        call.Complete(done);
    }

    private PutRequest Put(ByteString key, Call call) =>
        new() { Key = key, Value = UnsafeByteOperations.UnsafeWrap(data.Value(call.Key)) };

    private static TxnRequest IfValueIsUnchanged(PutRequest put) =>
        new()
        {
            Compare =
            {
                new Compare
                {
                    Key = put.Key,
                    Target = Compare.Types.CompareTarget.Value,
                    Result = Compare.Types.CompareResult.Equal,
                    Value = put.Value,
                },
            },
            Success = { new RequestOp { RequestPut = put } },
        };
}
