namespace Firecloud.Simulator.Options;

/// <summary>The part of <see cref="SimOptions"/> that describes the cells of a run, their moves and their faults.</summary>
internal sealed record CellOptions
{
    /// <summary>Gets the votes of the initial members of each cell.</summary>
    public required int[][] Votes { get; init; }

    /// <summary>Gets the number of spare nodes of each cell.</summary>
    public int Spares { get; init; }

    /// <summary>Gets the maximum initial epoch of a cell. Each cell starts in a random epoch.</summary>
    public int MaxFirstEpoch { get; init; } = 1;

    /// <summary>
    /// Gets a value indicating whether the cluster starts with one cell, and the operator adds all cells but the first.
    /// </summary>
    public bool AddsCells { get; init; }

    /// <summary>Gets a value indicating whether the shards start in random cells instead of in cell 0.</summary>
    public bool StartsSpread { get; init; }

    /// <summary>Gets a value indicating whether the operator drains the last cell.</summary>
    public bool DrainsLastCell { get; init; }

    /// <summary>Gets a value indicating whether the run simulates the outage of a whole cell instead of shard moves.</summary>
    public bool HasOutage { get; init; }

    /// <summary>Gets the number of moves of a shard after which the operator requests no further random moves.</summary>
    public int Moves { get; init; } = 1;

    /// <summary>Gets the mean time between two commands of the operator, in milliseconds.</summary>
    public int MeanCommandIntervalMs { get; init; } = 40;

    /// <summary>Gets the maximum number of times that a cell loses a quorum of its stores.</summary>
    public int Losses { get; init; }

    public int PollIntervalMs { get; init; } = 50;

    public int MinMoveDurationMs { get; init; }

    /// <summary>Gets the probability that a node learns of no configuration for a while after a move is requested.</summary>
    public double LateEpochRate { get; init; }

    /// <summary>
    /// Gets a value indicating whether a member of cell 0 learns of no configuration until a shard has left and returned.
    /// </summary>
    public bool MissesDeparture { get; init; }

    /// <summary>Gets the probability that a batch of replies to a write is delayed until the request has been retried.</summary>
    public double LateReplyRate { get; init; }

    /// <summary>Gets the probability that a pull is delayed while its sender is isolated without detecting it.</summary>
    public double LatePullRate { get; init; }

    /// <summary>Gets the probability that a request for a cell's keys, or a page, is delayed by about one move.</summary>
    public double LateRangeRate { get; init; }

    /// <summary>Gets the probability that an Ingest is delayed, possibly until the move has finished.</summary>
    public double LateIngestRate { get; init; }

    /// <summary>Gets the probability that an Accept in the first source is delayed, so that a seal interrupts it.</summary>
    public double LateAcceptRate { get; init; }

    public int NodeCount => Votes.Sum(votes => votes.Length + Spares);

    public override string ToString() =>
        $"\n  cells={string.Join('/', Votes.Select(v => string.Join(',', v)))} spares={Spares} firstEpoch={MaxFirstEpoch} "
        + $"adds={AddsCells} spread={StartsSpread} drains={DrainsLastCell} losses={Losses} "
        + $"moves={Moves}/{MeanCommandIntervalMs} ms "
        + $"poll={PollIntervalMs} minMove={MinMoveDurationMs} lateEpochs={LateEpochRate} missesDeparture={MissesDeparture} "
        + $"lateReplies={LateReplyRate} latePulls={LatePullRate} lateRanges={LateRangeRate} "
        + $"lateIngests={LateIngestRate} lateAccepts={LateAcceptRate}";
}
