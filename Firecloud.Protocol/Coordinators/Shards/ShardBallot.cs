using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Tracks a coordinator's own ballot and the highest ballot that it has seen for one shard.</summary>
internal sealed class ShardBallot(ProposerContext context, int shard)
{
    private Ballot _localBallot; // The last ballot that this coordinator took, which it may no longer hold.
    private long _blindWritesAllowedAtMs;

    /// <summary>Gets the highest ballot that this coordinator has seen for the shard.</summary>
    public Ballot HighestSeen { get; private set; }

    /// <summary>Gets the coordinator's current ballot, or the empty ballot if it does not own the shard.</summary>
    public Ballot Current => IsOwner ? _localBallot : Ballot.None;

    public bool IsOwner { get; private set; }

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
    /// <returns>True if this coordinator owns the shard and its ballot has been superseded.</returns>
    public bool Observe(Ballot ballot)
    {
        // Ignore a ballot from a future epoch, because this node could not choose a ballot above it. A correct node never sends
        // such a ballot.
        var isFromFutureEpoch = ballot.Epoch > context.Configuration.Epoch;
        var isNewHighest = HighestSeen < ballot && !isFromFutureEpoch && !IsFromEarlierCell(ballot);
        if (isNewHighest)
            HighestSeen = ballot;
        return IsOwner && _localBallot < HighestSeen;
    }

    /// <summary>Gets the ballot that <see cref="TryAcquire"/> would take.</summary>
    /// <remarks>Without the boot ID, a restarted node could assign the same version to two values.</remarks>
    public Ballot Next =>
        new(context.Configuration.Epoch, Math.Max(HighestSeen.Round, _localBallot.Round) + 1, context.Self, context.Boot);

    /// <summary>Takes a new ballot that is higher than every ballot seen so far.</summary>
    /// <returns>False if the coordinator already holds the highest known ballot.</returns>
    public bool TryAcquire()
    {
        if (IsOwner && _localBallot >= HighestSeen)
            return false;
        _blindWritesAllowedAtMs = HighestSeen.IsNone ? context.NowMs : context.NowMs + context.Limits.BlindWriteDelayMs;
        _localBallot = Next;
        IsOwner = true;
        HighestSeen = _localBallot;
        return true;
    }

    /// <summary>Gives up the ownership of the shard.</summary>
    /// <returns>False if the coordinator did not own the shard.</returns>
    public bool TryRelease()
    {
        var wasOwner = IsOwner;
        IsOwner = false;
        return wasOwner;
    }
}
