// Admission control enforces the ballot jump limit, the evicted gateway rule and the takeover rate limit (see "At-most-once
// execution" in docs/protocol.md).
//
// Every request from a remote gateway must pass through this class first, and Settle must be called after each batch of inputs.
// An admitted request may be forwarded to another node, which trusts this node and does not apply the limits for clients again.
namespace Firecloud.Protocol;

/// <summary>Checks requests from remote gateways, and either passes them to the proposer or rejects them.</summary>
internal sealed class Admission(Proposer proposer)
{
    private const int MostDoubted = 1024;

    /// <summary>
    /// The minimum time between two client-triggered takeovers of a shard, in milliseconds. The interval lets in-flight
    /// operations complete.
    /// </summary>
    private const int MovesEveryMs = 500;

    private readonly ProposerContext _context = proposer.Context;
    private readonly List<Doubt> _doubts = [];

    // The time of the last client-triggered ballot change per shard, tracked separately for this node and for a remote owner.
    private readonly Dictionary<(ShardOwner, bool IsAnothers), long> _movedMs = [];

    /// <summary>
    /// Admits or rejects a request. A request with an implausibly high ballot receives its reply only after a quorum has been
    /// consulted.
    /// </summary>
    /// <param name="request">The request to check.</param>
    /// <param name="gateway">The gateway that sent the request.</param>
    public void Submit(Request request, GatewayPeer gateway)
    {
        if (!Admits(request, gateway))
            return;
        var owner = OwnerOf(request);
        var (ballot, seen) = (owner.Ballot, owner.HighestSeen);
        proposer.Submit(request, MayPassOn(request) ? new Passable(gateway, request) : gateway);
        if (gateway.From.IsTrusted)
            return;
        // Only requests that actually changed the ballot count towards the rate limit, so that unsuccessful requests cannot block
        // other clients.
        if (owner.Ballot != ballot)
            _movedMs[(owner, false)] = _context.NowMs;
        if (!owner.Holds && owner.HighestSeen != seen && MayPassOn(request))
            _movedMs[(owner, true)] = _context.NowMs;
    }

    private bool Admits(Request request, GatewayPeer gateway)
    {
        if (request.Invalid is { } wrong)
        {
            Refuse(request, gateway, wrong);
            return false;
        }
        var owner = OwnerOf(request);
        var least = _context.Rules.LeastBallot(request);
        if (!_context.Rules.IsInReach(least, owner.HighestSeen, gateway.From.IsTrusted) && _context.Reach.HasQuorum)
        {
            AskQuorum(request, gateway, owner, least);
            return false;
        }
        if (!gateway.From.IsTrusted && MovesTooSoon(request, owner, least))
        {
            _context.Outbox.Reply(gateway, Reply(request, ReplyStatus.Busy)); // The gateway retries the same attempt.
            return false;
        }
        // A request whose floor is above the current ballot needs no check here, because the owner first takes a higher ballot
        // and returns it to the gateway.
        var isFirstWrite =
            request.Attempt == 1
            && !request.Operation.IsGet
            && owner.Holds
            && request.Named == owner.Ballot
            && request.Floor.Ballot <= owner.Ballot;
        if (!isFirstWrite || _context.Rules.IsSentSince(request, gateway.KnownFrom))
            return true;
        // Return a new, unused version as the floor. The gateway immediately resends the attempt with that floor, which proves
        // that the attempt is recent.
        var reply = Reply(request, ReplyStatus.OtherBallot) with { Ballot = owner.Ballot, Chosen = owner.NextVersion() };
        _context.Outbox.Reply(gateway, reply);
        return false;
    }

    /// <summary>Replies to the requests whose ballot verification has completed or become obsolete.</summary>
    public void Settle()
    {
        if (_doubts.Count == 0)
            return;
        foreach (var doubt in _doubts.Where(d => d.Question.Done))
        {
            Refuse(
                doubt.Request,
                doubt.Gateway,
                $"The request refers to ballot round {doubt.Named.Round} of its shard, "
                    + $"but a quorum knows of no round above {doubt.Asked.Round}. "
                    + "The client's cached cluster state is invalid. Restart the client."
            );
        }
        // If the ballot has been superseded or the quorum is lost, the verification is inconclusive and the gateway must retry
        // the same attempt.
        foreach (var doubt in _doubts.Where(IsVoid))
        {
            _context.Rounds.Remove(doubt.Question);
            proposer.Refuse(doubt.Request, doubt.Gateway);
        }
        _doubts.RemoveAll(d => d.Question.Done || IsVoid(d));
    }

    // Enforces the takeover rate limit. Every ballot change leaves in-flight writes undecided, so a client that forced one every
    // millisecond would starve all other writers. Forwarded requests are limited too, because the remote owner trusts this node
    // and would adopt their ballot.
    private bool MovesTooSoon(Request request, ShardOwner owner, Ballot least)
    {
        if (Proposer.MayRead(request, owner))
            return false;
        // An attempt that specifies the current ballot does not need a higher one, so only its floor can force a ballot change.
        var asked = request.Named == owner.Ballot ? request.Floor.Ballot : least;
        var (isHigher, isAnothers) = (asked > owner.HighestSeen, _context.Reach.ShouldAskHolder(owner, request, asked));
        return ((owner.Holds ? isHigher : !isAnothers) && !MayMove(owner, isAnothers: false))
            || (isHigher && isAnothers && MayPassOn(request) && !MayMove(owner, isAnothers: true));
    }

    private bool MayMove(ShardOwner owner, bool isAnothers) =>
        !_movedMs.TryGetValue((owner, isAnothers), out var movedMs) || _context.NowMs - movedMs >= MovesEveryMs;

    private static bool MayPassOn(Request request) => (request.Mode & RequestMode.PassOn) != 0;

    // Checks whether a request's unusually high ballot is real, because the locally known ballot may be outdated. This node sends
    // a Confirm for its own next ballot, which fails if a quorum has promised a higher one.
    private void AskQuorum(Request request, GatewayPeer gateway, ShardOwner owner, Ballot named)
    {
        if (!owner.Holds && _context.Reach.ShouldAskHolder(owner, request))
        {
            // Redirect instead of forwarding, because the owner would trust the ballot in a request that this node forwards.
            _context.Outbox.Reply(gateway, Reply(request, ReplyStatus.AskHolder) with { Ballot = owner.HighestSeen });
            return;
        }
        // The verification takes over the shard regardless of its result, so the takeover rate limit applies.
        if (_doubts.Count >= MostDoubted || (!gateway.From.IsTrusted && !owner.Holds && !MayMove(owner, isAnothers: false)))
        {
            _context.Outbox.Reply(gateway, Reply(request, ReplyStatus.Busy));
            return;
        }
        if (!gateway.From.IsTrusted && !owner.Holds)
            _movedMs[(owner, false)] = _context.NowMs;
        owner.TakeBallot();
        _doubts.Add(new Doubt(request, gateway, owner, named, owner.HighestSeen, _context.Rounds.Confirm(owner)));
    }

    private bool IsVoid(Doubt doubt) =>
        !doubt.Question.Done
        && (doubt.Owner.HighestSeen > doubt.Asked || !_context.Rounds.Contains(doubt.Question) || !_context.Reach.HasQuorum);

    private ShardOwner OwnerOf(Request request) => proposer.Owner(request.Key.Shard(_context.Configuration.Shards));

    private void Refuse(Request request, GatewayPeer gateway, string why) =>
        _context.Outbox.Reply(gateway, Reply(request, ReplyStatus.Invalid) with { Why = why });

    private Reply Reply(Request request, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = request.Key.Shard(_context.Configuration.Shards),
        };

    private sealed record Doubt(
        Request Request,
        GatewayPeer Gateway,
        ShardOwner Owner,
        Ballot Named,
        Ballot Asked,
        ConfirmRound Question
    );
}
