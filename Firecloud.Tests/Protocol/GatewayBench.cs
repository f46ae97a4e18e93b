// A test harness for a single gateway without coordinators. The test inspects the outgoing requests and supplies the replies.
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

internal sealed class GatewayBench
{
    public static readonly GatewayLimits Limits = new(MaxPending: 100, AttemptMs: 1000, BackoffMs: 20, QuorumGraceMs: 300);

    public GatewayBench(int self = -1, GatewayLimits? limits = null)
    {
        Gateway = new Gateway(Make.Configuration(), self, client: 7, limits ?? Limits, new Random(1));
        Gateway.OnTick(100_000);
    }

    public Gateway Gateway { get; }

    public long Now { get; private set; } = 100_000;

    public PendingCall Submit(Operation operation, int timeoutMs = 5000)
    {
        var call = new PendingCall(Make.Key, operation, timeoutMs);
        Gateway.Submit(call);
        return call;
    }

    public void Pass(int ms) => Gateway.OnTick(Now += ms);

    /// <summary>
    /// Asserts that the gateway sent exactly one request since the last call, and returns that request with the index of the
    /// target member.
    /// </summary>
    public (int To, Request Request) Sent()
    {
        var sent = AllSent();
        return Assert.Single(sent);
    }

    public IReadOnlyList<(int To, Request Request)> AllSent()
    {
        var sent = Gateway.Outbox.SelectMany((requests, to) => requests.Select(r => (to, r))).ToList();
        foreach (var each in Gateway.Outbox)
            each.Clear();
        return sent;
    }

    public void Reply(
        (int To, Request Request) sent,
        ReplyStatus status,
        Ballot ballot = default,
        int votes = 0,
        int? from = null
    ) =>
        Gateway.OnReply(
            from ?? sent.To,
            new Reply
            {
                Id = sent.Request.Id,
                Attempt = sent.Request.Attempt,
                Status = status,
                Ballot = ballot,
                VotesReachable = votes,
            }
        );

    public void Depose((int To, Request Request) sent, EntryVersion given) =>
        Gateway.OnReply(
            sent.To,
            new Reply
            {
                Id = sent.Request.Id,
                Attempt = sent.Request.Attempt,
                Status = ReplyStatus.Deposed,
                Given = given,
            }
        );

    public void Done(
        (int To, Request Request) sent,
        Outcome outcome = Outcome.Applied,
        bool kept = true,
        EntryVersion chosen = default
    ) =>
        Gateway.OnReply(
            sent.To,
            new Reply
            {
                Id = sent.Request.Id,
                Attempt = sent.Request.Attempt,
                Status = ReplyStatus.Done,
                Outcome = outcome,
                Kept = kept,
                Chosen = chosen,
                Visible = chosen,
            }
        );

    /// <summary>Returns the result of the call, and fails the test if the call has not completed.</summary>
    public static OperationResult ResultOf(PendingCall call)
    {
        Assert.True(call.Task.IsCompleted, "The call has not completed.");
        return call.Task.GetAwaiter().GetResult();
    }

    public static void AssertRefused(PendingCall call, RefusalReason reason)
    {
        var result = ResultOf(call);
        Assert.Equal((ResultKind.Refused, reason), (result.Kind, result.Reason));
        Assert.Contains("Nothing was written", result.Message, StringComparison.Ordinal);
    }

    public static void AssertUnknown(PendingCall call)
    {
        var result = ResultOf(call);
        Assert.Equal(ResultKind.Unknown, result.Kind);
        Assert.Contains("Read the key before retrying", result.Message, StringComparison.Ordinal);
    }
}
