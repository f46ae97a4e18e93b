// Tests cluster bootstrap. A cluster is bootstrapped only once, when all members are reachable and have empty stores. See
// docs/internals/protocol.md.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

public class ClusterBootstrapTests
{
    private const ulong SettingsFingerprint = 99;

    private static readonly Votes Votes = new([2, 1, 1, 1]);

    private readonly ClusterBootstrap[] _nodes = [.. Enumerable.Range(0, 4).Select(i => CreateNode(i, (ulong)(10 + i)))];

    [Fact]
    public void Bootstrap_node_creates_the_cluster_only_after_all_members_respond()
    {
        ExchangeHeartbeat(0, 1);
        ExchangeHeartbeat(0, 2);
        Assert.All(_nodes, n => Assert.Equal((NodeState.Waiting, 0ul), (n.State, n.ClusterId)));
        Assert.Contains("Waiting for node 3", _nodes[0].GetNotVotingReason(Name), StringComparison.Ordinal);
        ExchangeHeartbeat(0, 3);
        Assert.Equal((NodeState.Voting, 1000ul), (_nodes[0].State, _nodes[0].ClusterId));
        Assert.Equal([10ul, 11, 12, 13], _nodes[0].InitialStoreIds);
        for (var i = 1; i < 4; i++)
            ExchangeHeartbeat(i, 0);
        Assert.All(_nodes, n => Assert.Equal((NodeState.Voting, 1000ul), (n.State, n.ClusterId)));
        Assert.All(_nodes, n => Assert.Null(n.GetNotVotingReason(Name)));
    }

    [Fact]
    public void Initial_member_votes_only_after_persisting_the_cluster_identity()
    {
        for (var i = 1; i < 4; i++)
            ExchangeHeartbeat(0, i, persisted: false);
        Assert.Equal((NodeState.Joining, 1000ul), (_nodes[0].State, _nodes[0].ClusterId));
        ExchangeHeartbeat(1, 0, persisted: false);
        Assert.Equal((NodeState.Joining, MemberSet.Empty), (_nodes[1].State, _nodes[1].VotingMembers));
        Assert.Equal(MemberSet.Empty, _nodes[0].VotingMembers);
        _nodes[0].OnIdentitySynced();
        ExchangeHeartbeat(1, 0);
        Assert.Equal(
            (NodeState.Voting, NodeState.Voting, MemberSet.Of(0, 1)),
            (_nodes[0].State, _nodes[1].State, _nodes[1].VotingMembers)
        );
    }

    [Fact]
    public void Restarted_member_with_a_complete_store_votes_after_a_quorum_responds()
    {
        Bootstrap();
        var persisted = new StoreIdentity(12) { ClusterId = 1000, InitialStoreIds = _nodes[2].InitialStoreIds };
        _nodes[2] = CreateNode(2, persisted);
        ExchangeHeartbeat(2, 1);
        Assert.Equal(
            (NodeState.VerifyingStore, 1000ul, MemberSet.Of(1)),
            (_nodes[2].State, _nodes[2].ClusterId, _nodes[2].VotingMembers)
        );
        Assert.Contains("No response from: node 0, node 3.", _nodes[2].GetNotVotingReason(Name), StringComparison.Ordinal);
        ExchangeHeartbeat(2, 3);
        Assert.Equal((NodeState.Voting, null), (_nodes[2].State, _nodes[2].GetNotVotingReason(Name)));
        _nodes[2] = CreateNode(2, persisted with { IsRecovering = true });
        Assert.Equal(NodeState.Waiting, _nodes[2].State);
    }

    [Fact]
    public void Initial_member_that_restarts_during_bootstrap_rejoins_without_recovery()
    {
        for (var i = 1; i < 4; i++)
            ExchangeHeartbeat(0, i);
        ExchangeHeartbeat(1, 0);
        ExchangeHeartbeat(2, 0, persisted: false);
        _nodes[2] = CreateNode(2, 12); // The node restarts with the same data directory.
        ExchangeHeartbeat(2, 1);
        Assert.Equal((NodeState.VerifyingStore, 1000ul), (_nodes[2].State, _nodes[2].ClusterId));
        ExchangeHeartbeat(2, 3);
        Assert.Equal((NodeState.Voting, 1000ul), (_nodes[2].State, _nodes[2].ClusterId));
        // Node 0, which created the cluster, also restarts with its data directory. It rejoins that cluster instead of creating a
        // new one.
        _nodes[0] = CreateNode(0, 10, cluster: 2000);
        ExchangeHeartbeat(0, 1);
        Assert.Equal((NodeState.Voting, 1000ul), (_nodes[0].State, _nodes[0].ClusterId));
    }

    [Fact]
    public void Nodes_report_a_mismatch_when_their_data_directories_belong_to_different_clusters()
    {
        Bootstrap();
        _nodes[3] = CreateNode(3, new StoreIdentity(13) { ClusterId = 2000, InitialStoreIds = [10, 11, 12, 13] });
        ExchangeHeartbeat(3, 0);
        ExchangeHeartbeat(0, 3);
        Assert.Contains("node 0 started with different", _nodes[3].GetNotVotingReason(Name), StringComparison.Ordinal);
        Assert.Contains("belongs to cluster 7d0", _nodes[3].GetNotVotingReason(Name), StringComparison.Ordinal);
        Assert.Contains("node 3 started with different", _nodes[0].GetNotVotingReason(Name), StringComparison.Ordinal);
        Assert.Equal((MemberSet.Empty, MemberSet.Empty), (_nodes[3].VotingMembers, _nodes[0].VotingMembers & MemberSet.Of(3)));
    }

    [Fact]
    public void Member_stops_voting_permanently_after_a_store_failure()
    {
        Bootstrap();
        _nodes[1].OnStoreFailed("The sync failed.");
        _nodes[1].OnRecoveryProgress(null);
        _nodes[1].OnIdentitySynced();
        ExchangeHeartbeat(1, 2);
        ExchangeHeartbeat(0, 1);
        Assert.Equal((NodeState.StoreFailed, MemberSet.Empty), (_nodes[1].State, _nodes[0].VotingMembers & MemberSet.Of(1)));
        Assert.Contains("The sync failed.", _nodes[1].GetNotVotingReason(Name), StringComparison.Ordinal);
    }

    [Fact]
    public void Heartbeat_response_reports_a_full_disk()
    {
        Bootstrap();
        _nodes[3].SetDiskFull(true, new ReserveBudget(1, 2));
        ExchangeHeartbeat(0, 3);
        Assert.Equal((MemberSet.Of(3), MemberSet.Of(3)), (_nodes[3].DiskFullMembers, _nodes[0].DiskFullMembers));
        Assert.Equal(new ReserveBudget(1, 2), _nodes[0].Budgets[3]);
        _nodes[3].SetDiskFull(false, ReserveBudget.Unlimited);
        ExchangeHeartbeat(0, 3);
        Assert.Equal((MemberSet.Empty, MemberSet.Empty), (_nodes[3].DiskFullMembers, _nodes[0].DiskFullMembers));
    }

    [Fact]
    public void Only_the_bootstrap_node_creates_a_cluster()
    {
        for (var a = 1; a < 4; a++)
        {
            for (var b = 0; b < 4; b++)
            {
                if (a != b)
                    ExchangeHeartbeat(a, b);
            }
        }
        Assert.All(_nodes, n => Assert.Equal(NodeState.Waiting, n.State));
        Assert.Contains("Waiting for node 0 to bootstrap", _nodes[1].GetNotVotingReason(Name), StringComparison.Ordinal);
    }

    [Fact]
    public void Member_joins_through_other_members_when_the_bootstrap_node_is_unresponsive()
    {
        Bootstrap(upTo: 1);
        ExchangeHeartbeat(2, 1);
        ExchangeHeartbeat(2, 3);
        Assert.Equal((NodeState.Voting, 1000ul), (_nodes[2].State, _nodes[2].ClusterId));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public void Member_restarted_with_an_empty_store_enters_recovery_and_does_not_vote(int member)
    {
        Bootstrap();
        _nodes[member] = CreateNode(member, 77, cluster: 2000);
        foreach (var other in Enumerable.Range(0, 4).Where(i => i != member))
        {
            ExchangeHeartbeat(member, other);
            ExchangeHeartbeat(other, member);
        }
        Assert.Equal((NodeState.Recovering, 1000ul), (_nodes[member].State, _nodes[member].ClusterId));
        Assert.Contains("has lost its state", _nodes[member].GetNotVotingReason(Name), StringComparison.Ordinal);
        Assert.All(_nodes, n => Assert.Equal(MemberSet.FirstN(4).Without(member), n.VotingMembers));
    }

    [Fact]
    public void Bootstrap_node_restarted_with_an_empty_store_does_not_create_a_second_cluster()
    {
        Bootstrap(upTo: 1);
        _nodes[0] = CreateNode(0, 77, cluster: 2000);
        ExchangeHeartbeat(0, 2);
        ExchangeHeartbeat(0, 3);
        Assert.Equal(NodeState.Waiting, _nodes[0].State);
        ExchangeHeartbeat(0, 1);
        Assert.Equal((NodeState.Recovering, 1000ul), (_nodes[0].State, _nodes[0].ClusterId));
    }

    [Fact]
    public void Member_with_different_settings_is_reported_and_blocks_bootstrap()
    {
        _nodes[2] = CreateNode(2, 12, fingerprint: 5);
        for (var i = 1; i < 4; i++)
            ExchangeHeartbeat(0, i);
        Assert.Equal((NodeState.Waiting, MemberSet.Of(2)), (_nodes[0].State, _nodes[0].MismatchedMembers));
        Assert.Contains(
            "node 2 started with different members, votes or shards",
            _nodes[0].GetNotVotingReason(Name),
            StringComparison.Ordinal
        );
        _nodes[2] = CreateNode(2, 14);
        ExchangeHeartbeat(0, 2);
        Assert.Equal((NodeState.Voting, MemberSet.Empty), (_nodes[0].State, _nodes[0].MismatchedMembers));
        Assert.Equal(14ul, _nodes[0].InitialStoreIds[2]);
    }

    [Fact]
    public void Heartbeat_with_different_settings_marks_its_sender_as_incompatible()
    {
        _nodes[0].OnHeartbeat(new Heartbeat(3, 13, 5));
        Assert.Equal(MemberSet.Of(3), _nodes[0].MismatchedMembers);
    }

    [Fact]
    public void Member_of_another_cluster_is_marked_as_incompatible()
    {
        Bootstrap();
        _nodes[0].OnHeartbeatResponse(new HeartbeatResponse(1, 11, 10, SettingsFingerprint, 4444, [1, 2, 3, 4], true, false));
        Assert.Equal(
            (1000ul, MemberSet.Of(1), MemberSet.Of(0, 2, 3)),
            (_nodes[0].ClusterId, _nodes[0].MismatchedMembers, _nodes[0].VotingMembers | MemberSet.Of(2, 3))
        );
    }

    [Fact]
    public void Heartbeat_response_for_a_previous_store_ID_is_ignored()
    {
        _nodes[1]
            .OnHeartbeatResponse(
                new HeartbeatResponse(0, 10, RequesterStoreId: 5, SettingsFingerprint, 4444, [10, 5, 12, 13], true, false)
            );
        Assert.Equal((NodeState.Waiting, 0ul, MemberSet.Empty), (_nodes[1].State, _nodes[1].ClusterId, _nodes[1].VotingMembers));
        // A heartbeat response that claims to come from the local node is also ignored.
        _nodes[1]
            .OnHeartbeatResponse(new HeartbeatResponse(1, 11, 11, SettingsFingerprint, 4444, [10, 11, 12, 13], true, false));
        Assert.Equal(NodeState.Waiting, _nodes[1].State);
    }

    [Fact]
    public void Peer_is_marked_as_incompatible_when_it_reports_a_different_number_of_initial_members()
    {
        _nodes[1].OnHeartbeatResponse(new HeartbeatResponse(0, 10, 11, SettingsFingerprint, 4444, [10, 11], true, false));
        Assert.Equal((NodeState.Waiting, MemberSet.Of(0)), (_nodes[1].State, _nodes[1].MismatchedMembers));
    }

    [Fact]
    public void Member_is_removed_from_VotingMembers_after_reporting_that_it_cannot_vote()
    {
        Bootstrap();
        ExchangeHeartbeat(0, 3);
        Assert.Equal(MemberSet.Of(3), _nodes[0].VotingMembers & MemberSet.Of(3));
        _nodes[0]
            .OnHeartbeatResponse(
                new HeartbeatResponse(
                    3,
                    50,
                    10,
                    SettingsFingerprint,
                    1000,
                    _nodes[0].InitialStoreIds,
                    CanVote: false,
                    IsDiskFull: false
                )
            );
        Assert.Equal(MemberSet.Empty, _nodes[0].VotingMembers & MemberSet.Of(3));
    }

    private static ClusterBootstrap CreateNode(
        int self,
        ulong store,
        ulong fingerprint = SettingsFingerprint,
        ulong cluster = 1000
    ) => new(self, new StoreIdentity(store), "was wiped", fingerprint, Votes, cluster, () => 1, () => new CrashVector(4));

    private static ClusterBootstrap CreateNode(int self, StoreIdentity store) =>
        new(self, store, "was wiped", SettingsFingerprint, Votes, 3000, () => 1, () => new CrashVector(4));

    private static string Name(int member) => $"node {member}";

    private void ExchangeHeartbeat(int from, int to, bool persisted = true)
    {
        _nodes[from].OnHeartbeatResponse(_nodes[to].OnHeartbeat(_nodes[from].CreateHeartbeat()));
        if (persisted)
            _nodes[from].OnIdentitySynced();
    }

    // Bootstraps the cluster on node 0. Only the nodes whose index is at most the given limit learn the cluster ID.
    private void Bootstrap(int upTo = 3)
    {
        for (var i = 1; i < 4; i++)
            ExchangeHeartbeat(0, i);
        for (var i = 1; i <= upTo; i++)
            ExchangeHeartbeat(i, 0);
        for (var i = 1; i < 4 && upTo == 3; i++)
            ExchangeHeartbeat(0, i);
        for (var a = 1; a < 4 && upTo == 3; a++)
        {
            for (var b = 1; b < 4; b++)
            {
                if (a != b)
                    ExchangeHeartbeat(a, b);
            }
        }
    }
}
