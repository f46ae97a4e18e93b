using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Cells;

/// <summary>Tests how the target cell of a shard move fetches (pulls) records from the source cell on demand.</summary>
public sealed class PullTests
{
    // The value is larger than the values that an ordinary quorum read returns to another member.
    private static readonly string Value = new('v', 5000);
    private static readonly Record Stored = Make.BlindWriteRecord(CreateVersion(epoch: 1), Value, number: 9);

    private readonly OwnerHarness _source = CreateOwner(CreateSealedMap(), cell: 0);
    private OwnerHarness _target = CreateOwner(CreateSealedMap(), cell: 1);

    [Fact]
    public void Owner_observes_the_ballots_of_its_epoch_when_the_map_lists_a_later_incarnation()
    {
        var map = CreateMap();
        var owner = CreateOwner(map.With(map.Cells[1] with { Incarnation = 2000 }), cell: 1).Proposer.GetOwner(PinnedShard);

        owner.ObserveBallot(CreateVersion(epoch: 5).Ballot);

        Assert.Equal(CreateVersion(epoch: 5).Ballot, owner.HighestSeen);
    }

    [Fact]
    public void Get_returns_a_moved_record_with_its_original_version_after_a_quorum_of_the_target_cell_accepts_it()
    {
        _source.Replicas.Stores[1].StoreRecord(MovedShard, MovedKey, new StoredRecord(Stored, IsUnaccepted: false));
        Submit(1, Operation.Get);

        CompletePull();
        Assert.Null(_target.ReplyTo(1));
        _target.DeliverAll();

        Assert.Equal((Value, Stored.Version), (Make.Text(_target.ReplyTo(1)!.Value), _target.ReplyTo(1)!.VisibleVersion));
        Assert.All(_target.Replicas.Stores, store =>
            Assert.Equal(5u, store.Get(MovedShard, MovedKey).Record.Version.Ballot.Epoch)
        );
    }

    [Fact]
    public void Retry_is_deduplicated_when_the_source_cell_applied_its_first_attempt()
    {
        _source.Replicas.Stores[1].StoreRecord(MovedShard, MovedKey, new StoredRecord(Stored, IsUnaccepted: false));
        Submit(9, Make.Put(Value));

        CompletePull();
        _target.DeliverAll();

        Assert.Equal((ReplyStatus.Done, Stored.Version), (_target.ReplyTo(9)!.Status, _target.ReplyTo(9)!.VisibleVersion));
    }

    [Fact]
    public void Retry_has_an_unknown_outcome_if_the_source_cell_may_have_purged_the_record_of_its_first_attempt()
    {
        _source.Replicas.Stores[0].RaisePurgeWatermark(MovedShard, Stored.Version);
        Submit(9, Make.Put(Value));

        CompletePull();

        Assert.Equal(ReplyStatus.Unknown, _target.ReplyTo(9)!.Status);
    }

    [Fact]
    public void Importing_shard_does_not_assume_that_a_missing_key_is_absent()
    {
        _target.Submit(1, Operation.Get, MovedKey);
        _target.DeliverAll();
        var owner = _target.Proposer.GetOwner(MovedShard);
        _target.Proposer.Context.Cell.Take(owner);
        _target.Flush();
        _target.DeliverAll();

        var sent = _target.Submit(Make.Request(2, Make.Put("v"), owner.Ballot, key: MovedKey));

        Assert.Equal(ReplyStatus.Redirect, _target.ReplyTo(1)!.Status);
        Assert.Equal(ReplicaOperation.Prepare, Assert.Single(sent).Operation);
    }

    [Fact]
    public void Source_cell_serves_a_moving_shard_only_to_Pull_operations_of_the_current_move()
    {
        (OwnerHarness Cell, Operation Operation)[] rejected =
        [
            (_source, Operation.Get),
            (_source, Make.Put("v")),
            (_source, new PullOperation(4)),
            (CreateOwner(CreateMap(), cell: 0), new PullOperation(0)),
            (CreateOwner(CreateSealedMap().Release(source: 0), cell: 0), new PullOperation(5)),
            (new OwnerHarness(), new PullOperation(5)),
        ];

        Assert.All(rejected, each =>
        {
            Assert.Empty(each.Cell.Submit(1, each.Operation, MovedKey));
            Assert.Equal(ReplyStatus.Moved, each.Cell.Replies[^1].Status);
        });
    }

    [Theory]
    [InlineData(RefusalCode.NoQuorum, ReplyStatus.SourceUnavailable)]
    [InlineData(RefusalCode.TimedOut, ReplyStatus.Busy)]
    [InlineData(RefusalCode.Busy, ReplyStatus.Busy)]
    public void Request_is_retried_after_a_failed_record_pull_unless_the_source_cell_is_unavailable(object reason, object status)
    {
        Submit(1, Make.Put("v"));

        Assert.Single(_target.Proposer.Outbox.Pulls).Complete(OperationResult.Refused((RefusalCode)reason, "Refused."));

        Assert.Empty(_target.Flush());
        Assert.Equal(status, _target.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Source_cell_is_treated_as_unavailable_when_it_returns_a_malformed_record()
    {
        Submit(1, Operation.Get);

        Assert.Single(_target.Proposer.Outbox.Pulls).Complete(new OperationResult(ResultKind.Done) { Value = [0xFF] });

        Assert.Empty(_target.Flush());
        Assert.Equal(ReplyStatus.SourceUnavailable, _target.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Requests_count_towards_the_memory_limit_while_they_wait_for_a_record_from_the_source_cell()
    {
        for (var number = 1ul; number <= 20; number++)
            Submit(number, Make.Put(Value));
        Assert.Equal(ReplyStatus.Busy, _target.ReplyTo(20)?.Status);

        _target.Proposer.Context.Cell.StepDown();
        CompletePull();

        Assert.Equal(0, _target.Proposer.Context.Calls.Bytes);
    }

    [Fact]
    public void Target_cell_with_full_disks_pulls_a_record_from_the_source_cell_for_a_delete_but_not_for_a_get()
    {
        _target.Proposer.Context.Reachability.DiskFullMembers = [0, 1, 2];

        Submit(1, Operation.Get);
        Assert.Empty(_target.Proposer.Outbox.Pulls);
        Assert.Equal((ReplyStatus.DiskFull, 1), (_target.ReplyTo(1)!.Status, _target.ReplyTo(1)!.VotesReachable));

        Submit(2, Operation.Delete());
        Assert.Single(_target.Proposer.Outbox.Pulls);
    }

    [Fact]
    public void Cell_with_full_disks_can_change_its_configuration()
    {
        _source.Proposer.Context.Reachability.DiskFullMembers = [0, 1, 2, 3];
        var owner = _source.Proposer.GetOwner(PinnedShard);
        _source.Proposer.Context.Cell.Take(owner);

        _source.Submit(
            Make.Request(1, Operation.CompareAndSet(RecordVersion.None, [1]), owner.Ballot, key: ConfigurationRecord.Key)
        );
        _source.DeliverAll();

        Assert.Equal(ReplyStatus.Done, _source.ReplyTo(1)!.Status);
    }

    [Fact]
    public void Owner_ignores_the_round_of_a_ballot_from_the_previous_cell()
    {
        _target.Submit(Make.Request(1, Make.Put("v"), Make.Ballot(1_000_000, node: 7), attempt: 2, key: MovedKey));

        Assert.Equal(new Ballot(5, 1, 0, 100), _target.Proposer.GetOwner(MovedShard).Ballot);
    }

    [Fact]
    public void Commit_of_a_key_locked_before_its_move_waits_until_a_quorum_has_the_lock_and_is_logged_for_watches()
    {
        var held = new TransactionLock(new(1, 1), Stored.Version, 1, 250) { Version = CreateVersion(epoch: 2) };
        var locked = Stored.Apply(held.Version, Make.Id(8), Decision.NoChange(Outcome.Applied), held);
        var commit = TransactionStep.CreateFinish(held.Id, new TransactionWrite(MovedKey, default, [1], ValueKind.String, 0, 0));
        _source.Replicas.Stores[1].StoreRecord(MovedShard, MovedKey, new StoredRecord(locked, IsUnaccepted: false));
        Submit(1, commit);
        CompletePull();
        _target.DeliverAll();
        Assert.Equal(ReplyStatus.NotReady, _target.ReplyTo(1)!.Status);
        var before = _target.Replicas.Stores[0].GetMetadata(MovedShard, MovedKey);

        Submit(1, commit);

        // Start with a change log that has no entry for the lock, as happens after a restart or many other writes.
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        log.StartEpoch(_target.Replicas.Configuration.Placement);
        log.Add(MovedKey, _target.Replicas.Stores[0].Get(MovedShard, MovedKey).Record, before);
        Assert.Equal([new Change(MovedKey, _target.ReplyTo(1)!.Chosen) { HasValue = true }], CellWatchTests.ReadChanges(log));
    }

    [Fact]
    public void Pull_and_Restore_operations_require_the_members_secret()
    {
        Operation[] operations = [new PullOperation(5), Restore(1)];
        foreach (var request in operations.Select(operation => Make.Request(1, operation)))
        {
            Assert.NotNull(new Caller(new Principal("user", AccessLevel.Write, []), default).GetDenial(request));
            Assert.Null(new Caller(AccessPolicy.Member, default).GetDenial(request));
        }
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(2, true)]
    public void Restore_during_a_move_keeps_the_source_record_unless_the_backup_is_newer(uint savedEpoch, bool isReplaced)
    {
        var map = CreateSealedMap();
        var placement = new Placement(1, map.With(map.Cells[1] with { Incarnation = 5 })) { AwaitsRestore = true };
        _target = new OwnerHarness(
            new ReplicaSet(map.ToRecord(1, epoch: 5).Configuration.WithPlacement(placement)),
            limits: OwnerHarness.Limits with
            {
                MaxMemoryBytes = 100_000,
            }
        );
        _source.Replicas.Stores[1].StoreRecord(MovedShard, MovedKey, new StoredRecord(Stored, IsUnaccepted: false));
        Submit(1, Restore(savedEpoch));

        CompletePull();
        _target.DeliverAll();

        Assert.Equal(ReplyStatus.Done, _target.ReplyTo(1)!.Status);
        Assert.Equal(isReplaced ? "saved" : Value, Make.Text(_target.Replicas.Stores[0].Get(MovedShard, MovedKey).Record.Value));
    }

    [Fact]
    public void Get_that_waits_for_a_lost_source_cell_returns_the_restored_value()
    {
        Submit(1, Operation.Get);
        Submit(2, Restore(1));

        Assert.Single(_target.Proposer.Outbox.Pulls).Complete(OperationResult.Refused(RefusalCode.NoQuorum, "Suspended."));
        _target.Flush();
        _target.DeliverAll();

        Assert.Equal(("saved", ReplyStatus.Done), (Make.Text(_target.ReplyTo(1)!.Value), _target.ReplyTo(2)!.Status));
    }

    [Fact]
    public void Restore_of_a_moving_key_writes_nothing_if_the_request_to_the_source_cell_was_never_sent()
    {
        Submit(1, Restore(1));

        Assert.Single(_target.Proposer.Outbox.Pulls).Refuse(ReplyStatus.SourceUnavailable);

        Assert.Empty(_target.Flush());
        Assert.Equal(ReplyStatus.SourceUnavailable, _target.ReplyTo(1)!.Status);
    }

    private static Operation Restore(uint savedEpoch) => Make.Put("saved") with { Restore = new(CreateVersion(savedEpoch)) };

    private static OwnerHarness CreateOwner(ClusterMap map, int cell) =>
        new(
            new ReplicaSet(map.ToRecord(cell, epoch: 5).Configuration),
            limits: OwnerHarness.Limits with
            {
                MaxMemoryBytes = 100_000,
            }
        );

    // Submits a retried request to the target cell, and completes its Prepare phase.
    private void Submit(ulong number, Operation operation)
    {
        _target.Submit(Make.Request(number, operation, Make.Ballot(1), attempt: 2, mode: RequestMode.MustOwn, key: MovedKey));
        _target.DeliverAll();
    }

    private void CompletePull()
    {
        var pull = Assert.Single(_target.Proposer.Outbox.Pulls);
        _source.Submit(100, pull.Operation, pull.Key);
        _source.Deliver(0, 1);
        pull.Complete(_source.ReplyTo(100)!.ToResult());
        _target.Flush();
    }
}
