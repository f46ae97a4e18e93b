// One coordinator owns the whole cell: the holder of the log ballot. It takes all shards together with that ballot, and loses all
// of them with it. See "Takeover" in docs/internals/commit-log.md.
//
//   1. TryAdmit decides what a coordinator that is not the owner does with a request. It redirects the request to a better owner,
//      asks a responsive owner to hand the cell over, or takes the cell at once.
//   2. Take acquires a ballot for the log and for each shard, and starts to read the log from a quorum. Each slot that it finds
//      is written again under the new ballot (see LogSlot.OnLoaded).
//   3. Advance, which CommitLog.Advance calls after each batch of inputs, waits until a quorum has promised those ballots.
//      It then starts to replay the logged writes, and opens the shards.
//   4. StepDown gives everything up, for example after a higher log ballot, a hand-over, a pause or the loss of the quorum.
//
// Each shard still has a ballot of its own, because a retried write can require a higher one. Raising it interrupts only the
// writes of that shard, which then passes through steps 2 and 3 alone.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>The stages in which a coordinator takes a shard. The loss of the ballot leads back to the first one.</summary>
internal enum ShardState
{
    /// <summary>The coordinator has no ballot for the shard.</summary>
    NotOwned,

    /// <summary>The coordinator waits for the log slots, and for a quorum to confirm the shard's new ballot.</summary>
    ConfirmingShard,

    /// <summary>The coordinator waits for a quorum to confirm the log ballot, and for the log writes in flight.</summary>
    ConfirmingLog,

    /// <summary>The replay of the logged writes starts in this turn. Later requests wait behind it at their keys.</summary>
    Replaying,

    /// <summary>The shard executes requests.</summary>
    Open,
}

/// <summary>Takes and gives up the ownership of the cell for one coordinator.</summary>
/// <param name="context">The state that all shard owners share.</param>
/// <param name="log">The commit log.</param>
internal sealed class CellOwner(ProposerContext context, CommitLog log)
{
    private readonly List<Opening> _openings = [];

    /// <summary>Gets a value indicating whether this coordinator has taken a log ballot, which no quorum may know yet.</summary>
    public bool IsOwner => log.Owner.IsOwner;

    /// <summary>Gets the highest log ballot that this coordinator has seen. Its holder is assumed to be the owner.</summary>
    public Ballot HighestSeen => log.Owner.HighestSeen;

    /// <summary>Gets a value indicating whether no shard is waiting to be opened.</summary>
    public bool IsIdle => _openings.Count == 0;

    /// <summary>Makes this coordinator the owner of a request's shard, unless the request must go elsewhere or wait.</summary>
    /// <returns>False if the request has been redirected, or is held until a hand-over ends.</returns>
    public bool TryAdmit(ShardOwner shard, Request request, IRequestOrigin origin)
    {
        if (shard.IsOwner)
            return true;
        if (context.Reachability.ShouldRedirect(HighestSeen, request))
            context.Outbox.Reply(origin, shard.Replies.NotExecuted(request, ReplyStatus.Redirect));
        else if (context.HandOvers.TryClaim())
            context.HandOvers.Hold(request, origin);
        else
            Take(shard);
        return shard.IsOwner;
    }

    /// <summary>
    /// Takes a shard unless this coordinator owns it. If it does not own the cell yet, it takes the whole cell.
    /// </summary>
    public void Take(ShardOwner shard)
    {
        if (IsOwner)
        {
            TakeBallot(shard);
            return;
        }
        context.Node.History.OnTakeover(HighestSeen, context.HandOvers.LastRelease, context.NowMs);
        TakeBallot(shard);
        TakeBallot(log.Owner);
        log.Load();
        context.Deleter.Load();
        for (var other = 0; other < context.Configuration.Shards; other++)
        {
            if (log.Placement.Opens(other))
                TakeBallot(context.GetOwner(other));
        }
    }

    /// <summary>
    /// Gives up the cell. The writes in flight receive a reply that leaves their outcome open.
    /// </summary>
    /// <param name="unsentStatus">The status for the requests that have written nothing.</param>
    public void StepDown(ReplyStatus unsentStatus = ReplyStatus.Redirect)
    {
        if (!IsOwner)
            return;
        log.Owner.ReleaseBallot(unsentStatus);
        log.Abandon(unsentStatus);
        context.Deleter.Abandon(unsentStatus);
        foreach (var shard in context.OwnedShards)
            shard.ReleaseBallot(unsentStatus);
        _openings.Clear();
    }

    /// <summary>
    /// Gives up one shard, for which a higher ballot exists. The shard of the log takes the whole cell with it.
    /// </summary>
    public void Release(ShardOwner shard)
    {
        if (shard == log.Owner)
        {
            StepDown();
        }
        else if (shard.IsOwner)
        {
            shard.ReleaseBallot(ReplyStatus.Redirect);
            _openings.RemoveAll(opening => opening.Owner == shard);
        }
    }

    /// <summary>Advances the shards whose calls have completed.</summary>
    public void Advance()
    {
        if (IsIdle || !log.IsLoaded)
            return;
        ConfirmCall? logConfirm = null;
        foreach (var opening in _openings)
        {
            // Confirm the log ballot after the shard's ballot, so that every later owner must outbid this shard ballot. A commit
            // of an earlier owner is then either in the log or never takes effect.
            if (opening is { Owner.State: ShardState.ConfirmingShard, Confirm.IsDone: true })
            {
                opening.Owner.Become(ShardState.ConfirmingLog);
                opening.Confirm = logConfirm ??= context.Calls.StartConfirm(log.Owner);
            }
            if (!context.Deleter.IsDecided)
                continue;
            if (opening is { Owner.State: ShardState.ConfirmingLog, Confirm.IsDone: true } && !log.IsWriting(opening.Confirm))
            {
                opening.Owner.Become(ShardState.Replaying);
                log.Replay(opening.Owner);
            }
        }
        foreach (var opening in _openings.FindAll(opening => opening.Owner.State == ShardState.Replaying))
            opening.Owner.Open();
        _openings.RemoveAll(opening => opening.Owner.IsOpen);
    }

    private void TakeBallot(ShardOwner owner)
    {
        if (owner.IsOwner)
            return;
        owner.AcquireBallot();
        context.Node.History.EarlierOwners.OnBallotAcquired(owner.Shard, owner.Ballot);
        _openings.Add(new Opening(owner) { Confirm = context.Calls.StartConfirm(owner) });
    }

    private sealed record Opening(ShardOwner Owner)
    {
        // The call that the shard's current stage waits for.
        public required ConfirmCall Confirm { get; set; }
    }
}
