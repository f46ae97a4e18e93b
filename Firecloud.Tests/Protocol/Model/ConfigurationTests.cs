// Tests the validation of a configuration and the order in which members are preferred as shard owners (see
// docs/internals/protocol.md).
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Model;

public class ConfigurationTests
{
    [Theory]
    [InlineData(2, 1, 1, 1)]
    [InlineData(1, 1, 2, 1)]
    [InlineData(1, 1, 1)]
    [InlineData(1)]
    [InlineData(3, 1, 1, 1, 1, 1, 1, 1)]
    public void GetPreferredOwner_returns_the_master_or_else_the_first_candidate(params int[] votes)
    {
        var configuration = Make.Configuration(16, votes);
        var master = configuration.Votes.Master;
        foreach (var candidates in MemberSet.FirstN(votes.Length).GetSubsets())
            Assert.Equal(candidates.OrderBy(m => m != master).Append(-1).First(), configuration.GetPreferredOwner(candidates));
    }

    [Fact]
    public void Configuration_rejects_invalid_arguments_with_an_actionable_message()
    {
        Member[] twoMembers = [new("a", 1), new("b", 1)];
        AssertRejected("has 2 members but 3 vote counts. Specify one vote count per member", () =>
            new Configuration(twoMembers, new Votes([1, 1, 1]), 1)
        );
        AssertRejected("Two members have the address a:1. Each member needs a unique address", () =>
            new Configuration([twoMembers[0], twoMembers[0]], new Votes([1, 1]), 1)
        );
        AssertRejected("The shard count is 0, but it must be between 1 and 16384", () =>
            new Configuration(twoMembers, new Votes([1, 1]), 0)
        );
        AssertRejected("The shard count is 16385, but it must be between 1 and 16384", () =>
            new Configuration(twoMembers, new Votes([1, 1]), 16385)
        );

        static void AssertRejected(string message, Func<Configuration> create) =>
            Assert.Contains(message, Assert.Throws<ArgumentException>(create).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Key_to_shard_mapping_is_uniform_and_stable()
    {
        var counts = new int[64];
        for (var i = 0; i < 64_000; i++)
            counts[new Key($"key {i}").Shard(64)]++;
        Assert.All(counts, c => Assert.InRange(c, 850, 1150));
        // Shard numbers are part of the wire and disk formats, so these values must never change.
        Assert.Equal((242, 198, 119), (Shard("a"), Shard("greeting"), Shard("k")));

        static int Shard(string key) => new Key(key).Shard(256);
    }
}
