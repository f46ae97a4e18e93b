// Admission control enforces the ballot jump limit, the evicted gateway rule and the takeover rate limit (see "At-most-once
// execution" in docs/internals/protocol.md).
//
// Every request from a remote gateway must pass through this class first, and Settle must be called after each batch of inputs.
// An admitted request may be forwarded to another node, which trusts this node and does not apply the limits for clients again.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>Checks requests from remote gateways, and either passes them to the proposer or rejects them.</summary>
internal sealed class Admission(Proposer proposer)
{
    private const int MaxPendingVerifications = 1024;

    /// <summary>
    /// The minimum time between two client-triggered takeovers of a shard, in milliseconds. The interval lets in-flight
    /// operations complete.
    /// </summary>
    private const int MinTakeoverIntervalMs = 500;

    private readonly ProposerContext _context = proposer.Context;
    private readonly List<BallotVerification> _verifications = [];

    // The time of the last client-triggered ballot change per shard, tracked separately for this node and for a remote owner.
    private readonly Dictionary<(ShardOwner, bool IsRemoteOwner), long> _lastTakeoverMs = [];

    /// <summary>
    /// Admits or rejects a request. If the request's ballot is implausibly high, the reply is delayed until the ballot has been
    /// checked with a quorum.
    /// </summary>
    /// <param name="request">The request to check.</param>
    /// <param name="gateway">The gateway that sent the request.</param>
    public void Submit(Request request, GatewayPeer gateway)
    {
        if (!TryAdmit(request, gateway))
            return;
        var owner = GetOwner(request);
        var (ballot, seen) = (owner.Ballot, owner.HighestSeen);
        proposer.Submit(request, CanForward(request) ? new ForwardableRequest(gateway, request) : gateway);
        if (gateway.From.IsTrusted)
            return;
        // Only requests that actually changed the ballot count towards the rate limit, so that unsuccessful requests cannot block
        // other clients.
        if (owner.Ballot != ballot)
            _lastTakeoverMs[(owner, false)] = _context.NowMs;
        if (!owner.IsOwner && owner.HighestSeen != seen && CanForward(request))
            _lastTakeoverMs[(owner, true)] = _context.NowMs;
    }

    private bool TryAdmit(Request request, GatewayPeer gateway)
    {
        if (request.ValidationError is { } error)
        {
            Refuse(request, gateway, error);
            return false;
        }
        var owner = GetOwner(request);
        var minBallot = _context.Rules.AtMostOnce.GetMinBallot(request);
        if (
            !_context.Rules.AtMostOnce.IsWithinJumpLimit(minBallot, owner.HighestSeen, gateway.From.IsTrusted)
            && _context.Reachability.HasQuorum
        )
        {
            VerifyBallot(request, gateway, owner, minBallot);
            return false;
        }
        if (!gateway.From.IsTrusted && ExceedsTakeoverRate(request, owner, minBallot))
        {
            _context.Outbox.Reply(gateway, CreateReply(request, ReplyStatus.Busy)); // The gateway retries the same attempt.
            return false;
        }
        // Check first attempts of writes that would execute under the current ballot. Skip a request whose floor (the highest
        // version that its gateway knows to be chosen) has a higher ballot. The owner responds to such a request by taking a new
        // ballot.
        var isFirstWrite =
            request.Attempt == 1
            && !request.Operation.IsGet
            && owner.IsOwner
            && request.FirstAttemptBallot == owner.Ballot
            && request.Floor.Ballot <= owner.Ballot;
        if (!isFirstWrite || _context.Rules.AtMostOnce.WasSentSince(request, gateway.TrackedSinceSequence))
            return true;
        // Return a new, unused version. The gateway immediately resends the attempt with that version as its floor (its lower
        // version bound), which proves that the attempt is recent.
        var reply = CreateReply(request, ReplyStatus.BallotMismatch) with
        {
            Ballot = owner.Ballot,
            Chosen = owner.NextVersion(),
        };
        _context.Outbox.Reply(gateway, reply);
        return false;
    }

    /// <summary>Replies to the requests whose ballot verification has completed or become obsolete.</summary>
    public void CompleteVerifications()
    {
        if (_verifications.Count == 0)
            return;
        foreach (var verification in _verifications.Where(d => d.ConfirmCall.IsDone))
        {
            Refuse(
                verification.Request,
                verification.Gateway,
                $"The request refers to ballot round {verification.RequestedBallot.Round} of its shard, "
                    + $"but a quorum knows of no round above {verification.ProbeBallot.Round}. "
                    + "The client's cached cluster state is invalid. Restart the client."
            );
        }
        // If the ballot has been superseded or the quorum is lost, the verification is inconclusive and the gateway must retry
        // the same attempt.
        foreach (var verification in _verifications.Where(IsObsolete))
        {
            _context.Calls.Remove(verification.ConfirmCall);
            proposer.Refuse(verification.Request, verification.Gateway);
        }
        _verifications.RemoveAll(d => d.ConfirmCall.IsDone || IsObsolete(d));
    }

    // Enforces the takeover rate limit. Every ballot change leaves in-flight writes undecided, so a client that forced one every
    // millisecond would starve all other writers. Forwarded requests are limited too, because the remote owner trusts this node
    // and would adopt their ballot.
    private bool ExceedsTakeoverRate(Request request, ShardOwner owner, Ballot minBallot)
    {
        if (Proposer.CanUseQuorumRead(request, owner))
            return false;
        // An attempt that specifies the current ballot does not need a higher one. It forces a ballot change only if its floor
        // (the highest version that its gateway knows to be chosen) has a higher ballot.
        var requiredBallot = request.FirstAttemptBallot == owner.Ballot ? request.Floor.Ballot : minBallot;
        var (isHigher, isRemoteOwner) = (
            requiredBallot > owner.HighestSeen,
            _context.Reachability.ShouldRedirect(owner, request, requiredBallot)
        );
        return ((owner.IsOwner ? isHigher : !isRemoteOwner) && !CanTakeOver(owner, isRemoteOwner: false))
            || (isHigher && isRemoteOwner && CanForward(request) && !CanTakeOver(owner, isRemoteOwner: true));
    }

    private bool CanTakeOver(ShardOwner owner, bool isRemoteOwner) =>
        !_lastTakeoverMs.TryGetValue((owner, isRemoteOwner), out var lastTakeoverMs)
        || _context.NowMs - lastTakeoverMs >= MinTakeoverIntervalMs;

    private static bool CanForward(Request request) => (request.Mode & RequestMode.Forward) != 0;

    // Checks whether a request's unusually high ballot is real, because the locally known ballot may be outdated. This node sends
    // a Confirm for its own next ballot, which fails if a quorum has promised a higher one.
    private void VerifyBallot(Request request, GatewayPeer gateway, ShardOwner owner, Ballot requestedBallot)
    {
        if (!owner.IsOwner && _context.Reachability.ShouldRedirect(owner, request))
        {
            // Redirect instead of forwarding, because the owner would trust the ballot in a request that this node forwards.
            _context.Outbox.Reply(gateway, CreateReply(request, ReplyStatus.Redirect) with { Ballot = owner.HighestSeen });
            return;
        }
        // The verification takes over the shard regardless of its result, so the takeover rate limit applies.
        if (
            _verifications.Count >= MaxPendingVerifications
            || (!gateway.From.IsTrusted && !owner.IsOwner && !CanTakeOver(owner, isRemoteOwner: false))
        )
        {
            _context.Outbox.Reply(gateway, CreateReply(request, ReplyStatus.Busy));
            return;
        }
        if (!gateway.From.IsTrusted && !owner.IsOwner)
            _lastTakeoverMs[(owner, false)] = _context.NowMs;
        owner.BecomeOwner();
        _verifications.Add(
            new BallotVerification(
                request,
                gateway,
                owner,
                requestedBallot,
                owner.HighestSeen,
                _context.Calls.StartConfirm(owner)
            )
        );
    }

    private bool IsObsolete(BallotVerification verification) =>
        !verification.ConfirmCall.IsDone
        && (
            verification.Owner.HighestSeen > verification.ProbeBallot
            || !_context.Calls.Contains(verification.ConfirmCall)
            || !_context.Reachability.HasQuorum
        );

    private ShardOwner GetOwner(Request request) => proposer.GetOwner(request.Key.Shard(_context.Configuration.Shards));

    private void Refuse(Request request, GatewayPeer gateway, string reason) =>
        _context.Outbox.Reply(gateway, CreateReply(request, ReplyStatus.Invalid) with { Reason = reason });

    private Reply CreateReply(Request request, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = request.Key.Shard(_context.Configuration.Shards),
        };

    private sealed record BallotVerification(
        Request Request,
        GatewayPeer Gateway,
        ShardOwner Owner,
        Ballot RequestedBallot,
        Ballot ProbeBallot,
        ConfirmCall ConfirmCall
    );
}
