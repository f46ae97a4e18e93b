namespace Firecloud.Simulator.Options;

/// <summary>
/// Defines the swarms (simulation profiles) in which the flow-control window admits only a few requests at a time.
/// </summary>
internal static class OverloadSwarms
{
    /// <summary>
    /// Gets the swarm that adds a small flow-control window to a randomly chosen swarm, to test it under every kind of fault.
    /// </summary>
    public static Swarm AllFaults { get; } =
        new("overload", (options, r) => WithSmallWindow(r.Pick([.. Swarms.WithoutRangeReads]).Focus(options, r), r));

    /// <summary>
    /// Gets the swarm in which clients compete for one node's flow-control window while the node evicts their gateways from its
    /// tracking table.
    /// </summary>
    public static Swarm Eviction { get; } =
        new("overload-eviction", (options, r) =>
            WithSmallWindow(Swarms.StaleOwners.Focus(options, r), r) with
            {
                Votes = [1, 1, 1],
                MaxGateways = 2,
                MeanCallIntervalMs = 5,
                MeanTimeoutMs = r.Pick(0, 60, 300),
            }
        );

    // A request occupies about 500 bytes of the flow-control window. Runs with a latency limit keep their original window,
    // because waiting for a small one adds latency.
    public static SimOptions WithSmallWindow(SimOptions options, SimRandom r) =>
        options.FaultFreeLatencyLimitMs > 0
            ? options
            : options with
            {
                Clients = 2,
                Gateway = options.Gateway with { WindowBytes = r.Pick(1, 1, 600, 1100), ReserveBytes = r.Pick(0, 600) },
            };
}
