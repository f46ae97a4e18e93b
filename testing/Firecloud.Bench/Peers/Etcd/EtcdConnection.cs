using dotnet_etcd;
using Etcdserverpb;
using Firecloud.Bench.Load;
using Google.Protobuf;
using Grpc.Core;

namespace Firecloud.Bench.Peers.Etcd;

/// <summary>Sends each call once over one gRPC channel. Reads are linearizable, which is etcd's default.</summary>
internal sealed class EtcdConnection(CallInvoker invoker, Dataset data) : IConnection
{
    // The constructors that take a connection string add retries and load balancing, which would distort the measurement.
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
            done = false; // The caller counts the failure, and the load continues.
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
