namespace Firecloud.Simulator.Options;

/// <summary>The part of <see cref="SimOptions"/> that makes owners fail in rounds while they write.</summary>
/// <param name="Rounds">The number of failures.</param>
/// <param name="PauseMs">The minimum time between the return of a node and the next failure, in milliseconds.</param>
/// <param name="AreOnlyFaults">
/// True if the network is otherwise reliable and anti-entropy completes within each pause. No second member is then missing when
/// an owner finds an interrupted write, so reads settle such a write too.
/// </param>
internal sealed record OwnerFailureOptions(int Rounds, int PauseMs, bool AreOnlyFaults);

/// <summary>Defines the swarms (simulation profiles) that leave the writes of failed owners on a minority.</summary>
internal static class LateWriteSwarms
{
    /// <summary>
    /// Gets the swarm in which owners fail while they write, and return after the clients have undone those writes elsewhere.
    /// </summary>
    public static Swarm SingleKeys { get; } = new("late-writes", WithOwnerFailures);

    /// <summary>Gets the swarm in which transactions and command groups are interrupted and undone in the same way.</summary>
    public static Swarm Transactions { get; } =
        new("late-transactions", (options, r) =>
            WithOwnerFailures(options, r) with
            {
                TransactionRate = 0.5,
                PipelineRate = 0.5,
                GroupTimeoutMs = 200,
                LockTimeoutMs = r.Pick(40, 250),
            }
        );

    /// <summary>Gets the swarm in which additions to collections are interrupted and undone in the same way.</summary>
    public static Swarm Collections { get; } = new("late-collections", (options, r) =>
        {
            var focused = TreeSwarms.WithTrees(Transactions.Focus(options, r), r, backupRate: 0);
            return focused with { Keys = 1, TransactionRate = 0, TransactionStopRate = 0, GroupTimeoutMs = 200 };
        }) { VariesVotes = false };

    /// <summary>Gets the swarm in which shards move while only a minority of replicas has a failed owner's write.</summary>
    public static Swarm Moves { get; } = new("late-moves", (options, r) =>
        {
            var focused = WithOwnerFailures(MoveSwarms.RandomFaults.Focus(options, r), r, areOnlyFaults: false);
            var cells = focused.Cells! with
            {
                Votes =
                [
                    [1, 1, 1],
                    r.Pick<int[]>([1], [1, 1, 1]),
                ],
                Moves = r.Pick(1, 2, 3),
                MeanCommandIntervalMs = r.Pick(200, 600),
            };
            return focused with { Cells = cells };
        }) { VariesVotes = false };

    /// <summary>Gets the swarm in which clients leave a node that is paused or cut off, without canceling their writes.</summary>
    public static Swarm DepartedClients { get; } =
        new("departed-clients", (options, r) =>
            WithOwnerFailures(options, r) with
            {
                OwnerFailures = null,
                ClientDepartureRounds = r.Pick(1, 2, 3),
                // Only an interruption may delay a request, because the rule does not cover a delay in the network.
                ExtraDelayRate = 0,
                // A call of the undo workload could reach the paused node, which would then not notice its pause.
                UndoRate = 0,
            }
        );

    public static IReadOnlyList<Swarm> All { get; } = [SingleKeys, Transactions, Collections, Moves, DepartedClients];

    private static SimOptions WithOwnerFailures(SimOptions options, SimRandom r) => WithOwnerFailures(options, r, r.OneIn(2));

    private static SimOptions WithOwnerFailures(SimOptions options, SimRandom r, bool areOnlyFaults) =>
        options with
        {
            OwnerFailures = new(Rounds: r.Pick(2, 2, 3), PauseMs: areOnlyFaults ? 1000 : r.Pick(0, 100, 400), areOnlyFaults),
            Keys = r.Pick(1, 2, 3),
            Operations = 0,
            UndoRate = r.Pick(0, 1),
            MeanFaultIntervalMs = areOnlyFaults ? 0 : r.Pick(0, 400),
            MeanDetectionDelayMs = r.Pick(10, 50),
            MaxDelayMs = r.Pick(2, 5),
            MaxLocalDelayMs = Math.Min(options.MaxLocalDelayMs, 2),
            MaxSyncTimeMs = Math.Min(options.MaxSyncTimeMs, 5),
            LossRate = areOnlyFaults ? 0 : Math.Min(options.LossRate, 0.05),
            ExtraDelayRate = areOnlyFaults ? 0 : options.ExtraDelayRate / 4,
            MaxExtraDelayMs = 300,
            AntiEntropyIntervalMs = areOnlyFaults ? 100 : r.Pick(0, 100, 100),
            AnnounceIntervalMs = areOnlyFaults ? 50 : options.AnnounceIntervalMs,
            VerifiesEveryEndpoint = false,
            MaxGateways = 100,
        };
}
