// A test harness for a single gateway without coordinators. The test inspects the outgoing requests and supplies the replies.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

internal sealed class GatewayHarness
{
    public static readonly GatewayLimits Limits = new(MaxPending: 100, AttemptTimeoutMs: 1000, BackoffMs: 20, QuorumGraceMs: 300);

    public GatewayHarness(int self = -1, GatewayLimits? limits = null)
    {
        Gateway = new Gateway(Make.Configuration(), self, gatewayId: 7, limits ?? Limits, new Random(1));
        Gateway.OnTick(100_000);
    }

    public Gateway Gateway { get; }

    public long NowMs { get; private set; } = 100_000;

    public PendingCall Submit(Operation operation, int timeoutMs = 5000)
    {
        var call = new PendingCall(Make.Key, operation, timeoutMs);
        Gateway.Submit(call);
        return call;
    }

    /// <summary>
    /// Announces member 0's ballot to the gateway. A write's first attempt cannot execute without a known ballot.
    /// </summary>
    public void AnnounceBallot() => Gateway.OnAnnouncement(0, new Announcement(0, Make.Ballot(4), RecordVersion.None));

    public void AdvanceTime(int ms) => Gateway.OnTick(NowMs += ms);

    /// <summary>
    /// Asserts that the gateway sent exactly one request since the last call, and returns that request with the index of the
    /// target member.
    /// </summary>
    public (int To, Request Request) TakeSingleRequest()
    {
        var sent = TakeAllRequests();
        return Assert.Single(sent);
    }

    public IReadOnlyList<(int To, Request Request)> TakeAllRequests()
    {
        var sent = Gateway.Outbox.SelectMany((requests, to) => requests.Select(r => (to, r))).ToList();
        foreach (var queue in Gateway.Outbox)
            queue.Clear();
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

    public void ReplyDeposed((int To, Request Request) sent, RecordVersion assignedVersion) =>
        Gateway.OnReply(
            sent.To,
            new Reply
            {
                Id = sent.Request.Id,
                Attempt = sent.Request.Attempt,
                Status = ReplyStatus.Deposed,
                AssignedVersion = assignedVersion,
            }
        );

    public void ReplyDone(
        (int To, Request Request) sent,
        Outcome outcome = Outcome.Applied,
        bool isOutcomeRecorded = true,
        RecordVersion chosen = default
    ) =>
        Gateway.OnReply(
            sent.To,
            new Reply
            {
                Id = sent.Request.Id,
                Attempt = sent.Request.Attempt,
                Status = ReplyStatus.Done,
                Outcome = outcome,
                IsOutcomeRecorded = isOutcomeRecorded,
                Chosen = chosen,
                VisibleVersion = chosen,
            }
        );

    /// <summary>Returns the result of the call, and fails the test if the call has not completed.</summary>
    public static OperationResult GetResult(PendingCall call)
    {
        Assert.True(call.Task.IsCompleted, "The call has not completed.");
        return call.Task.GetAwaiter().GetResult();
    }

    public static void AssertRefused(PendingCall call, RefusalCode reason)
    {
        var result = GetResult(call);
        Assert.Equal((ResultKind.Refused, reason), (result.Kind, result.Reason));
        Assert.Contains("Nothing was written", result.Message, StringComparison.Ordinal);
    }

    public static void AssertUnknown(PendingCall call)
    {
        var result = GetResult(call);
        Assert.Equal(ResultKind.Unknown, result.Kind);
        Assert.Contains("The next completed write of the key settles the outcome", result.Message, StringComparison.Ordinal);
    }
}
