// Admission control protects shard owners from faulty clients and from delayed requests. It limits how far and how often a client
// can raise a shard's ballot, and it detects outdated first attempts (see "At-most-once execution" in
// docs/internals/protocol.md).
//
// Every request from a remote gateway must pass through this class first, and CompleteVerifications must be called after each
// batch of inputs. If an admitted request is forwarded, the receiving node trusts this node and does not apply the client limits
// again.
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

    // The time at which a client last caused a ballot change, per shard. Changes on this node and on a remote owner are tracked
    // separately.
    private readonly Dictionary<(ShardOwner, bool IsRemoteOwner), long> _lastTakeoverMs = [];

    /// <summary>
    /// Admits or rejects a request. If the request's ballot is far above the highest known ballot, the reply is delayed until a
    /// quorum has been asked whether that ballot is real.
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
        // Count a request towards the takeover rate limit only if it changed the ballot. Otherwise, unsuccessful requests could
        // block other clients.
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
        // A delayed first attempt of a write could be applied again after its retry, so it must prove that it is recent. No proof
        // is needed if the request's minimum version has a higher ballot, because the owner then takes a new ballot anyway.
        var isFirstWrite =
            request.Attempt == 1
            && !request.Operation.IsGet
            && owner.IsOwner
            && request.FirstAttemptBallot == owner.Ballot
            && request.Floor.Ballot <= owner.Ballot;
        if (!isFirstWrite || _context.Rules.AtMostOnce.WasSentSince(request, gateway.TrackedSinceSequence))
            return true;
        // The attempt may be outdated, so reply with a new, unused version. The gateway resends the attempt with that version as
        // the minimum that the write must exceed, which proves that the attempt was sent after this reply.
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
        // A verification is inconclusive if this node has seen a higher ballot or lost its quorum in the meantime. Refuse the
        // request, so that the gateway resends the same attempt.
        foreach (var verification in _verifications.Where(IsObsolete))
        {
            _context.Calls.Remove(verification.ConfirmCall);
            proposer.Refuse(verification.Request, verification.Gateway);
        }
        _verifications.RemoveAll(d => d.ConfirmCall.IsDone || IsObsolete(d));
    }

    // Returns true if the request would change the shard's ballot too soon after the previous change. Each change interrupts the
    // in-flight writes, so a client that forced changes constantly would starve all other writers. The limit also covers requests
    // that will be forwarded, because the remote owner trusts this node and does not limit them.
    private bool ExceedsTakeoverRate(Request request, ShardOwner owner, Ballot minBallot)
    {
        if (Proposer.CanUseQuorumRead(request, owner))
            return false;
        // An attempt that specifies the current ballot can normally execute under that ballot. It needs a higher one only if its
        // write must exceed a version that was assigned under a higher ballot.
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

    // Checks whether an unusually high ballot in a request is real, because this node may have missed recent ballots. The node
    // takes over the shard and asks the replicas to confirm its own, lower ballot. If a quorum does, the request is rejected as
    // invalid.
    private void VerifyBallot(Request request, GatewayPeer gateway, ShardOwner owner, Ballot requestedBallot)
    {
        if (!owner.IsOwner && _context.Reachability.ShouldRedirect(owner, request))
        {
            // Redirect the request instead of forwarding it. The owner trusts forwarded requests and would not verify the ballot.
            _context.Outbox.Reply(gateway, CreateReply(request, ReplyStatus.Redirect) with { Ballot = owner.HighestSeen });
            return;
        }
        // Verifying a ballot makes this node the shard owner, so the takeover rate limit applies.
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
