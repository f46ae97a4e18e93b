namespace Firecloud.Simulator.Options;

/// <summary>Defines the swarms (simulation profiles) that stress range reads.</summary>
internal static class RangeSwarms
{
    /// <summary>
    /// Gets the swarm that adds range reads to a randomly chosen swarm, to test them under every kind of fault.
    /// </summary>
    public static Swarm AllFaults { get; } =
        new("ranges", (options, r) => WithRangeReads(r.Pick([.. Swarms.WithoutRangeReads]).Focus(options, r), r));

    /// <summary>
    /// Gets the swarm in which replicas miss writes and recover lost state, so that their result pages for the same range read
    /// end at different keys.
    /// </summary>
    public static Swarm DivergentSlices { get; } =
        new("range-divergence", (options, r) =>
            WithRangeReads(Swarms.Recovering.Focus(options, r), r) with
            {
                Votes = [1, 1, 1],
                Keys = 8,
                Operations = 30,
                Weights = [1, 8, 0, 2, 0, 0, 0, 0],
                FrameSize = r.Pick(30, 60),
                LossRate = r.Pick(0.02, 0.15),
                Proposer = options.Proposer with { MaxRetransmitBacklog = 0 },
                AntiEntropyIntervalMs = r.Pick(0, 400),
                MaxSyncTimeMs = r.Pick(1, 10),
            }
        );

    /// <summary>Gets the swarm in which values expire during range reads.</summary>
    public static Swarm Expiring { get; } =
        new("range-expiration", (options, r) => WithRangeReads(Swarms.Expiring.Focus(options, r), r));

    // The frame size limits how many records a replica returns per result page. Each record takes about 35 bytes.
    private static SimOptions WithRangeReads(SimOptions options, SimRandom r) =>
        options with
        {
            RangeReadRate = r.Pick(0.2, 0.5),
            Keys = Math.Max(options.Keys, r.Pick(2, 4, 8)),
            Operations = Math.Max(options.Operations, 20),
            FrameSize = r.Pick(options.FrameSize, 60, 150),
        };
}
