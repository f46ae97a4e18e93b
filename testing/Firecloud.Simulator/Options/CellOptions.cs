namespace Firecloud.Simulator.Options;

/// <summary>
/// The part of <see cref="SimOptions"/> that configures a run's cells (replica groups), shard moves and related faults.
/// </summary>
internal sealed record CellOptions
{
    /// <summary>Gets the votes of the initial members of each cell.</summary>
    public required int[][] Votes { get; init; }

    /// <summary>Gets the number of spare nodes of each cell.</summary>
    public int Spares { get; init; }

    /// <summary>Gets the maximum initial epoch of a cell. Each cell starts in a random epoch.</summary>
    public int MaxFirstEpoch { get; init; } = 1;

    /// <summary>
    /// Gets a value indicating whether the cluster starts with only the first cell, and the simulated operator adds the others.
    /// </summary>
    public bool AddsCells { get; init; }

    /// <summary>Gets a value indicating whether the shards start in random cells instead of in cell 0.</summary>
    public bool StartsSpread { get; init; }

    /// <summary>Gets a value indicating whether the operator drains the last cell.</summary>
    public bool DrainsLastCell { get; init; }

    /// <summary>Gets a value indicating whether the run simulates the outage of a whole cell instead of shard moves.</summary>
    public bool HasOutage { get; init; }

    /// <summary>Gets the number of shard moves after which the simulated operator stops requesting random moves.</summary>
    public int Moves { get; init; } = 1;

    /// <summary>Gets the mean time between the simulated operator's commands, in milliseconds.</summary>
    public int MeanCommandIntervalMs { get; init; } = 40;

    /// <summary>
    /// Gets the maximum number of injected faults in which a quorum of a cell's members lose their stored data.
    /// </summary>
    public int Losses { get; init; }

    public int PollIntervalMs { get; init; } = 50;

    public int MinMoveDurationMs { get; init; }

    public int MaxLogPauseMs { get; init; } = 400;

    /// <summary>Gets a value indicating whether moves and losses wait until a commit log holds a commit.</summary>
    public bool TargetsCommits { get; init; }

    /// <summary>Gets a value indicating whether transactions assume a single cell, so that the owners must stop them.</summary>
    public bool HidesMapFromTransactions { get; init; }

    /// <summary>Gets the probability that an Accept request with a write from the commit log is delayed.</summary>
    public double LateApplyRate { get; init; }

    /// <summary>
    /// Gets the probability that a node temporarily misses all configuration updates after a shard move is requested.
    /// </summary>
    public double LateEpochRate { get; init; }

    /// <summary>
    /// Gets a value indicating whether late nodes still learn of the pause of the commit log. A quorum can miss a seal only if it
    /// has installed the preceding pause.
    /// </summary>
    public bool DeliversLogPause { get; init; }

    /// <summary>
    /// Gets a value indicating whether one member of cell 0 misses all configuration updates until a shard has moved to another
    /// cell and back.
    /// </summary>
    public bool MissesDeparture { get; init; }

    /// <summary>Gets the probability that a batch of replies to a write is delayed until the request has been retried.</summary>
    public double LateReplyRate { get; init; }

    /// <summary>
    /// Gets the probability that a request to pull a moving shard's record from the source cell is delayed. The sender is
    /// meanwhile partitioned from the cluster without noticing it.
    /// </summary>
    public double LatePullRate { get; init; }

    /// <summary>
    /// Gets the probability that a step of a cross-cell range read is delayed by roughly the duration of a shard move.
    /// </summary>
    public double LateRangeRate { get; init; }

    /// <summary>
    /// Gets the probability that an Ingest message, which copies a moving shard's records to the target cell, is delayed. The
    /// delay can outlast the move.
    /// </summary>
    public double LateIngestRate { get; init; }

    /// <summary>
    /// Gets the probability that an Accept request in cell 0 is delayed, so that a shard move can start while the write is
    /// incomplete.
    /// </summary>
    public double LateAcceptRate { get; init; }

    public int NodeCount => Votes.Sum(votes => votes.Length + Spares);

    public override string ToString() =>
        $"\n  cells={string.Join('/', Votes.Select(v => string.Join(',', v)))} spares={Spares} firstEpoch={MaxFirstEpoch} "
        + $"adds={AddsCells} spread={StartsSpread} drains={DrainsLastCell} losses={Losses} "
        + $"moves={Moves}/{MeanCommandIntervalMs} ms deliversPause={DeliversLogPause} "
        + $"poll={PollIntervalMs} minMove={MinMoveDurationMs} lateEpochs={LateEpochRate} missesDeparture={MissesDeparture} "
        + $"lateReplies={LateReplyRate} latePulls={LatePullRate} lateRanges={LateRangeRate} "
        + $"lateIngests={LateIngestRate} lateAccepts={LateAcceptRate} lateApplies={LateApplyRate} "
        + $"maxPause={MaxLogPauseMs} targetsCommits={TargetsCommits} hidesMap={HidesMapFromTransactions}";
}
