using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Coordinators;

/// <summary>Tests which writes an owner reports as having overtaken the write of a client that has left.</summary>
public sealed class OvertakenWriteTests
{
    private const ulong OwnGateway = 7;
    private const ulong OtherGateway = 8;
    private const long StartMs = 100_000;

    private readonly ReplicaSet _replicas = new();
    private OwnerHarness _owner;
    private long _nowMs = StartMs;
    private ulong _number;

    public OvertakenWriteTests() => _owner = CreateOwner(self: 0);

    [Fact]
    public void Owner_executes_the_write_of_a_departed_client_on_a_key_that_was_never_written() =>
        Assert.Equal(ReplyStatus.Done, RunDeparted(departureMs: StartMs).Status);

    [Theory]
    [InlineData(-1, false)]
    [InlineData(0, false)]
    [InlineData(1, true)]
    public void Owner_orders_the_writes_of_one_gateway_by_their_arrival(int offsetMs, bool isOvertaken)
    {
        Advance(1000);
        Run(OwnGateway, Operation.Increment(1), arrivedMs: StartMs + offsetMs);
        Assert.Equal(isOvertaken ? ReplyStatus.Overtaken : ReplyStatus.Done, RunDeparted(departureMs: StartMs).Status);
    }

    [Fact]
    public void Owner_reports_the_age_of_the_write_of_another_gateway_until_it_is_cleared()
    {
        Advance(1000);
        Run(OtherGateway, Make.Put("other"), arrivedMs: _nowMs - 300);
        Advance(200);

        var other = RunDeparted(departureMs: _nowMs - 100).LaterWrite!;
        Assert.Equal(500, other.AgeMs);
        Assert.Equal(ReplyStatus.Done, RunDeparted(departureMs: _nowMs - 100, other.Token).Status);

        Advance(1000);
        Run(OtherGateway, Make.Put("newer"), arrivedMs: _nowMs);
        Assert.Equal(0, RunDeparted(departureMs: _nowMs - 100, other.Token).LaterWrite!.AgeMs);
    }

    [Fact]
    public void Write_that_changes_nothing_overtakes_the_write_of_a_departed_client()
    {
        Advance(1000);
        Run(OtherGateway, Operation.CompareAndSet(Make.Bytes("absent"), Make.Bytes("unused")), arrivedMs: _nowMs);
        Assert.Equal(0, RunDeparted(departureMs: StartMs).LaterWrite?.AgeMs);
    }

    [Theory]
    [InlineData("add", "add", "Conflict", false)]
    [InlineData("add", "take", "Conflict", false)]
    [InlineData("take", "add", "Conflict", true)]
    [InlineData("add", "unknown", "Conflict", true)]
    [InlineData("add", "replace", "Conflict", true)]
    [InlineData("replace", "add", "Conflict", true)]
    [InlineData("set a", "set b", "Conflict", false)]
    [InlineData("set a", "set a", "Conflict", true)]
    [InlineData("set a", "add a", "Conflict", true)]
    [InlineData("add a", "set a", "Conflict", true)]
    [InlineData("add a", "add a", "Conflict", false)]
    [InlineData("set a", "replace", "Conflict", true)]
    [InlineData("add", "add", "AnyWrite", true)]
    [InlineData("set a", "set b", "AnyWrite", true)]
    [InlineData("replace", "replace", "Replacement", true)]
    [InlineData("add", "replace", "Replacement", true)]
    [InlineData("set a", "set a", "Replacement", true)]
    [InlineData("set a", "set b", "Replacement", false)]
    [InlineData("add", "unknown", "Replacement", false)]
    public void Scopes_decide_whether_a_later_write_overtakes(string delayed, string later, string by, bool isOvertaken)
    {
        foreach (var gateway in (ulong[])[OwnGateway, OtherGateway])
        {
            var key = new Key($"key{gateway}");
            var departureUs = _nowMs * 1000;
            Advance(1000);
            Run(gateway, Operation.Increment(1), new WriteArrival(_nowMs * 1000, AgeMs: 0) { Scope = ParseScope(later) }, key);

            var arrival = new WriteArrival(departureUs, AgeMs: 1000)
            {
                DepartureUs = departureUs,
                OvertakenBy = Enum.Parse<OvertakenBy>(by),
                Scope = ParseScope(delayed),
            };
            var reply = Run(OwnGateway, Operation.Increment(1), arrival, key);
            Assert.Equal(isOvertaken, reply.LaterWrite is { AgeMs: 0 });
        }
    }

    [Fact]
    public void Write_that_was_returned_once_still_runs_after_its_client_has_left() =>
        Assert.Equal(ReplyStatus.Done, RunDeparted(departureMs: StartMs, clearedToken: -1).Status);

    [Fact]
    public void Get_does_not_overtake_the_write_of_a_departed_client()
    {
        Advance(1000);
        Run(OtherGateway, Operation.Get, arrivedMs: _nowMs);
        Assert.Equal(ReplyStatus.Done, RunDeparted(departureMs: StartMs).Status);
    }

    [Fact]
    public void Write_of_an_earlier_owner_counts_from_the_takeover()
    {
        Run(OtherGateway, Make.Put("other"), arrivedMs: _nowMs);
        Advance(1000);
        _owner = CreateOwner(self: 1, above: _owner.Ballot);
        Advance(200);
        Assert.Equal(200, RunDeparted(departureMs: StartMs).LaterWrite?.EarlierAgeMs);
    }

    [Fact]
    public void Write_of_an_earlier_owner_counts_from_its_announcement()
    {
        var written = Run(OtherGateway, Make.Put("other"), arrivedMs: _nowMs).Chosen;
        var successor = new OwnerHarness(_replicas, self: 1);
        successor.Proposer.Context.Node.History.EarlierOwners.OnAnnouncement(new Announcement(0, _owner.Ballot, written), _nowMs);
        _nowMs += 3000;
        successor.Proposer.OnTick(_nowMs);
        _owner = successor.BecomeOwner(above: _owner.Ballot);
        Assert.Equal(3000, RunDeparted(departureMs: _nowMs - 1000).LaterWrite?.EarlierAgeMs);
    }

    [Fact]
    public void Write_that_follows_a_returned_write_is_returned_once()
    {
        Run(OtherGateway, Make.Put("other"), arrivedMs: _nowMs);
        Advance(1000);
        Assert.Equal(ReplyStatus.Overtaken, RunDeparted(departureMs: _nowMs - 600).Status);

        var arrival = new WriteArrival(_nowMs * 1000, AgeMs: 0);
        var token = Run(OwnGateway, Make.Put("later"), arrival, key: null).LaterWrite!.Token;
        Assert.Equal(
            ReplyStatus.Done,
            Run(OwnGateway, Make.Put("later"), arrival with { ClearedToken = token }, key: null).Status
        );
    }

    [Theory]
    [InlineData(false, false, true)]
    [InlineData(true, false, false)]
    [InlineData(true, true, true)]
    public void Record_that_the_interim_owner_only_repeated_overtakes_unless_it_lists_its_settled_keys(
        bool isListed,
        bool isSettled,
        bool isOvertaken
    )
    {
        var history = new WriteHistory(boot: 1, maxCachedKeys: 1000, new LeaseClock());
        var interim = Make.Ballot(2, node: 1, boot: 2);
        var repeated = Make.BlindWriteRecord(Make.Version(1, 1), "own").WithVersion(new RecordVersion(interim, 1));
        InterimWrite[] settled = isSettled ? [new(Make.Key.Hash, 100, 100, int.MaxValue)] : [];
        var release = new HandOverBatch(1, Ballot.None, HasReleased: true) { Written = isListed ? settled : null };

        history.OnTakeover(interim, (release, _nowMs), _nowMs);
        history.OnLoaded(Make.Key, shard: 0, repeated, _nowMs);

        var request = Make.Request(1, Make.Put("delayed")) with { Arrival = new(1, 1000) { DepartureUs = 1 } };
        Assert.Equal(isOvertaken, history.FindLaterWrite(request, shard: 0, repeated, _nowMs) is not null);
    }

    [Theory]
    [InlineData("add a", 0, false)]
    [InlineData("set b", 0, false)]
    [InlineData("set a", 0, true)]
    [InlineData("replace", 0, true)]
    [InlineData("set a", 2047, true)]
    [InlineData("set a", 3000, true)]
    public void Owner_that_returns_knows_the_scopes_of_the_interim_writes(string later, int otherKeys, bool isOvertaken)
    {
        var interim = new WriteHistory(boot: 2, maxCachedKeys: 1 << 20, new LeaseClock());
        interim.OnTakeover(Make.Ballot(1, node: 0, boot: 1), release: null, StartMs);
        var write = Make.Request(1, Operation.Increment(1));
        for (var i = 0; i < otherKeys; i++)
            interim.OnWritten(new Key($"key{i}"), write, WriteScope.Adds, Record.None, storesRecord: true, StartMs);
        interim.OnWritten(Make.Key, write, ParseScope(later), Record.None, storesRecord: true, StartMs + 500);

        var nowMs = StartMs + 1000;
        var release = new HandOverBatch(1, Ballot.None, HasReleased: true) { Written = interim.Interim.List(0, nowMs) };
        var record = Make.BlindWriteRecord(new RecordVersion(Make.Ballot(2, node: 1, boot: 2), 1), "interim");
        var history = new WriteHistory(boot: 1, maxCachedKeys: 1 << 20, new LeaseClock());
        history.OnTakeover(record.Version.Ballot, (release, nowMs), nowMs);
        history.OnLoaded(Make.Key, shard: 0, record, nowMs);

        var arrival = new WriteArrival(1, AgeMs: 1000)
        {
            DepartureUs = 1,
            OvertakenBy = OvertakenBy.Conflict,
            Scope = ParseScope("add a"),
        };
        var other = history.FindLaterWrite(write with { Arrival = arrival }, shard: 0, record, nowMs);
        Assert.Equal(isOvertaken, other is { AgeMs: < 1000 } or { EarlierAgeMs: < 1000 });
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Write_still_overtakes_after_other_keys_have_displaced_it_from_the_history(bool isDelete)
    {
        _owner = CreateOwner(self: 1, above: _owner.Ballot, maxCachedKeys: 16);
        Advance(1000);
        Run(OtherGateway, isDelete ? Operation.Delete() : Make.Put("other"), arrivedMs: _nowMs);
        for (var i = 0; i < 100; i++)
            Run(OtherGateway, Make.Put("unrelated"), arrivedMs: _nowMs, new Key($"key{i}"));
        Assert.Equal(0, RunDeparted(departureMs: StartMs).LaterWrite?.AgeMs);
    }

    [Fact]
    public void Writes_of_other_keys_do_not_overtake_when_the_history_is_full()
    {
        _owner = CreateOwner(self: 1, above: _owner.Ballot, maxCachedKeys: 16);
        Advance(1000);
        for (var i = 0; i < 100; i++)
            Run(OtherGateway, Make.Put("unrelated"), arrivedMs: _nowMs, new Key($"key{i}"));
        Assert.Equal(ReplyStatus.Done, RunDeparted(departureMs: StartMs).Status);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(1, true)]
    public void Displaced_writes_of_one_gateway_are_still_ordered_by_their_arrival(int offsetMs, bool isOvertaken)
    {
        _owner = CreateOwner(self: 1, above: _owner.Ballot, maxCachedKeys: 16);
        Advance(1000);
        var departureMs = _nowMs;
        Advance(50);
        Run(OwnGateway, Make.Put("first"), arrivedMs: departureMs + offsetMs);
        for (var i = 0; i < 100; i++)
            Run(OwnGateway, Operation.Delete(), arrivedMs: departureMs, new Key($"key{i}"));

        var reply = RunDeparted(departureMs);
        // The gateway compares a reported age with the departure, and a token of 0 needs no comparison.
        Assert.Equal(isOvertaken, reply.LaterWrite is { Token: 0 } or { AgeMs: <= 50 });
    }

    private static WriteScope ParseScope(string text) =>
        text.Split(' ') switch
        {
            ["add"] => WriteScope.Adds,
            ["take"] => WriteScope.Takes,
            ["replace"] => WriteScope.Replaces,
            ["add", var field] => new(WriteEffect.Adds, [new(field[0], WriteEffect.Adds)]),
            ["set", var field] => new(WriteEffect.Adds, [new(field[0], WriteEffect.Replaces)]),
            _ => WriteScope.Unknown,
        };

    private OwnerHarness CreateOwner(int self, Ballot above = default, int maxCachedKeys = 1000)
    {
        var owner = new OwnerHarness(_replicas, self, OwnerHarness.LimitsWithCache(maxCachedKeys));
        owner.Proposer.OnTick(_nowMs);
        return owner.BecomeOwner(above);
    }

    private void Advance(int durationMs)
    {
        _nowMs += durationMs;
        _owner.Proposer.OnTick(_nowMs);
    }

    private Reply Run(ulong gateway, Operation operation, long arrivedMs, Key? key = null) =>
        Run(gateway, operation, new WriteArrival(arrivedMs * 1000, (int)(_nowMs - arrivedMs)), key);

    private Reply RunDeparted(long departureMs, long clearedToken = 0)
    {
        var arrival = new WriteArrival(departureMs * 1000, (int)(_nowMs - departureMs))
        {
            DepartureUs = departureMs * 1000,
            ClearedToken = clearedToken,
        };
        return Run(OwnGateway, Make.Put("delayed"), arrival, key: null);
    }

    private Reply Run(ulong gateway, Operation operation, WriteArrival arrival, Key? key)
    {
        _number++;
        var id = new RequestId(gateway, _number);
        _owner.Submit(Make.Request(_number, operation, _owner.Ballot, key: key) with { Id = id, Arrival = arrival });
        _owner.DeliverAll();
        return _owner.Replies.Last(reply => reply.Id == id);
    }
}
