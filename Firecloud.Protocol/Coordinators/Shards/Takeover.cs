// Only the holder of the log ballot may own shards, so a coordinator takes all of them together with that ballot, and loses all
// of them with it. See "Takeover" in docs/internals/commit-log.md.
using Firecloud.Protocol.Messages;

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

    /// <summary>The logged writes are being applied.</summary>
    Replaying,

    /// <summary>The shard executes requests.</summary>
    Open,
}

/// <summary>Moves the shards of one coordinator through the stages of <see cref="ShardState"/>.</summary>
/// <param name="context">The state that all shard owners share.</param>
/// <param name="log">The commit log.</param>
internal sealed class Takeover(ProposerContext context, CommitLog log)
{
    private readonly List<Opening> _openings = [];

    public bool IsIdle => _openings.Count == 0;

    /// <summary>Takes a shard unless the coordinator owns it. Without the log ballot, this takes all other shards too.</summary>
    public void Start(ShardOwner owner)
    {
        var holdsLog = log.Owner.IsOwner;
        if (!holdsLog)
            context.Node.History.OnTakeover(log.Owner.HighestSeen, context.HandOvers.LastRelease, context.NowMs);
        TakeBallot(owner);
        if (holdsLog)
            return;
        TakeBallot(log.Owner);
        log.Load();
        for (var shard = 0; shard < context.Configuration.Shards; shard++)
        {
            if (log.Placement.Opens(shard))
                TakeBallot(context.GetOwner(shard));
        }
    }

    /// <summary>Gives up a shard that the coordinator owns. For the shard of the log, this gives up all others too.</summary>
    /// <param name="owner">The state of the shard.</param>
    /// <param name="unsentStatus">The status for the requests that have written nothing.</param>
    public void End(ShardOwner owner, ReplyStatus unsentStatus)
    {
        owner.ReleaseBallot(unsentStatus);
        if (owner == log.Owner)
        {
            log.Abandon(unsentStatus);
            foreach (var shard in context.OwnedShards)
                shard.ReleaseBallot(unsentStatus);
        }
        _openings.RemoveAll(opening => !opening.Owner.IsOwner);
    }

    /// <summary>Advances the shards whose calls have completed.</summary>
    public void Advance()
    {
        if (IsIdle || !log.IsLoaded)
            return;
        ConfirmCall? logConfirm = null;
        foreach (var opening in _openings)
        {
            // The log ballot is confirmed after the shard's ballot. Any later holder of the log then takes a higher ballot for
            // the shard, and any commit of an earlier holder is in the log or never takes effect.
            if (opening is { Owner.State: ShardState.ConfirmingShard, Confirm.IsDone: true })
            {
                opening.Owner.Become(ShardState.ConfirmingLog);
                opening.Confirm = logConfirm ??= context.Calls.StartConfirm(log.Owner);
            }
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
