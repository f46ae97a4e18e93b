using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Tests how a client's gateway routes requests to cells. The client's seed nodes are in cell 0, its home cell.
/// </summary>
public sealed class CellRoutingTests
{
    private static readonly Member OtherMaster = GetMembers(1)[0];

    // Announces the shard owner's ballot, which the gateway must know before the first attempt of a write can execute.
    private static readonly Announcement KnownBallot = new(MovedShard, Make.Ballot(4), RecordVersion.None);

    private readonly LargeValueSizes _largeValues = new();
    private readonly Gateway _gateway;
    private readonly CellLinks _links;

    public CellRoutingTests()
    {
        // Use a small flow-control window, so that only a few requests can be in flight.
        var limits = GatewayHarness.Limits with { WindowBytes = 4096, ReserveBytes = 0, LargeValues = _largeValues };
        _gateway = new Gateway(CreateMap().Cells[0].Configuration, self: -1, gatewayId: 7, limits, new Random(1));
        _links = new CellLinks(_gateway, frameBytes: 1 << 16, _ => true);
        _links.OnHomePlacement(new Placement(0, CreateMap()));
    }

    [Fact]
    public void Retry_keeps_its_request_ID_when_its_shard_moves_to_another_cell()
    {
        Confirm(CreateMap());
        _gateway.OnAnnouncement(0, new Announcement(MovedShard, Make.Ballot(4), Make.Version(4, 9)));
        var call = Submit(MovedKey);
        _gateway.OnReply(0, CreateReply(TakeHomeRequest(), ReplyStatus.Deposed));
        var retry = TakeHomeRequest();

        _gateway.OnReply(0, CreateReply(retry, ReplyStatus.Moved));
        _links.OnHomePlacement(new Placement(0, CreateSealedMap()));

        var (to, sent) = Assert.Single(TakeOtherRequests());
        Assert.Equal(
            (OtherMaster, retry.Id, 2, Make.Ballot(4), Make.Version(4, 9)),
            (to, sent.Id, sent.Attempt, sent.FirstAttemptBallot, sent.Floor)
        );
        _links.TryHandle(to, new ReplyBatch(0, [CreateReply(sent, ReplyStatus.Done)]));
        Assert.Equal(ResultKind.Done, GatewayHarness.GetResult(call).Kind);
    }

    [Fact]
    public void Gateway_uses_the_purge_watermark_of_a_moved_shard_as_the_version_floor_of_a_new_request()
    {
        Confirm(CreateSealedMap().Release(source: 0));

        Submit(MovedKey);

        Assert.Equal(Rules.Protocol.Moves.GetArrivalWatermark(5), Assert.Single(TakeOtherRequests()).Request.Floor);
    }

    [Fact]
    public void Gateway_reads_a_log_slot_in_its_own_cell()
    {
        var map = CreateMap();
        var router = new Gateway(map.Cells[1].Configuration, self: 0, gatewayId: 7, GatewayHarness.Limits, new Random(1)).Router;
        router.GetRoute(map.Cells[0]);
        router.SetPlacement(new Placement(1, map));

        Assert.Same(router.Home, router.Select(new PendingCall(LogSlots.Keys[0], Operation.Get, 5000)));
    }

    [Fact]
    public void Gateway_pulls_a_record_from_the_source_cell_even_if_its_cluster_map_shows_the_move_as_finished()
    {
        Confirm(CreateSealedMap().Release(source: 0));

        _gateway.Submit(new PullFromCellZero());

        Assert.Equal(OperationKind.Pull, TakeHomeRequest().Operation.Kind);
    }

    [Fact]
    public void Gateway_requests_the_map_of_a_cell_that_reports_a_moved_key()
    {
        var there = CreateSealedMap().Release(source: 0);
        Confirm(there);
        Submit(MovedKey);

        _links.TryHandle(OtherMaster, new ReplyBatch(0, [CreateReply(TakeOtherRequests()[0].Request, ReplyStatus.Moved)]));
        Assert.IsType<ConfigurationRequest>(Assert.Single(_links.Outbox).Message);
        Confirm(there.Seal([MovedShard], target: 0, epoch: 6));

        Assert.Equal(1, TakeHomeRequest().Attempt);
    }

    [Theory]
    [InlineData(false, ResultKind.Refused)]
    [InlineData(true, null)]
    public void Write_is_refused_for_an_unavailable_source_cell_only_if_it_cannot_have_run(bool mayHaveRun, object? expected)
    {
        _gateway.OnAnnouncement(0, KnownBallot);
        var call = Submit(MovedKey);
        if (mayHaveRun)
            _gateway.OnReply(0, CreateReply(TakeHomeRequest(), ReplyStatus.Deposed));

        _gateway.OnReply(0, CreateReply(TakeHomeRequest(), ReplyStatus.SourceUnavailable));

        Assert.Equal(expected, call.Task.IsCompleted ? GatewayHarness.GetResult(call).Kind : null);
        if (!mayHaveRun)
            Assert.Equal(3, GatewayHarness.GetResult(call).VotesNeeded);
    }

    [Fact]
    public void Member_is_not_used_if_it_reports_another_cluster_cell_or_slot()
    {
        _links.OnHomePlacement(new Placement(0, CreateSealedMap()));

        _links.TryHandle(GetMembers(1)[0], CreateConfiguration(0, new Placement(1, CreateMap() with { ClusterId = 8 })));
        _links.TryHandle(GetMembers(1)[1], CreateConfiguration(1, new Placement(0, CreateMap())));
        _links.TryHandle(GetMembers(1)[2], CreateConfiguration(3, new Placement(1, CreateMap())));
        _links.TryHandle(GetMembers(1)[3], CreateConfiguration(3, placement: null));
        Submit(MovedKey);

        Assert.Empty(TakeOtherRequests());
        Assert.Empty(_links.CreateView()!.Responsive[1]);
    }

    [Fact]
    public void Requests_for_an_unreachable_cell_are_refused_and_do_not_block_requests_for_other_cells()
    {
        _links.OnHomePlacement(new Placement(0, CreateSealedMap()));
        PendingCall[] calls = [.. Enumerable.Range(0, 50).Select(_ => Submit(MovedKey))];

        Submit(GetKeys(PinnedShard).First());
        TakeHomeRequest();
        _gateway.OnTick(3001);

        Assert.All(calls, call => GatewayHarness.AssertRefused(call, RefusalCode.NoQuorum));
    }

    [Fact]
    public void Gateway_still_sends_to_other_cells_when_a_slow_cell_reaches_its_pending_request_limit()
    {
        Confirm(CreateSealedMap());
        PendingCall[] calls = [.. Enumerable.Range(0, GatewayHarness.Limits.MaxPending + 1).Select(_ => Submit(MovedKey))];
        GatewayHarness.AssertRefused(calls[^1], RefusalCode.Busy);

        Submit(GetKeys(PinnedShard).First());

        TakeHomeRequest();
        Assert.InRange(TakeOtherRequests().Length, 1, 5);
        _gateway.Close("Closed.");
        Assert.True(_gateway.Queue.IsIdle);
    }

    [Fact]
    public void Retries_stay_within_the_flow_control_window_while_their_cell_changes_its_epoch()
    {
        Confirm(CreateSealedMap());
        for (var i = 0; i < 50; i++)
            Submit(MovedKey);

        var replies = TakeOtherRequests().Select(sent => CreateReply(sent.Request, ReplyStatus.NotReady));
        _links.TryHandle(OtherMaster, new ReplyBatch(0, [.. replies]));
        _gateway.OnTick(100);

        Assert.InRange(TakeOtherRequests().Length, 1, 5);
    }

    [Fact]
    public void CellLinks_distrusts_a_reply_without_a_cluster_map_only_while_another_cell_is_reachable()
    {
        var recreated = CreateConfiguration(0, placement: null);
        Assert.False(_links.IsContradictedByOtherCell(recreated));

        Confirm(CreateMap());

        Assert.True(_links.IsContradictedByOtherCell(recreated));
        Assert.False(_links.IsContradictedByOtherCell(CreateConfiguration(0, new Placement(0, CreateMap()))));
    }

    [Fact]
    public void Gateway_learns_the_size_of_a_value_in_another_cell_from_each_get()
    {
        Confirm(CreateSealedMap());
        foreach (var size in (int[])[100_000, 0])
        {
            _gateway.Submit(new PendingCall(MovedKey, Operation.Get, 5000));
            var (to, get) = Assert.Single(TakeOtherRequests());

            _links.TryHandle(to, new ReplyBatch(0, [CreateReply(get, ReplyStatus.Done) with { Value = new byte[size] }]));

            Assert.Equal(size, _largeValues.Get(MovedKey));
        }
    }

    [Fact]
    public void Write_is_unknown_and_not_refused_if_its_cell_fails_after_it_was_sent()
    {
        Confirm(CreateSealedMap());
        Assert.True(_links.TryHandle(OtherMaster, new AnnouncementBatch(0, [KnownBallot])));
        var call = Submit(MovedKey);
        Assert.Single(TakeOtherRequests());

        foreach (var member in GetMembers(1))
            _links.OnLinkChanged(member, isUp: false);
        _gateway.OnTick(4000);
        _gateway.OnTick(5000);

        GatewayHarness.AssertUnknown(call);
        Assert.True(_gateway.Queue.IsIdle);
    }

    [Fact]
    public void Request_for_a_removed_cell_is_retried_in_the_cell_that_has_the_shard()
    {
        var there = CreateSealedMap().Release(source: 0);
        Confirm(there);
        Assert.True(_links.TryHandle(OtherMaster, new AnnouncementBatch(0, [KnownBallot])));
        Submit(MovedKey);

        var back = there.Seal([MovedShard], target: 0, epoch: 6).Release(source: 1);
        _links.OnHomePlacement(new Placement(0, back.WithState(1, CellState.Removed)));

        Assert.Equal(2, TakeHomeRequest().Attempt);
        Assert.False(_links.Contains(OtherMaster));
    }

    [Theory]
    [InlineData(true, 250)]
    [InlineData(false, 2000)]
    public void CellLinks_requests_the_cluster_map_from_one_serving_member_at_a_time(bool isCellSilent, int intervalMs)
    {
        ConnectHome(CreateMap());
        if (!isCellSilent)
            Confirm(CreateMap());
        var asked = new HashSet<Member>();
        for (var nowMs = 250; nowMs <= 16_000; nowMs += 250)
        {
            _links.Outbox.Clear();

            _links.OnTick(nowMs);

            var serving = _links.Outbox.Select(message => message.To).Where(to => !isCellSilent || _links.IsHome(to)).ToArray();
            Assert.Equal(nowMs % intervalMs == 0 ? 1 : 0, serving.Length);
            asked.UnionWith(serving);
            RespondFromHome(CreateMap());
            if (!isCellSilent)
                Confirm(CreateMap());
        }
        Assert.Equal(isCellSilent ? 4 : 8, asked.Count);
    }

    [Fact]
    public void Request_reaches_the_new_cell_after_one_heartbeat_if_the_client_missed_the_removal_of_the_old_cell()
    {
        var there = CreateSealedMap().Release(source: 0);
        ConnectHome(there);
        Confirm(there);
        foreach (var member in GetMembers(1))
            _links.OnLinkChanged(member, isUp: false);
        Submit(MovedKey);
        _links.Outbox.Clear();

        _links.OnTick(250);
        var asked = Assert.Single(_links.Outbox, message => _links.IsHome(message.To)).To;
        var back = there.Seal([MovedShard], target: 0, epoch: 6).Release(source: 1);
        RespondFromHome(back.WithState(1, CellState.Removed), only: asked);

        Assert.Equal(1, TakeHomeRequest().Attempt);
    }

    private static Reply CreateReply(Request request, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = MovedShard,
            Outcome = Outcome.Applied,
        };

    private static ConfigurationReply CreateConfiguration(int from, Placement? placement) =>
        new(from, CreateMap().Cells[1].Configuration.WithPlacement(placement), new SizeLimits(100, 100), Ready: true);

    // Makes all members of cell 1 respond to a heartbeat with the given map.
    private void Confirm(ClusterMap map)
    {
        foreach (var (index, member) in GetMembers(1).Index())
            Assert.True(_links.TryHandle(member, CreateConfiguration(index, new Placement(1, map))));
    }

    private void ConnectHome(ClusterMap map)
    {
        _links.LinkHome(_ => true, nowMs: 0);
        RespondFromHome(map);
    }

    private void RespondFromHome(ClusterMap map, Member? only = null)
    {
        var home = CreateMap().Cells[0].Configuration.WithPlacement(new Placement(0, map));
        foreach (var (index, member) in GetMembers(0).Index().Where(pair => only is null || pair.Item == only))
            _links.TryHandle(member, new ConfigurationReply(index, home, new SizeLimits(100, 100), Ready: true));
    }

    private PendingCall Submit(Key key)
    {
        var call = new PendingCall(key, Operation.Put(new byte[1000]), 5000);
        _gateway.Submit(call);
        return call;
    }

    private Request TakeHomeRequest() => Assert.Single(_gateway.TakeBatch(0, 0));

    private (Member To, Request Request)[] TakeOtherRequests()
    {
        _links.Flush(0);
        var sent = _links.Outbox.SelectMany(m => ((m.Message as RequestBatch)?.Requests ?? []).Select(r => (m.To, r))).ToArray();
        _links.Outbox.Clear();
        return sent;
    }

    private sealed class PullFromCellZero() : PendingRequest(MovedKey, new PullOperation(5), 5000)
    {
        internal override int? Cell => 0;

        public override void Complete(in OperationResult result) { }
    }
}
