// Tests the in-memory store, which packs records into blocks of bytes. After any sequence of writes, overwrites and removals, the
// store must match a reference dictionary and must have released unused memory.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class MemoryStoreTests(ITestOutputHelper output)
{
    private const int KeyCount = 2000;

    private readonly MemoryRecordStore _store = new(StoreFixture.Shards, StoreFixture.Members) { LimitBytes = 1_000_000 };
    private readonly Dictionary<Key, StoredRecord> _model = [];
    private ulong _sequence;

    [Fact]
    public void MemoryRecordStore_matches_a_reference_dictionary_after_random_writes()
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        for (var step = 0; step < 60_000; step++)
        {
            var key = StoreFixture.KeyOf(random.Next(KeyCount));
            if (random.Next(5) == 0 && _model.Remove(key))
                _store.DiscardRecord(StoreFixture.ShardOf(key), key);
            else
                Put(key, RandomRecord(random));
            if (step % 10_000 == 9_999)
                AssertMatchesModel();
        }
    }

    [Fact]
    public void MemoryRecordStore_excludes_overwritten_records_from_its_size()
    {
        var (random, key) = (new Random(1), StoreFixture.KeyOf(0));
        Put(key, CreateRecord(new byte[10_000]));
        var size = _store.GetSize();
        for (var i = 0; i < 1000; i++)
            Put(key, RandomRecord(random));
        Put(key, CreateRecord(new byte[10_000]));
        Assert.Equal(size, _store.GetSize());
    }

    [Fact]
    public void MemoryRecordStore_reports_full_with_hysteresis_and_has_a_higher_limit_during_recovery()
    {
        Assert.True(IsFullWith(9_400_000));
        Assert.False(IsFullWith(8_900_000));
        _store.Identity = new StoreIdentity(1) { ClusterId = 1 };
        Assert.False(IsFullWith(990_000));
        Assert.True(IsFullWith(1_000_000));
        Assert.True(IsFullWith(960_000));
        Assert.False(IsFullWith(940_000));

        bool IsFullWith(int bytes)
        {
            Put(StoreFixture.KeyOf(0), CreateRecord(new byte[bytes]));
            return _store.Poll().IsFull;
        }
    }

    // Each value is longer than the previous value, so that no record can be overwritten in place.
    [Fact]
    public void MemoryRecordStore_reuses_the_memory_of_overwritten_records()
    {
        for (var length = 100; length < 4000; length += 100)
        {
            for (var i = 0; i < KeyCount; i++)
                Put(StoreFixture.KeyOf(i), CreateRecord(new byte[length]));
            var liveBytes = KeyCount * (length + 60L);
            Assert.InRange(_store.HeapBytes, liveBytes, liveBytes * 3 / 2 + (1 << 20));
        }
        AssertMatchesModel();
        for (var i = 0; i < KeyCount; i++)
            _store.DiscardRecord(StoreFixture.ShardOf(StoreFixture.KeyOf(i)), StoreFixture.KeyOf(i));
        Assert.Equal(0, _store.Count);
        Assert.InRange(_store.HeapBytes, 0, 1 << 20);
    }

    [Fact]
    public void MemoryRecordStore_uses_at_most_45_bytes_of_overhead_per_simple_record()
    {
        const int keys = 100_000;
        for (var i = 0; i < keys; i++)
            Put(StoreFixture.KeyOf(i), CreateRecord(new byte[100]));
        var payload = _model.Keys.Sum(k => k.Length + 100L);
        Assert.InRange((_store.HeapBytes - payload) / (double)keys, 20, 45);
    }

    [Fact]
    public void MemoryRecordStore_lists_the_keys_of_a_Merkle_leaf_in_the_same_order_in_every_process()
    {
        var keys = Enumerable
            .Range(0, int.MaxValue)
            .Select(i => StoreFixture.KeyOf(i))
            .Where(key => key.Leaf == 0 && StoreFixture.ShardOf(key) == 0)
            .Take(12)
            .ToList();
        foreach (var key in keys)
            _store.StoreRecord(0, key, new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1), "v"), IsUnaccepted: false));
        Assert.Equal(keys.Order(Key.ByBytes), _store.GetKeys(0, leaf: 0));
    }

    [Fact]
    public void MemoryRecordStore_lists_a_large_leaf_in_order_and_releases_its_memory()
    {
        var candidates = Enumerable.Range(0, int.MaxValue).Select(i => new Key($"{{tag}}{i}"));
        var keys = candidates.Where(key => key.Leaf == 0).Take(1500).ToList();
        var shard = StoreFixture.ShardOf(keys[0]);
        keys.ForEach(key => Put(key, CreateRecord([1])));
        keys[..100].ForEach(key => _store.DiscardRecord(shard, key));
        var sorted = keys[100..].Order(Key.ByBytes).ToList();
        Assert.Equal(sorted[701..711], _store.GetKeys(shard, 0, sorted[700], 10));
        Assert.Equal(sorted, _store.GetKeys(shard, leaf: 0));
        sorted.ForEach(key => _store.DiscardRecord(shard, key));
        Assert.Equal(0, _store.GetSize().SizeBytes);
    }

    private StoredRecord RandomRecord(Random random)
    {
        var randomRecord = StoreFixture.RandomRecord(random, Make.Version(1, ++_sequence));
        return random.Next(4) switch
        {
            0 => randomRecord,
            // Depending on its size, the record is stored as a separate object or packed into a block.
            1 => CreateRecord(new byte[random.Next(2 * RecordHeap.MaxPackedBytes)]),
            _ => CreateRecord(new byte[random.Next(200)]) with { IsUnaccepted = randomRecord.IsUnaccepted },
        };
    }

    private StoredRecord CreateRecord(byte[] value)
    {
        var version = Make.Version(1, ++_sequence);
        return new StoredRecord(
            Record.ForBlindWrite(version, Make.Id(_sequence), Decision.Write(value, 0, false)),
            IsUnaccepted: false
        );
    }

    private void Put(Key key, StoredRecord stored)
    {
        var shard = StoreFixture.ShardOf(key);
        _store.SetPromised(shard, stored.Record.Version.Ballot);
        _store.Replace(shard, key, _store.GetMetadata(shard, key), stored);
        _model[key] = stored;
    }

    private void AssertMatchesModel()
    {
        Assert.Equal(_model.Count, _store.Count);
        var storedKeys = Enumerable.Range(0, StoreFixture.Shards).SelectMany(shard => _store.GetKeys(shard));
        Assert.Equal(_model.Keys.ToHashSet(), storedKeys.ToHashSet());
        var trees = Enumerable.Range(0, StoreFixture.Shards).Select(_ => new MerkleTree()).ToArray();
        foreach (var (key, stored) in _model)
        {
            StoreFixture.AssertSame(stored, _store.Get(StoreFixture.ShardOf(key), key));
            Assert.Equal(RecordMetadata.From(key, stored), _store.GetMetadata(StoreFixture.ShardOf(key), key));
            trees[StoreFixture.ShardOf(key)].Replace(key.Leaf, 0, stored.Record.ComputeDigest(key));
        }
        for (var shard = 0; shard < trees.Length; shard++)
        {
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
                Assert.Equal(trees[shard][leaf], _store.GetLeafHash(shard, leaf));
        }
    }
}
