using System.Diagnostics;
using Etcdserverpb;
using Firecloud.Bench.Load;
using Firecloud.TestSupport.Processes;
using Google.Protobuf;
using Grpc.Core;

namespace Firecloud.Bench.Stores.Etcd;

/// <summary>Reads ranges from etcd with linearizable gRPC Range requests.</summary>
internal sealed class EtcdRangeClient(CallInvoker invoker) : IRangeClient
{
    private const int PutsPerTransaction = 128; // This is the default of etcd's --max-txn-ops.
    private const int TransactionsInFlight = 8;

    private readonly KV.KVClient _keys = new(invoker);
    private readonly Watch.WatchClient _watches = new(invoker);

    public IReadOnlyList<int> PageSizes { get; } = [1000, 10_000, 25_000, IRangeClient.NoLimit];

    public Task LoadAsync(int first, int count) =>
        Parallel.ForEachAsync(
            Enumerable.Range(first, count).Chunk(PutsPerTransaction),
            new ParallelOptions { MaxDegreeOfParallelism = TransactionsInFlight },
            async (batch, token) =>
                await _keys.TxnAsync(new TxnRequest { Success = { batch.Select(Put) } }, cancellationToken: token)
        );

    public Task ReadAsync(string prefix, int pageSize, RangeVerifier verifier) => ListAsync(prefix, pageSize, verifier);

    public async Task<long> CountAsync(string prefix)
    {
        var request = new RangeRequest
        {
            Key = ByteString.CopyFromUtf8(prefix),
            RangeEnd = EndOf(prefix),
            CountOnly = true,
        };
        return (await _keys.RangeAsync(request)).Count;
    }

    /// <summary>Lists the prefix and then watches it from the next revision, because an etcd watch does not list keys.</summary>
    public async Task<TimeSpan> WatchAsync(string prefix, RangeVerifier verifier)
    {
        var start = Stopwatch.GetTimestamp();
        var revision = await ListAsync(prefix, IRangeClient.NoLimit, verifier);
        using var watch = _watches.Watch();
        var create = new WatchCreateRequest
        {
            Key = ByteString.CopyFromUtf8(prefix),
            RangeEnd = EndOf(prefix),
            StartRevision = revision + 1,
        };
        await watch.RequestStream.WriteAsync(new WatchRequest { CreateRequest = create });
        if (!await watch.ResponseStream.MoveNext() || watch.ResponseStream.Current is not { Created: true, Canceled: false })
            throw new SetupException($"etcd did not create a watch on the prefix '{prefix}'.");
        return Stopwatch.GetElapsedTime(start);
    }

    // Lists a prefix page by page, and returns the etcd revision that the last response reported.
    private async Task<long> ListAsync(string prefix, int pageSize, RangeVerifier verifier)
    {
        var request = new RangeRequest
        {
            Key = ByteString.CopyFromUtf8(prefix),
            RangeEnd = EndOf(prefix),
            Limit = pageSize,
        };
        while (true)
        {
            var page = await _keys.RangeAsync(request);
            foreach (var entry in page.Kvs)
                verifier.Add(entry.Key.Span, entry.Value.Span);
            if (!page.More)
                return page.Header.Revision;
            request.Key = ByteString.CopyFromUtf8(page.Kvs[^1].Key.ToStringUtf8() + '\0');
        }
    }

    private static ByteString EndOf(string prefix) => ByteString.CopyFromUtf8(prefix[..^1] + (char)(prefix[^1] + 1));

    private static RequestOp Put(int index) =>
        new()
        {
            RequestPut = new PutRequest
            {
                Key = UnsafeByteOperations.UnsafeWrap(PrefixedKeys.Data.Key(index)),
                Value = UnsafeByteOperations.UnsafeWrap(PrefixedKeys.Data.Value(index)),
            },
        };
}
