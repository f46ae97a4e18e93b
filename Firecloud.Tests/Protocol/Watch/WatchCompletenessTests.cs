using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Watch;

/// <summary>
/// Tests that a watcher receives every change or is notified that it missed some, despite delays and change log overflows.
/// </summary>
public sealed class WatchCompletenessTests
{
    private static readonly Change FirstWrite = new(Make.Key, Make.Version(1, 7));
    private static readonly OperationResult Absent = new(ResultKind.Done) { Outcome = Outcome.Applied };

    private readonly WatchHubHarness _bench = new(Rules.Protocol);

    // The change logs of the members overflow one after another, so the same write may have been dropped from all of them. The
    // watcher must be notified of missed changes, even if each member reports that its log is up to date.
    [Theory]
    [InlineData(false, 5)]
    [InlineData(true, 5)]
    [InlineData(true, 20_000)]
    public void Watch_reports_missed_changes_when_the_change_logs_of_all_members_overflow_in_turn(bool isComplete, int intervalMs)
    {
        var initialResponse = _bench.StartWatch();
        var next = new long[4];
        for (var overflowed = 0; overflowed < 4; overflowed++)
        {
            next[overflowed] = 100_000;
            foreach (var member in Enumerable.Range(0, 4).Prepend(overflowed))
            {
                _bench.NowMs += intervalMs;
                var log = 10 + (ulong)member;
                var page = new ChangesResponse(member, 1, ulong.MaxValue, log, _bench.NowMs, next[member], [], isComplete);
                _bench.Hub.OnChangesResponse(page, _bench.NowMs);
            }
        }
        Respond(after: 100_000, 0, 1, 2, 3);
        Assert.True(_bench.SendNext(initialResponse) is { IsNewChannel: true, Missed: null });
    }

    // Member 0 sends its first response only after the watch has started. Member 1 then restarts, so a quorum needs member 0. If
    // the change log of member 0 does not reach back to the start of the watch, the watcher must be notified of missed changes.
    [Theory]
    [InlineData(0, 60_000, false)]
    [InlineData(5000, 60_000, true)]
    [InlineData(0, 10, true)]
    public void Watch_reports_missed_changes_when_a_change_log_it_needs_begins_after_the_watch_started(
        long after,
        long ageMs,
        bool isGap
    )
    {
        Assert.Null(_bench.Send(new WatchRequest([], 0, 0, null)));
        Respond(after: 0, 1, 2, 3);
        var initialResponse = _bench.TakeResponse()!;
        _bench.RespondWithChanges(0, log: 10, after, ageMs);
        _bench.RespondWithChanges(1, log: 101, after: 0, ageMs: 10);
        Assert.Equal(isGap, _bench.SendNext(initialResponse) is { IsNewChannel: true, Missed: null });
    }

    [Theory, InlineData(6000), InlineData(50_000)]
    public void WatchHub_reports_a_new_key_whose_write_reaches_a_quorum_after_a_long_delay(int delayMs)
    {
        var initialResponse = _bench.StartWatch();
        _bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 60_000, FirstWrite);
        ReadAbsentFor(delayMs);
        _bench.RespondWithChanges(0, log: 10, after: 0, ageMs: 60_000, FirstWrite);
        _bench.RespondWithChanges(2, log: 12, after: 0, ageMs: 60_000, FirstWrite);
        AssertFirstWriteIsReported(initialResponse);
    }

    [Fact]
    public void Watch_reports_a_new_key_that_is_committed_while_the_final_read_retry_is_in_flight()
    {
        var initialResponse = _bench.StartWatch();
        _bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 60_000, FirstWrite);
        ReadAbsentFor(4000);
        _bench.NowMs += 2000;
        Respond(after: 0, 0, 2, 3);
        Assert.Equal([Make.Key], _bench.Gets);
        _bench.RespondWithChanges(0, log: 10, after: 0, ageMs: 60_000, FirstWrite);
        _bench.Hub.OnReadCompleted(Make.Key, Absent, _bench.NowMs);
        AssertFirstWriteIsReported(initialResponse);
    }

    [Fact]
    public void Watch_reads_a_changed_key_again_when_a_slow_read_reports_it_as_absent()
    {
        var initialResponse = _bench.StartWatch();
        _bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 60_000, FirstWrite);
        Assert.Equal([Make.Key], _bench.Gets);
        _bench.NowMs += 6000;
        Respond(after: 0, 0, 2, 3);
        _bench.Hub.OnReadCompleted(Make.Key, Absent, _bench.NowMs);
        AssertFirstWriteIsReported(initialResponse);
    }

    [Fact]
    public void WatchHub_stops_reading_a_key_whose_tombstone_was_purged()
    {
        _bench.StartWatch();
        _bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 60_000, FirstWrite);
        ReadAbsentFor(7000);
        _bench.NowMs += 1000;
        Assert.Empty(_bench.Gets);
    }

    // A replica must add repaired records to its change log. Watchers may have no other way to learn of the write, because the
    // members that accepted it may be unreachable or may have lost their logs.
    [Fact]
    public void Replica_adds_a_repaired_record_to_its_change_log()
    {
        var store = new MemoryRecordStore(1, 4) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
        var configuration = Make.Configuration();
        store.Identity = store.Identity with { JoinedInEpoch = configuration.Members[0].JoinedInEpoch };
        var limits = new ReplicaLimits(48 << 10, new AntiEntropyLimits(1000, 10, 48 << 10));
        var replica = new Replica(configuration, 0, store, limits, new Random(1));
        replica.SetView(new ReplicaView(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], []), 0);
        var repair = new ReplicaItem(
            ReplicaOperation.Repair,
            0,
            0,
            default,
            Make.Key,
            Make.BlindWriteRecord(FirstWrite.Version, "v")
        );
        replica.OnRequest(new ReplicaRequest(1, 1, 1, [repair]));
        replica.OnChangesRequest(new ChangesRequest(1, 1, 0, 0, 1, true));
        var page = Assert.Single(replica.Flush().AfterSync.Select(m => m.Message).OfType<ChangesResponse>());
        Assert.Equal([FirstWrite with { HasValue = true }], page.Changes);
    }

    private void Respond(long after, params int[] members)
    {
        foreach (var member in members)
            _bench.RespondWithChanges(member, 10 + (ulong)member, after, ageMs: 60_000);
    }

    private void ReadAbsentFor(int durationMs)
    {
        for (var elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 1000)
        {
            _bench.NowMs += 1000;
            Respond(after: 0, 0, 2, 3);
            foreach (var key in _bench.Gets)
                _bench.Hub.OnReadCompleted(key, Absent, _bench.NowMs);
        }
    }

    private void AssertFirstWriteIsReported(WatchResponse initialResponse)
    {
        _bench.NowMs += 1000;
        Assert.Equal([Make.Key], _bench.Gets);
        _bench.CompleteGet(Make.Key, FirstWrite.Version, "v");
        var state = Assert.Single(_bench.SendNext(initialResponse)!.States);
        Assert.Equal((FirstWrite.Version, "v"), (state.Version, Make.Text(state.Value)));
    }
}
