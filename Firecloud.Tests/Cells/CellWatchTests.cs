// Tests watches and publish/subscribe across several cells, in virtual time.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.PubSub;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Cells;

public sealed class CellWatchTests
{
    private const int Shards = 2;
    private static readonly Configuration Home = Make.Configuration(Shards);
    private static readonly Configuration Other = new([new("other", 1), new("other", 2)], new Votes([2, 1]), Shards);
    private static readonly ClusterMap Unmoved = ClusterMap.Create(7, 0, Home).With(new Cell(1, CellState.Active, Other));
    private static readonly ClusterMap Sealed = Unmoved.Seal([1], target: 1, epoch: 2);
    private static readonly Key Staying = FindKey(0);
    private static readonly Key Moving = FindKey(1);
    private static readonly WatchToken Token = new([new LogPosition(0, 10, 3)]);

    [Fact]
    public void Fingerprint_changes_only_when_a_watched_shard_moves_or_finishes_its_import()
    {
        Assert.Equal(WatchedShards.GetFingerprints(null, null), WatchedShards.GetFingerprints(Unmoved, null));
        Assert.Equal(WatchedShards.GetFingerprints(null, Staying), WatchedShards.GetFingerprints(Sealed, Staying));
        Assert.Equal([1], WatchedShards.GetFingerprints(Sealed, Moving).Keys);
        var released = Sealed.Release(0);
        var returned = released.Seal([1], target: 0, epoch: 4).Release(1);
        Assert.Equal(Fingerprint(Sealed, 0), Fingerprint(released, 0));
        Assert.Distinct([Fingerprint(Unmoved, 0), Fingerprint(Sealed, 0), Fingerprint(returned, 0)]);
        Assert.Distinct([Fingerprint(Unmoved, 1), Fingerprint(Sealed, 1), Fingerprint(released, 1)]);
    }

    [Fact]
    public void Watch_reports_no_changes_in_a_moving_shard_until_both_cells_have_confirmed_the_move()
    {
        var coverage = StartWatch(map: null);
        coverage.OnResponse(0, Fingerprint(Sealed, 0), hasGap: false);
        Assert.True(coverage is { NeedsFullRead: true, HasConflict: true, IsCovered: false });
        Assert.False(coverage.MayRead(0));
        Assert.Null(coverage.CreateResumeToken());

        coverage.SetMap(Sealed);
        coverage.OnResponse(1, Fingerprint(Unmoved, 1), hasGap: true);
        Assert.False(coverage.IsCovered);
        Assert.True(coverage.MayReport(0, Staying) && coverage.MayRead(0));
        Assert.False(coverage.MayReport(0, Moving) || coverage.MayReport(1, Moving));

        coverage.OnResponse(1, Fingerprint(Sealed, 1), hasGap: false);
        Assert.True(coverage is { NeedsFullRead: true, HasMoved: true, IsCovered: true });
        coverage.OnFullRead();
        Assert.True(coverage.MayReport(1, Moving) && !coverage.MayReport(0, Moving) && !coverage.NeedsFullRead);
    }

    [Fact]
    public void Coverage_resumes_without_a_full_read_only_if_no_shard_has_moved()
    {
        var watch = new WatchRequest([], 0, 0, null);
        var text = WatchTokens.Format(watch, StartWatch(Sealed).CreateResumeToken()!);
        var resumed = new WatchCoverage(null, Sealed, WatchTokens.Parse(watch, text));
        Assert.False(resumed.NeedsFullRead);
        Assert.Equal(Token.Positions, resumed.GetToken(1)!.Positions);
        Assert.True(new WatchCoverage(null, Sealed.Release(0), WatchTokens.Parse(watch, text)).NeedsFullRead);
        Assert.Throws<ArgumentException>(() => WatchTokens.Parse(watch, text[..^4]));
        var repeatsCell = WatchTokens.Format(watch, [new(1, 1, Token), new(1, 1, Token)]);
        Assert.Throws<ArgumentException>(() => WatchTokens.Parse(watch, repeatsCell));

        var single = WatchTokens.Format(watch, StartWatch(Unmoved).CreateResumeToken()!);
        Assert.Equal("fwIAAAAAAAAAAAABAAoAAAAAAAAAA_____8HwpTTOAWABi0A", single);
        Assert.True(new WatchCoverage(null, Sealed, WatchTokens.Parse(watch, single)).NeedsFullRead);
    }

    [Fact]
    public void WatchCoverage_has_no_resume_token_while_a_cell_has_a_stale_map_and_then_requires_a_full_read()
    {
        var coverage = new WatchCoverage(null, Sealed, []) { OnlyChanges = true };
        coverage.OnResponse(0, Fingerprint(Sealed, 0), hasGap: true);
        coverage.OnResponse(1, Fingerprint(Unmoved, 1), hasGap: true);
        coverage.OnFullRead();
        coverage.OnResponse(1, Fingerprint(Unmoved, 1), hasGap: false);
        Assert.True(coverage.MayReport(0, Staying) && !coverage.HasUnreportedGap);
        Assert.Null(coverage.CreateResumeToken());

        coverage.OnResponse(1, Fingerprint(Sealed, 1), hasGap: false);

        Assert.True(coverage is { NeedsFullRead: true, IsCovered: true });
    }

    [Fact]
    public void WatchHub_rejects_only_the_watches_that_cover_an_unreadable_key()
    {
        var harness = new WatchHubHarness(Rules.Protocol);
        var started = harness.StartWatch();
        harness.RespondWithChanges(3, 13, after: 0, ageMs: 5000, new Change(Moving, Make.Version(1, 1)));
        harness.Hub.OnReadCompleted(
            Assert.Single(harness.Gets),
            OperationResult.Refused(RefusalCode.Busy, "Locked."),
            harness.NowMs
        );
        harness.NowMs += 3000;
        for (var member = 0; member < 4; member++)
            harness.RespondWithChanges(member, 10 + (ulong)member, after: 0, ageMs: 8000);

        Assert.NotNull(harness.Send(new WatchRequest(Staying.Bytes, 0, 0, null)));
        Assert.IsType<AdminReply>(GetNextResponse(harness, started));
    }

    [Fact]
    public void Watch_stalls_while_its_cell_is_suspended_and_needs_a_full_read_after_the_cell_recovers()
    {
        var (harness, coverage) = (new WatchHubHarness(Rules.Protocol), StartWatch(Unmoved));
        var started = harness.StartWatch();
        var suspended = new Placement(0, Unmoved) { Status = PlacementStatus.Merging };
        harness.Hub.SetConfiguration(InEpoch2(suspended), harness.NowMs);
        Assert.Equal(suspended.SuspensionReason, Assert.IsType<AdminReply>(GetNextResponse(harness, started)).Message);

        var resumed = Unmoved.With(Unmoved.Cells[0] with { Incarnation = 2 });
        harness.Hub.SetConfiguration(InEpoch2(new Placement(0, resumed)), harness.NowMs);
        coverage.OnResponse(0, harness.SendNext(started)!.Fingerprint, hasGap: false);
        coverage.SetMap(resumed);

        Assert.True(coverage is { NeedsFullRead: true, IsCovered: true });
    }

    [Fact]
    public void WatchHub_notifies_its_watcher_and_stops_reading_a_shard_that_starts_moving_away()
    {
        var harness = new WatchHubHarness(Rules.Protocol);
        harness.Hub.SetConfiguration(Home, harness.NowMs);
        var started = harness.StartWatch();
        Assert.Null(harness.SendNext(started));
        harness.RespondWithChanges(0, 10, after: 0, ageMs: 5000, new Change(Moving, Make.Version(1, 1)));

        harness.Hub.SetConfiguration(InEpoch2(new Placement(0, Sealed)), harness.NowMs);
        harness.RespondWithChanges(1, 11, after: 0, ageMs: 5000, new Change(Moving, Make.Version(1, 2)));
        Assert.Empty(harness.Gets);
        Assert.Equal(Fingerprint(Sealed, 0), harness.TakeResponse()!.Fingerprint);

        harness.RespondWithChanges(1, 11, after: 1, ageMs: 5000, new Change(Staying, Make.Version(1, 3)));
        Assert.Equal([Staying], harness.Gets);
    }

    [Fact]
    public void ChangeLog_omits_the_rewrites_of_a_move_but_not_the_writes_that_follow()
    {
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        log.StartEpoch(new Placement(1, Sealed));
        RecordVersion InTarget(ulong sequence) => new(new Ballot(2, 1, 0, 1), sequence);
        log.Add(Moving, Make.BlindWriteRecord(Make.Version(1, 1), "value").WithVersion(InTarget(1)));
        log.Add(Moving, new Record { Version = Make.Version(1, 2) }.WithVersion(InTarget(2)));
        log.Add(Moving, Make.BlindWriteRecord(InTarget(3), "new value"));

        Assert.Equal([new Change(Moving, InTarget(3)) { HasValue = true }], ReadChanges(log));
    }

    [Fact]
    public void ChangeLog_reports_the_delete_of_an_absent_key_only_if_the_delete_overtook_a_put()
    {
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        var delete = Decision.Write(null, expiresAt: 0, keepsPrevious: false);
        var afterPut = Make.BlindWriteRecord(Make.Version(1, 1), "value").Apply(Make.Version(1, 2), Make.Id(2), delete);
        var repeated = afterPut.Apply(Make.Version(1, 3), Make.Id(3), delete);

        log.Add(Staying, afterPut);
        log.Add(Staying, repeated, RecordMetadata.From(Staying, new StoredRecord(afterPut, IsUnaccepted: false)));

        Assert.Equal([new Change(Staying, afterPut.Version)], ReadChanges(log));
    }

    [Fact]
    public void ChangeLog_reports_a_value_pulled_from_the_source_cell_when_it_replaces_an_older_copy()
    {
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        log.StartEpoch(new Placement(1, Sealed));
        var ingested = Rules.Protocol.Moves.AdoptIngested(Make.BlindWriteRecord(Make.Version(1, 1), "old"), moveEpoch: 2);
        var pulled = Make.BlindWriteRecord(Make.Version(1, 2), "new").WithVersion(new(new Ballot(2, 1, 0, 1), 1));

        log.Add(Moving, pulled, RecordMetadata.From(Moving, new StoredRecord(ingested, IsUnaccepted: false)));

        Assert.Equal([new Change(Moving, pulled.Version) { HasValue = true }], ReadChanges(log));
    }

    [Fact]
    public void ChangeLog_reports_a_tombstone_that_keeps_the_version_of_an_expired_moved_value()
    {
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        log.StartEpoch(new Placement(1, Sealed));
        var tombstone = new Record { Version = Make.Version(1, 1) }.WithVersion(SampleMaps.CreateVersion(epoch: 2));

        log.Add(Moving, tombstone, new RecordMetadata(Make.Version(1, 1), 0) { HasValue = true });

        Assert.Equal([new Change(Moving, tombstone.Version)], ReadChanges(log));
    }

    [Fact]
    public async Task Publication_waits_for_the_responsive_members_of_other_cells_and_counts_their_receivers()
    {
        var router = new PublishRouter(self: 0, boot: 1, maxBatchBytes: 1024, maxRetainedBytes: 16 << 20, (_, _, _) =>
            throw new NotSupportedException()
        );
        router.SetConfiguration(Home.WithPlacement(new Placement(0, Unmoved)));
        router.SetLinkStates(isReachable: _ => true, isSuspected: _ => false, nowMs: 0);
        var publication = new Publication("ann", [new ChannelMessage([1], [2])]);
        router.Publish(publication, nowMs: 0);
        var outbox = router.FindOther(Other.Members[0])!.Outbox;
        Assert.Equal([0, 1], outbox.Output.Select(sent => sent.Member));

        outbox.OnAck(new PublishAck(0, outbox.Output[0].Batch.Id, [5]), nowMs: 1);
        Assert.False(publication.Task.IsCompleted);
        router.SetLinkStates(isReachable: _ => true, isSuspected: Other.Members[1].HasSameAddress, nowMs: 2);
        Assert.True(publication.Task.IsCompleted);
        Assert.Equal(5, Assert.Single(await publication.Task));

        router.SetConfiguration(Home.WithPlacement(new Placement(0, Unmoved.With(new Cell(1, CellState.Removed, Other)))));
        Assert.Null(router.FindOther(Other.Members[0]));
        Assert.Equal(1, router.Dropped);
    }

    internal static IReadOnlyList<Change> ReadChanges(ChangeLog log)
    {
        var outbox = new ReplicaOutbox(4, 0, 1024);
        log.OnRequest(new ChangesRequest(0, 2, 0, 0, 1, RespondImmediately: true));
        log.SendDueResponses(outbox, 2);
        var output = new List<ReplicaMessage>();
        outbox.MoveTo(output);
        return ((ChangesResponse)Assert.Single(output).Message).Changes;
    }

    private static object GetNextResponse(WatchHubHarness harness, WatchResponse last)
    {
        harness.SendAndTakeRawResponse(new WatchRequest([], last.Channel, last.UpTo, last.Token));
        harness.Hub.Flush(harness.NowMs);
        return Assert.Single(harness.Hub.Responses).Response;
    }

    private static ulong Fingerprint(ClusterMap? map, int cell) => WatchedShards.GetFingerprint(map, cell, null);

    private static Key FindKey(int shard) =>
        Enumerable.Range(0, 100).Select(i => new Key($"key {i}")).First(key => key.Shard(Shards) == shard);

    private static Configuration InEpoch2(Placement placement) =>
        new Configuration(Home.Members, Home.Votes, Shards, epoch: 2).WithPlacement(placement);

    private static WatchCoverage StartWatch(ClusterMap? map)
    {
        var coverage = new WatchCoverage(null, map, []);
        foreach (var cell in coverage.Cells)
            coverage.OnResponse(cell, Fingerprint(map, cell), hasGap: true);
        coverage.OnFullRead();
        foreach (var cell in coverage.Cells)
            coverage.SetToken(cell, Token);
        return coverage;
    }
}
