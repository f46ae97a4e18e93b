using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Watch;
using Firecloud.Protocol.Wire;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests the reserved keys in which transactions record their outcome (commit slots) in a running cluster.</summary>
public sealed class CommitSlotTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    private static readonly Key Slot = TransactionKeys.ForSlot(1);

    [Fact]
    public async Task Commit_slots_are_copied_to_a_new_member_stay_hidden_and_can_be_deleted_while_the_master_is_down()
    {
        await StartClusterAsync(spares: 1);
        var client = RemoteClient(1, 2);
        // Forge a malicious commit record, whose second write targets a reserved key.
        TransactionWrite[] writes =
        [
            new(new Key("a"), default, Make.Bytes("committed"), ValueKind.String, 0, 0),
            new(TransactionKeys.ForSlot(2), default, [1], ValueKind.String, 0, 0),
        ];
        var tooLarge = new CommitRecord(1, [writes[0] with { Value = new byte[(1 << 20) + 1] }]);
        var commit = new Phase([(Slot, Operation.Put(tooLarge.Encode()))], TimeoutMs);
        await client.Transactions.RunAsync([commit], null, CancellationToken.None);
        Assert.Equal(RefusalCode.BadRequest, commit.Results[0].Reason);
        await RunAsync(client, Slot, Operation.Put(new CommitRecord(1, writes).Encode()));
        await RunAsync(client, TransactionKeys.ForBackupList(0, shards: 1), Operation.Put([1]));
        // Forge the lock too: its commit slot version refers to a member that does not exist.
        var held = new TransactionLock(new TransactionId(1, 1), Make.Version(1, 1, node: 7), Priority: 1, TimeoutMs: 1);
        await RunAsync(client, new Key("a"), TransactionStep.CreateLock(held, waitPriority: 1));

        await CrashAsync(3);
        StartSpare(4, slot: 3);
        await Cluster.ChangeMembersAsync(
            1,
            new MemberRequest(MembershipCommand.Replace, Cluster.GetEndpoint(3), Cluster.GetEndpoint(4), 0, false, false)
        );

        await AwaitStatusAsync(4, status => status.Counters["storedKeys"] == 4); // The configuration record is the fourth key.
        await ExpectValueAsync(4, "a", "committed");
        var range = await Cluster.Node(4).ReadRangeAsync(new(KeyInterval.All, 10, TimeoutMs), AccessPolicy.Member, default);
        Assert.Equal("a", Assert.Single(range.Entries).Key.ToString());

        await CrashAsync(0);
        await EventuallyAsync(async () =>
        {
            NodeActor(1, ActorNames.SlotCleaner).Tell(Tick.Instance);
            Assert.Null((await RunAsync(client, Slot, Operation.Get)).Value);
        });
        Assert.Equal([1], (await RunAsync(client, TransactionKeys.ForBackupList(0, shards: 1), Operation.Get)).Value);
    }

    [Fact]
    public void Range_reads_and_watches_exclude_internal_transaction_keys_even_when_a_client_requests_them()
    {
        foreach (var key in new[] { Slot, TransactionKeys.ForBackupList(0, shards: 1) })
        {
            Assert.True(ReservedKeys.Contains(key)); // Scans and exports skip all reserved keys.
            Assert.False(RangeScope.Unrestricted.Contains(key));
            Assert.False(new RangeScope([key.Bytes]).Contains(key));
            Assert.False(new WatchChannel([], 1).Covers(key));
            Assert.False(new WatchChannel(key.Bytes, 1) { IsExactKey = true }.Covers(key));
        }
    }

    private static async Task<OperationResult> RunAsync(FirecloudClient client, Key key, Operation operation)
    {
        var phase = new Phase([(key, operation)], TimeoutMs);
        await client.Transactions.RunAsync([phase], null, CancellationToken.None);
        Assert.True(phase.IsDone, phase.Results[0].Message);
        return phase.Results[0];
    }
}
