// A takeover leaves the previous owner's in-flight writes undecided. A coordinator therefore claims a shard from an owner that
// still responds, and waits until that owner has completed its writes and released the shard. See "Hand-over" in
// docs/internals/protocol.md.
//
// Both sides hold the shard's new requests meanwhile, in arrival order. That is equivalent to network delay, so safety does not
// depend on this class.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>A request that waits for the end of a hand-over.</summary>
internal sealed record HeldRequest(Request Request, IRequestOrigin Origin);

/// <summary>Tracks the shards that a coordinator is waiting for or is giving up.</summary>
internal sealed class HandOverTable(ProposerContext context)
{
    private readonly Dictionary<int, HandOver> _byShard = [];
    private readonly Dictionary<int, Outgoing> _outbox = [];

    public bool IsIdle => _byShard.Count == 0 && _outbox.Count == 0;

    /// <summary>Gets a value indicating whether no hand-over is waiting for writes, here or at another member.</summary>
    public bool IsSettled => _byShard.Values.All(handOver => handOver.IsSettled);

    public bool Contains(int shard) => _byShard.Count > 0 && _byShard.ContainsKey(GetGoverning(shard));

    /// <summary>Holds a request until the hand-over of its shard has ended.</summary>
    public void Hold(int shard, Request request, IRequestOrigin origin) =>
        _byShard[GetGoverning(shard)].Held.Add(new(request, origin));

    /// <summary>Claims a shard that this coordinator does not own.</summary>
    /// <returns>False if no responding member holds the shard, so that the coordinator may take it immediately.</returns>
    public bool TryClaim(ShardOwner owner)
    {
        owner = owner.Governing;
        var ballot = owner.HighestSeen;
        var isHeld = ballot.Epoch == context.Configuration.Epoch && !ballot.IsNone && ballot != owner.ReleasedBallot;
        if (!isHeld || context.Limits.HandOverTimeoutMs == 0 || !OtherRespondingMembers.Contains(ballot.Node))
            return false;
        SendClaims(owner, [ballot.Node], owner.NextBallot);
        return true;
    }

    /// <summary>Claims a shard from all members for the next epoch, which ends every ballot.</summary>
    public void ClaimForNextEpoch(ShardOwner owner)
    {
        if (owner != owner.Governing)
            return;
        var claim = new Ballot(context.Configuration.Epoch + 1, 1, context.Self, context.Boot);
        SendClaims(owner, OtherRespondingMembers, claim);
        Release(owner, claimants: [], claim);
    }

    /// <summary>Gives up a shard as soon as its in-flight writes have completed.</summary>
    /// <param name="owner">The state of the shard, which this coordinator need not own.</param>
    /// <param name="claimants">The members to notify afterwards.</param>
    /// <param name="successor">The ballot of the next owner, or the empty ballot if it is unknown.</param>
    public void Release(ShardOwner owner, MemberSet claimants, Ballot successor)
    {
        owner = owner.Governing;
        var handOver = GetOrAdd(owner);
        if (!handOver.IsReleasing)
            context.ContendedKeys.SaveForHandOver(owner);
        handOver.IsReleasing = true;
        handOver.Claimants |= claimants;
        if (successor > handOver.Successor)
            handOver.Successor = successor;
    }

    /// <summary>Handles a member's response to a claim.</summary>
    public void OnReleased(int member, int shard)
    {
        if (_byShard.TryGetValue(shard, out var handOver))
            handOver.Awaited = handOver.Awaited.Without(member);
    }

    /// <summary>Advances all hand-overs, and returns the held requests of those that have ended.</summary>
    public IReadOnlyList<HeldRequest> TakeResumed()
    {
        if (_byShard.Count == 0)
            return [];
        var ended = _byShard.Values.Where(TryEnd).ToList();
        ended.ForEach(handOver => _byShard.Remove(handOver.Owner.Shard));
        return [.. ended.SelectMany(handOver => handOver.Held)];
    }

    /// <summary>Returns all held requests, because the epoch has ended.</summary>
    public IEnumerable<HeldRequest> GetHeld() => _byShard.Values.SelectMany(each => each.Held);

    /// <summary>Removes and returns the messages for other coordinators.</summary>
    public (int Member, HandOverBatch Batch)[] TakeMessages()
    {
        if (_outbox.Count == 0)
            return [];
        var messages = new (int, HandOverBatch)[_outbox.Count];
        var count = 0;
        foreach (var (member, outgoing) in _outbox)
            messages[count++] = (member, new HandOverBatch(context.Self, outgoing.Claims, outgoing.Releases));
        _outbox.Clear();
        return messages;
    }

    private MemberSet OtherRespondingMembers => context.Reachability.Responding.Without(context.Self);

    private void SendClaims(ShardOwner owner, MemberSet members, Ballot claim)
    {
        var handOver = GetOrAdd(owner);
        handOver.Awaited = members;
        handOver.Claimed = owner.HighestSeen;
        foreach (var member in members)
            GetOutbox(member).Claims.Add(new HandOverClaim(owner.Shard, claim));
    }

    private bool TryEnd(HandOver handOver)
    {
        var owner = handOver.Owner;
        var isOverdue = context.NowMs >= handOver.DeadlineMs || !context.Reachability.HasQuorum;
        if (handOver.IsReleasing && (isOverdue || !IsWriting(owner)))
        {
            // Observe the successor's ballot first, so that the requests that have written nothing are redirected to it.
            owner.ObserveBallot(handOver.Successor);
            owner.StepDown();
            foreach (var claimant in handOver.Claimants)
                GetOutbox(claimant).Releases.Add(owner.Shard);
            handOver.Claimants = [];
            handOver.IsReleasing = false;
        }
        handOver.Awaited &= OtherRespondingMembers;
        var awaitsEpoch = handOver.Successor.Epoch > context.Configuration.Epoch;
        if (!isOverdue && (awaitsEpoch || !handOver.IsSettled))
            return false;
        // Do not claim again after a competing claim, or two coordinators could pass the shard back and forth forever.
        var isContested = !handOver.Claimed.IsNone && handOver.Successor > handOver.Claimed;
        owner.ReleasedBallot = isContested ? handOver.Successor : handOver.Claimed;
        return true;
    }

    // With a commit log, all shards are handed over together.
    private int GetGoverning(int shard) => context.Log is null ? shard : LogSlots.Shard;

    private bool IsWriting(ShardOwner owner) =>
        (context.Log?.HasUndecidedWrites ?? owner.HasUndecidedWrites) || context.ContendedKeys.IsSaving(owner);

    private HandOver GetOrAdd(ShardOwner owner)
    {
        if (!_byShard.TryGetValue(owner.Shard, out var handOver))
        {
            handOver = new HandOver(owner, context.NowMs + context.Limits.HandOverTimeoutMs);
            _byShard.Add(owner.Shard, handOver);
        }
        return handOver;
    }

    private Outgoing GetOutbox(int member)
    {
        _outbox.TryAdd(member, new Outgoing([], []));
        return _outbox[member];
    }

    private sealed record Outgoing(List<HandOverClaim> Claims, List<int> Releases);

    private sealed record HandOver(ShardOwner Owner, long DeadlineMs)
    {
        public List<HeldRequest> Held { get; } = [];

        // The members that have not responded to this coordinator's claim, and the ballot that was claimed from them.
        public MemberSet Awaited { get; set; }

        public Ballot Claimed { get; set; }

        public bool IsReleasing { get; set; }

        public MemberSet Claimants { get; set; }

        public Ballot Successor { get; set; }

        public bool IsSettled => Awaited.IsEmpty && !IsReleasing;
    }
}
