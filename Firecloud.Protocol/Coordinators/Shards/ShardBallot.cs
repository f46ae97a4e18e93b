using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Tracks a coordinator's own ballot and the highest ballot that it has seen for one shard.</summary>
internal sealed class ShardBallot(ProposerContext context, int shard)
{
    private long _blindWritesAllowedAtMs;

    /// <summary>Gets the highest ballot that this coordinator has seen for the shard.</summary>
    public Ballot HighestSeen { get; private set; }

    /// <summary>Gets the last ballot that this coordinator took, which it may no longer hold.</summary>
    public Ballot Local { get; private set; }

    /// <summary>
    /// Gets a value indicating whether blind writes, which skip reading the current record, are allowed. They are disabled
    /// briefly after a takeover, because they erase the deduplication entries that retries of the previous owner's requests need.
    /// </summary>
    public bool AllowsBlindWrites => context.NowMs >= _blindWritesAllowedAtMs;

    /// <summary>Returns true if a ballot predates the shard's move to this cell or this cell's last loss of state.</summary>
    /// <remarks>
    /// The round number of such a ballot cannot be verified and must be ignored, which is safe because this cell's own ballots
    /// are all higher. Placement.Incarnation is the epoch that marks the loss of state. It is capped at the current epoch,
    /// because in an empty cell it is higher, and that cell would ignore its own ballots.
    /// </remarks>
    public bool IsFromEarlierCell(Ballot ballot)
    {
        var placement = context.Configuration.Placement;
        var predatesMove = ballot.Epoch < placement.GetArrivalEpoch(shard);
        var predatesStateLoss = !ballot.IsNone && ballot.Epoch < Math.Min(placement.Incarnation, context.Configuration.Epoch);
        return predatesMove || predatesStateLoss;
    }

    /// <summary>Records a ballot that was seen for the shard.</summary>
    public void Observe(Ballot ballot)
    {
        // Ignore a ballot from a future epoch, because this node could not choose a ballot above it. A correct node never sends
        // such a ballot.
        var isFromFutureEpoch = ballot.Epoch > context.Configuration.Epoch;
        var isNewHighest = HighestSeen < ballot && !isFromFutureEpoch && !IsFromEarlierCell(ballot);
        if (isNewHighest)
            HighestSeen = ballot;
    }

    /// <summary>Gets the ballot that <see cref="Acquire"/> would take.</summary>
    /// <remarks>Without the boot ID, a restarted node could assign the same version to two values.</remarks>
    public Ballot Next => new(context.Configuration.Epoch, NextRound, context.Self, context.Boot);

    private ulong NextRound =>
        HighestSeen.IsNone
            ? Ballot.GetFirstRound(context.Configuration.Epoch, context.Node.WallMs)
            : Math.Max(HighestSeen.Round, Local.Round) + 1;

    /// <summary>Takes a new ballot that is higher than every ballot seen so far.</summary>
    public void Acquire()
    {
        _blindWritesAllowedAtMs = HighestSeen.IsNone ? context.NowMs : context.NowMs + context.Limits.BlindWriteDelayMs;
        Local = Next;
        HighestSeen = Local;
    }
}
