namespace Firecloud.Protocol;

/// <summary>
/// What the owners of one coordinator's shards share: who it is, its clocks, its questions, and what it has to send.
/// </summary>
internal sealed class ProposerContext
{
    public ProposerContext(
        Configuration configuration,
        int self,
        ulong boot,
        ProposerLimits limits,
        Rules rules,
        ProposerContext? before
    )
    {
        (Configuration, Self, Boot, Limits, Rules) = (configuration, self, boot, limits, rules);
        Cache = new KeyCache(limits.MaxCachedKeys, limits.Memory / 4);
        Outbox = new ProposerOutbox(configuration.Members.Count, limits.MaxBatches);
        Rounds = new RoundTable(configuration, self, limits, Outbox, before?.Rounds);
        Reach = new Reach(configuration, self);
        (LastSequence, WallMs) = (before?.LastSequence ?? 0, before?.WallMs ?? 0);
        Leases = before?.Leases ?? new LeaseClock();
    }

    public Configuration Configuration { get; }

    /// <summary>The node's number.</summary>
    public int Self { get; }

    public ulong Boot { get; }

    public ProposerLimits Limits { get; }

    public Rules Rules { get; }

    public Reach Reach { get; }

    public RoundTable Rounds { get; }

    public ProposerOutbox Outbox { get; }

    /// <summary>What the owners remember.</summary>
    public KeyCache Cache { get; }

    /// <inheritdoc cref="RoundTable.NowMs"/>
    public long NowMs => Rounds.NowMs;

    /// <summary>
    /// The driver's wall clock, in milliseconds since 1970, for expiries only; 0 while it has none: then nothing expires.
    /// </summary>
    public long WallMs { get; set; }

    public LeaseClock Leases { get; }

    /// <summary>
    /// The highest that any version of this coordinator has: it tells versions given before a moment from later ones.
    /// </summary>
    public ulong LastSequence { get; private set; }

    /// <summary>Above every version that this coordinator has given in any shard.</summary>
    /// <param name="ballot">The shard's.</param>
    public EntryVersion NextVersion(Ballot ballot) => new(ballot, ++LastSequence);
}
