// Tests each rule of docs/internals/commit-log.md with a scripted schedule. Member 0 has two votes, so the members 0 and 1 form a
// quorum, and so do the members 1, 2 and 3.
using System.Text;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Cells;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Coordinators;

public sealed class CommitLogTests
{
    private const int Shards = 3;

    private static readonly Key A = FindKey(shard: 1);
    private static readonly Key B = FindKey(shard: 2);
    private static readonly Operation ReadBoth = AtomicRead.TryCreate([A, B], map: null)!;
    private static readonly UInt128 SlotName = (UInt128)B.HashSlot << 96;
    private static readonly Key Slot = TransactionKeys.ForSlot(SlotName);

    private readonly ReplicaSet _replicas = new(Shards);
    private readonly Node _owner;

    public CommitLogTests()
    {
        _owner = TakeOver(0);
        _owner.Run(Slot, Operation.Put(CommitRecord.Empty));
        _owner.Run(A, Make.Put("first"));
        _owner.Run(B, Make.Put("first"));
        _owner.Send(Slot, _owner.PrepareCommit("old", [A, B]));
        _owner.Settle();
    }

    [Fact]
    public void Transaction_takes_one_round_with_one_record()
    {
        var commit = _owner.PrepareCommit("new", [A], reads: [B]);
        Assert.Empty(_owner.PendingFor(1));

        var request = _owner.Send(Slot, commit);
        Assert.True(LogSlots.Contains(Assert.Single(_owner.PendingFor(1)).Key));
        _owner.Deliver(0);
        Assert.Null(_owner.ReplyTo(request));
        _owner.Deliver(1);

        Assert.Equal(Outcome.Applied, _owner.ReplyTo(request)?.Outcome);
        Assert.Equal([Slot, A], _owner.PendingFor(1).Select(item => item.Key));
        Assert.Equal("new", Make.Text(_owner.ReplyTo(_owner.Send(A, TransactionStep.CreatePeek(1, isSpeculative: true)))?.Value));
    }

    [Fact]
    public void Blind_commit_takes_one_round_even_for_an_uncached_key_and_precedes_a_later_write()
    {
        var uncached = new Key("uncached");
        var commit = _owner.Send(Slot, _owner.PrepareBlindCommit("new", A, uncached));
        var later = _owner.Send(uncached, Make.Put("later"));

        Assert.True(LogSlots.Contains(Assert.Single(_owner.PendingFor(1)).Key));
        _owner.DeliverAll();

        Assert.Equal((Outcome.Applied, Outcome.Applied), (_owner.ReplyTo(commit)!.Outcome, _owner.ReplyTo(later)!.Outcome));
        Assert.Equal(("new", "later"), (_owner.Get(A), _owner.Get(uncached)));
    }

    [Fact]
    public void Blind_commit_of_a_client_that_has_left_must_lock_its_keys()
    {
        var request = Make.Request(9999, _owner.PrepareBlindCommit("late", A, B), _owner.GetBallot(Slot), key: Slot);

        _owner.Submit(request with { Arrival = new(1, 1000) { DepartureUs = 1 } });
        _owner.DeliverAll();

        Assert.Equal(Outcome.Conflict, _owner.ReplyTo(9999)?.Outcome);
        Assert.Equal("old", _owner.Get(A));
    }

    [Fact]
    public void Blind_commit_fails_if_a_shard_has_changed_its_ballot_since_the_claim()
    {
        var request = Make.Request(9999, _owner.PrepareBlindCommit("late", A, B), _owner.GetBallot(Slot), key: Slot);

        _owner.Proposer.Submit(request, LocalOrigin.Instance);
        _owner.Proposer.ObserveBallot(A.Shard(Shards), Make.Ballot(50));
        _owner.Flush();
        _owner.DeliverAll();

        Assert.Equal(Outcome.Conflict, _owner.ReplyTo(9999)?.Outcome);
        Assert.Equal("old", _owner.Get(B));
    }

    [Fact]
    public void Deletion_of_a_range_is_written_only_when_the_log_is_empty()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        StartDeletion();

        _owner.DeliverAll(item => item.Key != A);
        Assert.Null(_owner.Proposer.Context.Deleter.TakeChosen());

        _owner.DeliverAll();
        Assert.Single(_owner.Proposer.Context.Deleter.TakeChosen()!.Configuration.DeletedRanges.Items);
    }

    [Fact]
    public void Extended_deduplication_list_has_the_deletion_of_a_range()
    {
        var put = Operation.Put(ConfigurationCodec.Encode(new ConfigurationRecord(_replicas.Configuration)));
        for (var i = 0; i < 2 * Record.MaxRecentRequests; i++)
            _owner.Send(ConfigurationRecord.Key, put);
        _owner.DeliverAll();

        var request = StartDeletion();
        _owner.DeliverAll();

        var stored = _replicas.Stores[1].Get(ConfigurationRecord.Key.Shard(Shards), ConfigurationRecord.Key).Record;
        Assert.True(stored.RecentRequests.Count > Record.MaxRecentRequests);
        Assert.True(stored.TryFindRequest(Make.Id(request), out _));
    }

    [Theory]
    [InlineData(new[] { 1, 2, 3 }, false)]
    [InlineData(new[] { 0, 1 }, true)]
    public void New_owner_either_supersedes_an_interrupted_deletion_forever_or_serves_no_request(int[] quorum, bool isAdopted)
    {
        StartDeletion();
        _owner.Deliver(1, 2, 3); // The key receives a value, after which the owner writes the deletion.
        _owner.Deliver(0);

        var second = TakeOverInPartition(1, quorum);
        Assert.Equal(isAdopted, second.Proposer.Context.Deleter.IsActive);
        var third = TakeOverInPartition(2, [0, 2]);

        Assert.Equal(isAdopted ? ReplyStatus.Busy : ReplyStatus.Done, third.Run(A, Make.Put("later")).Status);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Commit_settles_only_the_read_keys_that_stand_for_writes_and_does_so_before_it_is_logged(int settledReadCount)
    {
        var successor = TakeOver(1);
        var operation = successor.PrepareCommit("new", [A], reads: [B]);
        successor.Proposer.GetOwner(B.Shard(Shards)).FindLoaded(B)!.Examined = [1, 2, 3];
        successor.Proposer.SetReachable([1, 2, 3]);
        var commit = CommitRecord.Decode(operation.Value)! with { SettledReadCount = settledReadCount };

        var request = successor.Send(Slot, operation with { Value = commit.Encode() });

        Assert.Equal(settledReadCount == 1, Assert.Single(successor.PendingFor(2)).Key == B);
        successor.DeliverAll(_ => true, [1, 2, 3]);
        Assert.Equal(Outcome.Applied, successor.ReplyTo(request)?.Outcome);
    }

    [Fact]
    public void Value_of_a_log_slot_matches_its_golden_bytes()
    {
        var value = LogCodec.Encode([
            (new Key("k"), new Firecloud.Protocol.Model.Record { Version = Make.Version(2, 3), Value = [0xAA] }),
        ]);
        Assert.Equal("01016B" + "010200010000000000000003" + "210301AA0000", Convert.ToHexString(value));
    }

    [Fact]
    public void Speculative_read_waits_until_its_record_is_chosen()
    {
        _owner.Send(A, Make.Put("new"));
        var peek = _owner.Send(A, TransactionStep.CreatePeek(1, isSpeculative: true));
        Assert.Null(_owner.ReplyTo(peek));
        _owner.Deliver(0, 1);
        Assert.Equal("new", Make.Text(_owner.ReplyTo(peek)?.Value));
    }

    [Fact]
    public void Gets_and_atomic_reads_on_different_shards_share_one_ballot_confirmation()
    {
        var sent = _owner.Submit(
            Make.Request(901, Operation.Get, key: A),
            Make.Request(902, Operation.Get, key: B),
            Make.Request(903, ReadBoth, key: A)
        );
        Assert.Equal([(ReplicaOperation.Confirm, LogSlots.Shard)], sent.Select(item => (item.Operation, item.Shard)));
        Assert.Null(_owner.ReplyTo(903));
        _owner.Deliver(0, 1);
        Assert.Equal("old old", Show(_owner.ReplyTo(903)));
        Assert.Equal("old", Make.Text(_owner.ReplyTo(902)?.Value));
    }

    [Fact]
    public void Get_receives_exactly_one_reply_if_shard_ownership_is_lost_during_ballot_confirmation()
    {
        var get = _owner.Send(A, Operation.Get);
        _owner.Proposer.ObserveBallot(1, Make.Ballot(50, 2));
        _owner.DeliverAll();
        Assert.Equal(ReplyStatus.Redirect, Assert.Single(_owner.Replies, reply => reply.Id == Make.Id(get)).Status);
    }

    [Fact]
    public void Atomic_read_waits_for_a_commit_that_has_been_sent()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A, B]));
        Assert.Equal("new new", Show(_owner.Run(A, ReadBoth)));
    }

    [Fact]
    public void Deposed_owner_cannot_complete_the_check_of_a_mark()
    {
        var open = new MarkRequest(MarkAction.Open, [KeyInterval.All]);
        var id = MarkCodec.DecodeResponse(_owner.Run(A, ToOperation(open)).Value!).Id;
        TakeOver(1).Run(B, Make.Put("new"));

        var reply = _owner.Run(A, ToOperation(open with { Action = MarkAction.Check, Id = id, Serial = 1 }));

        Assert.NotEqual(ReplyStatus.Done, reply.Status);
    }

    [Fact]
    public void Write_that_waits_for_a_held_range_runs_before_a_later_lock()
    {
        var open = new MarkRequest(MarkAction.Open, [KeyInterval.All]);
        var id = MarkCodec.DecodeResponse(_owner.Run(A, ToOperation(open)).Value!).Id;
        _owner.Send(A, Make.Put("undecided"));
        _owner.Send(A, ToOperation(open with { Action = MarkAction.Check, Id = id, Serial = 1 }));
        Assert.Equal(ReplyStatus.Waiting, _owner.ReplyTo(_owner.Send(B, Make.Put("held")))?.Status);

        var acquire = TransactionStep.CreateLock(new TransactionLock(_owner.Attempt, default, 1, 250), 1, isSpeculative: true);

        Assert.Equal("held", Make.Text(_owner.Run(B, acquire).Value));
    }

    [Fact]
    public void Atomic_read_waits_for_a_write_that_has_been_sent()
    {
        _owner.Send(B, Make.Put("new"));
        var read = _owner.Send(A, ReadBoth);
        _owner.DeliverAll(item => item.Operation == ReplicaOperation.Confirm);
        Assert.Null(_owner.ReplyTo(read));
        _owner.DeliverAll();
        Assert.Equal("old new", Show(_owner.ReplyTo(read)));
    }

    [Fact]
    public void Atomic_read_returns_old_values_without_waiting_for_unsent_writes_or_in_memory_locks()
    {
        _owner.PrepareCommit("locked", [A]);
        _owner.Submit(Make.Request(901, Make.Put("new"), _owner.GetBallot(B), key: B), Make.Request(902, ReadBoth, key: A));
        _owner.DeliverAll(item => item.Operation == ReplicaOperation.Confirm);
        Assert.Equal("old old", Show(_owner.ReplyTo(902)));
    }

    [Fact]
    public void Atomic_read_waits_for_a_queued_write_that_was_first_sent_by_a_retransmission()
    {
        _owner.Proposer.Submit(Make.Request(901, Make.Put("new"), _owner.GetBallot(B), key: B), LocalOrigin.Instance);
        _owner.Proposer.Context.Calls.Retransmit([1], sentUntilMs: long.MaxValue, droppingValues: []);
        Assert.Equal("old new", Show(_owner.Run(A, ReadBoth)));
    }

    [Fact]
    public void Atomic_read_is_served_by_the_new_owner_and_redirected_by_the_old_owner()
    {
        var next = TakeOver(1);
        next.Run(B, Make.Put("new"));
        Assert.Equal("old new", Show(next.Run(A, ReadBoth)));
        Assert.Equal(ReplyStatus.Redirect, _owner.Run(A, ReadBoth).Status);
    }

    [Theory, InlineData("locked"), InlineData("large")]
    public void Atomic_read_is_declined_if_a_key_is_locked_or_its_value_is_too_large(string state)
    {
        var acquire = TransactionStep.CreateLock(new TransactionLock(_owner.Attempt, default, 1, 250), 1);
        _owner.Run(B, state == "locked" ? acquire : Operation.Put(new byte[AtomicRead.MaxBytes]));
        Assert.True(_owner.Run(A, ReadBoth) is { Status: ReplyStatus.Done, Records: null });
    }

    [Fact]
    public void Commit_fails_if_a_read_key_has_changed() => AssertFailsAfter(B, Make.Put("changed"), Outcome.Conflict);

    [Fact]
    public void Commit_fails_if_its_slot_has_been_fenced() =>
        AssertFailsAfter(Slot, Operation.Put(CommitRecord.Empty), Outcome.NotMatched);

    [Fact]
    public void Commit_fails_if_a_lock_has_been_replaced()
    {
        var first = _owner.PrepareCommit("new", [A]);
        _owner.Run(A, TransactionStep.CreateFinish(_owner.Attempt, null));
        _owner.PrepareCommit("other", [A]);
        Assert.Equal(Outcome.Conflict, _owner.Run(Slot, first).Outcome);
    }

    [Theory, InlineData(CommitRecord.MaxReads, Outcome.Applied), InlineData(CommitRecord.MaxReads + 1, Outcome.NotMatched)]
    internal void Commit_is_decoded_only_if_its_reads_are_within_the_limit(int reads, Outcome expected)
    {
        var operation = _owner.PrepareCommit("new", [A], reads: [B]);
        var commit = CommitRecord.Decode(operation.Value)!;
        var forged = commit with { Reads = [.. Enumerable.Repeat(commit.Reads[0], reads)] };
        Assert.Equal(expected, _owner.Run(Slot, operation with { Value = forged.Encode() }).Outcome);
    }

    [Fact]
    public void Write_to_a_read_key_waits_until_the_commit_is_chosen()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A], reads: [B]));
        var put = _owner.Send(B, Make.Put("later"));
        Assert.Equal(ReplyStatus.Waiting, _owner.ReplyTo(put)?.Status);
        _owner.DeliverAll();
        Assert.Equal(ReplyStatus.Done, _owner.ReplyTo(put)?.Status);
    }

    [Fact]
    public void Check_fails_while_a_commit_to_its_key_is_being_logged()
    {
        var readVersion = _owner.Run(A, TransactionStep.WaitingPeek).AssignedVersion;
        _owner.Send(Slot, _owner.PrepareCommit("new", [A, B]));
        Assert.Equal(Outcome.NotMatched, _owner.Run(A, new CheckOperation(readVersion)).Outcome);
    }

    [Fact]
    public void New_owner_replays_a_commit_and_responds_to_its_retry()
    {
        var commit = _owner.PrepareCommit("new", [A, B]);
        var request = _owner.Send(Slot, commit);
        _owner.DeliverLog(0, 1);

        var next = TakeOver(1);
        next.Submit(Make.Request(request, commit, _owner.GetBallot(Slot), attempt: 2, key: Slot));
        next.DeliverAll();

        Assert.Equal(("new", "new"), (next.Get(A), next.Get(B)));
        Assert.Equal(Outcome.Applied, next.ReplyTo(request)?.Outcome);
    }

    [Fact]
    public void Replay_keeps_a_later_write()
    {
        _owner.Run(Slot, _owner.PrepareCommit("new", [A]));
        _owner.Run(A, Make.Put("later"));
        Assert.Equal("later", TakeOver(1).Get(A));
    }

    [Fact]
    public void Commit_that_one_takeover_has_missed_never_takes_effect()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A, B]));
        _owner.DeliverLog(3);

        var ballot = TakeOver(1, quorum: [0, 1]).GetBallot(LogSlots.Keys[0]);

        var slots = LogSlots.Keys.Select(key => _replicas.Stores[1].Get(LogSlots.Shard, key).Record).Where(slot => slot.Exists);
        Assert.Equal([ballot], slots.Select(slot => slot.Version.Ballot).Distinct());
        Assert.Equal("old", TakeOver(2, quorum: [1, 2, 3]).Get(A));
    }

    [Fact]
    public void Deposed_holder_of_the_log_cannot_open_a_shard()
    {
        var next = TakeOver(1);
        next.Send(Slot, next.PrepareCommit("new", [A]));
        next.DeliverLog(0, 1);

        _owner.Proposer.ObserveBallot(1, next.GetBallot(A));

        Assert.Equal(ReplyStatus.Redirect, _owner.Run(A, TransactionStep.WaitingPeek).Status);
    }

    [Fact]
    public void Shard_stays_closed_until_the_commits_in_flight_are_chosen()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.Proposer.Context.Cell.Release(_owner.Proposer.GetOwner(1));

        var peek = _owner.Send(A, TransactionStep.WaitingPeek);
        _owner.DeliverAll(item => !LogSlots.Contains(item.Key));
        Assert.Null(_owner.ReplyTo(peek));

        _owner.DeliverAll();
        Assert.Equal("new", Make.Text(_owner.ReplyTo(peek)?.Value));
    }

    [Fact]
    public void Blind_write_waits_until_its_shard_is_open()
    {
        var next = TakeOver(1, quorum: []);
        var put = next.Send(A, Make.Put("blind"));
        Assert.DoesNotContain(next.PendingFor(0), item => item.Operation == ReplicaOperation.Accept);
        next.DeliverAll();
        Assert.Equal(ReplyStatus.Done, next.ReplyTo(put)?.Status);
    }

    [Fact]
    public void Log_slot_keeps_a_write_until_its_key_has_it()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(0, 1, 2, 3);
        _owner.Proposer.OnTick(2 * Node.SettleMs);
        _owner.Flush();
        _owner.DeliverLog(0, 1, 2, 3);
        Assert.Equal("new", TakeOver(1).Get(A));
    }

    [Fact]
    public void Takeover_rewrites_only_one_large_commit()
    {
        var value = new string('v', CommitLog.MaxBatchBytes);
        _owner.Run(Slot, _owner.PrepareCommit(value, [A]));
        _owner.Run(Slot, _owner.PrepareCommit(value, [B]));

        var slots = LogSlots.Keys.Select(slot => _replicas.Stores[0].Get(LogSlots.Shard, slot).Record);

        Assert.Single(slots, slot => slot.Value?.Length > CommitLog.MaxBatchBytes);
        Assert.Equal((value, value), (_owner.Get(A), _owner.Get(B)));
    }

    [Fact]
    public void Tombstone_stays_while_the_log_has_an_earlier_write()
    {
        _owner.Run(Slot, _owner.PrepareCommit("new", [A]));
        _owner.Run(A, Operation.Delete());
        Assert.Null(TakeOver(1).Get(A));
    }

    [Fact]
    public void Tombstone_is_purged_after_the_log_has_been_cleared()
    {
        _owner.Run(Slot, _owner.PrepareCommit("new", [A]));
        _owner.Run(A, Operation.Delete());
        _owner.Settle();
        _owner.Settle();
        Assert.All(_replicas.Stores, store => Assert.False(store.Get(1, A).Record.Exists));
    }

    [Fact]
    public void Log_slot_is_created_before_it_receives_a_commit()
    {
        var owner = new Node(new ReplicaSet(Shards), 0);
        owner.Run(Slot, Operation.Put(CommitRecord.Empty));
        Assert.DoesNotContain(LogSlots.Keys, slot => owner.Replicas.Stores[0].Get(LogSlots.Shard, slot).Record.Exists);

        owner.Send(Slot, owner.PrepareCommit("new", [A]));

        Assert.All(owner.PendingFor(0), item => Assert.Equal(LogCodec.Empty, item.Record!.Value));
    }

    [Fact]
    public void Quorum_read_of_a_marked_key_is_redirected()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(0, 1);
        Assert.Equal(ReplyStatus.Redirect, new Node(_replicas, 2).Read(A, [3, 2, 1]).Status);
    }

    [Fact]
    public void Quorum_read_is_redirected_if_a_member_has_dropped_its_mark()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(0, 1);
        var reader = new Node(_replicas, 2);
        var get = reader.StartRead(A);
        reader.Deliver(3);

        _owner.Deliver(1, 2, 3);
        _owner.Proposer.OnTick(2 * Node.SettleMs);
        _owner.Flush();
        _owner.DeliverLog(0);
        reader.Deliver(0);

        Assert.Equal(ReplyStatus.Redirect, reader.ReplyTo(get)?.Status);
    }

    [Fact]
    public void Slice_lists_a_marked_key_that_has_no_record()
    {
        var absent = new Key("new key");
        _owner.Send(Slot, _owner.PrepareCommit("new", [absent]));
        _owner.DeliverLog(0, 1);
        var request = new RangeSliceRequest(0, 1, KeyInterval.All, IsReverse: false, 100, RangeSliceContent.Keys);

        var page = RangeSliceServer.ReadSlice(
            _replicas.Stores[1],
            _replicas.Configuration,
            1,
            request,
            1 << 20,
            Rules.Protocol,
            _replicas.Acceptors[1].Marks
        );

        Assert.Contains(page.Entries, entry => entry.Key == absent && entry is { IsUnaccepted: true, IsTombstone: false });
        Assert.NotEqual(0, page.Totals.Locked);
    }

    [Fact]
    public void Write_that_is_only_in_the_log_spoils_a_summary_and_an_observation()
    {
        var request = new RangeSliceRequest(0, 1, KeyInterval.All, IsReverse: false, 100, RangeSliceContent.Summary)
        {
            Parts = [KeyInterval.ForPrefix(Make.Bytes("new"))],
        };
        Assert.Equal(default(RangeSummary), Read(request with { IsObserved = true }).Summary);

        _owner.Send(Slot, _owner.PrepareCommit("new", [new Key("new key")]));
        _owner.DeliverLog(0, 1);

        Assert.Equal(RangeSummary.Unknown, Read(request).Summary);
        Assert.False(Read(request with { Content = RangeSliceContent.Unchanged }).IsSame);

        RangeSlice Read(RangeSliceRequest each) =>
            RangeSliceServer.ReadSlice(
                _replicas.Stores[1],
                _replicas.Configuration,
                1,
                each,
                1 << 20,
                Rules.Protocol,
                _replicas.Acceptors[1].Marks
            );
    }

    [Theory, InlineData("new"), InlineData(null)]
    public void Range_read_takes_nothing_from_the_placeholder_of_a_key_that_a_quorum_has_stored(string? value)
    {
        var stored = new Record { Version = Make.Version(1, 5), Value = value is null ? null : Encoding.UTF8.GetBytes(value) };
        var placeholder = new Record { Version = stored.Version, Value = [] };
        var merge = new KeyMerge(Rules.Protocol);

        merge.Add(SliceEntry.FromRecord(A, new StoredRecord(placeholder, IsUnaccepted: true)) with { Value = [] }, [2]);
        merge.Add(SliceEntry.FromRecord(A, new StoredRecord(stored, IsUnaccepted: false)) with { Value = stored.Value }, [0, 1]);

        var merged = merge.GetResult(A, new Votes([2, 1, 1, 1]));
        Assert.Equal(value is null ? null : true, merged?.IsDecided);
        Assert.Equal(stored.Value, merged?.Value);
    }

    [Fact]
    public void Restarted_replica_has_its_marks_and_a_new_gap_number_and_reports_the_slot()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(0, 1);
        var marks = new LogMarks(_replicas.Stores[1], Shards, new Random(7));

        marks.Load();

        Assert.True(marks.IsMarked(A, _replicas.Stores[1].Get(1, A).Record));
        Assert.NotEqual(_replicas.Acceptors[1].Marks.GapNumber, marks.GapNumber);
        Assert.Null(marks.TakeOverdue(0));
        Assert.True(LogSlots.Contains(marks.TakeOverdue(LogMarks.ReportAfterMs)!.Value));
    }

    [Fact]
    public void Only_the_seal_waits_until_a_paused_log_is_empty()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(0, 1);
        var single = _replicas.Configuration;
        var placement = single.Placement with { IsLogPaused = true };
        Assert.False(placement.HasSameRoles(single.Placement));
        var next = new Node(_replicas, 1, single.WithPlacement(placement));
        next.TakeLog();

        var peek = next.Send(B, TransactionStep.CreatePeek(1, isSpeculative: true));
        var record = SampleMaps.CreateSealedMap().ToRecord(0, epoch: 5);
        var seal = Operation.CompareAndSet(RecordVersion.None, ConfigurationCodec.Encode(record));
        var earlySeal = next.Send(ConfigurationRecord.Key, seal);
        next.DeliverAll(item => item.Key != A);
        Assert.True(next.ReplyTo(peek) is { Status: ReplyStatus.Done, IsSpeculative: false });
        Assert.Equal(ReplyStatus.Busy, next.ReplyTo(earlySeal)?.Status);
        next.DeliverAll();

        Assert.Equal("new", Make.Text(_replicas.Stores[0].Get(1, A).Record.Value));
        Assert.True(next.Run(ConfigurationRecord.Key, seal) is { Status: ReplyStatus.Done, Outcome: Outcome.Applied });
    }

    [Fact]
    public void Suspended_cell_keeps_its_log_until_it_is_active()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(0, 1);
        var active = _replicas.Configuration;
        var suspended = new Node(_replicas, 1, active.WithPlacement(active.Placement with { Status = PlacementStatus.Merging }));

        suspended.TakeLog();
        suspended.Settle();

        Assert.Equal("old", Make.Text(_replicas.Stores[0].Get(1, A).Record.Value));
        Assert.Equal("new", TakeOver(2).Get(A));
    }

    [Fact]
    public void Replica_ignores_the_marks_of_a_sealed_shard()
    {
        _owner.Send(Slot, _owner.PrepareCommit("new", [A]));
        _owner.DeliverLog(3);
        _replicas.Acceptors[3] = new Acceptor(_replicas.Stores[3], 3, _replicas.Configuration.Epoch)
        {
            Placement = new Placement(0, SampleMaps.CreateMap(shards: Shards).Seal([1], target: 1, epoch: 5)),
            Marks = _replicas.Acceptors[3].Marks,
        };

        Assert.Equal(ReplyStatus.Done, new Node(_replicas, 2).Read(A, [3, 2, 1]).Status);
    }

    private static Operation ToOperation(MarkRequest request) =>
        new() { Kind = OperationKind.Snapshot, Value = MarkCodec.Encode(request) };

    private static Key FindKey(int shard) =>
        Enumerable.Range(0, 100).Select(i => new Key($"key{i}")).First(key => key.Shard(Shards) == shard);

    private void AssertFailsAfter(Key key, Operation operation, Outcome expected)
    {
        var commit = _owner.PrepareCommit("new", [A], reads: [B]);
        _owner.Run(key, operation);
        Assert.Equal(expected, _owner.Run(Slot, commit).Outcome);
        Assert.Equal("old", _owner.Get(A));
    }

    private static string Show(Reply? reply) => string.Join(' ', reply?.Records?.Select(record => Make.Text(record.Value)) ?? []);

    private ulong StartDeletion()
    {
        _owner.Proposer.Context.Node.MayDeleteRanges = () => true;
        return _owner.Send(ConfigurationRecord.Key, RangeDeletionCodec.CreateOperation([KeyInterval.ForPrefix(A.Bytes)]));
    }

    // Starts a takeover, and delivers its messages to the given members or to all of them.
    private Node TakeOver(int member, int[]? quorum = null)
    {
        var node = new Node(_replicas, member);
        node.TakeLog();
        node.DeliverAll(_ => true, quorum);
        return node;
    }

    private Node TakeOverInPartition(int member, int[] reachable)
    {
        var node = new Node(_replicas, member);
        node.Proposer.SetReachable([.. reachable]);
        node.TakeLog();
        node.DeliverAll(_ => true, reachable);
        return node;
    }

    private sealed class Node(ReplicaSet replicas, int self, Configuration? configuration = null)
        : OwnerHarness(replicas, self, Limits with { LogSlots = 2 }, configuration: configuration)
    {
        public const int SettleMs = 100;

        private ulong _lastRequest = 1000 * (ulong)self;

        public TransactionId Attempt { get; private set; } = new(SlotName, 0);

        public Ballot GetBallot(Key key) => Proposer.GetOwner(key.Shard(Shards)).Ballot;

        public void TakeLog()
        {
            for (var shard = 0; shard < Shards; shard++)
                Proposer.ObserveBallot(shard, Replicas.Stores.Max(store => store.GetPromised(shard)));
            Proposer.Context.Cell.Take(Proposer.GetOwner(LogSlots.Shard));
            Flush();
        }

        public ulong Send(Key key, Operation operation)
        {
            Proposer.Context.Cell.Take(Proposer.GetOwner(key.Shard(Shards)));
            Submit(Make.Request(++_lastRequest, operation, GetBallot(key), key: key));
            return _lastRequest;
        }

        public Reply Run(Key key, Operation operation)
        {
            var request = Send(key, operation);
            DeliverAll();
            return ReplyTo(request)!;
        }

        public string? Get(Key key) => Make.Text(Run(key, Operation.Get).Value);

        public ulong StartRead(Key key)
        {
            Submit(Make.Request(++_lastRequest, Operation.Get, key: key));
            return _lastRequest;
        }

        public Reply Read(Key key, int[] members)
        {
            var request = StartRead(key);
            Deliver(members);
            return ReplyTo(request)!;
        }

        // Locks and reads the keys, and returns the Commit operation.
        public Operation PrepareCommit(string value, Key[] writes, Key[]? reads = null)
        {
            var slotVersion = Run(Slot, Operation.Get).VisibleVersion;
            Attempt = Attempt with { Attempt = Attempt.Attempt + 1 };
            var acquire = TransactionStep.CreateLock(new TransactionLock(Attempt, slotVersion, 1, 250), 1, isSpeculative: true);
            var peek = TransactionStep.CreatePeek(1, isSpeculative: true);
            var commit = new CommitRecord(
                Attempt.Attempt,
                Array.ConvertAll(writes, key => new TransactionWrite(
                    key,
                    Run(key, acquire).AssignedVersion,
                    Make.Bytes(value),
                    ValueKind.String,
                    0,
                    0
                ))
            )
            {
                Reads = Array.ConvertAll(reads ?? [], key => (key, Run(key, peek).AssignedVersion)),
            };
            return TransactionStep.CreateCommit(slotVersion, commit.Encode());
        }

        public Operation PrepareBlindCommit(string value, params Key[] keys)
        {
            var writes = Array.ConvertAll(keys, key => new TransactionWrite(
                key,
                default,
                Make.Bytes(value),
                ValueKind.String,
                0,
                0
            ));
            return TransactionStep.CreateCommit(Run(Slot, Operation.Get).VisibleVersion, new CommitRecord(99, writes).Encode());
        }

        public void DeliverLog(params int[] members) => DeliverAll(item => LogSlots.Contains(item.Key), members);

        // Completes all writes, and clears the log.
        public void Settle()
        {
            DeliverAll();
            Proposer.OnTick(Proposer.Context.NowMs + SettleMs);
            Flush();
            DeliverAll();
        }
    }
}
