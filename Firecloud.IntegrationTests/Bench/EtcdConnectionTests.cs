using Etcdserverpb;
using Firecloud.Bench.Load;
using Firecloud.Bench.Stores.Etcd;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Core.Interceptors;
using Grpc.Net.Client;
using Mvccpb;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Checks which requests the benchmark sends to etcd, and which responses the benchmark counts as successes.</summary>
public sealed class EtcdConnectionTests
{
    private static readonly Dataset Data = new(3);
    private static readonly ByteString Key = ByteString.CopyFrom(Data.Key(0));
    private static readonly ByteString Value = ByteString.CopyFrom(Data.Value(0));

    [Theory]
    [InlineData("abc", true)]
    [InlineData("ab", false)]
    [InlineData(null, false)]
    public async Task Get_counts_as_successful_only_when_the_value_has_the_expected_length(string? value, bool expected)
    {
        var response = new RangeResponse();
        if (value is not null)
            response.Kvs.Add(new KeyValue { Value = ByteString.CopyFromUtf8(value) });
        Assert.Equal((new RangeRequest { Key = Key, Serializable = false }, expected), await RunAsync(Kind.Get, response));
    }

    [Fact]
    public async Task Put_sends_the_key_and_the_value() =>
        Assert.Equal((new PutRequest { Key = Key, Value = Value }, true), await RunAsync(Kind.Put, new PutResponse()));

    [Fact]
    public async Task Put_is_not_retried_when_etcd_is_unavailable() => Assert.False((await RunAsync(Kind.Put, null)).Done);

    // Runs one call and asserts that the call sent exactly one request. If the response is null, the fake etcd server fails the
    // request with the gRPC status Unavailable.
    private static async Task<(object Request, bool Done)> RunAsync(Kind kind, object? response)
    {
        var etcd = new FakeEtcd(response);
        using var channel = GrpcChannel.ForAddress("http://unused.invalid");
        await using var connection = new EtcdConnection(channel.Intercept(etcd), Data);
        var caller = new Caller();
        connection.Send(new Call(caller) { Kind = kind });
        var done = await caller.Done.Task.WaitAsync(TimeSpan.FromMinutes(1));
        return (Assert.Single(etcd.Requests), done);
    }

    private sealed class Caller : ICaller
    {
        public TaskCompletionSource<bool> Done { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public void OnCompleted(Call call, bool succeeded) => Done.SetResult(succeeded);
    }

    private sealed class FakeEtcd(object? response) : Interceptor
    {
        public List<object> Requests { get; } = [];

        public override AsyncUnaryCall<TResponse> AsyncUnaryCall<TRequest, TResponse>(
            TRequest request,
            ClientInterceptorContext<TRequest, TResponse> context,
            AsyncUnaryCallContinuation<TRequest, TResponse> continuation
        )
        {
            Requests.Add(request);
            var result = response is null
                ? Task.FromException<TResponse>(new RpcException(new Status(StatusCode.Unavailable, "no leader")))
                : Task.FromResult((TResponse)response);
            return new(result, Task.FromResult(Metadata.Empty), () => Status.DefaultSuccess, () => Metadata.Empty, () => { });
        }
    }
}
