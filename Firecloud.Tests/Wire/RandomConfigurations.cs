using Firecloud.Protocol.Model;

namespace Firecloud.Tests.Wire;

/// <summary>Generates random cluster configuration records for <see cref="RandomMessages"/>.</summary>
internal static class RandomConfigurations
{
    public static ConfigurationRecord Next(Random random, Func<uint> nextEpoch)
    {
        var epoch = nextEpoch();
        return new ConfigurationRecord(NextConfiguration())
        {
            Revision = (uint)random.Next(100),
            Unsettled = Enumerable.Range(0, random.Next(5)).Select(_ => new Votes([2, random.Next(3), 1])).ToArray(),
            Goal = random.Next(2) == 0 ? NextConfiguration() : null,
        };

        Configuration NextConfiguration()
        {
            var isVacant = random.Next(2) == 0;
            Member[] members = [new("a", 1), isVacant ? Member.Vacant : new("b", 2), new("c", 3) { JoinedInEpoch = nextEpoch() }];
            return Configuration.Create(members, [2, isVacant ? 0 : 1, 1], RandomMessages.Shards, epoch);
        }
    }
}
