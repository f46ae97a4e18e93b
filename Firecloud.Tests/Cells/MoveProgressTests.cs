using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Cells;

/// <summary>Tests in virtual time that a shard move makes progress on slow nodes and does not block other work.</summary>
public sealed class MoveProgressTests
{
    private const int TickMs = 50;
    private static readonly Configuration Source = CreateSealedMap().ToRecord(cell: 0, epoch: 5).Configuration;
    private static readonly Record Stored = Make.BlindWriteRecord(CreateVersion(epoch: 1), "v");

    [Fact]
    public void Quorum_read_is_retransmitted_at_growing_intervals()
    {
        var source = new OwnerHarness(new ReplicaSet(Source));
        source.Submit(1, new PullOperation(5), MovedKey);

        for (var now = 0; now <= 7 * OwnerHarness.Limits.RetransmitAfterMs; now += TickMs)
            source.Proposer.OnTick(now);

        Assert.Equal(3, source.Proposer.Outbox.ToMember[1].Count);
    }

    [Fact]
    public void Replica_serves_one_range_page_per_flush_and_skips_duplicate_and_abandoned_requests()
    {
        var store = new ReplicaSet(Source).Stores[0];
        store.Identity = new StoreIdentity(1) { ClusterId = ClusterId, JoinedInEpoch = Source.Members[0].JoinedInEpoch };
        var replica = new Replica(Source, 0, store, new ReplicaLimits(1024, new AntiEntropyLimits(0, 10, 1024)), new Random(1));
        replica.SetView(new ReplicaView(NodeState.Voting, [0], [0], []), 0);
        for (var i = 0ul; i < 30; i++)
            replica.OnRangeSliceRequest(new(1, i / 3, KeyInterval.All, false, 10, RangeSliceContent.Keys));

        var served = new List<ulong>();
        while (replica.HasOutput)
            served.Add(Assert.Single(replica.Flush().Immediate.Select(sent => sent.Message).OfType<RangeSlice>()).Nonce);

        Assert.Equal([6ul, 7, 8, 9], served);
    }

    [Fact]
    public void Get_of_a_moving_key_succeeds_when_the_source_cell_takes_seconds_to_respond()
    {
        var target = new Node(cell: 1);
        var get = target.Get(MovedKey);
        target.RunFor(3000);

        target.ServePull(Assert.Single(target.SentToOtherCell.DistinctBy(request => request.Id)));
        target.RunFor(500);

        Assert.Equal("v", Make.Text(GatewayHarness.GetResult(get).Value));
    }

    [Fact]
    public void Target_cell_serves_a_copied_key_immediately_while_requests_to_an_unresponsive_source_cell_pile_up()
    {
        var target = new Node(cell: 1);
        target.Get(MovedKey);
        target.ServePull(target.SentToOtherCell.Single());

        foreach (var keys in GetKeys(MovedShard).Skip(1).Chunk(200).Take(10))
        {
            Array.ForEach(keys, key => target.Get(key));
            target.RunFor(250);
            Assert.Equal("v", Make.Text(GatewayHarness.GetResult(target.Get(MovedKey)).Value));
        }

        target.RunFor(30_000);
        Assert.True(target.Coordinator.Gateway.Queue.IsIdle);
        Assert.Equal(0, target.Coordinator.Proposer.Context.Calls.Bytes);
    }

    [Fact]
    public void Range_read_of_a_moving_shard_limits_its_gets_and_returns_a_partial_result_when_it_times_out()
    {
        var stores = new ReplicaSet(Source).Stores;
        Key[] keys = [.. GetKeys(MovedShard).Take(1000).OrderBy(key => key.ToString(), StringComparer.Ordinal)];
        Array.ForEach(keys, key => StoreFixture.Put(stores[0], key, Stored));
        var reader = new RangeReader(Source, 0, 100, 300, new Random(1));
        reader.SetView([0, 1], [], 0);
        var request = new CellRangeRequest(1, new(KeyInterval.All, int.MaxValue, 5000), [KeyInterval.All], "user", 1 << 20);
        reader.OnCellRequest(request, new ReplyTarget("node"), new Flow("user"), 0);
        foreach (var (member, page) in reader.SliceRequests.ToArray())
            reader.OnSlice(Make.Slice(stores[member], Source, member, page, 1 << 20), 0, 0);

        reader.Gets.ForEach(get => reader.OnGetCompleted(get, new(ResultKind.Done) { Value = [1] }, 0));
        reader.OnTick(5000, 0);

        var response = Assert.Single(reader.CellResponses).Response.Response;
        Assert.Equal(keys[..RangeRead.MaxGetsPerRound], response.Entries.Select(entry => entry.Key));
        Assert.Equal(keys[RangeRead.MaxGetsPerRound..], keys.Where(key => response.Remaining!.Contains(key.Span)));
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Expired_keys_of_a_moving_shard_are_reported_once_and_do_not_hide_other_keys(string kind)
    {
        using var fixture = new StoreFixture();
        var (store, staying) = (fixture.Open(kind), GetKeys(PinnedShard).First());
        var scanner = new ScannerHarness(store, Source) { WallMs = 5000 };
        Key[] sessions = [.. GetKeys(MovedShard).Take(45)];
        Array.ForEach(sessions[..30], key => Put(key, expiresAt: 100));
        await store.SyncAsync();
        Array.ForEach(sessions[30..], key => Put(key, expiresAt: 100));
        Assert.Equal(sessions.Select(key => $"{key}").Order(), Scan(times: 7).Select(key => $"{key}").Order());

        Put(staying, expiresAt: 200);

        Assert.Equal([staying], Scan(times: 1).Distinct());
        Assert.Equal([staying], Scan(times: 1)); // An expired key is reported again, because a report can be lost.

        void Put(Key key, long expiresAt) => StoreFixture.Put(store, key, Stored.WithVersion(Stored.Version, expiresAt));

        Key[] Scan(int times) =>
            [.. Enumerable.Range(0, times).SelectMany(_ => scanner.TickAndRespond().SelectMany(request => request.Expired))];
    }

    [Fact]
    public void Source_cell_sends_a_get_to_the_target_cell_when_a_key_in_a_moving_shard_expires()
    {
        var source = new Node(cell: 0);

        foreach (var member in Source.Votes.AllMembers)
            source.Coordinator.TryHandle(new RefreshRequest(member, [], []) { Expired = [MovedKey] });

        var sent = Assert.Single(source.SentToOtherCell);
        Assert.Equal((MovedKey, true), (sent.Key, sent.Operation.IsGet));
    }

    // Simulates the master of the source or target cell of a shard move. Its replicas respond immediately, but the other cell
    // responds only when the test calls ServePull.
    private sealed class Node
    {
        private readonly ReplicaSet _replicas;
        private readonly CellRoute _otherCell;
        private long _nowMs;

        public Node(int cell)
        {
            var map = CreateSealedMap();
            var limits = GatewayHarness.Limits with { MaxPending = 512, WindowBytes = 4096, ReserveBytes = 0 };
            _replicas = new ReplicaSet(map.ToRecord(cell, epoch: 5).Configuration);
            Coordinator = new(_replicas.Configuration, 0, 100, new(limits, OwnerHarness.Limits, 100, 48 << 10), new Random(1));
            _otherCell = Coordinator.Gateway.Router.GetRoute(map.Cells[1 - cell]);
            Coordinator.Gateway.SetPlacement(new Placement(cell, map));
        }

        public Coordinator Coordinator { get; }

        public IEnumerable<Request> SentToOtherCell => _otherCell.Outbox.SelectMany(requests => requests);

        public PendingCall Get(Key key)
        {
            var call = new PendingCall(key, Operation.Get, 5000);
            Coordinator.Submit(call);
            Deliver();
            return call;
        }

        public void ServePull(Request pull)
        {
            var reply = new Reply
            {
                Id = pull.Id,
                Attempt = pull.Attempt,
                Status = ReplyStatus.Done,
                Outcome = Outcome.Applied,
            };
            Coordinator.Gateway.OnReply(_otherCell, 0, reply with { Value = CellCodec.EncodePulled(Stored, default) });
            Deliver();
        }

        public void RunFor(int milliseconds)
        {
            for (var end = _nowMs + milliseconds; _nowMs < end; Deliver())
                Coordinator.OnTick(_nowMs += TickMs);
        }

        private void Deliver()
        {
            while (Coordinator.Flush().ToReplicas is { Count: > 0 } sent)
            {
                foreach (var (members, request) in sent)
                {
                    foreach (var member in members & _replicas.Configuration.Votes.AllMembers)
                        Coordinator.Proposer.OnResponse(_replicas.Acceptors[member].Handle(request)!);
                }
            }
        }
    }
}
