using Etcdserverpb;
using Firecloud.Bench.Load;
using Google.Protobuf;
using Grpc.Core;
using Mvccpb;
using static Firecloud.Bench.Load.ITransferClient;

namespace Firecloud.Bench.Stores.Etcd;

/// <summary>Reads both accounts in one request, and writes them on the condition that their revisions are unchanged.</summary>
internal sealed class EtcdTransferClient(CallInvoker invoker) : ITransferClient
{
    private readonly KV.KVClient _keys = new(invoker);

    public async Task SetAsync(string account, long balance) =>
        await _keys.PutAsync(Put(ByteString.CopyFromUtf8(account), balance));

    public async Task<long> GetAsync(string account) => Parse((await _keys.RangeAsync(Range(account))).Kvs[0].Value.Span);

    public async Task<string?> TransferAsync(string from, string to, long amount)
    {
        var options = new CallOptions(deadline: DateTime.UtcNow + ITransferClient.Timeout);
        var read = new TxnRequest { Success = { Get(from), Get(to) } };
        try
        {
            while (true)
            {
                var responses = (await _keys.TxnAsync(read, options)).Responses;
                var (source, target) = (responses[0].ResponseRange.Kvs[0], responses[1].ResponseRange.Kvs[0]);
                var write = new TxnRequest
                {
                    Compare = { IsUnchanged(source), IsUnchanged(target) },
                    Success = { Add(source, -amount), Add(target, amount) },
                };
                if ((await _keys.TxnAsync(write, options)).Succeeded)
                    return null;
            }
        }
        catch (RpcException e)
        {
            return e.Message;
        }
    }

    private static RangeRequest Range(string account) => new() { Key = ByteString.CopyFromUtf8(account) };

    private static PutRequest Put(ByteString key, long balance) =>
        new() { Key = key, Value = ByteString.CopyFromUtf8(Format(balance)) };

    private static RequestOp Get(string account) => new() { RequestRange = Range(account) };

    private static RequestOp Add(KeyValue account, long amount) =>
        new() { RequestPut = Put(account.Key, Parse(account.Value.Span) + amount) };

    private static Compare IsUnchanged(KeyValue account) =>
        new()
        {
            Key = account.Key,
            Target = Compare.Types.CompareTarget.Mod,
            Result = Compare.Types.CompareResult.Equal,
            ModRevision = account.ModRevision,
        };
}
