using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Streaming;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public class RecoveryTests
{
    private const int KeyCount = 300;

    private readonly ReplicaGroup _group = new();

    public RecoveryTests() => _group.Put([0, 1, 2], Enumerable.Range(0, KeyCount));

    [Fact]
    public void Each_record_is_transferred_once_if_the_members_agree()
    {
        Finish(_group.StartRecovery());
        Assert.Equal(KeyCount, _group.Pages.Sum(slice => slice.Entries.Count));
    }

    [Fact]
    public void Recovery_usually_reads_from_only_a_quorum_if_the_members_agree()
    {
        _group.Put([0, 1, 2], Enumerable.Range(KeyCount, 3000));
        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.IsDone);
        Assert.InRange((double)_group.Pages.Count / recovery.Stream.StartedRounds, 2, 2.3);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Recovery_waits_only_once_for_a_member_that_becomes_unresponsive(int member)
    {
        var recovery = StartAndCopyHalf();
        _group.Unresponsive = [member];
        _group.RunUntil(() => recovery.IsDone, timeoutMs: 1000);
        _group.AssertConverged();
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Slow_member_does_not_delay_recovery_if_the_other_members_agree(int member)
    {
        _group.Put([0, 1, 2], Enumerable.Range(KeyCount, 700));
        var delayed = new Queue<RangeSlice>();
        _group.SliceFilter = slice =>
        {
            if (slice.From == member)
                delayed.Enqueue(slice);
            return slice.From != member;
        };
        var recovery = _group.StartRecovery();
        for (var i = 0; i < 8; i++)
        {
            _group.RunFor(300);
            while (delayed.TryDequeue(out var slice))
                _group.Observed.TryHandle(slice);
        }
        Assert.True(recovery.IsDone);
        _group.AssertConverged();
    }

    [Fact]
    public void Recovery_continues_when_the_senders_restart()
    {
        var recovery = StartAndCopyHalf();
        for (var member = 0; member < 3; member++)
            _group.Restart(member);
        Finish(recovery);
        Assert.InRange(_group.Pages.Sum(slice => slice.Entries.Count), KeyCount, KeyCount + 60);
    }

    [Fact]
    public void Recovery_ignores_late_and_duplicate_pages()
    {
        _group.SliceFilter = slice =>
            _group.Observed.TryHandle(_group.Pages[_group.Pages.Count / 2]) && _group.Observed.TryHandle(slice);
        Finish(_group.StartRecovery());
    }

    [Fact]
    public void Recovery_repeats_the_requests_whose_pages_are_lost()
    {
        var random = new Random(1);
        _group.SliceFilter = _ => random.Next(3) > 0;
        Finish(_group.StartRecovery());
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Recovery_copies_a_large_key_range_that_one_member_lacks(int member)
    {
        foreach (var number in Enumerable.Range(10, 200))
            _group.Stores[member].DiscardRecord(0, ReplicaGroup.KeyOf(number));
        Finish(_group.StartRecovery());
    }

    [Fact]
    public void Record_is_stored_as_unaccepted_if_no_quorum_has_accepted_its_version()
    {
        _group.Put([2], [2], sequence: 2, "newest");
        _group.Put([0, 1], [2], sequence: 2, "newest", isUnaccepted: true);
        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.IsDone);
        Assert.False(_group.Get(1).IsUnaccepted);
        Assert.Equal(("newest", true), (Make.Text(_group.Get(2).Record.Value), _group.Get(2).IsUnaccepted));
    }

    // If the recovery kept such a record, a deleted value could reappear after the other members have purged its tombstone.
    [Fact]
    public void Recovery_discards_records_that_a_member_sent_before_losing_its_own_state()
    {
        _group.Put([2], [-1]);
        var recovery = StartAndCopyHalf();
        Assert.True(_group.Get(-1).Record.Exists);
        _group.Unresponsive = [2];
        foreach (var store in _group.Stores[..2])
            store.CrashVector = store.CrashVector.WithIncarnation(2, 1);
        Finish(recovery);
        Assert.Equal(1, _group.Stores[3].CrashVector[2]);
    }

    [Fact]
    public void Recovery_replaces_all_records_of_an_abandoned_attempt()
    {
        _group.Put([3], Enumerable.Range(-100, 1000), sequence: 5);
        Finish(_group.StartRecovery());
    }

    [Fact]
    public void Recovered_purge_watermark_covers_a_tombstone_that_was_purged_during_the_recovery()
    {
        var recovery = StartAndCopyHalf();
        _group.DeleteAndPurge([0, 1, 2], KeyCount - 1, sequence: 9);
        Finish(recovery);
        Assert.Equal(Make.Version(1, 9), _group.Stores[3].GetPurgeWatermark(0));
    }

    [Fact]
    public void Recovery_reads_ahead_a_bounded_number_of_bytes_while_it_cannot_write()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, KeyCount), sequence: 2, new string('v', 50_000));
        var recovery = _group.StartRecovery();
        _group.Observed.DiskSpace = new DiskSpaceStatus(true, false, 0);
        _group.RunFor(5000);
        // The first slice has one record, and each further one has two.
        Assert.Equal(2 * RecordStream.MaxRounds - 1, _group.Pages.Sum(slice => slice.Entries.Count));
        _group.Observed.DiskSpace = DiskSpaceStatus.NoDisk;
        Finish(recovery);
    }

    [Fact]
    public void Recovery_pages_fit_into_one_message_at_the_maximum_frame_size()
    {
        var group = new ReplicaGroup(frameSize: 1 << 20);
        group.Put([0, 1, 2], Enumerable.Range(0, 10), value: new string('v', 500_000));
        var recovery = group.StartRecovery();
        group.RunUntil(() => recovery.IsDone);
        Assert.Equal(3, group.Pages.Max(slice => slice.Entries.Count));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(-1)]
    public void Recovery_ends_although_clients_append_keys_faster_than_it_reads_them(int direction)
    {
        _group.Put([0, 1], Enumerable.Range(900_000, KeyCount));
        int[] existing = [.. Enumerable.Range(0, KeyCount), .. Enumerable.Range(900_000, KeyCount)];
        var recovery = _group.StartRecovery();
        for (var step = 0; !recovery.IsDone; step++)
        {
            Assert.InRange(step, 0, 1000);
            _group.Put([0, 1, 2], Enumerable.Range(500_000 + direction * step * 15, 15));
            _group.RunFor(10);
        }
        Assert.All(existing, number => Assert.True(_group.Get(number).Record.Exists));
    }

    [Fact]
    public void Recovery_reports_its_progress_and_the_remaining_records()
    {
        _group.Put([0, 1, 2], Enumerable.Range(0, KeyCount / 2), sequence: 2, value: null);
        var recovery = StartAndCopyHalf();
        Assert.InRange(recovery.Stream.Progress, 0.5, 0.7);
        Assert.Equal(KeyCount - recovery.RecordsCopied, recovery.Stream.RemainingRecords);
    }

    // Member 2 responds late and reveals that unfinished recoveries have used incarnation numbers up to 2. The recovery must
    // register its new number with a quorum, or a later recovery could reuse that number.
    [Fact]
    public void Recovery_registers_its_final_incarnation_with_a_quorum()
    {
        _group.Stores[2].CrashVector = _group.Stores[2].CrashVector.WithIncarnation(3, 2);
        _group.Unresponsive = [2];
        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.Incarnation > 0);
        _group.Unresponsive = [];
        Finish(recovery);
        Assert.True(recovery.Incarnation > 2);
        Assert.All(_group.Stores, store => Assert.Equal(recovery.Incarnation, store.CrashVector[3]));
    }

    [Fact]
    public void Each_recovery_uses_a_unique_nonce()
    {
        var random = new Random(1);
        var nonces = Enumerable
            .Range(0, 100)
            .Select(_ =>
            {
                var recovery = new Recovery(Make.Configuration(), 3, random, new MemoryRecordStore(1, 4));
                recovery.Start(0);
                return recovery.Outbox.Select(o => ((IncarnationRequest)o.Message).Nonce).Distinct().Single();
            });
        Assert.Equal(100, nonces.Distinct().Count());
    }

    [Fact]
    public void Forced_recovery_completes_without_a_quorum_using_the_records_of_responsive_members()
    {
        var recovery = StartWithoutQuorumOfSources();
        _group.RunFor(3000);
        Assert.False(recovery.IsDone);
        Assert.Contains("Unresponsive or without state: 0, 1.", recovery.DescribeProgress(i => $"{i}"), StringComparison.Ordinal);
        _group.Observed.ForceRecovery();
        _group.RunUntil(() => recovery.IsDone);
        _group.AssertConverged(isUnaccepted: true);
        Assert.Equal([1], recovery.DiscardedMembers); // Member 0 is recovering, and has no data to give up.
    }

    [Fact]
    public void Forced_recovery_stops_waiting_for_a_member_that_becomes_unresponsive()
    {
        var recovery = StartWithoutQuorumOfSources();
        _group.Unresponsive = [0];
        _group.RunFor(3000);
        _group.Observed.ForceRecovery();
        _group.Unresponsive = [0, 1];
        _group.RunUntil(() => recovery.IsDone, timeoutMs: 3000);
        // The recovery must skip all incarnation numbers of this epoch, because the unresponsive members may know any of them.
        Assert.InRange(recovery.Incarnation, CrashVector.NextIncarnation(0, Configuration.FirstEpoch + 1), long.MaxValue);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Forced_recovery_waits_for_a_sender_until_it_returns_or_the_operator_forces_again(bool returns)
    {
        _group.Put([1], Enumerable.Range(KeyCount, KeyCount));
        var recovery = StartWithoutQuorumOfSources();
        _group.Unresponsive = [0];
        _group.Observed.ForceRecovery();
        _group.RunUntil(() => recovery.RecordsCopied > 0);
        _group.Unresponsive = [0, 1];
        _group.RunFor(10_000);
        Assert.False(recovery.IsDone);
        if (returns)
            _group.Unresponsive = [0];
        else
            _group.Observed.ForceRecovery();
        _group.RunUntil(() => recovery.IsDone);
        Assert.Equal(returns, _group.Stores[3].Count == 2 * KeyCount);
    }

    [Fact]
    public void Forced_recovery_waits_while_no_member_with_data_responds()
    {
        var recovery = StartWithoutQuorumOfSources();
        _group.Unresponsive = [0, 1, 2];
        _group.Observed.ForceRecovery();
        _group.RunFor(10_000);
        Assert.False(recovery.CanForce || recovery.IsDone);
    }

    [Fact]
    public void Forced_recovery_reads_all_records_of_a_member_that_returns_during_the_stream()
    {
        _group.Put([1, 2], Enumerable.Range(KeyCount, 3000));
        _group.Put([1], [0], sequence: 2);
        var recovery = StartWithoutQuorumOfSources();
        _group.Observed.ForceRecovery();
        _group.RunUntil(() => recovery.RecordsCopied > 0);
        _group.Unresponsive = [0];
        _group.RunUntil(() => recovery.IsDone);
        Assert.Empty(recovery.DiscardedMembers);
        Assert.Equal(Make.Version(1, 2), _group.Get(0).Record.Version);
    }

    [Fact]
    public void Discarded_member_installs_the_forced_configuration_although_it_knows_a_later_replacement()
    {
        var first = new ConfigurationRecord(Make.Configuration(shards: 1));
        var replaced = first.WithEpoch(2).WithNewStores([2]);
        var forced = first.WithEpoch(1 + Epochs.ForcedRecoveryJump).WithNewStores([0]);

        Assert.True(_group.Stores[0].Identity.IsComplete);
        Assert.True(ConfigurationSuccessors.MayFollow(forced, replaced.Configuration, _group.Stores[0]));
    }

    [Fact]
    public void Forced_recoveries_that_discard_different_members_have_different_fingerprints()
    {
        var forced = new ConfigurationRecord(Make.Configuration(shards: 1)).WithEpoch(1 + Epochs.ForcedRecoveryJump);

        Assert.NotEqual(
            ClusterBootstrap.GetFingerprint(forced.WithNewStores([3]).Configuration),
            ClusterBootstrap.GetFingerprint(forced.WithNewStores([1, 2]).Configuration)
        );
    }

    [Fact]
    public void Configuration_of_a_discarded_member_is_ignored_even_if_its_epoch_is_higher()
    {
        var recovery = StartWithoutQuorumOfSources();
        _group.Observed.ForceRecovery();
        _group.RunUntil(() => recovery.IsDone);
        var forced = _group.Stores[3].Configuration!;

        var restored = new ConfigurationRecord(Make.Configuration(shards: 1)).WithEpoch(Epochs.RestoreJump);
        _group.Observed.OnConfigurationCommitted(restored);
        Assert.Same(forced, _group.Stores[3].Configuration);

        var successor = forced.WithEpoch(Epochs.RestoreJump);
        _group.Observed.OnConfigurationCommitted(successor);
        Assert.Same(successor, _group.Stores[3].Configuration);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)] // Each configuration lists a store that the other has invalidated, so the higher epoch wins.
    public void Recovering_member_ignores_a_discarded_configuration_unless_both_sides_discarded_each_other(bool hasOne)
    {
        var first = new ConfigurationRecord(Make.Configuration(shards: 1));
        var forced = first.WithEpoch(1 + Epochs.ForcedRecoveryJump).WithNewStores([2, 3]);
        var restored = first.WithEpoch(Epochs.RestoreJump).WithNewStores(hasOne ? [1] : []);
        _group.StartRecovery();

        _group.Observed.OnConfigurationCommitted(forced);
        _group.Observed.OnConfigurationCommitted(restored);

        Assert.Same(hasOne ? restored : forced, _group.Stores[3].Configuration);
    }

    [Fact]
    public void Forced_recovery_waits_while_the_missing_members_could_form_a_quorum()
    {
        var recovery = StartWithoutQuorumOfSources();
        _group.RunFor(3000);
        Assert.True(recovery.CanForce);
        _group.Recovering = [];
        _group.RunFor(3000);
        _group.Observed.ForceRecovery();
        _group.RunFor(10_000);
        Assert.False(recovery.CanForce || recovery.IsDone);

        _group.Unresponsive = [];
        _group.RunUntil(() => recovery.IsDone);
        Assert.Empty(recovery.DiscardedMembers);
    }

    [Fact]
    public void Recovery_reads_several_pages_per_round_trip_from_distant_members()
    {
        _group.Put([0, 1, 2], Enumerable.Range(KeyCount, 3700));
        _group.SlowExchangeMs = 25;
        var recovery = _group.StartRecovery();

        // The 200 slices would need 10 s at one slice per round trip.
        _group.RunUntil(() => recovery.IsDone, timeoutMs: 4000);

        _group.AssertConverged();
    }

    [Fact]
    public void Following_page_matches_only_a_predecessor_that_ends_at_the_same_key()
    {
        var request = new RangeSliceRequest(3, 1, KeyInterval.All, false, 20, RangeSliceContent.Records) { FollowingSlices = 1 };

        Assert.Equal(GetNonce(sliceRecords: 10), GetNonce(sliceRecords: 10));
        Assert.NotEqual(GetNonce(sliceRecords: 10), GetNonce(sliceRecords: 11));

        ulong GetNonce(int sliceRecords)
        {
            var limited = request with { MaxRecords = sliceRecords };
            return request.GetFollowing(Make.Slice(_group.Stores[0], Make.Configuration(), 0, limited, 1 << 20))!.Nonce;
        }
    }

    [Fact]
    public void Recovery_knows_the_missing_members_only_after_its_requests_have_timed_out()
    {
        var recovery = StartWithoutQuorumOfSources();
        _group.RunFor(1000);
        Assert.False(recovery.HasProbedAllMembersAfter(0));
        _group.RunFor(2000);
        Assert.Equal((true, MemberSet.Of(1)), (recovery.HasProbedAllMembersAfter(0), recovery.MissingMembers));

        _group.Unresponsive = [0, 1, 2];
        _group.RunFor(500);
        Assert.False(recovery.HasProbedAllMembersAfter(3100));
    }

    [Fact]
    public void Recovery_keeps_its_progress_in_a_new_epoch_with_the_same_members_and_shards()
    {
        var recovery = StartAndCopyHalf();

        _group.Install(new ConfigurationRecord(Make.Configuration()).WithEpoch(2).Configuration);

        Finish(recovery);
        Assert.Equal(KeyCount, recovery.RecordsCopied);
    }

    [Theory, InlineData("votes"), InlineData("store"), InlineData("jump"), InlineData("suspension"), InlineData("arrival")]
    public void Recovery_restarts_in_a_new_epoch_if_the_copied_records_may_be_insufficient(string change)
    {
        var next = new ConfigurationRecord(Make.Configuration()).WithEpoch(2);
        var placement = next.Configuration.Placement;
        next = change switch
        {
            "votes" => new ConfigurationRecord(Make.Configuration(1, 1, 2, 1, 1)).WithEpoch(2),
            "store" => next.WithNewStores([1]),
            "jump" => next.WithEpoch(1 + Epochs.ForcedRecoveryJump),
            "suspension" => next.WithPlacement(placement with { Status = PlacementStatus.Merging }),
            _ => next.WithPlacement(placement with { Map = placement.Map with { Shards = [new ShardLocation(0, 2)] } }),
        };

        Assert.False(StartAndCopyHalf().TryContinueInEpoch(next.Configuration));
    }

    private Recovery StartWithoutQuorumOfSources()
    {
        (_group.Unresponsive, _group.Recovering) = ([0, 1], [0]);
        return _group.StartRecovery();
    }

    private Recovery StartAndCopyHalf()
    {
        var recovery = _group.StartRecovery();
        _group.RunUntil(() => recovery.RecordsCopied >= KeyCount / 2);
        return recovery;
    }

    private void Finish(Recovery recovery)
    {
        _group.RunUntil(() => recovery.IsDone);
        _group.AssertConverged();
    }
}
