// Tests the in-memory store, which packs records into blocks of bytes. After any sequence of writes, overwrites and removals, the
// store must match a reference dictionary and must have released unused memory.
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;
using Xunit.Abstractions;
using Record = Firecloud.Protocol.Record;

namespace Firecloud.Tests.Storage;

public sealed class MemoryStoreTests(ITestOutputHelper output)
{
    private const int MostKeys = 2000;

    private readonly MemoryRecordStore _store = new(StoreFixture.Shards, StoreFixture.Members);
    private readonly Dictionary<Key, StoredRecord> _model = [];
    private ulong _sequence;

    [Fact]
    public void Any_sequence_of_writes_leaves_what_a_dictionary_has()
    {
        var seed = Environment.TickCount;
        output.WriteLine($"seed {seed}");
        var random = new Random(seed);
        for (var step = 0; step < 60_000; step++)
        {
            var key = StoreFixture.KeyOf(random.Next(MostKeys));
            if (random.Next(5) == 0 && _model.Remove(key))
                _store.Forget(StoreFixture.ShardOf(key), key);
            else
                Put(key, Any(random));
            if (step % 10_000 == 9_999)
                AssertSame();
        }
    }

    // Each value is longer than the previous value, so that no record can be overwritten in place.
    [Fact]
    public void Room_of_what_was_written_over_is_used_again()
    {
        for (var length = 100; length < 4000; length += 100)
        {
            for (var i = 0; i < MostKeys; i++)
                Put(StoreFixture.KeyOf(i), Written(new byte[length]));
            var held = MostKeys * (length + 60L);
            Assert.InRange(_store.HeapBytes, held, held * 3 / 2 + (1 << 20));
        }
        AssertSame();
        for (var i = 0; i < MostKeys; i++)
            _store.Forget(StoreFixture.ShardOf(StoreFixture.KeyOf(i)), StoreFixture.KeyOf(i));
        Assert.Equal(0, _store.Count);
        Assert.InRange(_store.HeapBytes, 0, 1 << 20);
    }

    [Fact]
    public void A_plain_put_takes_little_beside_key_and_value()
    {
        const int keys = 100_000;
        for (var i = 0; i < keys; i++)
            Put(StoreFixture.KeyOf(i), Written(new byte[100]));
        var payload = _model.Keys.Sum(k => k.Length + 100L);
        Assert.InRange((_store.HeapBytes - payload) / (double)keys, 20, 45);
    }

    private StoredRecord Any(Random random)
    {
        var any = StoreFixture.Any(random, Make.Version(1, ++_sequence));
        return random.Next(4) switch
        {
            0 => any,
            // Depending on its size, the record is stored as a separate object or packed into a block.
            1 => Written(new byte[random.Next(2 * RecordHeap.MostPacked)]),
            _ => Written(new byte[random.Next(200)]) with { Heard = any.Heard },
        };
    }

    private StoredRecord Written(byte[] value)
    {
        var version = Make.Version(1, ++_sequence);
        return new StoredRecord(Record.Blind(version, Make.Id(_sequence), Decision.Write(value, 0, false)), Heard: false);
    }

    private void Put(Key key, StoredRecord stored)
    {
        var shard = StoreFixture.ShardOf(key);
        _store.SetPromised(shard, stored.Record.Version.Ballot);
        _store.Replace(shard, key, _store.GetFacts(shard, key), stored);
        _model[key] = stored;
    }

    private void AssertSame()
    {
        Assert.Equal(_model.Count, _store.Count);
        var held = Enumerable.Range(0, StoreFixture.Shards).SelectMany(shard => _store.Keys(shard));
        Assert.Equal(_model.Keys.ToHashSet(), held.ToHashSet());
        var trees = Enumerable.Range(0, StoreFixture.Shards).Select(_ => new HashTree()).ToArray();
        foreach (var (key, stored) in _model)
        {
            StoreFixture.AssertSame(stored, _store.Get(StoreFixture.ShardOf(key), key));
            Assert.Equal(RecordFacts.Of(key, stored), _store.GetFacts(StoreFixture.ShardOf(key), key));
            trees[StoreFixture.ShardOf(key)].Replace(key.Leaf, 0, stored.Record.Digest(key));
        }
        for (var shard = 0; shard < trees.Length; shard++)
        {
            for (var leaf = 0; leaf < HashTree.Leaves; leaf++)
                Assert.Equal(trees[shard][leaf], _store.LeafHash(shard, leaf));
        }
    }
}
