namespace Firecloud.Protocol;

/// <summary>Tracks a coordinator's own ballot and the highest ballot that it has seen for one shard.</summary>
internal sealed class ShardBallot(ProposerContext context)
{
    private Ballot _own; // The last ballot that this coordinator took, which it may no longer hold.
    private long _blindFromMs;

    /// <summary>Gets the highest ballot that this coordinator has seen for the shard.</summary>
    public Ballot HighestSeen { get; private set; }

    /// <summary>Gets the coordinator's current ballot, or none if it does not own the shard.</summary>
    public Ballot Held => Holds ? _own : Ballot.None;

    public bool Holds { get; private set; }

    /// <summary>
    /// Gets a value indicating whether blind writes are allowed. They are disabled briefly after a takeover, because they would
    /// erase deduplication entries that retries of the previous owner's undecided requests still need.
    /// </summary>
    public bool MayWriteBlindly => context.NowMs >= _blindFromMs;

    /// <summary>Records a ballot that was seen for the shard.</summary>
    /// <returns>True if this coordinator owns the shard and its ballot has been superseded.</returns>
    public bool Note(Ballot ballot)
    {
        // Ignore ballots from an epoch that this node has not installed, because it could not outbid them. A correct node never
        // sends such a ballot.
        if (HighestSeen < ballot && ballot.Epoch <= context.Configuration.Epoch)
            HighestSeen = ballot;
        return Holds && _own < HighestSeen;
    }

    /// <summary>Takes a new ballot that is higher than every ballot seen so far.</summary>
    /// <returns>False if the coordinator already holds the highest known ballot.</returns>
    public bool Take()
    {
        if (Holds && _own >= HighestSeen)
            return false;
        var round = Math.Max(HighestSeen.Round, _own.Round) + 1;
        _blindFromMs = HighestSeen.IsNone ? context.NowMs : context.NowMs + context.Limits.BlindAfterMs;
        _own = new Ballot(context.Configuration.Epoch, round, context.Self, context.Rules.BootOfBallot(context.Boot));
        (Holds, HighestSeen) = (true, _own);
        return true;
    }

    /// <summary>Gives up the ownership of the shard.</summary>
    /// <returns>False if the coordinator did not own the shard.</returns>
    public bool GiveUp()
    {
        var held = Holds;
        Holds = false;
        return held;
    }
}
