// Runs the gets, puts and compare-and-sets of the fault-injection tests against etcd. The version of a key is the revision of its
// last write (mod_revision). Reads are linearizable, which is etcd's default.
using System.Net.Sockets;
using dotnet_etcd;
using Etcdserverpb;
using Firecloud.TestSupport.Checker;
using Google.Protobuf;
using Grpc.Core;

namespace Firecloud.Lab.Clients;

/// <summary>
/// An etcd client that sends each operation to one member, without retries. After an error, the client switches to the next
/// member.
/// </summary>
internal sealed class EtcdLabClient(IReadOnlyList<string> urls) : ILabClient
{
    private readonly EtcdEndpoint[] _endpoints = [.. urls.Select(url => new EtcdEndpoint(url))];
    private int _current;

    public async Task<LabResult> RunAsync(Operation operation, TimeSpan timeout)
    {
        using var deadline = new CancellationTokenSource(timeout);
        try
        {
            return LabResult.Done(await SendAsync(_endpoints[_current].Client, operation, deadline.Token));
        }
        catch (RpcException e)
        {
            _current = (_current + 1) % _endpoints.Length;
            return Classify(e.Status, deadline.IsCancellationRequested);
        }
    }

    public ValueTask DisposeAsync()
    {
        foreach (var endpoint in _endpoints)
            endpoint.Dispose();
        return ValueTask.CompletedTask;
    }

    // Classifies a failed request. Only a refused connection proves that the request was not sent. After any other error, the
    // outcome is unknown.
    private static LabResult Classify(Status status, bool timedOut) =>
        status.DebugException switch
        {
            HttpRequestException
            {
                HttpRequestError: HttpRequestError.ConnectionError,
                InnerException: SocketException { SocketErrorCode: SocketError.ConnectionRefused },
            } => LabResult.Refused("no connection"),
            var cause when timedOut || cause is OperationCanceledException => LabResult.Unknown("timeout"),
            null => LabResult.Unknown(status.Detail),
            _ => LabResult.Unknown("connection lost"),
        };

    private static async Task<Response> SendAsync(EtcdClient client, Operation operation, CancellationToken cancel)
    {
        switch (operation.Kind)
        {
            case OperationKind.Get:
                var range = await client.GetAsync(operation.Key, cancellationToken: cancel);
                return range.Kvs is [var found]
                    ? Response.Read(found.Value.ToStringUtf8(), VersionOf(found.ModRevision))
                    : Response.Read(null);
            case OperationKind.Put:
                var put = await client.PutAsync(Put(operation), cancellationToken: cancel);
                return Response.Written(VersionOf(put.Header.Revision));
            case OperationKind.CompareAndSetByVersion:
                var txn = await client.TransactionAsync(CompareAndSet(operation), cancellationToken: cancel);
                return txn.Succeeded ? Response.Swapped(VersionOf(txn.Header.Revision)) : Response.NotSwapped();
            default:
                throw new ArgumentException($"The lab's etcd client does not support {operation.Kind}.", nameof(operation));
        }
    }

    private static PutRequest Put(Operation operation) =>
        new() { Key = ByteString.CopyFromUtf8(operation.Key), Value = ByteString.CopyFromUtf8(operation.Value) };

    private static TxnRequest CompareAndSet(Operation operation) =>
        new()
        {
            Compare =
            {
                new Compare
                {
                    Key = ByteString.CopyFromUtf8(operation.Key),
                    Target = Compare.Types.CompareTarget.Mod,
                    Result = Compare.Types.CompareResult.Equal,
                    ModRevision = (long)(operation.ExpectedVersion?.Sequence ?? 0),
                },
            },
            Success = { new RequestOp { RequestPut = Put(operation) } },
        };

    private static HistoryVersion VersionOf(long revision) => HistoryVersion.Of((ulong)revision);
}
