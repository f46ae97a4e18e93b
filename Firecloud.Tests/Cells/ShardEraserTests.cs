using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Cells.SampleMaps;

namespace Firecloud.Tests.Cells;

/// <summary>Tests that a replica erases exactly the obsolete records of a shard that has moved away.</summary>
public sealed class ShardEraserTests : IDisposable
{
    private static readonly ClusterMap Released = CreateSealedMap().Release(source: 0);
    private static readonly ClusterMap Returned = Released.Seal([MovedShard], target: 0, epoch: 8);

    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Theory]
    [InlineData("memory")]
    [InlineData("disk")]
    public void Eraser_removes_a_shard_only_after_its_move_has_finished(string kind)
    {
        var store = _fixture.Open(kind);
        Fill(store, GetKeys(MovedShard).Take(600));
        var count = store.Count;
        Fill(store, GetKeys(PinnedShard).Take(5));

        Erase(store, new Placement(0, CreateSealedMap()));
        Assert.Equal(count + 5, store.Count);
        Erase(store, new Placement(0, Released));

        Assert.Equal(5, store.Count);
        Assert.Empty(store.GetTombstones(100));
        Assert.Equal(5, store.GetRange(KeyInterval.All, false, 1000).Count());
    }

    [Theory]
    [InlineData("memory")]
    [InlineData("disk")]
    public void Eraser_discards_only_the_old_records_when_a_shard_moves_back_to_its_cell(string kind)
    {
        var store = _fixture.Open(kind);
        Fill(store, GetKeys(MovedShard).Take(10));
        StoreFixture.Put(
            store,
            MovedKey,
            Make.BlindWriteRecord(CreateVersion(epoch: 1, node: 7), "v").WithVersion(CreateVersion(8))
        );

        Erase(store, new Placement(0, Returned));

        Assert.Equal([MovedKey], store.GetKeys(MovedShard));
        Assert.Equal(8u, store.GetPurgeWatermark(MovedShard).Ballot.Epoch);
        Assert.False(new ShardEraser(store, new Placement(0, Returned), Rules.Protocol).BlocksVoting);
    }

    [Theory]
    [InlineData("memory")]
    [InlineData("disk")]
    public void Eraser_needs_no_pass_for_empty_shards(string kind)
    {
        var store = _fixture.Open(kind);
        Fill(store, GetKeys(PinnedShard).Take(5));

        Assert.False(new ShardEraser(store, new Placement(1, Released), Rules.Protocol).HasWork);
        Assert.Equal(5u, store.GetPurgeWatermark(MovedShard).Ballot.Epoch);
    }

    [Fact]
    public void Eraser_keeps_the_configuration_key_of_a_cell_without_shards()
    {
        var store = _fixture.Open("memory");
        StoreFixture.Put(store, ConfigurationRecord.Key, StoreFixture.Value(1, "v"));

        Erase(store, new Placement(1, CreateMap()));

        Assert.Equal(1, store.Count);
    }

    [Fact]
    public void Replica_that_missed_the_departure_of_a_shard_votes_only_after_it_has_erased_the_old_records()
    {
        var store = _fixture.Open("memory");
        store.Identity = new StoreIdentity(1) { ClusterId = 1 };
        Fill(store, GetKeys(MovedShard).Take(1500));
        var limits = new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000));
        var replica = new Replica(Returned.ToRecord(0, epoch: 8).Configuration, 2, store, limits, new Random(1));
        replica.SetView(new ReplicaView(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], []) { ClusterId = 1 }, 0);

        var messages = new List<ReplicaMessage>();
        while (store.Count > 0)
        {
            Assert.True(!replica.CanVote && replica.HasOutput);
            messages.AddRange(replica.Flush().Immediate);
        }

        Assert.True(replica.CanVote);
        Assert.Contains(messages, message => message.Message is PromisedBallots);
    }

    [Fact]
    public void Replica_erases_a_departed_shard_in_small_steps_while_it_votes()
    {
        var store = _fixture.Open("memory");
        store.Identity = new StoreIdentity(1) { ClusterId = 1 };
        Fill(store, GetKeys(MovedShard).Take(1000));
        var limits = new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000));
        var replica = new Replica(Released.ToRecord(0, epoch: 8).Configuration, 2, store, limits, new Random(1));
        replica.SetView(new ReplicaView(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], []) { ClusterId = 1 }, 0);

        replica.Flush();

        Assert.True(replica.CanVote && replica.HasBackgroundWork);
        Assert.InRange(store.Count, 700, 999);
        Assert.Equal(store.Count, replica.RecordsToErase);
    }

    [Fact]
    public void Key_count_includes_duplicates_until_the_source_cell_has_erased_a_moved_shard()
    {
        var (store, configuration) = (_fixture.Open("memory"), Released.ToRecord(0, epoch: 8).Configuration);
        store.Identity = new StoreIdentity(1) { ClusterId = 1 };
        Fill(store, GetKeys(MovedShard).Take(5));
        var limits = new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000));
        var replica = new Replica(configuration, 2, store, limits, new Random(1));
        replica.SetView(new ReplicaView(NodeState.Voting, [0, 1, 2, 3], [0, 1, 2, 3], []) { ClusterId = 1 }, 0);

        Assert.True(Count() is { Keys: 5, HasDuplicates: true });
        while (store.Count > 0)
            replica.Flush();
        Assert.True(Count() is { Keys: 0, HasDuplicates: false });

        RangeStatistics? Count()
        {
            var request = new RangeSliceRequest(0, 1, KeyInterval.All, IsReverse: false, 1, RangeSliceContent.Keys);
            var round = new RangeRound(request, configuration, Rules.Protocol);
            replica.OnRangeSliceRequest(request);
            var sent = replica.Flush(mayRunBulkStep: false).Immediate.Select(output => output.Message);
            Assert.True(round.Add(Transmit(sent.OfType<RangeSlice>().Single())));
            return Transmit(new RangeResponse([], null) { Statistics = round.GetStatistics() }).Statistics;
        }

        static T Transmit<T>(T message)
            where T : class
        {
            var codec = new Codec(4, Shards);
            return (T)codec.Decode(codec.Encode(message));
        }
    }

    // Every tenth record is a tombstone.
    private static void Fill(IRecordStore store, IEnumerable<Key> keys)
    {
        foreach (var (index, key) in keys.Index())
            StoreFixture.Put(store, key, StoreFixture.Value((ulong)index + 1, index % 10 == 9 ? null : "v"));
    }

    private static void Erase(IRecordStore store, Placement placement)
    {
        var eraser = new ShardEraser(store, placement, Rules.Protocol);
        while (eraser.HasWork)
            eraser.Step();
    }
}
