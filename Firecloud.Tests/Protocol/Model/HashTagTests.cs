using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public sealed class HashTagTests
{
    // The first four cases are the examples of the Redis cluster specification.
    [Theory]
    [InlineData("{user1000}.following", "user1000")]
    [InlineData("foo{}{bar}", "foo{}{bar}")]
    [InlineData("foo{{bar}}zap", "{bar")]
    [InlineData("foo{bar}{zap}", "bar")]
    [InlineData("a}b{c", "a}b{c")]
    [InlineData("}{a}", "a")]
    [InlineData("{", "{")]
    [InlineData("plain", "plain")]
    public void Keys_and_lock_names_are_sharded_by_the_Redis_hash_tag_rule(string name, string hashed)
    {
        var expected = HashSlots.Compute(Make.Bytes(hashed));
        Assert.Equal(expected, new Key(name).HashSlot);
        Assert.Equal(expected, new Key(LockNames.ToKey(Make.Bytes(name))).HashSlot);
    }

    [Theory]
    [InlineData("foo", 12182)]
    [InlineData("bar", 5061)]
    [InlineData("123456789", 0x31C3)]
    [InlineData("somekey", 11058)]
    [InlineData("foo{hash_tag}", 2515)]
    public void Key_and_its_pages_have_the_hash_slot_of_Redis_in_every_database(string name, int hashSlot) =>
        Assert.All([new Key(name), new Key($"\0db\01\0{name}"), new Key($"\0db\015\0{name}")], key =>
            Assert.Equal((hashSlot, hashSlot), (key.HashSlot, PageKeys.Create(key, 1, 1).HashSlot))
        );

    [Theory, InlineData(1), InlineData(3), InlineData(7), InlineData(256), InlineData(1001), InlineData(16383), InlineData(16384)]
    public void Shards_divide_the_hash_slots_into_consecutive_ranges_of_similar_size(int shards)
    {
        Assert.Equal((0, HashSlots.Count), (HashSlots.GetFirst(0, shards), HashSlots.GetFirst(shards, shards)));
        for (var shard = 0; shard < shards; shard++)
        {
            var (first, end) = (HashSlots.GetFirst(shard, shards), HashSlots.GetFirst(shard + 1, shards));
            Assert.InRange(end - first, HashSlots.Count / shards, (HashSlots.Count / shards) + 1);
            Assert.Equal((shard, shard), (HashSlots.ToShard(first, shards), HashSlots.ToShard(end - 1, shards)));
        }
    }

    [Fact]
    public void Keys_with_the_same_hash_tag_spread_over_Merkle_tree_leaves_and_have_distinct_hashes()
    {
        var keys = Enumerable.Range(0, 100_000).Select(i => new Key($"{{tag}}{i}")).ToArray();
        Assert.Single(keys.DistinctBy(key => key.Shard(HashSlots.Count)));
        Assert.All(keys.CountBy(key => key.Leaf), leaf => Assert.InRange(leaf.Value, 1400, 1750));
        Assert.InRange(keys.DistinctBy(key => key.Hash).Count(), 99_990, 100_000);
    }

    [Fact]
    public void Reserved_keys_stay_in_their_shard_when_their_bytes_contain_braces()
    {
        const int Braces = 0x7B41_7D05;
        Assert.Equal(Braces % HashSlots.Count, TransactionKeys.ForSlot((UInt128)Braces << 96).HashSlot);
        Assert.Equal(Braces % HashSlots.Count, ReservedKeys.CreateInHashSlot(Braces, "{a}"u8).HashSlot);
        Assert.All(Enumerable.Range(0, 256), shard => Assert.Equal(shard, TransactionKeys.ForBackupList(shard, 256).Shard(256)));
    }
}
