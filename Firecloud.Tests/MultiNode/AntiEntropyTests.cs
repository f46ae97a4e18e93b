using System.Diagnostics;
using System.Globalization;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>
/// Tests that replicas copy the writes that they missed and purge tombstones (see anti-entropy in docs/internals/protocol.md).
/// </summary>
public sealed class AntiEntropyTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    // Limits how many writes the coordinator retransmits, so that anti-entropy must repair most of the writes that a partitioned
    // node misses.
    private const string SmallBacklog = $"{FastAntiEntropy}\nfirecloud.advanced.coordinator.max-retransmit-backlog = 16";

    [Fact]
    public async Task Isolated_node_catches_up_after_the_partition_heals()
    {
        const int Keys = 600;
        await StartClusterAsync(SmallBacklog);
        await IsolateNode3Async();
        await PutKeysAsync(Keys, 0, 1, 2);
        Assert.Equal(0, Cluster.Node(3).Counters.Keys);

        await HealAsync([3], [0, 1, 2]);

        await AwaitStatusAsync(3, s => s.Counters["storedKeys"] == Keys && IsConverged(s));
        await EventuallyAsync(() => Assert.InRange(Cluster.Node(3).Counters.RecordsRepaired, Keys * 2 / 3 + 1, long.MaxValue));
        Assert.Equal(0, Cluster.Node(3).Counters.DivergentKeys);
        await ExpectKeysAsync(Keys, 3);
    }

    [Fact]
    public Task A_node_that_was_isolated_under_load_converges() =>
        IsolateUnderLoadAsync($"{SmallBacklog}\nfirecloud.advanced.coordinator.tombstone-purge-delay = 200 ms", load =>
            load.BurstAsync(300)
        );

    [Fact]
    [Trait("Category", "Soak")]
    public Task A_node_that_was_isolated_under_load_for_a_long_time_converges()
    {
        var seconds = int.Parse(
            Environment.GetEnvironmentVariable("FIRECLOUD_CUT_SECONDS") ?? "10",
            CultureInfo.InvariantCulture
        );
        return IsolateUnderLoadAsync("", load => load.BurstAsync(300, () => Task.Delay(TimeSpan.FromSeconds(seconds))));
    }

    [Fact]
    public async Task Tombstones_are_purged_only_after_every_member_has_accepted_them()
    {
        const int Keys = 300;
        await StartClusterAsync($"{FastAntiEntropy}\nfirecloud.advanced.coordinator.tombstone-purge-delay = 0 ms");
        await PutKeysAsync(Keys, 0);
        await IsolateNode3Async();
        await RunOnKeysAsync(Keys, [0], _ => Operation.Delete());

        // Write a marker key as a barrier: any premature purge would reach node 1 before the marker does. Node 1 must then still
        // store every tombstone.
        await PutAsync(0, "marker", "value");
        await AwaitStatusAsync(1, s => s.Counters["storedKeys"] == Keys + 1);
        await ExpectDoneAsync(0, "marker", Operation.Delete());

        await HealAsync([3], [0, 1, 2]);
        await ExpectAllPurgedAsync();
    }

    // This is a fast version of the soak test that deletes 100,000 keys. A low limit on the retransmission backlog makes the
    // shard owner purge most tombstones early, as it does in the soak test.
    [Fact]
    public Task A_mass_deletion_leaves_no_keys_in_stores_or_Merkle_trees() =>
        DeleteManyAsync(
            keys: 2000,
            $"{FastAntiEntropy}\nfirecloud.advanced.coordinator {{ max-retransmit-backlog = 320, tombstone-purge-delay = 200 ms }}"
        );

    [Fact]
    [Trait("Category", "Soak")]
    public Task A_deletion_of_100_000_keys_leaves_no_keys_in_stores_or_Merkle_trees() => DeleteManyAsync(keys: 100_000, "");

    private static bool IsConverged(NodeStatus status) => status.Members.All(m => m is { Reachable: true, DifferingShards: 0 });

    private async Task IsolateNode3Async()
    {
        await PartitionAsync([3], [0, 1, 2]);
        await AwaitVotesAsync(4, 0, 1, 2);
    }

    private async Task IsolateUnderLoadAsync(string settings, Func<CheckedLoad, Task> runPhase)
    {
        await StartClusterAsync(settings);
        var load = CreateLoad(LiveNodes, keys: 20_000);

        var result = await load.RunAsync(async () =>
        {
            await MeasureAsync("before the partition");
            await IsolateNode3Async();
            await MeasureAsync("during the partition");
            await HealAsync([3], [0, 1, 2]);
            await AwaitHealthyAsync();
            await MeasureAsync("after the partition");
        });

        // Replicas always differ a little under load, so they are compared after the load has ended.
        await AwaitAllStatusesAsync(s => IsConverged(s) && s.Counters["behind"] == 0);
        Output.WriteLine($"{result}; node 3 copied {Cluster.Node(3).Counters.RecordsRepaired} records");
        Assert.Equal(0, result.Refused);
        Assert.True(Cluster.Node(3).Counters.RecordsRepaired > 0, "Node 3 had no records to copy.");
        await AwaitAllStatusesAsync(s =>
            s.Counters["storedKeys"] == Cluster.Node(0).Counters.Keys && s.Counters["divergent"] == 0
        );

        async Task MeasureAsync(string phase)
        {
            var (clock, before) = (Stopwatch.StartNew(), load.Operations);
            await runPhase(load);
            Output.WriteLine($"{(int)((load.Operations - before) / clock.Elapsed.TotalSeconds)} operations/s {phase}");
        }
    }

    private async Task DeleteManyAsync(int keys, string settings)
    {
        // Disable failover. A new shard owner cannot tell whether a retried delete was applied if its tombstone was purged.
        await StartClusterAsync($"{NoFailover}\n{settings}");
        await PutKeysAsync(keys, LiveNodes);
        await EventuallyAsync(() => Assert.Equal(keys, Cluster.Node(0).Counters.Keys));

        await RunOnKeysAsync(keys, LiveNodes, _ => Operation.Delete());

        await ExpectAllPurgedAsync();
    }

    private async Task ExpectAllPurgedAsync()
    {
        // Purging many tombstones can take minutes, so the timeout is extended as long as the key count keeps decreasing.
        foreach (var node in LiveNodes)
            await Cluster.UntilAsync(node, s => s.Counters["storedKeys"] == 0 && IsConverged(s), s => s.Counters["storedKeys"]);
        Assert.All(await RunOnKeysAsync(50, [3], _ => Operation.Get), result => Assert.Null(result.Value));
    }
}
