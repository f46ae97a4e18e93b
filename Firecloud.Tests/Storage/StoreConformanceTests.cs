// Tests the IRecordStore contract against both the in-memory store and the RocksDB store.
using Firecloud.Common.Primitives;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class StoreConformanceTests : IDisposable
{
    private static readonly Key TestKey = StoreFixture.KeyOf(1);
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_is_initially_empty(string kind)
    {
        var store = _fixture.Open(kind);
        StoreFixture.AssertSame(new MemoryRecordStore(StoreFixture.Shards, StoreFixture.Members), store);
        Assert.False(store.Get(StoreFixture.ShardOf(TestKey), TestKey).Record.Exists);
        Assert.False(store.IsDirty);
        await store.SyncAsync();
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_returns_written_records_before_and_after_a_sync(string kind)
    {
        var store = _fixture.Open(kind);
        foreach (var sync in new[] { false, true })
        {
            for (var i = 0; i < 50; i++)
            {
                var stored = StoreFixture.RandomRecord(new Random(i), Make.Version(sync ? 3UL : 2UL, (ulong)i + 1));
                store.StoreRecord(StoreFixture.ShardOf(StoreFixture.KeyOf(i)), StoreFixture.KeyOf(i), stored);
            }
            if (sync)
                await store.SyncAsync();
            for (var i = 0; i < 50; i++)
            {
                var stored = StoreFixture.RandomRecord(new Random(i), Make.Version(sync ? 3UL : 2UL, (ulong)i + 1));
                StoreFixture.AssertSame(stored, store.Get(StoreFixture.ShardOf(StoreFixture.KeyOf(i)), StoreFixture.KeyOf(i)));
            }
            Assert.Equal(50, store.Count);
        }
    }

    // Recovery relies on Merkle leaf order to merge the records that it receives from different members.
    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_lists_synced_and_unsynced_keys_in_Merkle_leaf_order(string kind)
    {
        var store = _fixture.Open(kind);
        for (var i = 0; i < 300; i++)
        {
            StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value((ulong)i + 1, "a"));
            if (i == 200)
                await store.SyncAsync();
        }
        var all = Enumerable.Range(0, StoreFixture.Shards).Select(shard => store.GetKeys(shard)).ToArray();
        Assert.Equal(300, all.Sum(keys => keys.Count));
        Assert.All(all, keys => Assert.Equal(keys.Select(k => k.Leaf).Order(), keys.Select(k => k.Leaf)));
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task GetRange_returns_the_keys_of_an_interval_in_byte_order_before_and_after_a_sync(string kind)
    {
        var store = _fixture.Open(kind);
        byte[][] keys =
        [
            [0],
            [0, 0],
            [0, 0xFF],
            [1],
            [0x7F],
            [0x80],
            [0xFF],
            [0xFF, 0],
            [0xFF, 0xFF],
        ];
        foreach (var key in keys)
            StoreFixture.Put(store, new Key(key), StoreFixture.Value(1, key.Length == 1 ? "a" : null));
        byte[]?[] bounds =
        [
            [],
            [0, 1],
            [0xFF, 0xFF, 0],
            .. keys,
            null,
        ];
        var intervals = bounds.OfType<byte[]>().SelectMany(start => bounds.Select(end => new KeyInterval(start, end)));
        for (var syncs = 0; syncs < 3; syncs++)
        {
            foreach (var interval in intervals)
            {
                var inside = keys.Where(key => interval.Contains(key));
                Assert.Equal(inside, store.GetRange(interval, false, 99).Select(r => r.Key.Bytes));
                Assert.Equal(inside.Reverse().Take(2), store.GetRange(interval, true, 2).Select(r => r.Key.Bytes));
            }
            store.SetPromised(0, Make.Ballot(9 + (ulong)syncs)); // A second batch makes the store read the keys from the disk.
            await store.SyncAsync();
        }
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task ReplaceUncached_removes_both_the_value_and_the_expiration_of_a_key(string kind)
    {
        var store = _fixture.Open(kind);
        var shard = StoreFixture.ShardOf(TestKey);
        var record = new Record
        {
            Version = Make.Version(1, 1),
            Modified = Make.Version(1, 1),
            Value = [1],
            ExpiresAt = 5,
        };
        store.StoreRecord(shard, TestKey, new StoredRecord(record, IsUnaccepted: true));
        await store.SyncAsync();
        Assert.Equal([TestKey], store.GetExpiredKeys(10, 9));
        store.DiscardRecord(shard, TestKey);
        store.DiscardRecord(shard, TestKey);
        await store.SyncAsync();
        Assert.Empty(store.GetExpiredKeys(10, 9));
        Assert.Empty(store.GetRange(KeyInterval.All, false, 9));
        Assert.Equal(
            (0L, false, 0ul),
            (store.Count, store.Get(shard, TestKey).Record.Exists, store.GetLeafHash(shard, TestKey.Leaf))
        );
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_counts_and_lists_a_tombstone_until_it_is_purged(string kind)
    {
        var store = _fixture.Open(kind);
        var shard = StoreFixture.ShardOf(TestKey);
        StoreFixture.Put(store, TestKey, StoreFixture.Value(1, "a"));
        Assert.Empty(store.GetTombstones(9));
        await store.SyncAsync();
        var empty = new MerkleTree()[TestKey.Leaf];
        StoreFixture.Put(store, TestKey, StoreFixture.Value(2, null));
        await store.SyncAsync();
        Assert.Equal((shard, TestKey, Make.Version(1, 2)), Assert.Single(store.GetTombstones(9)));
        Assert.Empty(store.GetTombstones(0));
        Assert.Equal(1, store.Count);
        store.RemoveTombstone(shard, TestKey);
        Assert.Empty(store.GetTombstones(9));
        await store.SyncAsync();
        Assert.Equal((0, false), (store.Count, store.Get(shard, TestKey).Record.Exists));
        Assert.Empty(store.GetTombstones(9));
        Assert.Empty(store.GetKeys(shard));
        Assert.Equal(empty, store.GetLeafHash(shard, TestKey.Leaf));
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_stops_listing_a_tombstone_that_is_overwritten(string kind)
    {
        var store = _fixture.Open(kind);
        StoreFixture.Put(store, TestKey, StoreFixture.Value(1, null));
        await store.SyncAsync();
        StoreFixture.Put(store, TestKey, StoreFixture.Value(2, "a"));
        StoreFixture.Put(store, TestKey, StoreFixture.Value(3, "b"));
        Assert.Empty(store.GetTombstones(9));
        await store.SyncAsync();
        Assert.Empty(store.GetTombstones(9));
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public void Store_throws_InvariantViolationException_when_a_caller_violates_the_contract(string kind)
    {
        var store = _fixture.Open(kind);
        StoreFixture.Put(store, TestKey, StoreFixture.Value(1, "a"));
        store.SetPromised(0, Make.Ballot(5));
        var shard = StoreFixture.ShardOf(TestKey);
        Assert.Throws<InvariantViolationException>(() => store.RemoveTombstone(shard, TestKey));
        Assert.Throws<InvariantViolationException>(() => store.Replace(shard, TestKey, default, StoredRecord.None));
        Assert.Throws<InvariantViolationException>(() => store.SetPromised(0, Make.Ballot(4)));
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public void Store_never_lowers_the_recorded_version_of_the_newest_purged_tombstone(string kind)
    {
        var store = _fixture.Open(kind);
        store.RaisePurgeWatermark(2, Make.Version(3, 1));
        store.RaisePurgeWatermark(2, Make.Version(2, 9));
        Assert.Equal(Make.Version(3, 1), store.GetPurgeWatermark(2));
        Assert.True(store.GetPurgeWatermark(1).IsNone);
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_lists_an_expired_key_until_it_is_overwritten(string kind)
    {
        var store = _fixture.Open(kind);
        foreach (var sync in new[] { false, true })
        {
            var first = sync ? 100 : 0;
            for (var i = 0; i < 5; i++)
                Put(store, first + i, version: 1, expiresAt: 50 - i);
            Put(store, first + 5, version: 1, expiresAt: 0);
            if (sync)
                await store.SyncAsync();
            Assert.Equal([$"{first + 3}", $"{first + 4}"], SortedNames(store.GetExpiredKeys(47, 9)));
            Assert.Single(store.GetExpiredKeys(47, 1));
            Assert.Empty(store.GetExpiredKeys(45, 9));
            Assert.Equal(5, store.GetExpiredKeys(50, 9).Count);
            Put(store, first + 4, version: 2, expiresAt: 60); // Postpone the expiration.
            Put(store, first + 3, version: 2, expiresAt: 0); // Remove the expiration.
            StoreFixture.Put(store, CreateKey(first + 2), StoreFixture.Value(2, null));
            if (sync)
                await store.SyncAsync();
            Assert.Equal([$"{first}", $"{first + 1}"], SortedNames(store.GetExpiredKeys(50, 9)));
            // The store must also find a key that expires before any time previously passed to GetExpiredKeys.
            Put(store, first + 2, version: 3, expiresAt: 10);
            if (sync)
                await store.SyncAsync();
            Assert.Contains($"{first + 2}", SortedNames(store.GetExpiredKeys(10, 9)));
            foreach (var i in new[] { 0, 1, 2 })
                StoreFixture.Put(store, CreateKey(first + i), StoreFixture.Value(4, null));
            if (sync)
                await store.SyncAsync();
            Assert.Empty(store.GetExpiredKeys(59, 9));
            Assert.Equal($"{first + 4}", Assert.Single(SortedNames(store.GetExpiredKeys(60, 9))));
            StoreFixture.Put(store, CreateKey(first + 4), StoreFixture.Value(4, null));
            Assert.Empty(store.GetExpiredKeys(long.MaxValue, 9));
        }
    }

    [Fact]
    public async Task Store_lists_expired_keys_after_a_restart()
    {
        using (var store = _fixture.Open())
        {
            Put(store, 1, version: 1, expiresAt: 50);
            Put(store, 2, version: 1, expiresAt: -50);
            await store.SyncAsync();
            Put(store, 1, version: 2, expiresAt: 60);
            await store.SyncAsync();
        }
        using var reopened = _fixture.Open();
        Assert.Equal("2", Assert.Single(SortedNames(reopened.GetExpiredKeys(59, 9))));
        Assert.Equal(["1", "2"], SortedNames(reopened.GetExpiredKeys(60, 9)));
    }

    [Theory, InlineData("memory", false), InlineData("rocks", false), InlineData("rocks", true)]
    public async Task Store_lists_a_locked_record_when_the_lock_is_overdue_and_never_as_a_tombstone(string kind, bool reopens)
    {
        var (store, version) = (_fixture.Open(kind), Make.Version(1, 2));
        var held = new TransactionLock(new TransactionId(UInt128.MaxValue, 3), Make.Version(1, 1, node: 7), 4, TimeoutMs: 250)
        {
            Version = version,
            WallMs = 1000,
        };
        Record[] records =
        [
            new() { Version = version, Lock = held },
            new()
            {
                Version = version,
                Modified = Make.Version(1, 1),
                Value = [1],
                ExpiresAt = 50,
                Lock = held,
            },
        ];
        for (var i = 0; i < records.Length; i++)
            StoreFixture.Put(store, CreateKey(i), records[i]);
        await store.SyncAsync();
        if (reopens)
        {
            ((IDisposable)store).Dispose();
            store = _fixture.Open(kind);
        }

        Assert.Empty(store.GetExpiredKeys(held.OverdueAt - 1, 9));
        Assert.Equal(["0", "1"], SortedNames(store.GetExpiredKeys(held.OverdueAt, 9)));
        for (var i = 0; i < records.Length; i++)
        {
            var (key, shard) = (CreateKey(i), StoreFixture.ShardOf(CreateKey(i)));
            Assert.Equal(held, store.Get(shard, key).Record.Lock);
            Assert.Equal(RecordMetadata.From(key, new StoredRecord(records[i], false)), store.GetMetadata(shard, key));
            Assert.False(store.GetMetadata(shard, key).IsTombstone);
            StoreFixture.Put(store, key, records[i].Unlock(Make.Version(1, 3), TransactionStep.CreateFinish(held.Id, null)));
        }
        await store.SyncAsync();
        Assert.True(store.GetMetadata(StoreFixture.ShardOf(CreateKey(0)), CreateKey(0)).IsTombstone);
        Assert.Equal(["1"], SortedNames(store.GetExpiredKeys(50, 9)));
        Assert.Equal(["1"], SortedNames(store.GetExpiredKeys(long.MaxValue, 9)));
    }

    private static Key CreateKey(int i) => new($"{i}");

    private static IEnumerable<string> SortedNames(IReadOnlyList<Key> keys) =>
        keys.Select(k => k.ToString()).Order(StringComparer.Ordinal);

    private static void Put(IRecordStore store, int i, ulong version, long expiresAt) =>
        StoreFixture.Put(
            store,
            CreateKey(i),
            new Record
            {
                Version = Make.Version(1, version),
                Modified = Make.Version(1, version),
                Value = [1],
                ExpiresAt = expiresAt,
            }
        );
}
