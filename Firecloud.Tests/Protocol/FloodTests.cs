// Tests the defenses against hash flooding, in which an attacker crafts keys or IDs that all have the same hash.
//
// Keys are placed with unkeyed XXH3, so anyone can compute collisions. If eight bytes of a key equal an internal XXH3 constant,
// the following eight bytes do not affect the hash.
using System.Buffers.Binary;
using System.Reflection;
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Protocol;

public sealed class FloodTests
{
    private static ReadOnlySpan<byte> Deaf => [0xde, 0xd4, 0x6d, 0xe9, 0x83, 0x90, 0x97, 0xdb];

    [Fact]
    public void Keys_that_all_hash_alike_have_places_of_their_own_in_a_dictionary()
    {
        var keys = Enumerable.Range(0, 1000).Select(KeyOf).ToArray();
        Assert.Single(keys.Select(k => k.Hash).Distinct());
        Assert.InRange(keys.Select(k => k.GetHashCode()).Distinct().Count(), 990, 1000);
        Assert.Equal(KeyOf(7).GetHashCode(), keys[7].GetHashCode());
        Assert.Equal(256, Enumerable.Range(0, 256).Select(i => new Key([1, 2, (byte)i]).GetHashCode()).Distinct().Count());
    }

    [Fact]
    public void Numbers_of_requests_and_gateways_too()
    {
        Assert.InRange(
            Enumerable.Range(0, 1000).Select(i => new RequestId(Alike(i), Alike(i)).GetHashCode()).Distinct().Count(),
            990,
            1000
        );
        var (table, address) = (new GatewayTable(10_000), new Address());
        for (var i = 0; i < 4000; i++)
            table.Use(Alike(i), new Requester(address, "host", false), address, 0);
        Assert.Equal(4000, table.Count);
        Assert.InRange(address.Compared, 0, 100);

        static ulong Alike(int i) => (ulong)i << 32 | (uint)i;
    }

    // Regression test: reading one scan page iterated over the entire Merkle tree leaf, which blocked the replica from voting in
    // the meantime.
    [Fact]
    public void A_page_goes_through_no_more_of_a_leaf_than_it_holds()
    {
        var (store, listed) = Counted(10_000);
        var configuration = Make.Configuration();
        var question = new ScanQuestion(configuration.Epoch, 1, new ScanPosition(0, KeyOf(0).Leaf, null), false);
        var page = ScanServer.Read(store, configuration, 0, question, 48 << 10);
        Assert.InRange(page.Entries.Count, 100, 300);
        Assert.InRange(listed(), page.Entries.Count, page.Entries.Count + 40);
        Assert.Equal(page.Entries[^1].Key, page.UpTo.Key);
    }

    // The keys differ only in their last byte. The test counts distinct hash codes because a linear search through the leaf could
    // otherwise be detected only by timing.
    [Fact]
    public void Keys_of_one_leaf_have_places_of_their_own_in_memory()
    {
        var places = Enumerable.Range(0, 256).Select(last => LeafIndex.HashOf(OddKeyOf((byte)last))).Distinct().Count();
        Assert.InRange(places, 250, 256);
    }

    // Regression test: the response for the entire leaf exceeded the maximum frame size, so neither that leaf nor the other
    // leaves in the response were ever repaired.
    [Fact]
    public void A_leaf_that_fits_into_no_answer_is_caught_up_part_by_part_and_others_with_it()
    {
        const int many = 30_000;
        var configuration = Make.Configuration();
        var (full, empty) = (Filled(many), new MemoryRecordStore(1, 4));
        for (var i = 0; i < 100; i++)
            full.Keep(0, new Key($"other {i}"), new StoredRecord(Make.Written(Make.Version(1, 1), "v"), Heard: false));
        var limits = new CatchUpLimits(1, 0, 48 << 10);
        var (asker, answerer) = (new CatchUp(configuration, 0, empty, limits), new CatchUp(configuration, 1, full, limits));
        asker.SetReachable(3);
        var longest = 0L;
        for (var now = 1L; empty.Count < full.Count; now += 2)
        {
            Assert.InRange(now, 0, 5000);
            asker.OnTick(now);
            while (asker.Outbox.Count > 0)
            {
                var message = asker.Outbox[0].Message;
                asker.Outbox.Clear();
                switch (message)
                {
                    case TreeQuestion q:
                        asker.OnAnswer(answerer.OnQuestion(q));
                        break;
                    case VersionsQuestion q:
                        var versions = answerer.OnQuestion(q);
                        longest = Math.Max(longest, versions.Versions.Sum(v => v.Key.Length + 48L));
                        asker.OnAnswer(versions);
                        break;
                    case RecordsQuestion q:
                        asker.OnAnswer(answerer.OnQuestion(q));
                        break;
                }
            }
        }
        Assert.InRange(longest, 1, 3 << 19);
        Assert.Equal(HashTree.ShardHash(full, 0), HashTree.ShardHash(empty, 0));
    }

    [Theory, InlineData("memory"), InlineData("rocks")]
    public async Task A_leaf_is_listed_part_by_part_in_order_also_what_is_not_synced(string kind)
    {
        using var bench = new StoreFixture();
        var store = bench.Open(kind);
        var keys = Enumerable.Range(0, 60).Select(KeyOf).ToArray();
        var (shard, leaf) = (StoreFixture.ShardOf(keys[0]), keys[0].Leaf);
        foreach (var i in Enumerable.Range(0, 40).Reverse())
            StoreFixture.Put(store, keys[i], StoreFixture.Value(1, i % 4 == 0 ? null : "v"));
        await store.SyncAsync();
        foreach (var i in Enumerable.Range(0, 20).Where(i => i % 4 == 0))
            store.Remove(shard, keys[i]);
        foreach (var i in Enumerable.Range(30, 30))
            StoreFixture.Put(store, keys[i], StoreFixture.Value(2, "w"));
        var expected = keys.Where((_, i) => i >= 20 || i % 4 != 0).OrderBy(k => k, Key.ByBytes).ToList();
        var found = new List<Key>();
        for (IReadOnlyList<Key> part = [default]; part.Count > 0; found.AddRange(part))
        {
            part = store.Keys(shard, leaf, found.Count > 0 ? found[^1] : null, 7);
            Assert.InRange(part.Count, 0, 7);
        }
        Assert.Equal(expected, found);
        Assert.Empty(store.Keys(shard, leaf ^ 1, null, 7));
    }

    private static Key KeyOf(int i)
    {
        var key = new byte[32];
        "user:app:"u8.CopyTo(key);
        Deaf.CopyTo(key.AsSpan(16));
        BinaryPrimitives.WriteInt64LittleEndian(key.AsSpan(24), i);
        return new Key(key);
    }

    private static Key OddKeyOf(byte last) => new([.. KeyOf(0).Bytes[..30], last]);

    private static MemoryRecordStore Filled(int keys)
    {
        var store = new MemoryRecordStore(1, 4);
        for (var i = 0; i < keys; i++)
            store.Keep(0, KeyOf(i), new StoredRecord(Make.Written(Make.Version(1, 1), "v"), Heard: false));
        return store;
    }

    private static (IRecordStore Store, Func<int> Listed) Counted(int keys)
    {
        var store = DispatchProxy.Create<IRecordStore, Counting>();
        var counting = (Counting)(object)store;
        counting.Store = Filled(keys);
        return (store, () => counting.Listed);
    }

    private sealed class Address
    {
        public int Compared { get; private set; }

        public override bool Equals(object? obj)
        {
            Compared++;
            return ReferenceEquals(this, obj);
        }

        public override int GetHashCode() => 1;
    }

    /// <summary>A store proxy that counts the keys that the store lists.</summary>
    public class Counting : DispatchProxy
    {
        internal IRecordStore Store { get; set; } = null!;

        public int Listed { get; private set; }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args)
        {
            var result = targetMethod!.Invoke(Store, args);
            if (result is IReadOnlyList<Key> keys)
                Listed += keys.Count;
            return result;
        }
    }
}
