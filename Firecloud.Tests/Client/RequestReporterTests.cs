using System.Diagnostics;
using Firecloud.Client.Calls;
using Firecloud.Client.Connections;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Protocol;
using Firecloud.Tests.Wire;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class RequestReporterTests
{
    private static readonly MemberSet Everyone = [0, 1, 2, 3];

    private readonly GatewayHarness _harness = new();
    private readonly List<(Member To, CompletedRequest Request)> _reported = [];
    private readonly RequestReporter _reporter;

    public RequestReporterTests()
    {
        _reporter = new RequestReporter(
            (to, report) =>
            {
                var received = (RequestReport)RandomMessages.Codec.Decode(RandomMessages.Codec.Encode(report));
                _reported.AddRange(received.Requests.Select(request => (to, request)));
            }
        );
        _harness.Gateway.RequestCompleted = _reporter.Add;
    }

    [Fact]
    public void RequestReporter_reports_one_request_with_its_total_latency_when_it_is_redirected_and_retried()
    {
        var put = Submit(Operation.Put([1]));
        put.ReceivedTimestamp -= 2 * Stopwatch.Frequency;
        var first = _harness.TakeSingleRequest();
        _harness.Reply(first, ReplyStatus.Redirect, new Ballot(1, 5, (first.To + 1) % 4, 1));
        var redirected = _harness.TakeSingleRequest();
        _harness.AdvanceTime(2000);
        var retry = _harness.TakeSingleRequest();
        _harness.ReplyDone(retry);
        _harness.ReplyDone(redirected);

        var (to, request) = Assert.Single(Flush(Everyone));
        Assert.Equal((retry.To, OperationKind.Put, ResultKind.Done), (to, request.Kind, request.Result));
        Assert.InRange(request.LatencyMicros, 2_000_000, 100_000_000);
        Assert.Empty(Flush(Everyone));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void RequestReporter_reports_one_successful_get_when_the_get_is_hedged(bool originalRespondsFirst)
    {
        var hedges = new HedgedGets(_harness.Gateway);
        hedges.Add(Submit(Operation.Get), _harness.NowMs);
        var original = _harness.TakeSingleRequest();
        hedges.Poll(_harness.NowMs + HedgedGets.HedgeDelayMs);
        var hedge = _harness.TakeSingleRequest();
        _harness.ReplyDone(originalRespondsFirst ? original : hedge);
        _harness.ReplyDone(originalRespondsFirst ? hedge : original);

        var (to, request) = Assert.Single(Flush(Everyone));
        Assert.Equal((original.To, ResultKind.Done), (to, request.Result));
    }

    [Fact]
    public void RequestReporter_reports_failures_to_another_member_when_the_target_does_not_respond()
    {
        for (var i = 0; i <= GatewayHarness.Limits.MaxPending; i++)
            Submit(Operation.Put([1]));
        var other = (_harness.TakeAllRequests()[0].To + 1) % 4;
        _harness.AdvanceTime(5000);

        var reported = Flush([other]);
        Assert.All(reported, r => Assert.Equal(other, r.To));
        Assert.Equal(GatewayHarness.Limits.MaxPending, reported.Count(r => r.Request.Result == ResultKind.Unknown));
        Assert.Equal(RefusalCode.Busy, Assert.Single(reported, r => r.Request.Result != ResultKind.Unknown).Request.Reason);
    }

    [Fact]
    public void RequestReporter_reports_a_request_to_the_cell_that_served_it()
    {
        var home = _harness.Gateway.Router.Home;
        Member[] members = [.. home.Configuration.Members.Select(member => member with { Host = "other" })];
        var other = new CellRoute(new Configuration(members, home.Configuration.Votes, shards: 1), -1, 1, 1, home.Window);
        _reporter.Add(new CompletedRequest(OperationKind.Put, ResultKind.Done, default, 1), other, target: 2);

        _reporter.Flush(home.Configuration.Members[0]);

        Assert.Equal(members[2], Assert.Single(_reported).To);
    }

    [Fact]
    public void RequestReporter_keeps_a_bounded_number_of_requests_when_no_member_responds()
    {
        var get = new PendingCall(Make.Key, Operation.Get, 5000);
        for (var i = 0; i <= RequestReporter.MaxUnreported; i++)
            _reporter.Add(get, OperationResult.Refused(RefusalCode.TimedOut, ""));

        Assert.Empty(Flush([]));
        Assert.Equal(RequestReporter.MaxUnreported, Flush(Everyone).Length);
    }

    [Fact]
    public void Codec_rejects_a_report_when_it_has_too_many_requests()
    {
        var requests = string.Concat(Enumerable.Repeat("010101", RequestReport.MaxRequests + 1));
        var frame = Convert.FromHexString($"012900000000000000008104{requests}");
        var error = Assert.Throws<MalformedBytesException>(() => RandomMessages.Codec.Decode(frame));
        Assert.Equal("The report has 513 requests, but the limit is 512.", error.Message);
    }

    private TaskCall<OperationResult> Submit(Operation operation)
    {
        var dispatcher = new CallDispatcher(new LocalConnection(null!, null!), new ClientLog(null));
        var call = new TaskCall<OperationResult>(Make.Key, operation, 5000, result => result, null, dispatcher)
        {
            ReceivedTimestamp = Stopwatch.GetTimestamp(),
        };
        _harness.Gateway.Submit(call);
        return call;
    }

    private (int To, CompletedRequest Request)[] Flush(MemberSet responsive)
    {
        _reported.Clear();
        var members = _harness.Gateway.Router.Home.Configuration.Members.ToList();
        _harness.Gateway.SetReachable(responsive);
        _reporter.Flush(responsive.IsEmpty ? null : members[responsive.First()]);
        return [.. _reported.Select(report => (members.IndexOf(report.To), report.Request))];
    }
}
