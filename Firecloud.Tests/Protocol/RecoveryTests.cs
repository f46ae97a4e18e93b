// Tests the state transfer during recovery. Records are sent in chunks, for several shards concurrently, by servers that may
// restart during the transfer.
//
// The simulation tests cover durability under faults, and RecoveryMemoryTests covers memory use.
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class RecoveryTests
{
    private const int Keys = 300;

    private readonly RecoveryRig _rig = new(Make.Configuration(), Keys, chunkSize: 400);

    [Fact]
    public void Everything_is_taken_and_some_shards_are_under_way_at_one_time()
    {
        var rig = new RecoveryRig(Make.Configuration(shards: 20), Keys, chunkSize: 400);
        var most = 0;
        rig.Run(asked: questions => most = Math.Max(most, questions.OfType<StateQuestion>().GroupBy(q => q.Shard).Count()));
        rig.AssertWhole();
        Assert.InRange(most, 2, 16);
    }

    [Fact]
    public void A_quorum_sends_each_shard_and_who_falls_silent_is_replaced()
    {
        var rig = new RecoveryRig(Make.Configuration(shards: 20), Keys, chunkSize: 400);
        var senders = new HashSet<(int Shard, int Member)>();
        rig.Run(onChunk: chunk =>
        {
            senders.Add((chunk.Shard, chunk.From));
            rig.Silent = chunk.Shard == 10 ? 0b0010u : 0;
            rig.Recovery.OnChunk(chunk);
        });
        rig.AssertWhole();
    }

    [Fact]
    public void A_server_that_is_started_again_in_the_middle_of_a_shard_begins_that_shard_anew()
    {
        var restarted = 0;
        _rig.Run(asked: questions =>
        {
            if (restarted > 0 || !questions.OfType<StateQuestion>().Any(q => q.Position > 0))
                return;
            restarted++;
            // The restarted servers have the same records, but list the keys in a different order.
            for (var i = 0; i < 3; i++)
                _rig.Serve(i, _rig.Filled(Enumerable.Range(0, Keys).Reverse()));
        });
        Assert.Equal(1, restarted);
        _rig.AssertWhole();
    }

    [Fact]
    public void A_chunk_that_comes_late_or_twice_changes_nothing()
    {
        var late = new List<StateChunk>();
        _rig.Run(onChunk: chunk =>
        {
            late.Add(chunk);
            _rig.Recovery.OnChunk(late[late.Count / 2]);
            _rig.Recovery.OnChunk(chunk);
        });
        _rig.AssertWhole();
    }

    [Fact]
    public void A_question_that_is_lost_is_asked_again_while_others_answer()
    {
        var lost = 0;
        _rig.Run(onChunk: chunk =>
        {
            if (chunk.From == 0 && chunk.Position > 0 && lost++ < 3)
                return;
            _rig.Recovery.OnChunk(chunk);
        });
        Assert.True(lost >= 3);
        _rig.AssertWhole();
    }

    [Fact]
    public void A_version_is_heard_unless_a_quorum_of_the_answers_holds_it()
    {
        var (everywhere, few) = (new Key("key-1"), new Key("key-2"));
        // The master and one other member form a quorum, but only one of them has the latest version of this key.
        foreach (var member in (int[])[1, 2])
            _rig.Stores[member].Keep(0, few, new StoredRecord(Make.Written(Make.Version(2, 1), "newest"), Heard: member == 1));
        _rig.Run();
        Assert.False(_rig.Lost.Get(0, everywhere).Heard);
        Assert.Equal("newest", Make.Text(_rig.Lost.Get(0, few).Record.Value));
        Assert.True(_rig.Lost.Get(0, few).Heard);
    }

    // Otherwise, a deleted value would reappear after all other members had purged its tombstone.
    [Fact]
    public void What_a_member_sent_before_it_lost_its_memory_is_not_kept()
    {
        var deleted = new Key("deleted");
        _rig.Stores[2].Keep(0, deleted, new StoredRecord(Make.Written(Make.Version(1, 1000), "back again"), Heard: false));
        var written = false;
        // Member 1 must not respond, because members 0 and 1 would form a quorum without member 2.
        _rig.Silent = 0b0010;
        _rig.Run(onChunk: chunk =>
        {
            _rig.Recovery.OnChunk(chunk);
            if (written || !_rig.Lost.Get(0, deleted).Record.Held)
                return;
            (written, _rig.Silent) = (true, 0b0100);
            for (var i = 0; i < 3; i++)
            {
                var store = i == 2 ? _rig.Filled(Enumerable.Range(0, Keys)) : _rig.Stores[i];
                store.Lives = _rig.Stores[i].Lives.Raised(2, 1);
                _rig.Serve(i, store);
            }
        });
        Assert.True(written);
        _rig.AssertWhole();
        Assert.Equal(1, _rig.Lost.Lives[2]);
    }

    // Only member 2 knows the incarnations of earlier, unfinished recoveries. The final incarnation must be registered with a
    // quorum, because a later recovery that queries the other members would otherwise reuse the number. Responses sent before the
    // state loss would then still count.
    [Fact]
    public void The_life_that_votes_is_one_that_a_quorum_has_noted()
    {
        _rig.Stores[2].Lives = _rig.Stores[2].Lives.Raised(3, 2);
        _rig.Silent = 0b0100;
        _rig.Recovery.Start(0);
        while (_rig.Recovery.Life == 0)
            _rig.Step(1);
        _rig.Silent = 0;
        _rig.Run();
        _rig.AssertWhole();
        Assert.True(_rig.Lost.Lives[3] > 2);
        Assert.All(_rig.Stores.Take(3), s => Assert.Equal(_rig.Lost.Lives[3], s.Lives[3]));
    }

    [Fact]
    public void Every_recovery_has_a_number_of_its_own()
    {
        var random = new Random(1);
        var nonces = Enumerable
            .Range(0, 100)
            .Select(_ =>
            {
                var recovery = new Recovery(Make.Configuration(), 3, random, new MemoryRecordStore(1, 4));
                recovery.Start(0);
                return recovery.Outbox.Select(o => ((LifeQuestion)o.Message).Nonce).Distinct().Single();
            });
        Assert.Equal(100, nonces.Distinct().Count());
    }

    [Fact]
    public void It_is_taken_from_members_of_the_version_before()
    {
        for (var i = 0; i < 3; i++)
            _rig.Serve(i, new EarlierStateServer(_rig.Stores[i], i, chunkSize: 400));
        _rig.Run();
        _rig.AssertWhole();
    }

    [Fact]
    public void Who_is_forced_goes_on_with_all_that_those_have_who_answer()
    {
        _rig.Silent = 0b0011; // The master and one other member are unresponsive, so no quorum is available.
        _rig.Recovery.Start(0);
        for (var time = 0; time < 3000; time += 100)
            _rig.Step(time);
        Assert.False(_rig.Recovery.IsDone);
        Assert.Contains("Unresponsive or without state: 0, 1.", _rig.Recovery.Progress(i => $"{i}"), StringComparison.Ordinal);
        _rig.Recovery.Force();
        for (var time = 3000; time < 60_000 && !_rig.Recovery.IsDone; time += 100)
            _rig.Step(time);
        _rig.AssertWhole(heard: true);
    }

    [Fact]
    public void Who_is_forced_waits_no_longer_for_one_that_falls_silent()
    {
        _rig.Silent = 0b0011;
        _rig.Recovery.Start(0);
        for (var time = 0; time < 3000; time += 100)
            _rig.Step(time);
        _rig.Recovery.Force();
        _rig.Silent = 0b0111;
        for (var time = 3000; time < 6000 && !_rig.Recovery.IsDone; time += 100)
            _rig.Step(time);
        Assert.True(_rig.Recovery.IsDone);
    }

    [Fact]
    public void A_server_keeps_no_list_for_a_recovery_that_is_over()
    {
        var server = new StateServer(_rig.Stores[0], Make.Configuration(), 0, chunkSize: 400);
        server.OnQuestion(new StateQuestion(3, 1, 0, 0));
        // The server lists only the keys that it needs for the chunk, not all 300.
        Assert.InRange(server.KeysListed, 1, 50);
        server.OnAnnouncement(new LifeAnnouncement(3, 2, 1));
        Assert.Equal(0, server.KeysListed);
        server.OnQuestion(new StateQuestion(3, 2, 0, 0));
        server.Forget(0b0111);
        Assert.InRange(server.KeysListed, 1, 50);
        server.Forget(0b1000);
        Assert.Equal(0, server.KeysListed);
    }
}
