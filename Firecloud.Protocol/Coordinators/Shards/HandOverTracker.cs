// A takeover leaves the previous owner's in-flight writes undecided. A coordinator therefore claims the commit log from an owner
// that still responds, and waits until that owner has completed its writes and released its shards. See "Hand-over" in
// docs/internals/protocol.md.
//
// Both sides hold their new requests meanwhile, in arrival order. That is equivalent to network delay, so safety does not depend
// on this class.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>A request that waits for the end of a hand-over.</summary>
internal sealed record HeldRequest(Request Request, IRequestOrigin Origin);

/// <summary>Tracks whether a coordinator is waiting for the shards of its cell or is giving them up.</summary>
internal sealed class HandOverTracker(ProposerContext context)
{
    private readonly Dictionary<int, HandOverBatch> _outbox = [];
    private HandOver? _active;
    private Ballot _releasedBallot; // The last log ballot whose holder this coordinator has waited for.
    private (HandOverBatch, long)? _release;

    public bool IsActive => _active is not null;

    public bool IsIdle => !IsActive && _outbox.Count == 0;

    /// <summary>Gets a value indicating whether no hand-over is waiting for writes, here or at another member.</summary>
    public bool IsSettled => _active is null or { Awaited.IsEmpty: true, IsReleasing: false };

    public IReadOnlyList<HeldRequest> Held => _active?.Held ?? [];

    /// <summary>
    /// Gets the response with which the current holder of the log has released it in time, and the time at which the claim was
    /// sent. The value is null if the holder may have continued to write.
    /// </summary>
    public (HandOverBatch Response, long ClaimedMs)? LastRelease => _releasedBallot == LogOwner.HighestSeen ? _release : null;

    private ShardOwner LogOwner => context.Log.Owner;

    private MemberSet OtherRespondingMembers => context.Reachability.Responding.Without(context.Self);

    /// <summary>Holds a request until the active hand-over has ended.</summary>
    public void Hold(Request request, IRequestOrigin origin) => _active!.Held.Add(new(request, origin));

    /// <summary>Claims the shards from their owner.</summary>
    /// <returns>False if no other responding member holds them, so that the coordinator may take them immediately.</returns>
    public bool TryClaim()
    {
        var ballot = LogOwner.HighestSeen;
        var isHeld = ballot.Epoch == context.Configuration.Epoch && !ballot.IsNone && ballot != _releasedBallot;
        if (!isHeld || context.Limits.HandOverTimeoutMs == 0 || !OtherRespondingMembers.Contains(ballot.Node))
            return false;
        SendClaims([ballot.Node], LogOwner.NextBallot);
        return true;
    }

    /// <summary>Claims the shards from all members for the next epoch, which ends every ballot.</summary>
    public void ClaimForNextEpoch()
    {
        var claim = new Ballot(context.Configuration.Epoch + 1, 1, context.Self, context.Boot);
        SendClaims(OtherRespondingMembers, claim);
        Release(claimants: [], claim);
    }

    /// <summary>Gives up any shards that the coordinator owns as soon as their in-flight writes have completed.</summary>
    /// <param name="claimants">The members to notify afterwards.</param>
    /// <param name="successor">The log ballot of the next owner, or the empty ballot if it is unknown.</param>
    public void Release(MemberSet claimants, Ballot successor)
    {
        var handOver = GetOrStart();
        if (!handOver.IsReleasing)
            context.ContendedKeys.SaveForHandOver();
        handOver.IsReleasing = true;
        handOver.Claimants |= claimants;
        if (successor > handOver.Successor)
            handOver.Successor = successor;
    }

    /// <summary>Handles the claim or release of another coordinator.</summary>
    public void OnMessage(HandOverBatch batch)
    {
        if (!batch.Claim.IsNone)
            Release([batch.From], batch.Claim);
        if (!batch.HasReleased || _active is not { } handOver)
            return;
        if (handOver.Awaited.Contains(batch.From) && handOver.Claimed.Node == batch.From)
            handOver.Response = batch;
        handOver.Awaited = handOver.Awaited.Without(batch.From);
    }

    /// <summary>Advances the hand-over, and returns the held requests if it has ended.</summary>
    public IReadOnlyList<HeldRequest> TakeResumed()
    {
        if (_active is not { } handOver || !TryEnd(handOver))
            return [];
        _active = null;
        return handOver.Held;
    }

    /// <summary>Removes and returns the messages for other coordinators.</summary>
    public (int Member, HandOverBatch Batch)[] TakeMessages()
    {
        if (_outbox.Count == 0)
            return [];
        var messages = new (int, HandOverBatch)[_outbox.Count];
        var count = 0;
        foreach (var (member, batch) in _outbox)
        {
            messages[count++] = (member, batch);
            if (!batch.Claim.IsNone)
                _active?.ClaimSentMs = context.NowMs;
        }
        _outbox.Clear();
        return messages;
    }

    private void SendClaims(MemberSet members, Ballot claim)
    {
        var handOver = GetOrStart();
        handOver.Awaited = members;
        handOver.Claimed = LogOwner.HighestSeen;
        foreach (var member in members)
            _outbox[member] = GetOutgoing(member) with { Claim = claim };
    }

    private bool TryEnd(HandOver handOver)
    {
        var isOverdue = context.NowMs >= handOver.DeadlineMs || !context.Reachability.HasQuorum;
        if (handOver.IsReleasing && (isOverdue || !(context.Log.HasUndecidedWrites || context.ContendedKeys.IsSaving)))
        {
            // Observe the successor's ballot first, so that the requests that have written nothing are redirected to it.
            LogOwner.ObserveBallot(handOver.Successor);
            context.Cell.StepDown();
            foreach (var claimant in handOver.Claimants)
                _outbox[claimant] = GetOutgoing(claimant) with { HasReleased = true };
            handOver.Claimants = [];
            handOver.IsReleasing = false;
        }
        handOver.Awaited &= OtherRespondingMembers;
        var awaitsEpoch = handOver.Successor.Epoch > context.Configuration.Epoch;
        if (!isOverdue && (awaitsEpoch || !IsSettled))
            return false;
        // Do not claim again after a competing claim, or two coordinators could pass the shards back and forth forever.
        var isContested = !handOver.Claimed.IsNone && handOver.Successor > handOver.Claimed;
        _releasedBallot = isContested ? handOver.Successor : handOver.Claimed;
        var isTimely = !isOverdue && !isContested;
        _release = isTimely && handOver is { Response: { } response, ClaimSentMs: { } claimedMs } ? (response, claimedMs) : null;
        return true;
    }

    private HandOver GetOrStart() => _active ??= new HandOver(context.NowMs + context.Limits.HandOverTimeoutMs);

    private HandOverBatch GetOutgoing(int member) =>
        _outbox.GetValueOrDefault(member) ?? new HandOverBatch(context.Self, Ballot.None, HasReleased: false);

    private sealed record HandOver(long DeadlineMs)
    {
        public List<HeldRequest> Held { get; } = [];

        // The members that have not responded to this coordinator's claim, and the ballot that was claimed from them.
        public MemberSet Awaited { get; set; }

        public Ballot Claimed { get; set; }

        public long? ClaimSentMs { get; set; }

        public HandOverBatch? Response { get; set; }

        public bool IsReleasing { get; set; }

        public MemberSet Claimants { get; set; }

        public Ballot Successor { get; set; }
    }
}
