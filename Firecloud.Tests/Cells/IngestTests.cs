using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Wire;
using Firecloud.Storage;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Cells;

/// <summary>Tests how the source cell of a shard move sends its records, and how the target cell's replicas store them.</summary>
public sealed class IngestTests
{
    private const uint MoveEpoch = 5;

    private static readonly ClusterMap Sealed = CreateSealedMap();
    private static readonly ClusterMap SourceLostState = Sealed.With(Sealed.Cells[0] with { Incarnation = 2000 });
    private static readonly Record Value = Make.BlindWriteRecord(CreateVersion(epoch: 1), "v");
    private static readonly Ingest Message = new(ClusterId, MoveEpoch, 1, [new(MovedKey, Value)]);
    private static readonly Member Sender = GetMembers(cell: 0)[0];
    private static readonly MemberSet All = [0, 1, 2, 3];

    private readonly MemoryRecordStore _store = new(Shards, 4) { Identity = new StoreIdentity(1) { ClusterId = 1 } };

    [Fact]
    public void Replica_accepts_a_record_despite_a_higher_promise_and_acknowledges_it_after_the_sync()
    {
        var replica = StartTarget(new Placement(1, Sealed));
        _store.SetPromised(MovedShard, CreateVersion(MoveEpoch).Ballot);

        Assert.Equal(Sender, Deliver(replica, Message, Sender)!.To);

        var (record, isUnaccepted) = _store.Get(MovedShard, MovedKey);
        Assert.Equal((Value.Modified, false), (record.VisibleVersion, isUnaccepted));
        Assert.Equal(Value.RecentRequests, record.RecentRequests);
        Assert.True(_store.GetPurgeWatermark(MovedShard) < record.Version && record.Version < CreateVersion(MoveEpoch));
    }

    [Fact]
    public void Replica_does_not_overwrite_a_tombstone_with_a_record_from_the_source_cell()
    {
        var replica = StartTarget(new Placement(1, Sealed));
        StoreFixture.Put(_store, MovedKey, Make.BlindWriteRecord(CreateVersion(MoveEpoch), null));

        Assert.NotNull(Deliver(replica, Message, Sender));

        Assert.True(_store.Get(MovedShard, MovedKey).Record.IsTombstone);
    }

    [Fact]
    public void Replica_accepts_a_record_that_anti_entropy_has_copied_first()
    {
        var replica = StartTarget(new Placement(1, Sealed));
        StoreFixture.Put(_store, MovedKey, Rules.Protocol.Moves.AdoptIngested(Value, MoveEpoch), isUnaccepted: true);

        Deliver(replica, Message, Sender);

        Assert.False(_store.Get(MovedShard, MovedKey).IsUnaccepted);
    }

    [Theory]
    [InlineData("not started"), InlineData("settled"), InlineData("restoring"), InlineData("source lost state")]
    [InlineData("other move"), InlineData("other cluster"), InlineData("other shard")]
    [InlineData("no member"), InlineData("other cell"), InlineData("full disk"), InlineData("not voting")]
    public void Replica_ignores_an_Ingest_message_that_is_invalid_or_cannot_be_applied(string reason)
    {
        var map = reason switch
        {
            "not started" => CreateMap(),
            "settled" => Sealed.Release(source: 0),
            "source lost state" => SourceLostState,
            _ => Sealed,
        };
        var (message, sender) = reason switch
        {
            "other move" => (Message with { MoveEpoch = MoveEpoch - 1 }, Sender),
            "other cluster" => (Message with { ClusterId = ClusterId + 1 }, Sender),
            "other shard" => (Message with { Records = [.. Message.Records, new(ConfigurationRecord.Key, Value)] }, Sender),
            "no member" => (Message, new Member("client", 1)),
            "other cell" => (Message, GetMembers(cell: 1)[0]),
            _ => (Message, Sender),
        };
        var replica = StartTarget(new Placement(1, map) { AwaitsRestore = reason == "restoring" });
        replica.DiskSpace = DiskSpaceStatus.NoDisk with { IsFull = reason == "full disk" };
        if (reason == "not voting")
            replica.SetView(ReplicaView.None, 0);

        Assert.Null(Deliver(replica, message, sender));
        Assert.Equal(0, _store.Count);
    }

    [Fact]
    public void Ballot_of_a_record_copied_from_another_cell_does_not_determine_the_shard_owner()
    {
        var target = Sealed.ToRecord(1, MoveEpoch).Configuration;
        var ballot = Rules.Protocol.Moves.AdoptIngested(Value, MoveEpoch).Version.Ballot;

        Assert.Equal(3, target.GetOwner(ballot, [3]));
    }

    [Fact]
    public void Source_cell_sends_only_chosen_values_without_a_lock_or_lease_in_Ingest_messages()
    {
        Key[] keys = [.. GetKeys(MovedShard).Take(5).Order(Key.ByBytes)];
        var held = new TransactionLock(new(1, 1), Value.Version, 1, 250);
        StoreFixture.Put(_store, keys[0], Value);
        StoreFixture.Put(_store, keys[1], Make.BlindWriteRecord(Value.Version, null));
        StoreFixture.Put(_store, keys[2], Value, isUnaccepted: true);
        StoreFixture.Put(
            _store,
            keys[3],
            new()
            {
                Version = Value.Version,
                Value = [1],
                Lock = held,
            }
        );
        StoreFixture.Put(
            _store,
            keys[4],
            new()
            {
                Version = Value.Version,
                Value = [1],
                ExpiresAt = 9,
                LeaseMs = 5,
            }
        );
        StoreFixture.Put(_store, GetKeys(PinnedShard).First(), Value, isUnaccepted: true);

        var copy = StartSource(new Placement(0, Sealed));

        Assert.Equal(keys[0], Assert.Single(Assert.Single(copy.Ingests!.Outbox).Ingest.Records).Key);
        Assert.Equal(keys[2..], copy.Gets.Select(get => get.Key));
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Source_cell_that_has_lost_state_copies_keys_with_gets_instead_of_Ingest_messages(bool isSuspended)
    {
        StoreFixture.Put(_store, MovedKey, Value);

        var copy = StartSource(isSuspended ? new(0, Sealed) { Status = PlacementStatus.Merging } : new(0, SourceLostState));

        Assert.Null(copy.Ingests);
        Assert.Equal(MovedKey, Assert.Single(copy.Gets).Key);
    }

    [Theory]
    [InlineData("epoch"), InlineData("incarnation"), InlineData("votes"), InlineData("nonce")]
    public void Source_cell_finishes_copying_only_after_a_quorum_has_sent_consistent_acknowledgements(string difference)
    {
        StoreFixture.Put(_store, MovedKey, Value);
        var copy = StartSource(new Placement(0, Sealed));
        var ack = CreateAck(0, Assert.Single(copy.Ingests!.Outbox).Ingest);
        var second = difference switch
        {
            "epoch" => ack with { Epoch = MoveEpoch + 1 },
            "incarnation" => ack with { CrashVector = new CrashVector([1, 0, 0, 0]) },
            "votes" => ack with { Votes = new Votes([1, 1, 1, 1]) },
            _ => ack with { Nonce = ack.Nonce - 1 },
        };

        copy.OnIngestAck(ack);
        copy.OnIngestAck(second with { From = 1 });
        Assert.False(copy.IsDone);

        copy.OnTick(1000, All);
        Assert.Equal(GetMembers(cell: 1), copy.Ingests.Outbox[1].To);
        copy.OnIngestAck(ack with { From = 1 });
        Assert.True(copy.IsDone);
    }

    [Fact]
    public void Source_cell_limits_messages_in_flight_and_waits_for_the_slowest_replica_only_while_it_responds()
    {
        foreach (var key in GetKeys(MovedShard).Take(1000))
            StoreFixture.Put(_store, key, new() { Version = Value.Version, Value = new byte[10_000] });
        var copy = StartSource(new Placement(0, Sealed));
        var outbox = copy.Ingests!.Outbox;
        for (var roundTrip = 0; roundTrip < 8; roundTrip++)
            Acknowledge(All);
        Assert.InRange(outbox.Count, 2, IngestQueue.MaxLength);
        Assert.All(outbox, sent => Assert.InRange(Codec.AnyCluster.Encode(sent.Ingest).Length, 1, IngestSender.MaxIngestBytes));

        Acknowledge(All.Without(3));
        copy.OnTick(IngestSender.StragglerTimeoutMs - 1, All);
        Assert.NotEmpty(outbox);
        Assert.All(outbox, sent => Assert.Equal([GetMembers(cell: 1)[3]], sent.To));

        copy.OnTick(IngestSender.StragglerTimeoutMs, All);
        Acknowledge(All.Without(3));
        Assert.Equal(3, outbox[^1].To.Length);

        copy.OnIngestAck(CreateAck(3, outbox[0].Ingest));
        Acknowledge(All.Without(3));
        Assert.False(copy.Ingests.HasCapacity);
        Assert.All(outbox, sent => Assert.Equal(4, sent.To.Length));

        void Acknowledge(MemberSet members)
        {
            var sent = outbox.ToArray();
            outbox.Clear();
            foreach (var ack in sent.SelectMany(item => members.Select(member => CreateAck(member, item.Ingest))))
                copy.OnIngestAck(ack);
            ServeSlices(copy, Sealed.ToRecord(0, MoveEpoch));
        }
    }

    [Theory, InlineData(2, 100), InlineData(20, 50)]
    public void Source_cell_uses_most_of_a_slow_link_with_a_short_queue_and_sends_each_record_once(int mbit, int maxQueueMs)
    {
        const int Count = 1000;
        foreach (var key in GetKeys(MovedShard).Take(Count))
            StoreFixture.Put(_store, key, new() { Version = Value.Version, Value = new byte[500] });
        var copy = StartSource(new Placement(0, Sealed));
        var link = new SlowLink(mbit) { DelayMs = 1 };
        var acks = new Queue<(long ArrivalMs, IngestAck Ack)>();
        var sentRecords = 0;

        for (var nowMs = 0; !copy.IsDone; nowMs++)
        {
            Assert.InRange(nowMs, 0, 100 + 1.2 * link.GetTransferMs(link.SentBytes));
            copy.OnTick(nowMs, All);
            while (acks.TryPeek(out var next) && next.ArrivalMs <= nowMs)
                copy.OnIngestAck(acks.Dequeue().Ack);
            ServeSlices(copy, Sealed.ToRecord(0, MoveEpoch));
            foreach (var (receivers, ingest) in copy.Ingests!.Outbox)
            {
                sentRecords += ingest.Records.Count * receivers.Length;
                foreach (var member in receivers.Select(receiver => GetMembers(cell: 1).ToList().IndexOf(receiver)))
                    acks.Enqueue((link.Send(nowMs, Codec.AnyCluster.Encode(ingest).Length), CreateAck(member, ingest)));
            }
            copy.Ingests.Outbox.Clear();
        }

        Assert.Equal(4 * Count, sentRecords);
        Assert.InRange(link.LongestQueueMs, 0, maxQueueMs);
    }

    [Fact]
    public void Source_cell_keeps_its_previous_vote_weights_until_it_releases_the_moved_shards()
    {
        var record = Sealed.ToRecord(0, MoveEpoch) with { Unsettled = [new Votes([1, 1, 1, 1])] };
        var reconfigurator = new Reconfigurator(0, record, new Random(1)) { MinMoveDurationMs = 5000 };
        Poll(0);
        ServeSlices(reconfigurator.ReReplication!, record);
        Assert.True(reconfigurator.ReReplication!.IsDone);

        Poll(4000);
        Assert.Empty(reconfigurator.Requests);
        Poll(5000);

        Assert.False(ConfigurationCodec.Decode(Assert.Single(reconfigurator.Requests).Operation.Value).HasUnfinishedWork);

        void Poll(long nowMs)
        {
            reconfigurator.OnTick(nowMs, All);
            var read = Assert.Single(reconfigurator.Requests);
            reconfigurator.Requests.Clear();
            read.Complete(new OperationResult(ResultKind.Done));
        }
    }

    private static IngestAck CreateAck(int from, Ingest ingest) => new(from, MoveEpoch, ingest.Nonce, Make.Votes(), new(4));

    private static IngestReply? Deliver(Replica replica, Ingest ingest, Member sender)
    {
        replica.OnIngest(ingest, sender);
        return replica.Flush().AfterSync.Select(sent => sent.Message).OfType<IngestReply>().SingleOrDefault();
    }

    private Replica StartTarget(Placement placement)
    {
        var configuration = Sealed.ToRecord(1, MoveEpoch).Configuration.WithPlacement(placement);
        var replica = new Replica(configuration, 2, _store, new(1000, new AntiEntropyLimits(100, 10, 1000)), new Random(1));
        replica.SetView(new ReplicaView(NodeState.Voting, All, All, []), 0);
        return replica;
    }

    private ReReplication StartSource(Placement placement)
    {
        var record = Sealed.ToRecord(0, MoveEpoch).WithPlacement(placement);
        var copy = new ReReplication(record, 0, new StreamLimits(), new Random(1), Rules.Protocol);
        copy.OnTick(0, All);
        ServeSlices(copy, record);
        return copy;
    }

    // Responds to the page requests as if all members of the source cell had the same records.
    private void ServeSlices(ReReplication copy, ConfigurationRecord record)
    {
        while (copy.SliceRequests is [var (member, request), ..])
        {
            copy.SliceRequests.RemoveAt(0);
            copy.OnSlice(Make.Slice(_store, record.Configuration, member, request, 96 << 10));
        }
    }
}
