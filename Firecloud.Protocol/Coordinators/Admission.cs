// Admission control protects shard owners from faulty clients and from delayed requests. It limits how far and how often a client
// can raise a shard's ballot, and it detects outdated first attempts (see "At-most-once execution" in
// docs/internals/protocol.md).
//
// Every request from a remote gateway must pass through this class first, and CompleteVerifications must be called after each
// batch of inputs. If an admitted request is forwarded, the receiving node trusts this node and does not apply the client limits
// again.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators;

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

    // The time at which a client request last forced a new ballot for each shard, which is used to rate-limit such requests.
    // Ballot changes on this node and on a remote shard owner are tracked separately.
    private readonly Dictionary<(ShardOwner, bool IsRemoteOwner), long> _lastTakeoverMs = [];

    /// <summary>
    /// Admits or rejects a request. If the request's ballot is far above the highest known ballot, the reply is delayed until a
    /// quorum has been asked whether that ballot is real.
    /// </summary>
    /// <param name="origin">The request to check.</param>
    public void Submit(RemoteRequest origin)
    {
        var request = origin.Request;
        var gateway = origin.Gateway;
        if (!TryAdmit(origin))
            return;
        var owner = GetOwner(request);
        var ballot = owner.Ballot;
        var seen = owner.HighestSeen;
        var wasHandingOver = _context.HandOvers.IsActive;
        var affected = GetAffected(owner);
        origin.IsForwardable = CanForward(request);
        proposer.Submit(request, origin);
        if (gateway.From.IsTrusted)
            return;
        // Count a request towards the takeover rate limit only if it changed the ballot. Otherwise, unsuccessful requests could
        // block other clients.
        var hasClaimed = !wasHandingOver && _context.HandOvers.IsActive;
        if (owner.Ballot != ballot || hasClaimed)
            _lastTakeoverMs[(affected, false)] = _context.NowMs;
        var raisesRemoteBallot = !owner.IsOwner && owner.HighestSeen != seen && CanForward(request);
        if (raisesRemoteBallot)
            _lastTakeoverMs[(owner, true)] = _context.NowMs;
    }

    /// <summary>Replies that the node is busy. The gateway then retries the same attempt.</summary>
    public void RefuseAsBusy(RemoteRequest origin) =>
        _context.Outbox.Reply(origin, CreateReply(origin.Request, ReplyStatus.Busy));

    private bool TryAdmit(RemoteRequest origin)
    {
        var request = origin.Request;
        var gateway = origin.Gateway;
        if (request.ValidationError is { } error)
        {
            Refuse(origin, error, request.IsDenied ? ReplyStatus.Denied : ReplyStatus.Invalid);
            return false;
        }
        if (request.Operation.Kind == OperationKind.Pull || !proposer.IsForThisCell(request))
            return true; // Such a request never changes the ballot, so the checks below do not apply.
        var owner = GetOwner(request);
        var minBallot = _context.Rules.AtMostOnce.GetMinBallot(request);
        // The rounds of a new cluster start at the clock, so a node that has seen no ballot measures from its own first one.
        var known = owner.HighestSeen.IsNone ? owner.NextBallot : owner.HighestSeen;
        var isBallotPlausible =
            _context.Rules.AtMostOnce.IsWithinJumpLimit(minBallot, known, gateway.From.IsTrusted)
            || owner.IsFromEarlierCell(minBallot);
        if (!isBallotPlausible && _context.Reachability.HasQuorum)
        {
            VerifyBallot(origin, owner, minBallot);
            return false;
        }
        if (!gateway.From.IsTrusted && ExceedsTakeoverRate(request, owner, minBallot))
        {
            RefuseAsBusy(origin);
            return false;
        }
        // If the first attempt of a write arrives after its retry, the write could be applied twice. First attempts are therefore
        // checked for staleness. The check is skipped if the request requires a version with a higher ballot than the owner's,
        // because the owner then takes a new ballot anyway.
        var isFirstWrite =
            request.Attempt == 1
            && !request.Operation.IsRead
            && owner.IsOwner
            && request.FirstAttemptBallot == owner.Ballot
            && request.Floor.Ballot <= owner.Ballot;
        if (!isFirstWrite || _context.Rules.AtMostOnce.WasSentSince(request, gateway.TrackedSinceSequence))
            return true;
        // This request may be a delayed duplicate, so do not execute it. Instead, reply with a new version number. The gateway
        // includes that number when it resends the request, which proves that the resent request is recent.
        var reply = CreateReply(request, ReplyStatus.BallotMismatch) with
        {
            Ballot = owner.Ballot,
            Chosen = owner.NextVersion(),
        };
        _context.Outbox.Reply(origin, reply);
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
                verification.Origin,
                $"The request refers to ballot round {verification.RequestedBallot.Round} of its shard, "
                    + $"but a quorum knows of no round above {verification.ProbeBallot.Round}. "
                    + "The client's cached cluster state is invalid. Restart the client."
            );
        }
        // The check of a request's ballot is inconclusive if this node has since seen a higher ballot or lost quorum. Refuse the
        // request, so that the gateway resends the same attempt.
        foreach (var verification in _verifications.Where(IsObsolete))
        {
            _context.Calls.Remove(verification.ConfirmCall);
            proposer.Refuse(verification.Origin.Request, verification.Origin);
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
        // A request that names the owner's current ballot can normally execute under it. A higher ballot is needed only if the
        // request's gateway has already seen a version from a higher ballot, because the write must get a newer version.
        var requiredBallot = request.FirstAttemptBallot == owner.Ballot ? request.Floor.Ballot : minBallot;
        var isHigher = requiredBallot > owner.HighestSeen;
        var highestBallot = isHigher ? requiredBallot : owner.HighestSeen;
        var isRemoteOwner = _context.Reachability.ShouldRedirect(
            owner == _context.Log.Owner ? highestBallot : _context.Cell.HighestSeen,
            request
        );
        var raisesLocalBallot = owner.IsOwner ? isHigher : !isRemoteOwner;
        if (raisesLocalBallot && !CanTakeOver(owner, isRemoteOwner: false))
            return true;
        var raisesRemoteBallot = isHigher && isRemoteOwner && CanForward(request);
        return raisesRemoteBallot && !CanTakeOver(owner, isRemoteOwner: true);
    }

    private bool CanTakeOver(ShardOwner owner, bool isRemoteOwner) =>
        !_lastTakeoverMs.TryGetValue((isRemoteOwner ? owner : GetAffected(owner), isRemoteOwner), out var lastTakeoverMs)
        || _context.NowMs - lastTakeoverMs >= MinTakeoverIntervalMs;

    // Taking a shard also takes the commit log, and with it all other shards.
    private ShardOwner GetAffected(ShardOwner owner) => _context.Cell.IsOwner ? owner : _context.Log.Owner;

    private static bool CanForward(Request request) => (request.Mode & RequestMode.Forward) != 0;

    // Checks whether a request's unusually high ballot was really issued, because this node may have missed recent ballots. The
    // node takes over the shard and asks the replicas to confirm its own, lower ballot. If a quorum confirms the lower ballot,
    // no quorum has promised the higher one, so the request is rejected as invalid.
    private void VerifyBallot(RemoteRequest origin, ShardOwner owner, Ballot requestedBallot)
    {
        var request = origin.Request;
        var gateway = origin.Gateway;
        if (!owner.IsOwner && _context.Reachability.ShouldRedirect(_context.Cell.HighestSeen, request))
        {
            // Redirect the client instead of forwarding its request. The shard owner trusts requests that a member forwards, so
            // it would not verify the ballot that the client supplied.
            _context.Outbox.Reply(origin, CreateReply(request, ReplyStatus.Redirect) with { Ballot = _context.Cell.HighestSeen });
            return;
        }
        // To verify the requested ballot, this node must take over the shard. Apply the rate limit for takeovers, so that an
        // untrusted client cannot force constant ownership changes.
        var isUntrustedTakeover = !gateway.From.IsTrusted && !owner.IsOwner;
        var isRateLimited = isUntrustedTakeover && !CanTakeOver(owner, isRemoteOwner: false);
        if (_verifications.Count >= MaxPendingVerifications || isRateLimited)
        {
            RefuseAsBusy(origin);
            return;
        }
        if (isUntrustedTakeover)
            _lastTakeoverMs[(GetAffected(owner), false)] = _context.NowMs;
        _context.Cell.Take(owner);
        _verifications.Add(
            new BallotVerification(origin, owner, requestedBallot, owner.HighestSeen, _context.Calls.StartConfirm(owner))
        );
    }

    private bool IsObsolete(BallotVerification verification)
    {
        if (verification.ConfirmCall.IsDone)
            return false;
        var isSuperseded = verification.Owner.HighestSeen > verification.ProbeBallot;
        var canComplete = _context.Calls.Contains(verification.ConfirmCall) && _context.Reachability.HasQuorum;
        return isSuperseded || !canComplete;
    }

    private ShardOwner GetOwner(Request request) => proposer.GetOwner(request.Key.Shard(_context.Configuration.Shards));

    private void Refuse(RemoteRequest origin, string reason, ReplyStatus status = ReplyStatus.Invalid) =>
        _context.Outbox.Reply(origin, CreateReply(origin.Request, status) with { Reason = reason });

    private Reply CreateReply(Request request, ReplyStatus status) =>
        new()
        {
            Id = request.Id,
            Attempt = request.Attempt,
            Status = status,
            Shard = request.Key.Shard(_context.Configuration.Shards),
        };

    private sealed record BallotVerification(
        RemoteRequest Origin,
        ShardOwner Owner,
        Ballot RequestedBallot,
        Ballot ProbeBallot,
        ConfirmCall ConfirmCall
    );
}
