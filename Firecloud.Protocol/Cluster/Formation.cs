// Bootstraps a cluster from empty nodes exactly once, and detects stale stores (see bootstrap and stale-store detection in
// docs/protocol.md).
//
// A new cluster starts only when all configured members are reachable and empty. Member 0, the bootstrap node, makes that
// decision alone and records the store ID of every member. A store ID is a random number that is generated when a store is
// created. A member whose store ID is in this initial list may vote once its store has synced the cluster identity. Any other
// member has lost the state that it voted with and must recover first. A member that has lost a store blocks the automatic
// bootstrap, because the loss of all stores would otherwise look like a new cluster. An operator must then run the bootstrap
// command.
//
// A store that already belongs to a cluster may vote when the members that form a quorum with it have responded, and none of them
// knows a newer batch of this store or a later incarnation of this member. Otherwise the store is a stale copy that has lost
// promises. If such evidence arrives while the member is voting, two processes are using the same store identity, and both stop
// voting.
//
// The inputs are heartbeats, heartbeat responses and store events, which may be delayed, duplicated or lost. The class performs
// no I/O and uses no clock or random source.
namespace Firecloud.Protocol;

/// <summary>The state of a node with respect to cluster membership and voting.</summary>
internal enum NodeState
{
    /// <summary>The store is empty, and the node does not know a cluster yet.</summary>
    Waiting,

    /// <summary>
    /// The store is complete, and the node is checking with the other members that the store is not a stale copy.
    /// </summary>
    Asking,

    /// <summary>
    /// The node is an initial member and is waiting for its store to sync the cluster identity, after which the store is
    /// complete.
    /// </summary>
    Joining,

    /// <summary>The node is a voting member of the cluster.</summary>
    Voting,

    /// <summary>
    /// The node has lost the state of an earlier incarnation and must not vote until it has recovered from the other members.
    /// </summary>
    LostMemory,

    /// <summary>The store has failed. Its contents are uncertain, so the node does not vote until it is restarted.</summary>
    StoreFailed,
}

/// <summary>The state machine with which a node joins or bootstraps its cluster and verifies that its store is current.</summary>
internal sealed class Formation
{
    private const int Founder = 0;

    private readonly int _self;
    private readonly ulong _memory;
    private readonly bool _replacesLost;
    private readonly Func<ulong> _syncedBatch;
    private readonly Func<Lives> _lives;
    private readonly MemoryMark[] _marks;
    private ulong _batchAtStart;
    private readonly ulong _fingerprint;
    private readonly int _members;
    private readonly Votes _votes;
    private readonly ulong _newClusterId;
    private readonly string _whyEmpty;
    private readonly ulong[] _memories;
    private readonly bool[] _empty;
    private uint _answered;
    private uint _lost;
    private uint _voting;
    private uint _misfits;
    private uint _full;
    private string? _progress;
    private string? _failure;
    private string? _whyOutdated; // This reason applies only if the store turns out to belong to the cluster.
    private bool _isShared;

    /// <param name="self">The member index of the local node.</param>
    /// <param name="memory">The identity of the local store.</param>
    /// <param name="whyEmpty">
    /// A human-readable reason why the store started empty, as a clause that can follow "this node".
    /// </param>
    /// <param name="fingerprint">The hash of the configured members, votes and shard count.</param>
    /// <param name="votes">The votes of each member.</param>
    /// <param name="newClusterId">
    /// A random non-zero number that becomes the cluster ID if this node bootstraps the cluster.
    /// </param>
    /// <param name="syncedBatch">A function that returns the number of the newest batch that the local store has synced.</param>
    /// <param name="lives">A function that returns the local crash vector. See <see cref="IRecordStore.Lives"/>.</param>
    public Formation(
        int self,
        StoreIdentity memory,
        string whyEmpty,
        ulong fingerprint,
        Votes votes,
        ulong newClusterId,
        Func<ulong> syncedBatch,
        Func<Lives> lives
    )
    {
        (_self, _memory, _replacesLost, _syncedBatch, _lives) = (self, memory.Id, memory.ReplacesLost, syncedBatch, lives);
        (_whyEmpty, _fingerprint, _votes, _newClusterId) = (whyEmpty, fingerprint, votes, newClusterId);
        _members = votes.Members;
        _batchAtStart = syncedBatch();
        (_memories, _empty, _marks) = (new ulong[_members], new bool[_members], new MemoryMark[_members]);
        if (memory.IsWhole)
        {
            (ClusterId, Founders, State) = (memory.ClusterId, memory.Founders, NodeState.Asking);
            TryVote();
        }
        else if (_members == 1)
        {
            TryFound();
        }
    }

    /// <summary>Carries over the store watermarks and the verification state from the previous epoch.</summary>
    /// <param name="before">The local node's bootstrap state in the previous epoch.</param>
    /// <param name="same">A bit mask of the member slots whose occupant has not changed. Bit i represents member i.</param>
    public void GoOnFrom(Formation before, uint same)
    {
        for (var i = 0; i < Math.Min(_members, before._members); i++)
        {
            if ((same >> i & 1) != 0)
                _marks[i] = before._marks[i];
        }
        if (before._memory != _memory)
            return;
        _batchAtStart = before._batchAtStart;
        _isShared = before._isShared;
        if (before.State == NodeState.StoreFailed)
            OnStoreFailed(before._failure!);
        else if (before.State == NodeState.Voting && State == NodeState.Asking)
            State = NodeState.Voting; // The other members have already confirmed that this store is current.
    }

    /// <summary>
    /// Gets or sets the member list of a responding cluster that does not include this node, or null if no such cluster has
    /// responded.
    /// </summary>
    public string? Uninvited { get; set; }

    /// <summary>Gets a value indicating whether the cluster's membership has changed since the bootstrap.</summary>
    public bool HasChanged { get; init; }

    /// <summary>Gets the ID of the local store.</summary>
    public ulong Memory => _memory;

    public NodeState State { get; private set; } = NodeState.Waiting;

    public ulong ClusterId { get; private set; }

    public IReadOnlyList<ulong> Founders { get; private set; } = [];

    /// <summary>Gets the highest synced batch number that this node knows for each member's store, indexed by member.</summary>
    public IReadOnlyList<MemoryMark> Marks => _marks;

    /// <summary>
    /// Gets the human-readable reason why the local store is a stale copy, or null if there is no such evidence. A stale store
    /// must not be used.
    /// </summary>
    public string? Outdated { get; private set; }

    /// <summary>
    /// Gets a bit mask of the members that last reported that they vote, including the local node. Bit i represents member i.
    /// </summary>
    public uint Voting => State == NodeState.Voting ? _voting | 1u << _self : _voting & ~(1u << _self);

    /// <summary>
    /// Gets a bit mask of the members that belong to another cluster or are configured with different members, votes or shards.
    /// </summary>
    public uint Misfits => _misfits;

    /// <summary>Gets a bit mask of the members that last reported a full disk, including the local node.</summary>
    public uint Full => _full;

    /// <summary>Records whether the local disk is too full to accept new values.</summary>
    public void SetFull(bool full) => _full = full ? _full | 1u << _self : _full & ~(1u << _self);

    /// <summary>Records the progress or the completion of the replica's recovery.</summary>
    /// <param name="progress">A human-readable description of the progress, or null if the recovery is complete.</param>
    public void OnRecovered(string? progress)
    {
        _progress = progress;
        if (progress is null && State == NodeState.LostMemory)
            State = NodeState.Voting;
    }

    /// <summary>Handles the notification that the store of this initial member has synced the cluster identity.</summary>
    public void OnKept()
    {
        if (State != NodeState.Joining)
            return;
        State = NodeState.Asking;
        TryVote();
    }

    /// <summary>Stops the node from voting because its store has failed.</summary>
    /// <param name="reason">A human-readable description of the failure.</param>
    public void OnStoreFailed(string reason) => (State, _failure) = (NodeState.StoreFailed, reason);

    /// <summary>
    /// Bootstraps a cluster without waiting for the missing members. The operator thereby asserts that those members hold no data
    /// of an earlier cluster.
    /// </summary>
    /// <returns>Null on success, otherwise an error message.</returns>
    public string? TryBootstrap()
    {
        if (State != NodeState.Waiting)
            return "This node already belongs to a cluster. Nothing was changed.";
        _memories[_self] = _memory;
        Join(_newClusterId, [.. _memories]);
        return null;
    }

    /// <summary>Creates the heartbeat to send to the other members.</summary>
    public Hello Greet()
    {
        _marks[_self] = new MemoryMark(_memory, _isShared ? MemoryMark.Shared : Synced);
        return new Hello(_self, _memory, _fingerprint) { Marks = [.. _marks] };
    }

    public Welcome OnHello(Hello hello)
    {
        if (hello.Fingerprint != _fingerprint)
            _misfits |= 1u << hello.From;
        else
            Note(hello);
        return new Welcome(
            _self,
            _memory,
            hello.Memory,
            _fingerprint,
            ClusterId,
            Founders,
            State == NodeState.Voting,
            (_full >> _self & 1) != 0
        )
        {
            ReplacesLost = _replacesLost && ClusterId == 0,
            NewestBatch = _marks[hello.From].Memory == hello.Memory ? _marks[hello.From].Batch : 0,
            Life = _lives()[hello.From],
        };
    }

    /// <summary>Processes a member's heartbeat response.</summary>
    /// <param name="welcome">The heartbeat response.</param>
    public void OnWelcome(Welcome welcome)
    {
        if (welcome.HelloMemory != _memory || welcome.From == _self)
            return;
        var member = 1u << welcome.From;
        var fits =
            welcome.Fingerprint == _fingerprint
            && (welcome.ClusterId == 0 || ClusterId == 0 || welcome.ClusterId == ClusterId)
            && (welcome.ClusterId == 0 || HasChanged || welcome.Founders.Count == _members);
        _misfits = fits ? _misfits & ~member : _misfits | member;
        _voting = fits && welcome.Votes ? _voting | member : _voting & ~member;
        if (!fits)
            return;
        _full = welcome.Full ? _full | member : _full & ~member;
        _memories[welcome.From] = welcome.Memory;
        _empty[welcome.From] = welcome.ClusterId == 0;
        _lost = welcome.ReplacesLost ? _lost | member : _lost & ~member;
        _answered |= member;
        CheckAge(welcome);
        TryVote();
        if (State != NodeState.Waiting)
            return;
        if (welcome.ClusterId != 0)
            Join(welcome.ClusterId, welcome.Founders);
        else if (_self == Founder)
            TryFound();
    }

    /// <summary>
    /// Returns a human-readable reason why this node does not vote or why other members are misconfigured, or null if there is no
    /// problem.
    /// </summary>
    /// <param name="name">A function that returns the display name of a member index.</param>
    public string? WhyNotVoting(Func<int, string> name) =>
        State switch
        {
            NodeState.StoreFailed => $"This node has stopped voting: {_failure} It forwards requests to the other members. "
            + "Fix the reported problem, then restart the node.",
            NodeState.LostMemory => $"This node has lost its state (it {_whyEmpty}), so it does not vote until it has recovered. "
            + "It forwards requests to the other members. "
                + _progress,
            NodeState.Joining => "The store is saving the identity of the newly bootstrapped cluster.",
            NodeState.Asking => WhyMisfits(name) ?? WhyAsking(name),
            _ => WhyMisfits(name) ?? (State == NodeState.Voting ? null : WhyWaiting(name)),
        };

    // The indexes of the member slots that are not vacant.
    private IEnumerable<int> Places => Enumerable.Range(0, _members).Where(i => (_votes.AllMembers >> i & 1) != 0);

    private string? WhyMisfits(Func<int, string> name)
    {
        var misfits = Places.Where(i => (_misfits >> i & 1) != 0).Select(name).ToList();
        return misfits.Count == 0
            ? null
            : $"{string.Join(", ", misfits)} started with different members, votes or shards, or in a different cluster. Use the same settings on every node"
                + (ClusterId == 0 ? "." : $", or check each node's data directory. This node belongs to cluster {ClusterId:x}.");
    }

    private string WhyAsking(Func<int, string> name) =>
        $"This node will vote when members with {_votes.Quorum} votes, including its own, have confirmed that its store is current. "
        + $"No response from: {string.Join(", ", Places.Where(i => i != _self && (_answered >> i & 1) == 0).Select(name))}.";

    private string WhyLost(Func<int, string> name)
    {
        var lost = Places.Where(i => i != _self && (_lost >> i & 1) != 0).Select(name).ToList();
        if (_replacesLost)
            lost.Insert(0, $"this node (it {_whyEmpty})");
        return $"A new cluster will not start automatically, because {string.Join(", ", lost)} lost the data of an earlier cluster. "
            + "Start the members that still have their data, so that the others can recover from them. To discard all data and start an empty cluster, run 'firecloud bootstrap'.";
    }

    private string WhyWaiting(Func<int, string> name)
    {
        if (Uninvited is not null)
        {
            return $"This node is not a member of the responding cluster ({Uninvited}). It waits until it is added with 'firecloud member add', 'replace' or 'address'. "
                + "Its member slot in that cluster must match the setting firecloud.node.";
        }
        if (_replacesLost || _lost != 0)
            return WhyLost(name);
        var missing = Places.Where(i => i != _self && !_empty[i]).Select(name).ToList();
        return missing.Count > 0
            ? $"A new cluster starts when all members are reachable. Waiting for {string.Join(", ", missing)}."
            : $"Waiting for {name(Founder)} to bootstrap the cluster.";
    }

    // A stale store that is detected before the node votes is harmless, because it is moved aside and the member recovers. If the
    // node is already voting, no restart can explain the evidence, so another process must be running as this member. Neither
    // copy holds all promises, so this node stops voting and uses its heartbeats to stop the other process too.
    private void CheckAge(Welcome welcome)
    {
        if (State is NodeState.LostMemory or NodeState.StoreFailed || WhyOutdated(welcome) is not { } why)
            return;
        if (State != NodeState.Voting)
        {
            _whyOutdated ??= $"The store is a stale copy: {why}";
            if (State != NodeState.Waiting)
                (State, Outdated) = (NodeState.LostMemory, _whyOutdated);
            return;
        }
        _isShared = true;
        OnStoreFailed(
            "another process is running as this member at the same address, or this machine was rolled back while it was running. "
                + $"The store is stale: {why} Make sure that only one machine has this address, then restart the node there. It will recover from the other members."
        );
    }

    // Until the node votes, it reports the batch number from startup, so that later writes such as a new epoch cannot hide that
    // the store is stale.
    private ulong Synced => State == NodeState.Voting ? _syncedBatch() : _batchAtStart;

    // A batch number is reported only after its sync, and a synced batch is never rolled back. A store with a lower number than
    // another member has seen is therefore stale.
    private string? WhyOutdated(Welcome welcome)
    {
        var (synced, life) = (Synced, _lives()[_self]);
        if (welcome.Life > life)
            return $"this member has recovered since the store was last used (the store has incarnation {life}, but member {welcome.From} knows incarnation {welcome.Life}).";
        if (welcome.NewestBatch == MemoryMark.Shared)
            return $"member {welcome.From} reports that two processes used the store concurrently.";
        return welcome.NewestBatch > synced
            ? $"its last batch is {synced}, but member {welcome.From} has seen batch {welcome.NewestBatch}."
            : null;
    }

    private void TryVote()
    {
        if (State == NodeState.Asking && _votes.IsQuorum(_answered | 1u << _self))
            State = NodeState.Voting;
    }

    // Only a member's own heartbeat can replace its known store ID. A watermark relayed by another member can only fill an empty
    // entry or raise the batch number.
    private void Note(Hello hello)
    {
        for (var i = 0; i < Math.Min(hello.Marks.Count, _members); i++)
        {
            var (known, told) = (_marks[i], hello.Marks[i]);
            if (i == _self || told.Memory == 0)
                continue;
            if (known.Memory == told.Memory ? told.Batch > known.Batch : known.Memory == 0 || i == hello.From)
                _marks[i] = told;
        }
    }

    private void TryFound()
    {
        if (_replacesLost || _lost != 0)
            return;
        for (var i = 0; i < _members; i++)
        {
            if (i != _self && !_empty[i])
                return;
        }
        _memories[_self] = _memory;
        Join(_newClusterId, [.. _memories]);
    }

    private void Join(ulong clusterId, IReadOnlyList<ulong> founders)
    {
        ClusterId = clusterId;
        Founders = founders;
        var isFounder = _self < founders.Count && founders[_self] == _memory;
        // A copy of the store from before the bootstrap has an ID in the initial list, but it is empty and has lost all later
        // state.
        if (isFounder)
            Outdated = _whyOutdated;
        State = isFounder && Outdated is null ? NodeState.Joining : NodeState.LostMemory;
    }
}
