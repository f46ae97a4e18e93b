namespace Firecloud.Simulator.Options;

/// <summary>A family of run configurations that stresses one mechanism of the protocol.</summary>
/// <param name="Name">The name that selects the swarm in <c>scripts/sim.sh --swarm</c>.</param>
/// <param name="Focus">A function that adjusts randomly generated simulation options to stress the mechanism.</param>
internal sealed record Swarm(string Name, Func<SimOptions, SimRandom, SimOptions> Focus)
{
    /// <summary>The assignments of votes to nodes from which a simulation run can choose.</summary>
    public static readonly int[][] VoteDistributions =
    [
        [1, 1, 1],
        [2, 1, 1],
        [1, 1, 1, 1],
        [2, 1, 1, 1, 0],
        [1, 1, 1, 1, 1],
        [2, 2, 1, 1, 1],
        [3, 1, 1, 1, 1],
        [2, 1, 1, 1, 1, 1],
        [1, 1, 1, 1, 1, 1, 1],
        [2, 1, 1, 1, 1, 1, 1, 1],
        [1, 1, 1, 1, 1, 1, 1, 1],
    ];

    /// <summary>Gets a value indicating whether one in four runs gets a different distribution of votes.</summary>
    public bool VariesVotes { get; init; } = true;

    /// <summary>Returns the options of a seed, as adjusted by this swarm.</summary>
    public SimOptions ForSeed(ulong seed)
    {
        var random = SimRandom.ForOption(seed, nameof(Focus));
        var focused = Focus(SimOptions.Generate(seed), random);
        if (VariesVotes && random.OneIn(4))
            focused = focused with { Votes = random.Pick(VoteDistributions) };
        focused = focused.WithDrawnHeartbeats();
        // Let each coordinator track more request senders (gateways) than there are nodes. Otherwise, a coordinator could evict a
        // gateway before each of its retries, so that its request would never complete.
        return this == Swarms.GatewayEviction || this == OverloadSwarms.Eviction
            ? focused
            : focused with
            {
                MaxGateways = Math.Max(focused.MaxGateways, focused.Votes.Length + 1),
            };
    }
}
