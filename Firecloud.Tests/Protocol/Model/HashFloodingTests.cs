// Tests the defenses against hash flooding, in which an attacker crafts keys or IDs that all have the same hash.
//
// Keys are placed with unkeyed XXH3, so anyone can compute collisions. If eight bytes of a key equal an internal XXH3 constant,
// the following eight bytes do not affect the hash.
using System.Buffers.Binary;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public sealed class HashFloodingTests
{
    private static ReadOnlySpan<byte> CollisionConstant => [0xde, 0xd4, 0x6d, 0xe9, 0x83, 0x90, 0x97, 0xdb];

    [Fact]
    public void Keys_whose_shard_hashes_collide_still_have_distinct_dictionary_hash_codes()
    {
        var keys = Enumerable.Range(0, 1000).Select(CollidingKey).ToArray();
        Assert.Single(keys.Select(k => k.Hash).Distinct());
        Assert.InRange(keys.Select(k => k.GetHashCode()).Distinct().Count(), 990, 1000);
        Assert.Equal(CollidingKey(7).GetHashCode(), keys[7].GetHashCode());
        Assert.Equal(256, Enumerable.Range(0, 256).Select(i => new Key([1, 2, (byte)i]).GetHashCode()).Distinct().Count());
    }

    [Fact]
    public void Crafted_request_IDs_and_gateway_IDs_do_not_collide_in_hash_tables()
    {
        Assert.InRange(
            Enumerable.Range(0, 1000).Select(i => new RequestId(CollidingId(i), CollidingId(i)).GetHashCode()).Distinct().Count(),
            990,
            1000
        );
        var (table, address) = (new GatewayTable(10_000), new CountingAddress());
        for (var i = 0; i < 4000; i++)
            table.GetOrAdd(CollidingId(i), new Requester(address, "host", false), new ReplyTarget(address), 0);
        Assert.Equal(4000, table.Count);
        Assert.InRange(address.ComparisonCount, 0, 100);

        static ulong CollidingId(int i) => (ulong)i << 32 | (uint)i;
    }

    // Regression test: reading one scan page iterated over the entire Merkle tree leaf, which blocked the replica from voting in
    // the meantime.
    [Fact]
    public void RangePageServer_reads_only_about_one_page_of_keys_from_a_large_Merkle_tree_leaf()
    {
        var store = CountingStore.Wrap(CreateFilledStore(10_000));
        var configuration = Make.Configuration();
        var request = new RangeSliceRequest(0, 1, KeyInterval.All, false, 1000, RangeSliceContent.Keys) { InLeafOrder = true };
        var page = Make.Slice(store.Proxy, configuration, 0, request, 48 << 10);
        Assert.Equal(64, page.Entries.Count);
        Assert.InRange(store.ListedKeys, page.Entries.Count, page.Entries.Count + 40);
        Assert.True(page.HasMore);

        var rest = new RangeOrder(IsReverse: false, IsByLeaf: true, Shards: 1).After(request.Interval, page.Entries[^1].Key)!;
        var next = Make.Slice(store.Proxy, configuration, 0, request with { Interval = rest }, 48 << 10);
        Assert.InRange(store.ListedKeys, 128, 128 + 80);
        Assert.Equal(
            Enumerable.Range(0, 10_000).Select(CollidingKey).Order(Key.ByBytes).Take(128),
            page.Entries.Concat(next.Entries).Select(entry => entry.Key)
        );
    }

    // Colliding hashes would turn each lookup in the leaf into a linear search. The test counts distinct hashes, which is more
    // reliable than measuring lookup time.
    [Fact]
    public void LeafIndex_computes_distinct_hashes_for_keys_that_differ_only_in_the_last_byte()
    {
        var distinctHashes = Enumerable
            .Range(0, 256)
            .Select(last => LeafIndex.ComputeHash(KeyWithLastByte((byte)last)))
            .Distinct()
            .Count();
        Assert.InRange(distinctHashes, 250, 256);
    }

    // Regression test: the keys of one Merkle tree leaf made a response exceed the maximum frame size. As a result, none of the
    // leaves in that response was ever repaired.
    [Fact, Trait("Category", "Extended")]
    public void AntiEntropy_repairs_all_leaves_when_one_leaf_is_too_large_for_a_single_response()
    {
        const int keyCount = 30_000;
        var configuration = Make.Configuration();
        var (full, empty) = (CreateFilledStore(keyCount), new MemoryRecordStore(1, 4));
        for (var i = 0; i < 100; i++)
            full.StoreRecord(
                0,
                new Key($"other {i}"),
                new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1), "v"), IsUnaccepted: false)
            );
        var limits = new AntiEntropyLimits(1, 0, 48 << 10) { MinRecordsForPass = int.MaxValue };
        var (requester, responder) = (
            new AntiEntropy(configuration, 0, empty, limits, new Random(1)),
            new AntiEntropy(configuration, 1, full, limits, new Random(1))
        );
        requester.SetReachable([0, 1]);
        var maxResponseBytes = 0L;
        var server = new VersionServer(full, 1, limits.MessageSize, (_, response) => Deliver((VersionsResponse)response));
        for (var now = 1L; empty.Count < full.Count; now += 2)
        {
            Assert.InRange(now, 0, 5000);
            requester.OnTick(now);
            while (requester.Outbox.Count > 0)
            {
                var message = requester.Outbox[0].Message;
                requester.Outbox.Clear();
                switch (message)
                {
                    case TreeRequest q:
                        requester.OnResponse(responder.OnRequest(q));
                        break;
                    case VersionsRequest q:
                        server.OnRequest(q);
                        while (server.HasWork)
                            server.Step();
                        break;
                    case RecordsRequest q:
                        requester.OnResponse(responder.OnRequest(q));
                        break;
                }
            }
        }
        Assert.InRange(maxResponseBytes, 1, 49 << 10);
        Assert.Equal(AntiEntropy.ComputeShardHash(full, 0), AntiEntropy.ComputeShardHash(empty, 0));

        void Deliver(VersionsResponse versions)
        {
            maxResponseBytes = Math.Max(maxResponseBytes, versions.Versions.Sum(v => v.Key.Length + 48L));
            requester.OnResponse(versions);
            while (requester.HasWork)
                requester.Step();
        }
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task Store_lists_the_keys_of_a_Merkle_tree_leaf_in_ordered_pages_including_unsynced_changes(string kind)
    {
        using var bench = new StoreFixture();
        var store = bench.Open(kind);
        var keys = Enumerable.Range(0, 60).Select(CollidingKey).ToArray();
        var (shard, leaf) = (StoreFixture.ShardOf(keys[0]), keys[0].Leaf);
        foreach (var i in Enumerable.Range(0, 40).Reverse())
            StoreFixture.Put(store, keys[i], StoreFixture.Value(1, i % 4 == 0 ? null : "v"));
        await store.SyncAsync();
        foreach (var i in Enumerable.Range(0, 20).Where(i => i % 4 == 0))
            store.RemoveTombstone(shard, keys[i]);
        foreach (var i in Enumerable.Range(30, 30))
            StoreFixture.Put(store, keys[i], StoreFixture.Value(2, "w"));
        var expected = keys.Where((_, i) => i >= 20 || i % 4 != 0).OrderBy(k => k, Key.ByBytes).ToList();
        var found = new List<Key>();
        for (IReadOnlyList<Key> part = [default]; part.Count > 0; found.AddRange(part))
        {
            part = store.GetKeys(shard, leaf, found.Count > 0 ? found[^1] : null, 7);
            Assert.InRange(part.Count, 0, 7);
        }
        Assert.Equal(expected, found);
        Assert.Empty(store.GetKeys(shard, leaf ^ 1, null, 7));
    }

    private static Key CollidingKey(int i)
    {
        var key = new byte[32];
        "{user}:a:"u8.CopyTo(key);
        CollisionConstant.CopyTo(key.AsSpan(16));
        BinaryPrimitives.WriteInt64LittleEndian(key.AsSpan(24), i);
        return new Key(key);
    }

    private static Key KeyWithLastByte(byte last) => new([.. CollidingKey(0).Bytes[..30], last]);

    private static MemoryRecordStore CreateFilledStore(int keys)
    {
        var store = new MemoryRecordStore(1, 4);
        for (var i = 0; i < keys; i++)
            store.StoreRecord(
                0,
                CollidingKey(i),
                new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1), "v"), IsUnaccepted: false)
            );
        return store;
    }

    private sealed class CountingAddress
    {
        public int ComparisonCount { get; private set; }

        public override bool Equals(object? obj)
        {
            ComparisonCount++;
            return ReferenceEquals(this, obj);
        }

        public override int GetHashCode() => 1;
    }
}
