using System.Text.Json.Serialization;
using Firecloud.Lab.Faults;

namespace Firecloud.Lab.Runs;

/// <summary>The recorded faults and samples from which the timeline chart is drawn.</summary>
internal sealed record Timeline(
    IReadOnlyList<AppliedFault> Changes,
    IReadOnlyList<Sample> Samples,
    ExpectedAvailability Expectations,
    long EndUs
);

/// <summary>The result of one scenario run.</summary>
internal sealed record ScenarioResult
{
    /// <summary>The maximum acceptable time for a node without a quorum to reject an operation, in milliseconds.</summary>
    public const double RejectionTargetMs = 1000;

    public required string Scenario { get; init; }

    public required string Description { get; init; }

    /// <summary>Gets the store under test: "firecloud" or "etcd".</summary>
    public required string Store { get; init; }

    public required int Members { get; init; }

    public required int Seed { get; init; }

    public required int TargetMs { get; init; }

    public required int RecoveryTargetMs { get; init; }

    /// <summary>Gets the names of the nodes that are expected to serve their clients throughout the scenario.</summary>
    public required string AlwaysServed { get; init; }

    public required IReadOnlyList<ClientResult> Clients { get; init; }

    /// <summary>Gets the client results, recomputed without the periods in which the machine stalled.</summary>
    [JsonIgnore]
    public IReadOnlyList<ClientResult>? ClientsWithoutStalls { get; init; }

    /// <summary>Gets a description of each attempt, up to and including this one, that machine stalls invalidated.</summary>
    public IReadOnlyList<string> SpoiledAttempts { get; init; } = [];

    /// <summary>Gets the number of operations in the history, including the warm-up.</summary>
    public required int Operations { get; init; }

    /// <summary>Gets the verdict of the linearizability checker: Ok, Violation or Undecided.</summary>
    public required string CheckerVerdict { get; init; }

    public string? CheckerDetails { get; init; }

    /// <summary>Gets the longest stall of a core in milliseconds, measured by how late a sleeping thread woke up.</summary>
    public required double StallMs { get; init; }

    /// <summary>
    /// Gets the longest time that the disk probe took to sync 4 KiB, in milliseconds, or null if it was not measured.
    /// </summary>
    public double? SlowestSyncMs { get; init; }

    /// <summary>
    /// Gets the longest time between starting a node and the first successful client operation on that node, in milliseconds. The
    /// value is null if the scenario started no node.
    /// </summary>
    public double? StartupMs { get; init; }

    /// <summary>Gets the number of lock acquisitions, or 0 if the scenario has no lock clients.</summary>
    public int LockAcquisitions { get; init; }

    /// <summary>Gets the number of writes that the clients of the undo workload have given up.</summary>
    public int AbandonedWrites { get; init; }

    /// <summary>Gets the total number of change events that watchers received, or 0 if the scenario has no watchers.</summary>
    public int WatchEvents { get; init; }

    /// <summary>Gets the number of gap events, which notify a watcher that changes may have been missed.</summary>
    public int WatchGaps { get; init; }

    /// <summary>Gets the numbers of successful bank operations as text, or null if the scenario has no bank workload.</summary>
    public string? BankSummary { get; init; }

    /// <summary>Gets a summary of how each unhealthy node affected the clients, or null if this was not measured.</summary>
    public string? HealthSummary { get; init; }

    /// <summary>Gets descriptions of the missed targets for the diagnosis and isolation of unhealthy nodes.</summary>
    public IReadOnlyList<string> MissedHealthTargets { get; init; } = [];

    /// <summary>Gets descriptions of the failures other than linearizability violations.</summary>
    public required IReadOnlyList<string> Problems { get; init; }

    [JsonIgnore]
    public Timeline? Timeline { get; init; }

    [JsonIgnore]
    public string Name => $"{Store} {Members}";

    /// <summary>Gets the longest gap in the service of any client, during a fault or after healing.</summary>
    [JsonIgnore]
    public (double Ms, string Client)? LongestGap => Worst(c => Math.Max(c.FaultGapMs ?? 0, c.HealedGapMs ?? 0));

    /// <summary>Gets the correctness failures, such as a non-linearizable history or a node that did not recover.</summary>
    [JsonIgnore]
    public IReadOnlyList<string> Failures =>
        [.. CheckerVerdict == "Ok" ? Problems : [.. Problems, $"not linearizable ({CheckerVerdict}): {CheckerDetails}"]];

    /// <summary>Gets descriptions of the availability targets that were missed.</summary>
    [JsonIgnore]
    public IReadOnlyList<string> MissedTargets
    {
        get
        {
            var missed = new List<string>(MissedHealthTargets);
            foreach (var client in Clients)
            {
                CheckTarget(client, "had no successful operation for", client.FaultGapMs, TargetMs);
                CheckTarget(client, "had no successful operation after healing for", client.HealedGapMs, TargetMs);
                CheckTarget(client, "recovered only after", client.RecoveryMs, RecoveryTargetMs);
                CheckTarget(client, "waited for a rejection for", client.SlowestRejectionMs, RejectionTargetMs);
                if (client.Unexpected.Count > 0)
                    missed.Add(
                        $"client {client.Client} received unexpected errors: {ClientResult.FormatErrors(client.Unexpected)}"
                    );
            }
            return missed;

            void CheckTarget(ClientResult client, string description, double? ms, double target)
            {
                if (ms >= target)
                    missed.Add(
                        FormattableString.Invariant($"client {client.Client} {description} {ms:0} ms (limit {target:0} ms)")
                    );
            }
        }
    }

    /// <summary>
    /// Gets a value indicating whether the run missed a target only because the machine stalled. The value is always false after
    /// a failed check or a client error, because a stall cannot explain those.
    /// </summary>
    [JsonIgnore]
    public bool IsSpoiled =>
        Failures is []
        && MissedTargets is not []
        && (this with { Clients = ClientsWithoutStalls ?? Clients }).MissedTargets is [];

    [JsonIgnore]
    public string Verdict =>
        Failures.Count > 0 ? "FAILED"
        : IsSpoiled ? "spoiled in every attempt"
        : MissedTargets.Count > 0 ? "missed a target"
        : SpoiledAttempts.Count > 0 ? "ok when repeated"
        : "ok";

    public string DescribeStalls() =>
        FormattableString.Invariant($"the longest stall took {StallMs:0} ms and the slowest disk sync {SlowestSyncMs:0} ms");

    /// <summary>Returns the highest value of a metric over all clients, and the name of that client.</summary>
    public (double Ms, string Client)? Worst(Func<ClientResult, double?> selector) =>
        Clients
            .Where(c => selector(c) is not null)
            .OrderByDescending(c => selector(c))
            .Select(c => (selector(c)!.Value, c.Client))
            .Cast<(double, string)?>()
            .FirstOrDefault();

    /// <summary>Returns the error counts of all clients, summed by error category.</summary>
    public IReadOnlyDictionary<string, int> SumErrors(Func<ClientResult, IReadOnlyDictionary<string, int>> selector) =>
        Clients.SelectMany(c => selector(c)).GroupBy(e => e.Key).ToDictionary(g => g.Key, g => g.Sum(e => e.Value));
}
