using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

/// <summary>
/// Tests how a coordinator queues client requests. The coordinator forwards every request to the shard owner, and its in-flight
/// limit admits one request at a time.
/// </summary>
public sealed class ClientRequestQueueTests
{
    private const long StartMs = 100_000;
    private static readonly Requester Client = new("address", "host", IsTrusted: false) { Principal = "app" };

    private readonly List<(ulong Number, ReplyStatus Status)> _replies = [];
    private Coordinator _node = CreateNode(windowBytes: 1);
    private ulong _serial;

    [Fact]
    public void Forwarded_request_counts_towards_the_in_flight_limit_until_its_reply_is_relayed()
    {
        Send(1);
        Send(2);
        Assert.Equal([1ul], TakeForwarded());
        Reply(1);
        Assert.Equal([2ul], TakeForwarded());
        Reply(2);
        Assert.False(_node.HasClientRequests);
    }

    [Fact]
    public void Waiting_commit_counts_with_the_size_of_its_decoded_keys()
    {
        var admitted = 100;
        var limits = GatewayHarness.Limits with { WindowBytes = 1, MaxPendingBytes = 32 << 20 };
        var queue = new ClientRequestQueue(limits, start: _ => { }, refuse: _ => admitted--);
        var commit = Make.Request(
            1,
            ForgedFrames.CreateCommit(writes: 1, CommitRecord.MaxReads),
            key: TransactionKeys.ForSlot(7)
        );
        var gateway = new GatewayPeer(1, Client, new ReplyTarget("client"), 0);
        for (var i = 0; i < 100; i++)
            queue.Submit(new RemoteRequest(gateway, commit, StartMs));
        Assert.InRange(admitted, 2, 5);
    }

    [Fact]
    public void Forwarded_request_stops_counting_as_in_flight_when_the_shard_owner_is_lost()
    {
        Send(1);
        TakeForwarded();
        _node.SetReachable([1, 2, 3]);
        Assert.False(_node.HasClientRequests);
    }

    [Fact]
    public void Forwarded_request_stops_counting_as_in_flight_when_its_reply_is_overdue()
    {
        Send(1);
        TakeForwarded();
        _node.OnTick(StartMs + GatewayHarness.Limits.AttemptTimeoutMs - 1);
        Assert.True(_node.HasClientRequests);
        _node.OnTick(StartMs + GatewayHarness.Limits.AttemptTimeoutMs);
        Assert.False(_node.HasClientRequests);
        Reply(1);
        TakeForwarded();
        Assert.Equal([(1ul, ReplyStatus.Done)], _replies);
    }

    [Fact]
    public void Duplicate_of_a_forwarded_request_is_dropped_while_the_original_is_in_flight()
    {
        _node = CreateNode(windowBytes: 10_000);
        Send(1);
        Send(1);
        Assert.Equal([1ul], TakeForwarded());
        Assert.Empty(_replies);
        Reply(1);
        Assert.False(_node.HasClientRequests);
    }

    [Fact]
    public void Request_is_refused_as_busy_when_it_must_not_wait_or_has_waited_too_long()
    {
        Send(1);
        Send(2);
        Send(3, RequestMode.NoWait);
        TakeForwarded();
        Assert.Equal([(3ul, ReplyStatus.Busy)], _replies);
        _node.OnTick(StartMs + (GatewayHarness.Limits.AttemptTimeoutMs / 3));
        Assert.Empty(TakeForwarded());
        Assert.Equal([(3ul, ReplyStatus.Busy), (2ul, ReplyStatus.Busy)], _replies);
    }

    [Fact]
    public void NoWait_request_starts_even_if_it_exceeds_the_remaining_capacity_reserved_for_its_principal()
    {
        _node = CreateNode(windowBytes: 320);
        Send(1);
        Send(2, RequestMode.NoWait);
        Send(3, RequestMode.NoWait);
        Assert.Equal([1ul, 2ul], TakeForwarded());
        Assert.Equal([(3ul, ReplyStatus.Busy)], _replies);
    }

    [Fact]
    public void Waiting_request_never_starts_when_its_gateway_has_been_evicted()
    {
        Send(1);
        Send(2);
        TakeForwarded();
        _node.TryHandle(new RequestBatch(56, 1, []), new ReplyTarget("another"), Client);
        Reply(1);
        Assert.Empty(TakeForwarded());
        Assert.Contains((2ul, ReplyStatus.Busy), _replies);
        Assert.False(_node.HasClientRequests);
    }

    [Fact]
    public void Request_does_not_overtake_a_waiting_request_when_its_sender_has_become_a_member()
    {
        Send(1);
        Send(2);
        Send(3, from: Client with { Principal = null, IsTrusted = true });
        Assert.Equal([1ul], TakeForwarded());
    }

    [Fact]
    public void Requests_from_another_cell_queue_at_the_in_flight_limit_and_start_round_robin_by_principal()
    {
        var member = new Requester("address", Principal: null, IsTrusted: true) { IsOfOtherCell = true };
        for (var number = 1ul; number <= 5; number++)
            Send(number, from: member, tag: number < 5 ? (ushort)1 : (ushort)2);
        foreach (var number in (ulong[])[1, 2, 5, 3, 4])
        {
            Assert.Equal([number], TakeForwarded());
            Reply(number);
        }
        Assert.False(_node.HasClientRequests);
    }

    private static Coordinator CreateNode(long windowBytes)
    {
        var gateway = GatewayHarness.Limits with { WindowBytes = windowBytes };
        var limits = new CoordinatorLimits(gateway, OwnerHarness.Limits, MaxGateways: 1, FrameSize: 48 << 10);
        var node = new Coordinator(Make.Configuration(), 2, 102, limits, new Random(1)) { IsReady = true };
        node.OnTick(StartMs);
        node.TryHandle(new AnnouncementBatch(0, [new Announcement(0, Make.Ballot(5, 0), Make.Version(5, 1))]));
        return node;
    }

    private void Send(ulong number, RequestMode mode = RequestMode.Any, Requester? from = null, ushort tag = 0)
    {
        var request = Make.Request(number, Make.Put("v"), mode: mode | RequestMode.Forward) with { PrincipalTag = tag };
        _node.TryHandle(new RequestBatch(55, ++_serial, [request]), new ReplyTarget("client"), from ?? Client);
    }

    private void Reply(ulong number) =>
        _node.TryHandle(
            new ReplyBatch(
                0,
                [
                    new Reply
                    {
                        Id = Make.Id(number),
                        Attempt = 1,
                        Status = ReplyStatus.Done,
                    },
                ]
            )
        );

    private ulong[] TakeForwarded()
    {
        var output = _node.Flush();
        _replies.AddRange(output.ToGateway.SelectMany(o => o.Batch.Replies).Select(r => (r.Id.Number, r.Status)));
        return [.. output.ToCoordinator.SelectMany(o => o.Batch.Requests).Select(r => r.Id.Number)];
    }
}
