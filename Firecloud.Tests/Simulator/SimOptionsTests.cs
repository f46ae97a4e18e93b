using Firecloud.Simulator.Options;
using Xunit;

namespace Firecloud.Tests.Simulator;

/// <summary>Tests that the default search combines every swarm with every value of the options.</summary>
public sealed class SimOptionsTests
{
    private const int SeedsPerSwarm = 200;

    // An option with more values is drawn from a range, which the seeds of one swarm cannot cover.
    private const int MaxListedValues = 10;

    private static readonly ILookup<Swarm, ulong> Seeds = Enumerable
        .Range(0, SeedsPerSwarm * Swarms.All.Count)
        .Select(seed => (ulong)seed)
        .ToLookup(Swarms.ForSeed);

    private static readonly SimOptions[] Consecutive =
    [
        .. Enumerable.Range(0, 2000).Select(seed => SimOptions.Generate((ulong)seed)),
    ];

    [Fact, Trait("Category", "Extended")]
    public void Every_swarm_draws_every_value_of_every_option()
    {
        var drawn = Seeds.ToDictionary(seeds => seeds.Key.Name, seeds => seeds.Select(SimOptions.Generate).ToList());
        AssertAllValues(options => options);
        AssertAllValues(options => options.Proposer);
        AssertAllValues(options => options.Gateway);
        AssertAllValues(options => options.Stream);

        void AssertAllValues<T>(Func<SimOptions, T> getPart)
        {
            foreach (var option in typeof(T).GetProperties().Where(property => property.PropertyType.IsPrimitive))
            {
                var incomplete = FindIncomplete(drawn, options => option.GetValue(getPart(options)));
                Assert.True(incomplete.Count == 0, $"{string.Join(", ", incomplete)} miss a value of {option.Name}.");
            }
        }
    }

    [Fact]
    public void Only_the_listed_swarms_restrict_a_protocol_mechanism()
    {
        var focused = Seeds.ToDictionary(seeds => seeds.Key.Name, seeds => seeds.Select(seeds.Key.ForSeed).ToList());
        AssertRestricted(options => options.Proposer.LogSlots);
        AssertRestricted(
            options => options.PreferredMode,
            ["commit-log", "commit-log-takeovers", .. CellLogSwarms.All.Select(swarm => swarm.Name)]
        );
        AssertRestricted(options => options.Proposer.HandOverTimeoutMs > 0);
        AssertRestricted(options => options.Proposer.MaxDedupEntries);
        AssertRestricted(options => options.Proposer.AcceptDelayMs);
        AssertRestricted(options => options.Proposer.ThrottleAfterMs);
        AssertRestricted(options => options.Proposer.HedgeAfterMs);
        AssertRestricted(options => options.Proposer.ReclaimAfterGets);
        AssertRestricted(options => options.Proposer.MinDeltaCopyBytes);
        AssertRestricted(options => options.Proposer.MaxBatches, "leases", "sliding");
        AssertRestricted(options => options.Gateway.MaxBatches);
        AssertRestricted(options => options.Stream.SliceRecords);
        AssertRestricted(options => options.MinRecordsForRepairPass, "streams");
        AssertRestricted(options => options.LargeValueThreshold, "large-values");
        AssertRestricted(options => options.InjectsSuspicions, "demotion", "planned-stops", "hot-key", "transaction-demotions");

        void AssertRestricted(Func<SimOptions, object?> getValue, params string[] swarms) =>
            Assert.Equal(swarms.Order(), FindIncomplete(focused, getValue).Order());
    }

    // Returns the swarms that lack a value that consecutive seeds produce.
    private static List<string> FindIncomplete(Dictionary<string, List<SimOptions>> bySwarm, Func<SimOptions, object?> getValue)
    {
        var values = Consecutive.Select(getValue).ToHashSet();
        if (values.Count > MaxListedValues)
            return [];
        return [.. bySwarm.Keys.Where(swarm => !values.All(bySwarm[swarm].Select(getValue).Contains))];
    }
}
