// Tests the state transfer during recovery. Records are sent in chunks, several shards are transferred concurrently, and a sender
// may restart during the transfer. The simulation tests cover durability under faults, and RecoveryMemoryTests covers memory use.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class RecoveryTests
{
    private const int KeyCount = 300;

    private readonly RecoveryHarness _rig = new(Make.Configuration(), KeyCount, chunkSize: 400);

    [Fact]
    public void Recovery_transfers_all_records_with_several_shards_in_flight_concurrently()
    {
        var rig = new RecoveryHarness(Make.Configuration(shards: 20), KeyCount, chunkSize: 400);
        var maxConcurrentShards = 0;
        rig.Run(onRequests: requests =>
            maxConcurrentShards = Math.Max(
                maxConcurrentShards,
                requests.OfType<StateTransferRequest>().GroupBy(q => q.Shard).Count()
            )
        );
        rig.AssertComplete();
        Assert.InRange(maxConcurrentShards, 2, 16);
    }

    [Fact]
    public void Recovery_completes_when_a_member_becomes_unresponsive_while_a_shard_is_transferred()
    {
        var rig = new RecoveryHarness(Make.Configuration(shards: 20), KeyCount, chunkSize: 400);
        var senders = new HashSet<(int Shard, int Member)>();
        rig.Run(onChunk: chunk =>
        {
            senders.Add((chunk.Shard, chunk.From));
            rig.Unresponsive = chunk.Shard == 10 ? [1] : [];
            rig.Recovery.OnChunk(chunk);
        });
        rig.AssertComplete();
    }

    [Fact]
    public void Recovery_restarts_the_transfer_of_a_shard_when_the_sending_member_restarts()
    {
        var restarted = 0;
        _rig.Run(onRequests: requests =>
        {
            if (restarted > 0 || !requests.OfType<StateTransferRequest>().Any(q => q.Position > 0))
                return;
            restarted++;
            // The restarted servers have the same records, but list the keys in a different order.
            for (var i = 0; i < 3; i++)
                _rig.SetServer(i, _rig.CreateFilledStore(Enumerable.Range(0, KeyCount).Reverse()));
        });
        Assert.Equal(1, restarted);
        _rig.AssertComplete();
    }

    [Fact]
    public void Recovery_ignores_late_and_duplicate_chunks()
    {
        var late = new List<StateChunk>();
        _rig.Run(onChunk: chunk =>
        {
            late.Add(chunk);
            _rig.Recovery.OnChunk(late[late.Count / 2]);
            _rig.Recovery.OnChunk(chunk);
        });
        _rig.AssertComplete();
    }

    [Fact]
    public void Recovery_resends_a_request_whose_response_is_lost()
    {
        var lost = 0;
        _rig.Run(onChunk: chunk =>
        {
            if (chunk.From == 0 && chunk.Position > 0 && lost++ < 3)
                return;
            _rig.Recovery.OnChunk(chunk);
        });
        Assert.True(lost >= 3);
        _rig.AssertComplete();
    }

    [Fact]
    public void Recovery_marks_a_copied_record_as_not_accepted_when_no_quorum_has_its_version()
    {
        var (replicatedKey, partialKey) = (new Key("key-1"), new Key("key-2"));
        // Member 2 has accepted the latest version of this key, and member 1 has only a repaired copy. No quorum has accepted
        // that version.
        foreach (var member in (int[])[1, 2])
            _rig.Stores[member]
                .StoreRecord(
                    0,
                    partialKey,
                    new StoredRecord(Make.BlindWriteRecord(Make.Version(2, 1), "newest"), IsUnaccepted: member == 1)
                );
        _rig.Run();
        Assert.False(_rig.RecoveringStore.Get(0, replicatedKey).IsUnaccepted);
        Assert.Equal("newest", Make.Text(_rig.RecoveringStore.Get(0, partialKey).Record.Value));
        Assert.True(_rig.RecoveringStore.Get(0, partialKey).IsUnaccepted);
    }

    // Records that a member sent before losing its state must be discarded. Otherwise, a deleted value could reappear after the
    // other members had purged its tombstone.
    [Fact]
    public void Recovery_discards_records_that_a_member_sent_before_losing_its_own_state()
    {
        var deleted = new Key("deleted");
        _rig.Stores[2]
            .StoreRecord(
                0,
                deleted,
                new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1000), "back again"), IsUnaccepted: false)
            );
        var written = false;
        // Member 1 must not respond, because members 0 and 1 would form a quorum without member 2.
        _rig.Unresponsive = [1];
        _rig.Run(onChunk: chunk =>
        {
            _rig.Recovery.OnChunk(chunk);
            if (written || !_rig.RecoveringStore.Get(0, deleted).Record.Exists)
                return;
            (written, _rig.Unresponsive) = (true, MemberSet.Of(2));
            for (var i = 0; i < 3; i++)
            {
                var store = i == 2 ? _rig.CreateFilledStore(Enumerable.Range(0, KeyCount)) : _rig.Stores[i];
                store.CrashVector = _rig.Stores[i].CrashVector.WithIncarnation(2, 1);
                _rig.SetServer(i, store);
            }
        });
        Assert.True(written);
        _rig.AssertComplete();
        Assert.Equal(1, _rig.RecoveringStore.CrashVector[2]);
    }

    // A recovering member must register its final incarnation number with a quorum, so that no later recovery reuses the number.
    // Here, member 2 responds late and reveals that unfinished recoveries already used numbers up to 2. The recovering
    // member must then choose a higher number and register that number instead.
    [Fact]
    public void Recovery_registers_the_new_incarnation_number_of_the_member_with_a_quorum()
    {
        _rig.Stores[2].CrashVector = _rig.Stores[2].CrashVector.WithIncarnation(3, 2);
        _rig.Unresponsive = [2];
        _rig.Recovery.Start(0);
        while (_rig.Recovery.Incarnation == 0)
            _rig.Step(1);
        _rig.Unresponsive = [];
        _rig.Run();
        _rig.AssertComplete();
        Assert.True(_rig.RecoveringStore.CrashVector[3] > 2);
        Assert.All(_rig.Stores.Take(3), s => Assert.Equal(_rig.RecoveringStore.CrashVector[3], s.CrashVector[3]));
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
    public void Recovery_completes_when_the_other_members_use_the_legacy_state_transfer_protocol()
    {
        for (var i = 0; i < 3; i++)
            _rig.SetServer(i, new LegacyStateTransferServer(_rig.Stores[i], i, chunkSize: 400));
        _rig.Run();
        _rig.AssertComplete();
    }

    [Fact]
    public void Forced_recovery_completes_without_a_quorum_using_the_records_of_responsive_members()
    {
        _rig.Unresponsive = [0, 1]; // The master and one other member are unresponsive, so no quorum is available.
        _rig.Recovery.Start(0);
        for (var time = 0; time < 3000; time += 100)
            _rig.Step(time);
        Assert.False(_rig.Recovery.IsDone);
        Assert.Contains(
            "Unresponsive or without state: 0, 1.",
            _rig.Recovery.DescribeProgress(i => $"{i}"),
            StringComparison.Ordinal
        );
        _rig.Recovery.Force();
        for (var time = 3000; time < 60_000 && !_rig.Recovery.IsDone; time += 100)
            _rig.Step(time);
        _rig.AssertComplete(isUnaccepted: true);
    }

    [Fact]
    public void Forced_recovery_stops_waiting_for_a_member_that_becomes_unresponsive()
    {
        _rig.Unresponsive = [0, 1];
        _rig.Recovery.Start(0);
        for (var time = 0; time < 3000; time += 100)
            _rig.Step(time);
        _rig.Recovery.Force();
        _rig.Unresponsive = [0, 1, 2];
        for (var time = 3000; time < 6000 && !_rig.Recovery.IsDone; time += 100)
            _rig.Step(time);
        Assert.True(_rig.Recovery.IsDone);
        // The unresponsive members may know any incarnation of the current epoch.
        Assert.InRange(_rig.Recovery.Incarnation, CrashVector.NextIncarnation(0, Configuration.FirstEpoch + 1), long.MaxValue);
    }

    [Fact]
    public void StateTransferServer_discards_the_key_list_of_a_finished_recovery()
    {
        var server = new StateTransferServer(_rig.Stores[0], Make.Configuration(), 0, chunkSize: 400);
        server.OnRequest(new StateTransferRequest(3, 1, 0, 0));
        // The server lists only the keys that it needs for the chunk, not all 300.
        Assert.InRange(server.BufferedKeyCount, 1, 50);
        server.OnRegisterIncarnation(new RegisterIncarnation(3, 2, 1));
        Assert.Equal(0, server.BufferedKeyCount);
        server.OnRequest(new StateTransferRequest(3, 2, 0, 0));
        server.ReleaseTransfers([0, 1, 2]);
        Assert.InRange(server.BufferedKeyCount, 1, 50);
        server.ReleaseTransfers([3]);
        Assert.Equal(0, server.BufferedKeyCount);
    }
}
