// Tests how a member behaves after losing its state, and how the cluster detects a store that is a stale copy. See recovery and
// stale-store detection in docs/internals/protocol.md.
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public class StateLossTests
{
    private const ulong SettingsFingerprint = 99;

    private static readonly IReadOnlyList<ulong> InitialStoreIds = [10, 11, 12, 13];

    private readonly ulong[] _synced = [100, 100, 100, 100];
    private readonly CrashVector[] _crashVectors = [new(4), new(4), new(4), new(4)];
    private readonly ClusterBootstrap[] _nodes;

    public StateLossTests() => _nodes = [.. Enumerable.Range(0, 4).Select(i => CreateNode(i, CompleteStore(i)))];

    [Fact]
    public void Cluster_requires_a_manual_bootstrap_after_all_members_lose_their_state()
    {
        for (var i = 0; i < 4; i++)
            _nodes[i] = CreateNode(i, new StoreIdentity((ulong)(20 + i)) { ReplacesLostStore = true });
        ExchangeAllHeartbeats();
        Assert.All(_nodes, n => Assert.Equal((NodeState.Waiting, 0ul), (n.State, n.ClusterId)));
        var reason = _nodes[0].GetNotVotingReason(Name)!;
        Assert.Contains("this node, node 1, node 2, node 3 lost the data", reason, StringComparison.Ordinal);
        Assert.Equal($"{AdminDetails.Remove(reason)} Details: this node was wiped", reason);
        Assert.Contains("firecloud bootstrap", reason, StringComparison.Ordinal);
        Assert.Null(_nodes[1].TryBootstrap());
        ExchangeAllHeartbeats();
        Assert.All(_nodes, n => Assert.Equal((NodeState.Joining, 1001ul), (n.State, n.ClusterId)));
    }

    [Fact]
    public void Cluster_does_not_bootstrap_automatically_if_any_member_has_lost_its_state()
    {
        for (var i = 0; i < 4; i++)
            _nodes[i] = CreateNode(i, new StoreIdentity((ulong)(20 + i)) { ReplacesLostStore = i == 2 });
        ExchangeAllHeartbeats();
        Assert.All(_nodes, n => Assert.Equal(NodeState.Waiting, n.State));
        Assert.Contains("node 2 lost the data", _nodes[0].GetNotVotingReason(Name), StringComparison.Ordinal);
    }

    [Fact]
    public void Member_still_reports_its_full_disk_in_a_new_epoch()
    {
        _nodes[1].SetDiskFull(true, ReserveBudget.ReadOnly);
        var next = CreateNode(1, CompleteStore(1));
        next.InheritFrom(_nodes[1], unchangedSlots: [0, 1, 2, 3]);

        Assert.True(next.OnHeartbeat(_nodes[0].CreateHeartbeat()) is { IsDiskFull: true, Budget.IsReadOnly: true });
    }

    [Fact]
    public void Recovery_can_complete_before_the_first_heartbeat_response_of_a_new_epoch()
    {
        _nodes[1] = CreateNode(1, new StoreIdentity(21));
        ExchangeAllHeartbeats();
        var next = CreateNode(1, new StoreIdentity(21) { IsRecovering = true });
        next.InheritFrom(_nodes[1], unchangedSlots: [0, 1, 2, 3]);

        next.OnRecoveryProgress(null);

        Assert.Equal((NodeState.Voting, _nodes[0].ClusterId), (next.State, next.ClusterId));
        Assert.Equal(InitialStoreIds, next.InitialStoreIds);
    }

    [Fact]
    public void Stale_store_is_detected_when_a_peer_has_seen_a_write_batch_that_the_store_lacks()
    {
        ExchangeAllHeartbeats();
        Assert.All(_nodes, n => Assert.Equal(NodeState.Voting, n.State));
        _synced[1] = 99;
        _nodes[1] = CreateNode(1, CompleteStore(1));
        ExchangeHeartbeat(1, 0);
        Assert.Equal(NodeState.Recovering, _nodes[1].State);
        Assert.Contains(
            "last batch is 99, but member 0 has seen batch 100",
            _nodes[1].StaleStoreReason,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void Store_is_detected_as_stale_when_a_peer_knows_a_higher_incarnation_number_for_it()
    {
        foreach (var i in new[] { 0, 2, 3 })
            _crashVectors[i] = _crashVectors[i].WithIncarnation(1, 1);
        ExchangeHeartbeat(1, 0);
        Assert.Equal(NodeState.Recovering, _nodes[1].State);
        Assert.Contains(
            "the store has incarnation 0, but member 0 knows incarnation 1",
            _nodes[1].StaleStoreReason,
            StringComparison.Ordinal
        );
    }

    // Simulates a machine that was rolled back to a snapshot taken before the cluster was bootstrapped. Its store is empty but
    // has the same store ID as the original store.
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Member_enters_recovery_when_its_store_is_rolled_back_to_a_pre_bootstrap_snapshot(int incarnation)
    {
        ExchangeAllHeartbeats();
        foreach (var i in new[] { 0, 2, 3 })
            _crashVectors[i] = _crashVectors[i].WithIncarnation(1, incarnation);
        _synced[1] = incarnation == 0 ? 1ul : 200;
        _nodes[1] = CreateNode(1, new StoreIdentity(InitialStoreIds[1]));
        ExchangeHeartbeat(1, 0);
        _nodes[1].OnIdentitySynced();
        Assert.Equal(NodeState.Recovering, _nodes[1].State);
        Assert.StartsWith("The store is a stale copy", _nodes[1].StaleStoreReason, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(100ul, false)]
    [InlineData(1ul, true)]
    public void Empty_store_is_replaced_before_recovery_only_if_a_peer_detects_lost_writes(ulong synced, bool isReplaced)
    {
        _nodes[1] = CreateNode(1, CompleteStore(1) with { Id = 77 });
        ExchangeAllHeartbeats();
        _synced[1] = synced;
        _nodes[1] = CreateNode(1, new StoreIdentity(77));
        ExchangeHeartbeat(1, 0);
        Assert.Equal((NodeState.Recovering, isReplaced), (_nodes[1].State, _nodes[1].StaleStoreReason is not null));
    }

    // Member 3 has just restarted, so it does not know how much member 1 had written. Member 3 therefore cannot detect that the
    // store of member 1 is stale.
    [Fact]
    public void Member_does_not_vote_if_its_store_was_verified_only_by_a_restarted_peer()
    {
        ExchangeAllHeartbeats();
        _synced[1] = 1;
        (_nodes[1], _nodes[3]) = (CreateNode(1, new StoreIdentity(InitialStoreIds[1])), CreateNode(3, CompleteStore(3)));
        ExchangeHeartbeat(1, 3);
        Assert.Equal(NodeState.Joining, _nodes[1].State);
        _nodes[1].OnIdentitySynced();
        Assert.Equal(NodeState.VerifyingStore, _nodes[1].State);
        ExchangeHeartbeat(1, 0);
        Assert.Equal(NodeState.Recovering, _nodes[1].State);
        Assert.NotNull(_nodes[1].StaleStoreReason);
    }

    [Fact]
    public void Two_processes_with_the_same_store_ID_both_stop_even_if_they_contact_different_members()
    {
        ExchangeAllHeartbeats();
        var synced = 100ul;
        var clone = new ClusterBootstrap(
            1,
            CompleteStore(1),
            "was wiped",
            SettingsFingerprint,
            new Votes([2, 1, 1, 1]),
            1000,
            () => synced,
            () => _crashVectors[1]
        );
        ExchangeHeartbeatFrom(clone, 2);
        ExchangeHeartbeatFrom(clone, 3);
        Assert.Equal(NodeState.Voting, clone.State);
        (_synced[1], synced) = (105, 106);
        // Member 2 receives heartbeats from the clone, while member 0 receives them from the original.
        ExchangeHeartbeatFrom(clone, 2);
        ExchangeHeartbeat(2, 0);
        ExchangeHeartbeat(1, 0);
        AssertStopped(_nodes[1], "its last batch is 105, but member 0 has seen batch 106");
        Assert.Equal(NodeState.Voting, clone.State);
        ExchangeHeartbeat(1, 0);
        ExchangeHeartbeat(0, 2);
        ExchangeHeartbeatFrom(clone, 2);
        AssertStopped(clone, "member 2 reports that two processes used the store concurrently");

        // The operator restarts member 1. Each of the two processes made promises that the other's store lacks, so the member
        // must recover its state from its peers.
        _nodes[1] = CreateNode(1, CompleteStore(1));
        ExchangeHeartbeat(1, 0);
        Assert.Equal(NodeState.Recovering, _nodes[1].State);
        Assert.NotNull(_nodes[1].StaleStoreReason);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void New_epoch_does_not_let_a_member_vote_before_it_has_synced_its_identity(bool isInitialStore)
    {
        var storeId = isInitialStore ? InitialStoreIds[1] : 77;
        var previous = CreateNode(1, new StoreIdentity(storeId));
        ExchangeHeartbeatFrom(previous, 0);
        _nodes[1] = CreateNode(1, CompleteStore(1) with { Id = storeId });
        _nodes[1].InheritFrom(previous, unchangedSlots: [0, 1, 2, 3]);
        ExchangeAllHeartbeats();
        Assert.Equal(isInitialStore ? NodeState.Joining : NodeState.Recovering, _nodes[1].State);

        if (isInitialStore)
            _nodes[1].OnIdentitySynced();
        else
            _nodes[1].OnRecoveryProgress(null);
        Assert.Equal(NodeState.Voting, _nodes[1].State);
    }

    // During a reconfiguration, every node creates a new ClusterBootstrap instance for the new epoch.
    [Fact]
    public void Stale_store_is_still_detected_after_a_membership_change()
    {
        ExchangeAllHeartbeats();
        _crashVectors[2] = _crashVectors[2].WithIncarnation(3, 1);
        ExchangeHeartbeat(3, 2);
        for (var i = 0; i < 4; i++)
        {
            var next = CreateNode(i, CompleteStore(i));
            next.InheritFrom(_nodes[i], unchangedSlots: [0, 1, 2, 3]);
            Assert.Equal(i == 3 ? NodeState.StoreFailed : NodeState.Voting, next.State);
            _nodes[i] = next;
        }
        _synced[1] = 1;
        _nodes[1] = CreateNode(1, CompleteStore(1)); // The node starts from an old copy of its data directory.
        ExchangeHeartbeat(1, 0);
        Assert.Equal(NodeState.Recovering, _nodes[1].State);
        Assert.NotNull(_nodes[1].StaleStoreReason);
    }

    [Fact]
    public void Member_stops_voting_when_another_process_has_recovered_under_its_identity()
    {
        ExchangeAllHeartbeats();
        _crashVectors[2] = _crashVectors[2].WithIncarnation(3, 1);
        ExchangeHeartbeat(3, 2);
        AssertStopped(_nodes[3], "the store has incarnation 0, but member 2 knows incarnation 1");
    }

    [Fact]
    public void Delayed_or_duplicated_heartbeats_never_cause_a_valid_store_to_be_reported_as_stale()
    {
        var seed = Random.Shared.Next();
        var random = new Random(seed);
        var (stores, inFlight) = (Enumerable.Range(0, 4).Select(CompleteStore).ToArray(), new List<Action>());
        for (var step = 0; step < 30_000; step++)
        {
            var (member, other) = (random.Next(4), random.Next(4));
            var node = _nodes[member];
            switch (random.Next(200))
            {
                case 0:
                    _nodes[member] = CreateNode(member, stores[member]);
                    break;
                case 1 when node.State == NodeState.Voting && _nodes.All(n => n.State == NodeState.Voting):
                    stores[member] = new StoreIdentity((ulong)(100 + step)) { ReplacesLostStore = true };
                    _synced[member] = 0;
                    _nodes[member] = CreateNode(member, stores[member]);
                    break;
                case < 10 when node.State == NodeState.Recovering:
                    for (var i = 0; i < 4; i++)
                        _crashVectors[i] = _crashVectors[i]
                            .WithIncarnation(member, _crashVectors.Max(l => l[member]) + (i == 0 ? 1 : 0));
                    stores[member] = stores[member] with { ClusterId = node.ClusterId, InitialStoreIds = node.InitialStoreIds };
                    node.OnRecoveryProgress(null);
                    break;
                case < 100 when node.State == NodeState.Voting:
                    _synced[member]++;
                    break;
                case >= 100 when member != other:
                    var heartbeat = node.CreateHeartbeat();
                    inFlight.Add(() =>
                    {
                        var heartbeatResponse = _nodes[other].OnHeartbeat(heartbeat);
                        inFlight.Add(() => _nodes[member].OnHeartbeatResponse(heartbeatResponse));
                    });
                    break;
            }
            if (inFlight.Count == 0)
                continue;
            var next = random.Next(inFlight.Count);
            inFlight[next]();
            if (random.Next(4) != 0 || inFlight.Count > 100)
                inFlight.RemoveAt(next);
            Assert.True(
                _nodes.All(n => n.State != NodeState.StoreFailed && n.StaleStoreReason is null),
                $"seed {seed}, step {step}"
            );
        }
        Assert.True(Enumerable.Range(0, 4).All(i => _crashVectors[0][i] > 0), $"seed {seed}: not every member has recovered");
    }

    [Fact]
    public void Stale_store_is_detected_after_a_rolling_restart_of_the_other_members()
    {
        ExchangeAllHeartbeats();
        foreach (var i in new[] { 0, 2, 3 })
        {
            _nodes[i] = CreateNode(i, CompleteStore(i));
            foreach (var other in new[] { 0, 2, 3 }.Where(o => o != i))
                ExchangeHeartbeat(other, i);
        }
        _synced[1] = 99;
        _nodes[1] = CreateNode(1, CompleteStore(1));
        ExchangeHeartbeat(1, 3);
        Assert.NotNull(_nodes[1].StaleStoreReason);
    }

    [Fact]
    public void Store_with_a_new_ID_is_not_reported_as_a_stale_copy_of_the_previous_store()
    {
        ExchangeAllHeartbeats();
        _synced[1] = 5;
        _nodes[1] = CreateNode(1, CompleteStore(1) with { Id = 77 });
        ExchangeHeartbeat(1, 0);
        ExchangeHeartbeat(1, 2);
        Assert.Equal((NodeState.Voting, null), (_nodes[1].State, _nodes[1].StaleStoreReason));
    }

    [Fact]
    public void Single_member_cluster_starts_without_any_heartbeat_exchange()
    {
        ClusterBootstrap CreateSingleNode(StoreIdentity store) =>
            new(0, store, "was wiped", SettingsFingerprint, new Votes([1]), 1000, () => 7, () => new CrashVector(1));
        var first = CreateSingleNode(new StoreIdentity(10));
        Assert.Equal((NodeState.Joining, 1000ul), (first.State, first.ClusterId));
        Assert.Equal(
            NodeState.Voting,
            CreateSingleNode(new StoreIdentity(10) { ClusterId = 1000, InitialStoreIds = [10] }).State
        );
        var lost = CreateSingleNode(new StoreIdentity(10) { ReplacesLostStore = true });
        Assert.Equal(NodeState.Waiting, lost.State);
        Assert.Contains("this node lost the data", lost.GetNotVotingReason(Name), StringComparison.Ordinal);
    }

    private static string Name(int member) => $"node {member}";

    private static StoreIdentity CompleteStore(int member) =>
        new(InitialStoreIds[member]) { ClusterId = 1000, InitialStoreIds = InitialStoreIds };

    private ClusterBootstrap CreateNode(int self, StoreIdentity store) =>
        new(
            self,
            store,
            "was wiped",
            SettingsFingerprint,
            new Votes([2, 1, 1, 1]),
            1000 + (ulong)self,
            () => _synced[self],
            () => _crashVectors[self]
        );

    private void ExchangeAllHeartbeats()
    {
        for (var pair = 0; pair < 32; pair++)
        {
            if (pair / 4 % 4 != pair % 4)
                ExchangeHeartbeat(pair / 4 % 4, pair % 4);
        }
    }

    private void ExchangeHeartbeat(int from, int to) => ExchangeHeartbeatFrom(_nodes[from], to);

    private void ExchangeHeartbeatFrom(ClusterBootstrap node, int to) =>
        node.OnHeartbeatResponse(_nodes[to].OnHeartbeat(node.CreateHeartbeat()));

    private static void AssertStopped(ClusterBootstrap node, string reason)
    {
        Assert.Equal((NodeState.StoreFailed, null), (node.State, node.StaleStoreReason));
        var message = node.GetNotVotingReason(Name)!;
        Assert.Contains("another process is running as this member", message, StringComparison.Ordinal);
        Assert.Contains(reason, message, StringComparison.Ordinal);
    }
}
