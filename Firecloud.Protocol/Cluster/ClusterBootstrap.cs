// Bootstraps a cluster from empty nodes exactly once (see bootstrap in docs/internals/protocol.md).
//
// A new cluster starts only when all configured members are reachable and empty. Member 0, the bootstrap node, makes that
// decision alone and records the store ID of every member. A store ID is a random number that is generated when a store is
// created. A member whose store ID is in this initial list may vote once its store has synced the cluster identity. Any other
// member has lost the state that it voted with and must recover first. A member that has lost a store blocks the automatic
// bootstrap, because the loss of all stores would otherwise look like a new cluster. An operator must then run the bootstrap
// command.
//
// A member whose store already belongs to a cluster first waits for heartbeat responses from a quorum, counting itself. The
// member may then vote, unless a response shows that its store is a stale copy (see StoreFreshnessCheck).
//
// The inputs are heartbeats, heartbeat responses and store events, which may be delayed, duplicated or lost, but never arrive
// from an earlier process. The class performs no I/O and uses no clock or random source.
using System.Globalization;
using System.IO.Hashing;
using System.Text;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Cluster;

/// <summary>The state machine with which a node joins or bootstraps its cluster and verifies that its store is current.</summary>
internal sealed class ClusterBootstrap
{
    private const int BootstrapNode = 0;

    private readonly int _self;
    private readonly ulong _storeId;
    private readonly bool _replacesLostStore;
    private readonly StoreFreshnessCheck _freshness;
    private readonly ulong _fingerprint;
    private readonly int _memberCount;
    private readonly Votes _votes;
    private readonly ulong _newClusterId;
    private readonly string _emptyStoreReason;
    private readonly ulong[] _storeIds;
    private readonly ulong[] _declaredClusterIds = new ulong[Votes.MaxMembers];
    private readonly bool[] _isEmpty;
    private MemberSet _responded;
    private MemberSet _membersWithLostStore;
    private MemberSet _voting;
    private MemberSet _mismatchedMembers;
    private MemberSet _diskFullMembers;
    private bool _awaitsOtherCells;
    private string? _progress;
    private string? _failure;

    // Describes the first evidence that the local store is an outdated copy, or is null if there is none. The evidence matters
    // only for the store of an initial member, because a node with any other store must recover anyway.
    private string? _staleStoreReason;

    /// <param name="self">The member index of the local node.</param>
    /// <param name="identity">The identity of the local store.</param>
    /// <param name="emptyStoreReason">
    /// Why the store started empty, worded so that it can follow "this node" in a status message.
    /// </param>
    /// <param name="fingerprint">The hash of the configured members, votes and shard count.</param>
    /// <param name="votes">The votes of each member.</param>
    /// <param name="newClusterId">
    /// A random non-zero number that becomes the cluster ID if this node bootstraps the cluster.
    /// </param>
    /// <param name="getSyncedBatch">
    /// A function that returns the sequence number of the latest write batch that the local store has synced to disk.
    /// </param>
    /// <param name="getCrashVector">
    /// A function that returns the latest known incarnation number of each member. See <see cref="IRecordStore.CrashVector"/>.
    /// </param>
    /// <param name="awaitsOtherCells">True if the node must not vote before <see cref="StopAwaitingOtherCells"/>.</param>
    public ClusterBootstrap(
        int self,
        StoreIdentity identity,
        string emptyStoreReason,
        ulong fingerprint,
        Votes votes,
        ulong newClusterId,
        Func<ulong> getSyncedBatch,
        Func<CrashVector> getCrashVector,
        bool awaitsOtherCells = false
    )
    {
        _awaitsOtherCells = awaitsOtherCells;
        _self = self;
        _storeId = identity.Id;
        _replacesLostStore = identity.ReplacesLostStore;
        _emptyStoreReason = emptyStoreReason;
        _fingerprint = fingerprint;
        _votes = votes;
        _newClusterId = newClusterId;
        _memberCount = votes.Members;
        _freshness = new StoreFreshnessCheck(self, identity.Id, _memberCount, getSyncedBatch, getCrashVector);
        _storeIds = new ulong[_memberCount];
        _isEmpty = new bool[_memberCount];
        if (identity.IsComplete)
        {
            ClusterId = identity.ClusterId;
            InitialStoreIds = identity.InitialStoreIds;
            State = NodeState.VerifyingStore;
            TryStartVoting();
        }
        else if (_memberCount == 1)
        {
            TryBootstrapAutomatically();
        }
    }

    /// <summary>
    /// Copies state from the previous epoch's instance, so that a membership change does not restart the node's startup.
    /// </summary>
    /// <param name="previous">The local node's bootstrap state in the previous epoch.</param>
    /// <param name="unchangedSlots">The member slots that hold the same member in both epochs.</param>
    public void InheritFrom(ClusterBootstrap previous, MemberSet unchangedSlots)
    {
        _freshness.InheritFrom(previous._freshness, unchangedSlots);
        if (previous._storeId != _storeId)
            return;
        SetDiskFull(previous._diskFullMembers.Contains(_self), previous.Budgets[_self]);
        if (previous.State == NodeState.StoreFailed)
            OnStoreFailed(previous._failure!);
        else if (previous.State == NodeState.Voting && State == NodeState.VerifyingStore)
            State = NodeState.Voting; // The other members have already confirmed that this store is current.
        else if (previous.State == NodeState.Joining && State != NodeState.Waiting)
            State = NodeState.Joining; // The store already shows its new identity, but has not synced it.
        else if (previous is { State: NodeState.Recovering, StaleStoreReason: null })
        {
            // The replica continues its recovery. It is complete only when the replica reports its sync, which can happen before
            // the first heartbeat response of this epoch.
            State = NodeState.Recovering;
            ClusterId = previous.ClusterId;
            InitialStoreIds = previous.InitialStoreIds;
            _progress = previous._progress;
        }
    }

    /// <summary>
    /// Gets or sets the member list of a running cluster that this node has contacted but does not belong to. The value is null
    /// if this node has not found such a cluster.
    /// </summary>
    public string? ForeignClusterMembers { get; set; }

    /// <summary>Gets a value indicating whether the cluster's membership has changed since the bootstrap.</summary>
    public bool HasMembershipChanged { get; init; }

    /// <summary>Gets or sets the value of the setting <c>firecloud.cluster-id</c>, or 0 if it is not set.</summary>
    public ulong DeclaredClusterId
    {
        get => _declaredClusterIds[_self];
        set => _declaredClusterIds[_self] = value;
    }

    /// <summary>Gets the members whose <c>firecloud.cluster-id</c> setting matches that of this node.</summary>
    public MemberSet DeclaringMembers =>
        DeclaredClusterId == 0 ? [] : [.. OccupiedSlots.Where(i => _declaredClusterIds[i] == DeclaredClusterId)];

    /// <summary>Gets the first cluster ID that the settings of a member declare, or 0 if none does.</summary>
    public ulong AnyDeclaredClusterId => Array.Find(_declaredClusterIds, id => id != 0);

    /// <summary>Gets the ID of the local store.</summary>
    public ulong StoreId => _storeId;

    public NodeState State { get; private set; } = NodeState.Waiting;

    public ulong ClusterId { get; private set; }

    public IReadOnlyList<ulong> InitialStoreIds { get; private set; } = [];

    /// <summary>Gets the latest write batch that each member is known to have synced to disk, indexed by member.</summary>
    public IReadOnlyList<StoreWatermark> Watermarks => _freshness.Watermarks;

    /// <summary>
    /// Gets a message that explains why the local store is an outdated copy and must not be used, or null if the store is not
    /// known to be outdated.
    /// </summary>
    public string? StaleStoreReason { get; private set; }

    /// <summary>
    /// Gets the members that can vote according to their latest heartbeat response, plus the local node if it can vote.
    /// </summary>
    public MemberSet VotingMembers => State == NodeState.Voting ? _voting.With(_self) : _voting.Without(_self);

    /// <summary>Gets the members whose cluster ID, member list, votes or shard count differ from those of this node.</summary>
    public MemberSet MismatchedMembers => _mismatchedMembers;

    /// <summary>
    /// Gets the members whose disk is full according to their latest report. The set can include the local node.
    /// </summary>
    public MemberSet DiskFullMembers => _diskFullMembers;

    /// <summary>Gets the reserve budget that each member last reported. The list is replaced when a budget changes.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; private set; } = ReserveBudget.AllUnlimited;

    /// <summary>
    /// Computes a hash of the members, votes and shard count, which nodes compare to detect mismatched configurations.
    /// </summary>
    /// <param name="configuration">The cluster configuration to hash.</param>
    public static ulong GetFingerprint(Configuration configuration)
    {
        var text = new StringBuilder().Append(CultureInfo.InvariantCulture, $"{configuration.Shards}");
        if (configuration.Placement is { Cell: > 0 and var cell })
            text.Append(CultureInfo.InvariantCulture, $" cell {cell}");
        for (var i = 0; i < configuration.Members.Count; i++)
        {
            text.Append(CultureInfo.InvariantCulture, $" {configuration.Members[i]}={configuration.Votes[i]}");
            // The join epoch distinguishes two forced recoveries that reach the same epoch from different survivors.
            if (configuration.Members[i].JoinedInEpoch is > Epochs.ForcedRecoveryJump and var joined)
                text.Append(CultureInfo.InvariantCulture, $" since {joined}");
        }
        return XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text.ToString()));
    }

    /// <summary>Records whether the local disk is too full to accept new values, and its budget.</summary>
    public void SetDiskFull(bool isFull, ReserveBudget budget) => SetDiskFull(_self, isFull, budget);

    private void SetDiskFull(int member, bool isFull, ReserveBudget budget)
    {
        _diskFullMembers = isFull ? _diskFullMembers.With(member) : _diskFullMembers.Without(member);
        if (Budgets[member] == budget)
            return;
        ReserveBudget[] budgets = [.. Budgets];
        budgets[member] = budget;
        Budgets = budgets;
    }

    /// <summary>Records the progress or the completion of the replica's recovery.</summary>
    /// <param name="progress">A human-readable description of the progress, or null if the recovery is complete.</param>
    public void OnRecoveryProgress(string? progress)
    {
        _progress = progress;
        if (progress is null && State == NodeState.Recovering)
            State = NodeState.Voting;
    }

    /// <summary>
    /// Continues the startup after the local store has durably saved the identity of the newly bootstrapped cluster.
    /// </summary>
    public void OnIdentitySynced()
    {
        if (State != NodeState.Joining)
            return;
        State = NodeState.VerifyingStore;
        TryStartVoting();
    }

    /// <summary>Continues the startup after another cell has sent its map, or after the attempt to get one has failed.</summary>
    public void StopAwaitingOtherCells()
    {
        _awaitsOtherCells = false;
        TryStartVoting();
    }

    /// <summary>Stops the node from voting because its store has failed.</summary>
    /// <param name="reason">A human-readable description of the failure.</param>
    public void OnStoreFailed(string reason)
    {
        State = NodeState.StoreFailed;
        _failure = reason;
    }

    /// <summary>
    /// Bootstraps a cluster at an operator's request, without waiting for unreachable members. The operator must make sure that
    /// those members hold no data from an earlier cluster.
    /// </summary>
    /// <returns>Null on success, otherwise an error message.</returns>
    public string? TryBootstrap()
    {
        if (State != NodeState.Waiting)
            return "This node already belongs to a cluster. Nothing was changed.";
        if (DescribeMissingDeclaration() is { } reason)
            return $"{reason} Nothing was changed.";
        _storeIds[_self] = _storeId;
        Join(_newClusterId, [.. _storeIds]);
        return null;
    }

    /// <summary>Creates the heartbeat to send to the other members.</summary>
    public Heartbeat CreateHeartbeat() =>
        new(_self, _storeId, _fingerprint) { StoreWatermarks = _freshness.ReportWatermarks(State == NodeState.Voting) };

    public HeartbeatResponse OnHeartbeat(Heartbeat heartbeat)
    {
        if (heartbeat.Fingerprint != _fingerprint)
            _mismatchedMembers = _mismatchedMembers.With(heartbeat.From);
        else
            _freshness.MergeWatermarks(heartbeat);
        return new HeartbeatResponse(
            _self,
            _storeId,
            heartbeat.StoreId,
            _fingerprint,
            ClusterId,
            InitialStoreIds,
            State == NodeState.Voting,
            _diskFullMembers.Contains(_self)
        )
        {
            Budget = Budgets[_self],
            ReplacesLostStore = _replacesLostStore && ClusterId == 0,
            DeclaredClusterId = DeclaredClusterId,
            NewestBatch = _freshness.GetNewestBatch(heartbeat.From, heartbeat.StoreId),
            Incarnation = _freshness.GetIncarnation(heartbeat.From),
        };
    }

    /// <summary>Processes a member's heartbeat response.</summary>
    /// <param name="response">The heartbeat response.</param>
    public void OnHeartbeatResponse(HeartbeatResponse response)
    {
        if (response.RequesterStoreId != _storeId || response.From == _self)
            return;
        var member = response.From;
        var isCompatible =
            response.Fingerprint == _fingerprint
            && (response.ClusterId == 0 || ClusterId == 0 || response.ClusterId == ClusterId)
            && (response.ClusterId == 0 || HasMembershipChanged || response.InitialStoreIds.Count == _memberCount);
        _mismatchedMembers = isCompatible ? _mismatchedMembers.Without(member) : _mismatchedMembers.With(member);
        _voting = isCompatible && response.CanVote ? _voting.With(member) : _voting.Without(member);
        if (!isCompatible)
            return;
        SetDiskFull(member, response.IsDiskFull, response.Budget);
        _storeIds[member] = response.StoreId;
        _declaredClusterIds[member] = response.DeclaredClusterId;
        _isEmpty[member] = response.ClusterId == 0;
        _membersWithLostStore = response.ReplacesLostStore
            ? _membersWithLostStore.With(member)
            : _membersWithLostStore.Without(member);
        _responded = _responded.With(member);
        CheckStoreFreshness(response);
        TryStartVoting();
        if (State == NodeState.Waiting && DescribeMissingDeclaration() is null)
            TryJoin(response);
        if (State == NodeState.Recovering)
            CheckRecoveringStore(response);
    }

    // A copy from before the store's first recovery is empty, but the members remember its ID with later batches. If it recovered
    // under that ID, those batches would look like the writes of a second process.
    private void CheckRecoveringStore(HeartbeatResponse response)
    {
        if (_freshness.GetMissingWritesReason(response, isVoting: false) is { } reason)
            StaleStoreReason ??= $"The store is a stale copy: {reason}";
    }

    private void TryJoin(HeartbeatResponse response)
    {
        if (response.ClusterId != 0)
            Join(response.ClusterId, response.InitialStoreIds);
        else if (_self == BootstrapNode)
            TryBootstrapAutomatically();
    }

    /// <summary>
    /// Returns a human-readable reason why this node does not vote or why other members are misconfigured, or null if there is no
    /// problem.
    /// </summary>
    /// <param name="getMemberName">A function that returns the display name of a member index.</param>
    public string? GetNotVotingReason(Func<int, string> getMemberName) =>
        State switch
        {
            NodeState.StoreFailed => AdminDetails.Append(
                "This node has stopped voting. It forwards requests to the other members. "
                    + "Fix the problem that its log reports, then restart the node.",
                _failure
            ),
            NodeState.Recovering => AppendEmptyStoreReason(
                "This node has lost its state, so it does not vote until it has recovered. "
                    + "It forwards requests to the other members. "
                    + _progress
            ),
            NodeState.Joining => "The store is saving the identity of the newly bootstrapped cluster.",
            NodeState.VerifyingStore when _awaitsOtherCells =>
                "This node is asking the other cells whether its cell has been restored without it.",
            NodeState.VerifyingStore => DescribeMismatches(getMemberName) ?? DescribeStoreVerification(getMemberName),
            _ => DescribeMismatches(getMemberName) ?? (State == NodeState.Voting ? null : DescribeBootstrapWait(getMemberName)),
        };

    // The indexes of the member slots that are not vacant.
    private IEnumerable<int> OccupiedSlots => Enumerable.Range(0, _memberCount).Where(_votes.AllMembers.Contains);

    private string? DescribeMismatches(Func<int, string> getMemberName)
    {
        var mismatched = OccupiedSlots.Where(_mismatchedMembers.Contains).Select(getMemberName).ToList();
        return mismatched.Count == 0
            ? null
            : $"{string.Join(", ", mismatched)} started with different members, votes or shards, or in a different cluster. Use the same settings on every node"
                + (ClusterId == 0 ? "." : $", or check each node's data directory. This node belongs to cluster {ClusterId:x}.");
    }

    private string DescribeStoreVerification(Func<int, string> getMemberName) =>
        $"This node will vote when members with {_votes.Quorum} votes, including its own, have confirmed that its store is current. "
        + $"No response from: {string.Join(", ", OccupiedSlots.Where(i => i != _self && !_responded.Contains(i)).Select(getMemberName))}.";

    private string DescribeLostStores(Func<int, string> getMemberName)
    {
        var lost = OccupiedSlots.Where(i => i != _self && _membersWithLostStore.Contains(i)).Select(getMemberName).ToList();
        if (_replacesLostStore)
            lost.Insert(0, "this node");
        var message =
            $"A new cluster will not start automatically, because {string.Join(", ", lost)} lost the data of an earlier cluster. "
            + "Start the members that still have their data, so that the others can recover from them. To discard all data and start an empty cluster, run 'firecloud bootstrap'.";
        return _replacesLostStore ? AppendEmptyStoreReason(message) : message;
    }

    private string AppendEmptyStoreReason(string message) => AdminDetails.Append(message, $"this node {_emptyStoreReason}");

    // An empty node joins only if it has the same cluster-id setting as the other members. Otherwise, replacing the members one
    // by one could leave none with that setting.
    private string? DescribeMissingDeclaration() =>
        Array.Find(_declaredClusterIds, id => id != 0 && id != DeclaredClusterId) is not 0 and var other
            ? $"Another member has the setting firecloud.cluster-id = \"{other:x}\". Give all members the same setting."
            : null;

    private string DescribeBootstrapWait(Func<int, string> getMemberName)
    {
        if (ForeignClusterMembers is not null)
        {
            return $"This node is not a member of the cluster that it contacted ({ForeignClusterMembers}). It waits until it is added with 'firecloud member add', 'replace' or 'address'. "
                + "The member index that it receives must match its firecloud.node setting.";
        }
        if (DescribeMissingDeclaration() is { } reason)
            return reason;
        if (_replacesLostStore || !_membersWithLostStore.IsEmpty)
            return DescribeLostStores(getMemberName);
        var missing = OccupiedSlots.Where(i => i != _self && !_isEmpty[i]).Select(getMemberName).ToList();
        return missing.Count > 0
            ? $"A new cluster starts when all members are reachable. Waiting for {string.Join(", ", missing)}."
            : $"Waiting for {getMemberName(BootstrapNode)} to bootstrap the cluster.";
    }

    // If the store is found to be stale before the node votes, the store is moved aside and the member recovers. If the node is
    // already voting, a second process must be running as the same member. Neither process has all of the member's promises, so
    // this node stops voting and reports the conflict in its heartbeats, which makes the other process stop too.
    private void CheckStoreFreshness(HeartbeatResponse response)
    {
        if (State is NodeState.Recovering or NodeState.StoreFailed)
            return;
        if (_freshness.GetStaleStoreReason(response, State == NodeState.Voting) is not { } reason)
            return;
        if (State != NodeState.Voting)
        {
            _staleStoreReason ??= $"The store is a stale copy: {reason}";
            if (State != NodeState.Waiting)
            {
                State = NodeState.Recovering;
                StaleStoreReason = _staleStoreReason;
            }
            return;
        }
        _freshness.OnDuplicateProcessDetected();
        OnStoreFailed(
            "another process is running as this member at the same address, or this machine was rolled back while it was running. "
                + $"The store is stale: {reason} Make sure that only one machine has this address, then restart the node there. It will recover from the other members."
        );
    }

    private void TryStartVoting()
    {
        if (State == NodeState.VerifyingStore && !_awaitsOtherCells && _votes.IsQuorum(_responded.With(_self)))
            State = NodeState.Voting;
    }

    private void TryBootstrapAutomatically()
    {
        if (_replacesLostStore || !_membersWithLostStore.IsEmpty)
            return;
        for (var i = 0; i < _memberCount; i++)
        {
            if (i != _self && !_isEmpty[i])
                return;
        }
        _storeIds[_self] = _storeId;
        Join(_newClusterId, [.. _storeIds]);
    }

    private void Join(ulong clusterId, IReadOnlyList<ulong> initialStoreIds)
    {
        ClusterId = clusterId;
        InitialStoreIds = initialStoreIds;
        var isInitialMember = _self < initialStoreIds.Count && initialStoreIds[_self] == _storeId;
        // A matching store ID does not prove that the store is up to date. A backup of the data directory from before the cluster
        // was bootstrapped has the same ID but no data.
        if (isInitialMember)
            StaleStoreReason = _staleStoreReason;
        State = isInitialMember && StaleStoreReason is null ? NodeState.Joining : NodeState.Recovering;
    }
}
