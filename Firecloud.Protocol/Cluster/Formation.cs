// Formation.cs - from four empty nodes to a cluster, and never twice (protocol.md section 7, last paragraph).
//
// A brand-new cluster starts only when all configured members are there and empty. One member decides that, so that there is
// one decision: the founder, member 0. It notes the memory of every member in the founding list: a number that is drawn when a
// memory begins empty, and kept with it. A member whose memory is on that list may vote, once its store has kept the cluster;
// any other has lost the memory that its predecessor voted with, and stays out. Who had a memory once and lost it founds nothing,
// and nothing is founded with it: that all members have lost theirs looks like a new cluster, and is the loss of everything. It
// takes an operator's word.
//
// A memory that is of a cluster already votes when members that make a quorum with it have answered, and none has heard of a
// newer batch of this very memory than is in it, nor of a later life of the member: else it is a copy from the past, which has
// forgotten promises. What turns out so while it votes is used by two processes at one time: then all of them stop.
//
// INPUTS   greetings and their answers, and what became of the store. Each may come late, twice or never.
// OUTPUTS  State, ClusterId, Founders, and a sentence on what is missing. NOT HERE sockets, clocks, randomness, Akka.
namespace Firecloud.Protocol;

/// <summary>Where a node stands.</summary>
internal enum NodeState
{
    /// <summary>Empty, and no cluster is known.</summary>
    Waiting,

    /// <summary>Its memory is whole. It asks the others whether it is the newest.</summary>
    Asking,

    /// <summary>
    /// A founding member that has not kept the cluster yet: once its store has synced that, its memory is whole.
    /// </summary>
    Joining,

    /// <summary>Part of the cluster, voting.</summary>
    Voting,

    /// <summary>The cluster knows an earlier life of this node: it has lost its memory and must not vote.</summary>
    LostMemory,

    /// <summary>The store failed; what it held is not certain, so the node does not vote until it is started again.</summary>
    StoreFailed,
}

/// <summary>How one node finds or founds its cluster.</summary>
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
    private string? _whyOutdated; // if this memory is one of the cluster at all
    private bool _isShared;

    /// <param name="self">The node's member index.</param>
    /// <param name="memory">What its store holds.</param>
    /// <param name="whyEmpty">Why the store began empty, for people: a clause that follows "this node".</param>
    /// <param name="fingerprint">Hash of members, votes and shards.</param>
    /// <param name="votes">By member.</param>
    /// <param name="newClusterId">A random number, used if this node founds the cluster; not 0.</param>
    /// <param name="syncedBatch">Says how far this memory is synced: the number of the newest batch that is.</param>
    /// <param name="lives">Says which lives it knows: <see cref="IRecordStore.Lives"/>.</param>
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

    /// <summary>What was known in the epoch before stays known.</summary>
    /// <param name="before">Of the same node.</param>
    /// <param name="same">Places with the same member as there. Bit i is member i.</param>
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
            State = NodeState.Voting; // they have said that this memory is the newest
    }

    /// <summary>The members of a cluster that answers and does not know this node; null where none does.</summary>
    public string? Uninvited { get; set; }

    /// <summary>The cluster has other members than it began with.</summary>
    public bool HasChanged { get; init; }

    /// <summary>The memory that all this is said of.</summary>
    public ulong Memory => _memory;

    public NodeState State { get; private set; } = NodeState.Waiting;

    public ulong ClusterId { get; private set; }

    public IReadOnlyList<ulong> Founders { get; private set; } = [];

    /// <summary>By member: how far its memory went, as far as this node has heard.</summary>
    public IReadOnlyList<MemoryMark> Marks => _marks;

    /// <summary>
    /// Why this memory is a copy from the past, for people; null where nothing says so. It must not be used any more.
    /// </summary>
    public string? Outdated { get; private set; }

    /// <summary>Members that said last that they vote, self included. Bit i is member i.</summary>
    public uint Voting => State == NodeState.Voting ? _voting | 1u << _self : _voting & ~(1u << _self);

    /// <summary>Members with other members, votes or shards in their settings, or of another cluster.</summary>
    public uint Misfits => _misfits;

    /// <summary>Members whose disk has no room for new values, as they said last; self included.</summary>
    public uint Full => _full;

    /// <summary>Whether the own disk has no room for new values.</summary>
    public void SetFull(bool full) => _full = full ? _full | 1u << _self : _full & ~(1u << _self);

    /// <summary>The replica's recovery goes on, or is done.</summary>
    /// <param name="progress">For people; null when it is done.</param>
    public void OnRecovered(string? progress)
    {
        _progress = progress;
        if (progress is null && State == NodeState.LostMemory)
            State = NodeState.Voting;
    }

    /// <summary>The store has synced the cluster that this node is a founding member of.</summary>
    public void OnKept()
    {
        if (State != NodeState.Joining)
            return;
        State = NodeState.Asking;
        TryVote();
    }

    /// <summary>The store failed.</summary>
    /// <param name="reason">What happened, for people.</param>
    public void OnStoreFailed(string reason) => (State, _failure) = (NodeState.StoreFailed, reason);

    /// <summary>The operator's word that the members that are missing hold no older cluster: founds one without them.</summary>
    /// <returns>Null when done, else why not.</returns>
    public string? TryBootstrap()
    {
        if (State != NodeState.Waiting)
            return "This node belongs to a cluster already; nothing was done.";
        _memories[_self] = _memory;
        Join(_newClusterId, [.. _memories]);
        return null;
    }

    /// <summary>What to say to another member.</summary>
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

    /// <summary>A member has answered.</summary>
    /// <param name="welcome">What it said.</param>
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

    /// <summary>What keeps this node from voting, or is wrong with others, for people; null where nothing does.</summary>
    /// <param name="name">Names a member.</param>
    public string? WhyNotVoting(Func<int, string> name) =>
        State switch
        {
            NodeState.StoreFailed => $"This node does not vote any more: {_failure} It passes requests on to the others. "
                + "Look after what it says, then start it again.",
            NodeState.LostMemory => $"This node has lost its memory (it {_whyEmpty}), so it does not vote yet. "
                + "It passes requests on to the others. "
                + _progress,
            NodeState.Joining => "The store keeps what the founding decided.",
            NodeState.Asking => WhyMisfits(name) ?? WhyAsking(name),
            _ => WhyMisfits(name) ?? (State == NodeState.Voting ? null : WhyWaiting(name)),
        };

    // Those with a member.
    private IEnumerable<int> Places => Enumerable.Range(0, _members).Where(i => (_votes.AllMembers >> i & 1) != 0);

    private string? WhyMisfits(Func<int, string> name)
    {
        var misfits = Places.Where(i => (_misfits >> i & 1) != 0).Select(name).ToList();
        return misfits.Count == 0
            ? null
            : $"{string.Join(", ", misfits)} started with other members, votes or shards, or in another cluster; make the settings equal"
                + (ClusterId == 0 ? "." : $", or look whose folder it uses: this one is of cluster {ClusterId:x}.");
    }

    private string WhyAsking(Func<int, string> name) =>
        $"This node votes when members with {_votes.Quorum} votes, its own included, have said that its memory is the newest they know; "
        + $"silent: {string.Join(", ", Places.Where(i => i != _self && (_answered >> i & 1) == 0).Select(name))}.";

    private string WhyLost(Func<int, string> name)
    {
        var lost = Places.Where(i => i != _self && (_lost >> i & 1) != 0).Select(name).ToList();
        if (_replacesLost)
            lost.Insert(0, $"this node (it {_whyEmpty})");
        return $"No new cluster starts by itself, for data was here: {string.Join(", ", lost)} lost the memory of an earlier one. "
            + "Start the members that still have theirs: the others recover from them. Or give up all data and begin with an empty cluster: firecloud bootstrap.";
    }

    private string WhyWaiting(Func<int, string> name)
    {
        if (Uninvited is not null)
        {
            return $"This node is no member of the cluster that answers, {Uninvited}; it waits until it is one: firecloud member add, replace, or address. "
                + "Its place there has to be that of firecloud.node.";
        }
        if (_replacesLost || _lost != 0)
            return WhyLost(name);
        var missing = Places.Where(i => i != _self && !_empty[i]).Select(name).ToList();
        return missing.Count > 0
            ? $"A new cluster starts when all members are there; waiting for {string.Join(", ", missing)}."
            : $"Waiting for {name(Founder)}, which founds the cluster.";
    }

    // Before it votes, a copy from the past harms nobody: it is set aside, and the member recovers. That others know more than a
    // member that votes comes from no start: somebody else works as this member. Neither copy has all that was promised, so this
    // one stops, and has the other told.
    private void CheckAge(Welcome welcome)
    {
        if (State is NodeState.LostMemory or NodeState.StoreFailed || WhyOutdated(welcome) is not { } why)
            return;
        if (State != NodeState.Voting)
        {
            _whyOutdated ??= $"It is a copy from the past: {why}";
            if (State != NodeState.Waiting)
                (State, Outdated) = (NodeState.LostMemory, _whyOutdated);
            return;
        }
        _isShared = true;
        OnStoreFailed(
            "another process works as this member, at the same address, or this machine was set back while it ran. "
                + $"Of its memory: {why} Let one machine only have this address; started again there, the node recovers from the others."
        );
    }

    // What is written before the others were asked, such as a later epoch, must not hide how old the memory was.
    private ulong Synced => State == NodeState.Voting ? _syncedBatch() : _batchAtStart;

    // Batches are told after their sync and never taken back, so a memory that has fewer than any member has heard of is not what
    // it was.
    private string? WhyOutdated(Welcome welcome)
    {
        var (synced, life) = (Synced, _lives()[_self]);
        if (welcome.Life > life)
            return $"this member has recovered without it since (it is of life {life}, and member {welcome.From} knows life {welcome.Life}).";
        if (welcome.NewestBatch == MemoryMark.Shared)
            return $"member {welcome.From} has heard that two processes used it at one time.";
        return welcome.NewestBatch > synced
            ? $"it ends with batch {synced}, and member {welcome.From} has heard of batch {welcome.NewestBatch}."
            : null;
    }

    private void TryVote()
    {
        if (State == NodeState.Asking && _votes.IsQuorum(_answered | 1u << _self))
            State = NodeState.Voting;
    }

    // A member's own word replaces what is known of an earlier memory of it; what others have heard only adds to it.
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
        // A copy from before the founding is empty, and on the list: it has forgotten everything.
        if (isFounder)
            Outdated = _whyOutdated;
        State = isFounder && Outdated is null ? NodeState.Joining : NodeState.LostMemory;
    }
}
