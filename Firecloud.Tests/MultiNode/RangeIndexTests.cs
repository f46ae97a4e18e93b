using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>
/// Tests that range reads stay correct when replicas fill their key indexes by repair and recovery (see range reads in
/// docs/internals/protocol.md).
/// </summary>
public sealed class RangeIndexTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    private const int Keys = 300;
    private const int DeletedKeys = 20;
    private static readonly Principal User = new("reader", AccessLevel.Read, []);

    [Fact]
    public async Task Range_is_correct_after_anti_entropy_and_recovery_and_without_the_master()
    {
        await StartClusterAsync($"{FastAntiEntropy}\nfirecloud.advanced.coordinator.max-retransmit-backlog = 16", onDisk: true);
        await PartitionAsync([3], [0, 1, 2]);
        await AwaitVotesAsync(4, 0, 1, 2);
        await PutKeysAsync(Keys, 0, 1, 2);
        await RunOnKeysAsync(DeletedKeys, [0], _ => Operation.Delete());
        await AwaitVotesAsync(1, 3);
        Assert.Equal(RefusalCode.NoQuorum, (await ReadAsync(3, KeyInterval.All, false)).Refusal?.Reason);

        await HealAsync([3], [0, 1, 2]);
        await AwaitStatusAsync(3, s => s.Members.All(m => m is { Reachable: true, DifferingShards: 0 }));
        await ExpectRangeAsync(3);

        await CrashAsync(2);
        Cluster.Wipe(2);
        Start(2);
        await AwaitHealthyAsync();
        await ExpectRangeAsync(2);

        await CrashAsync(0);
        await AwaitVotesAsync(3, 1, 2, 3);
        await ExpectRangeAsync(1, 2, 3);
    }

    [Fact]
    public async Task Range_is_correct_at_old_and_new_members_after_a_membership_change()
    {
        await StartClusterAsync(spares: 1);
        await PutKeysAsync(Keys, LiveNodes);
        await RunOnKeysAsync(DeletedKeys, [0], _ => Operation.Delete());
        StartSpare(4, slot: 4);
        await Cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.Add, "", Cluster.GetEndpoint(4), 1));
        await ExpectRangeAsync(0, 4);
    }

    private Task<RangeResponse> ReadAsync(int node, KeyInterval interval, bool isReverse)
    {
        var request = new RangeRequest(interval, 100, TimeoutMs) { IsReverse = isReverse, WithValues = true };
        return Cluster.Node(node).ReadRangeAsync(request, User, CancellationToken.None).WaitAsync(2 * Timeout);
    }

    // Reads all keys in ascending and descending order. Successive page requests rotate through the given nodes.
    private async Task ExpectRangeAsync(params int[] nodes)
    {
        var expected = Enumerable.Range(DeletedKeys, Keys - DeletedKeys).Select(i => $"key-{i} value {i}");
        expected = expected.Order(StringComparer.Ordinal);
        foreach (var isReverse in (bool[])[false, true])
        {
            var (found, remaining) = (new List<string>(), (KeyInterval?)KeyInterval.All);
            for (var page = 0; remaining is not null; page++)
            {
                // A refusal is retried, because a busy machine can make healthy members appear unreachable.
                RangeResponse response = null!;
                await EventuallyAsync(async () =>
                    Assert.Null((response = await ReadAsync(nodes[page % nodes.Length], remaining, isReverse)).Refusal)
                );
                found.AddRange(response.Entries.Select(entry => $"{entry.Key} {Make.Text(entry.Value)}"));
                remaining = response.Remaining;
            }
            Assert.Equal(isReverse ? expected.Reverse() : expected, found);
        }
    }
}
