using Firecloud.Actors.Node;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests membership changes in a running cluster (see reconfiguration in docs/internals/protocol.md).</summary>
public sealed class MembershipTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    private const string WithEventFilters = """
        akka { loglevel = ERROR, loggers = ["Akka.TestKit.TestEventListener, Akka.TestKit"] }
        """;

    [Fact]
    public async Task Clients_are_served_during_a_series_of_membership_changes()
    {
        await StartClusterAsync(WithControlPlane, spares: 2);
        var load = CreateLoad([0, 1]);

        var result = await load.RunAsync(async () =>
        {
            await load.BurstAsync(200, () => CrashAsync(3));
            StartSpare(4, slot: 3);
            await ChangeAsync(0, MembershipCommand.Replace, member: 3, newNode: 4);
            await ChangeAsync(1, MembershipCommand.MoveMaster, member: 1);
            StartSpare(5, slot: 4);
            await ChangeAsync(2, MembershipCommand.Add, newNode: 5);
            await ChangeAsync(0, MembershipCommand.Remove, member: 2);
            await ChangeAsync(0, MembershipCommand.Remove, member: 4);
            await load.BurstAsync(200);
        });

        Assert.Equal(0, result.Refused);
        var membership = await AwaitEventAsync<MembershipChanged>(5, e => e.Epoch == Cluster.Node(0).Configuration.Epoch);
        Assert.Equal(((int[])[0, 1, 5]).ToDictionary(Cluster.GetEndpoint, _ => 1), membership.Votes);
    }

    [Fact]
    public async Task Clients_are_served_while_another_member_takes_over_from_a_crashed_master()
    {
        await StartClusterAsync();
        var load = CreateLoad([0, 1]);

        var result = await load.RunAsync(async () =>
        {
            await load.BurstAsync(200, () => CrashAsync(0));
            await ChangeAsync(1, MembershipCommand.MoveMaster, member: 1);
            await load.BurstAsync(200);
        });

        Assert.Equal(0, result.Refused);
        await AwaitEventAsync<MembershipChanged>(2, e => e.Votes[Cluster.GetEndpoint(1)] == 2);
    }

    [Fact]
    public async Task A_removed_member_can_rejoin_only_with_an_empty_store()
    {
        await StartClusterAsync(onDisk: true);
        await PutAsync(0, "key", "value");
        await ChangeAsync(0, MembershipCommand.Remove, member: 3);
        await AwaitShutdownAfterRemovalAsync(3);
        await CrashAsync(3);

        var refusal = Assert.ThrowsAny<Exception>(() => Start(3));
        Assert.Contains("is no longer a member of this cluster", $"{refusal}", StringComparison.Ordinal);
        await CrashAsync(3);

        Cluster.Wipe(3);
        Start(3);
        await AwaitStatusAsync(3, s => s.NotVotingReason!.Contains("It waits until it is added", StringComparison.Ordinal));
        await ChangeAsync(1, MembershipCommand.Add, newNode: 3);
        await AwaitStateAsync(3, VotingState.Voting);
        await ExpectValueAsync(3, "key", "value");
    }

    [Fact]
    public async Task A_member_that_moves_to_another_address_keeps_its_store()
    {
        await StartClusterAsync(onDisk: true, spares: 1);
        await PutAsync(0, "key", "value");
        await CrashAsync(3);
        StartSpare(4, slot: 3, dataDirectoryOf: 3);
        Assert.Equal(VotingState.Waiting, await NextStateAsync(4));

        await ChangeAsync(0, MembershipCommand.Move, member: 3, newNode: 4);

        // The node goes directly from Waiting to Voting, which proves that it kept its store and did not recover.
        Assert.Equal(VotingState.Voting, await NextStateAsync(4));
        await AwaitEventAsync<MembershipChanged>(4, e => e.Epoch == 2);
        await ExpectValueAsync(4, "key", "value");

        // The store now contains the new address, so a restart needs no further command.
        await CrashAsync(4);
        StartSpare(4, slot: 3, dataDirectoryOf: 3);
        await AwaitStateAsync(4, VotingState.Voting);
    }

    [Fact]
    public async Task Members_that_restart_with_an_outdated_membership_learn_the_current_one()
    {
        await StartClusterAsync(WithEventFilters, onDisk: true, spares: 1);
        await PutAsync(0, "key", "value");
        await CrashAsync(3);
        StartSpare(4, slot: 3);
        await ChangeAsync(0, MembershipCommand.Replace, member: 3, newNode: 4);

        // Keep the replaced node 3 partitioned until the log filter is installed. Otherwise the node could log its removal before
        // the filter is listening.
        int[] members = LiveNodes;
        await Task.WhenAll(members.Select(member => Cluster.SetLinkFaultAsync(member, 3, LinkFault.Partition)));
        Start(3);
        await CreateEventFilter(Cluster.System(3)).Error(start: "F207").ExpectOneAsync(Timeout, () => HealAsync(members, [3]));
        await AwaitShutdownAfterRemovalAsync(3);

        // Wipe node 2. Its settings still list the initial members, so it must learn the new membership from its peers.
        await CrashAsync(2, 3);
        Cluster.Wipe(2);
        Start(2);
        await AwaitEventAsync<MembershipChanged>(2, e => e.Epoch == 2);
        await AwaitStateAsync(2, VotingState.Voting);
        await ExpectValueAsync(2, "key", "value");
    }

    [Fact]
    public async Task An_unfinished_membership_change_resumes_after_a_restart_of_all_nodes()
    {
        await StartClusterAsync(onDisk: true, spares: 1);
        // The change cannot finish, because the new node is not running.
        await Cluster.BeginMemberChangeAsync(0, new MemberRequest(MembershipCommand.Add, "", Cluster.GetEndpoint(4), 1));
        foreach (var node in LiveNodes)
            await AwaitEventAsync<MembershipChanged>(node, e => e.Votes.Count == 5);

        await CrashAsync(0, 1, 2, 3);
        Start(0, 1, 2, 3);
        StartSpare(4, slot: 4);

        await AwaitStatusAsync(0, s => s.Change is null && s.Members.All(m => m is { Votes: 1, Voting: true }));
    }

    // A node can receive messages from another cluster if the two clusters share a secret and a member address is misconfigured.
    [Fact]
    public async Task A_node_ignores_the_membership_of_another_cluster()
    {
        await StartClusterAsync();
        var foreign = new ConfigurationRecord(new Configuration([new Member("x", 1)], new Votes([1]), 256, 9));

        NodeActor(1, "links").Tell(new Frame(new Codec(1, 256, 9).Encode(new ConfigurationUpdate(foreign), clusterId: 4711)));

        await AwaitStatusAsync(1, s => s.Counters["badFrames"] == 1);
        await PutAsync(1, "key", "value");
        await AwaitStatusAsync(1, s => s is { Epoch: 1, State: "voting" });
    }

    [Fact]
    public async Task A_replacement_member_uses_relays_when_a_link_fails()
    {
        await StartClusterAsync(spares: 1);
        await CrashAsync(3);
        StartSpare(4, slot: 3);
        await ChangeAsync(0, MembershipCommand.Replace, member: 3, newNode: 4);
        await AwaitStatusAsync(4, s => s.Members.All(m => m.Node == 3 || m is { Voting: true, Route: "direct" }));

        await PartitionAsync([4], [0]);

        await AwaitStatusAsync(4, s => s.Members[0].Route!.StartsWith("via", StringComparison.Ordinal));
        await PutAsync(4, "key", "value");
    }

    private Task ChangeAsync(int atNode, MembershipCommand command, int? member = null, int? newNode = null)
    {
        string AddressOf(int? node) => node is { } known ? Cluster.GetEndpoint(known) : "";
        var votes = command == MembershipCommand.Add ? 1 : 0;
        return Cluster.ChangeMembersAsync(atNode, new MemberRequest(command, AddressOf(member), AddressOf(newNode), votes));
    }

    private async Task<VotingState> NextStateAsync(int node) =>
        (await Probe(node).FishForMessageAsync<VotingStateChanged>(_ => true, Timeout)).State;
}
