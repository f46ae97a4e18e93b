using Firecloud.Client.Calls;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class HedgedGetsTests
{
    private readonly GatewayHarness _bench = new();
    private readonly HedgedGets _hedges;

    public HedgedGetsTests() => _hedges = new HedgedGets(_bench.Gateway);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task HedgedGets_sends_a_slow_read_to_a_second_member_and_uses_the_first_response(bool originalRespondsFirst)
    {
        var get = SubmitGet();
        var first = _bench.TakeSingleRequest();
        CheckHedges(HedgedGets.HedgeDelayMs - 1);
        Assert.Empty(_bench.TakeAllRequests());
        CheckHedges(HedgedGets.HedgeDelayMs);
        var second = _bench.TakeSingleRequest();
        Assert.NotEqual(first.To, second.To);

        var (faster, slower) = originalRespondsFirst ? (first, second) : (second, first);
        _bench.Reply(faster, ReplyStatus.Done);
        Assert.Equal(ResultKind.Done, (await get.Task).Kind);
        CheckHedges(HedgedGets.HedgeDelayMs + 1);
        Assert.Equal((0, false), (_bench.Gateway.Queue.Count, _hedges.HasPendingGets));
        _bench.Reply(slower, ReplyStatus.NotReady);
        Assert.Equal(ResultKind.Done, get.Kind);
    }

    [Fact]
    public void Get_keeps_waiting_for_the_original_request_when_the_hedged_request_is_refused()
    {
        var get = SubmitGet();
        var first = _bench.TakeSingleRequest();
        CheckHedges(HedgedGets.HedgeDelayMs);
        _bench.Reply(_bench.TakeSingleRequest(), ReplyStatus.Invalid);
        Assert.False(get.IsCompleted);
        _bench.Reply(first, ReplyStatus.Done);
        Assert.Equal(ResultKind.Done, get.Kind);
    }

    [Fact]
    public void HedgedGets_limits_the_number_of_hedged_requests_when_all_reads_are_slow()
    {
        for (var i = 0; i < 40; i++)
            SubmitGet();
        _bench.TakeAllRequests();
        CheckHedges(HedgedGets.HedgeDelayMs);
        Assert.InRange(_bench.TakeAllRequests().Count, 8, 12);
    }

    private TaskCall<OperationResult> SubmitGet()
    {
        // The call is submitted directly to the gateway, so its dispatcher needs no connection.
        var dispatcher = new CallDispatcher(new LocalConnection(null!, null!), new ClientLog(null));
        var get = new TaskCall<OperationResult>(Make.Key, Operation.Get, 5000, result => result, null, dispatcher);
        _bench.Gateway.Submit(get);
        _hedges.Add(get, _bench.NowMs);
        return get;
    }

    private void CheckHedges(int afterMs) => _hedges.Poll(_bench.NowMs + afterMs);
}
