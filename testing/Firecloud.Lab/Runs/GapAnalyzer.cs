using Firecloud.Lab.Faults;

namespace Firecloud.Lab.Runs;

/// <summary>The availability and the errors that one client observed during a scenario.</summary>
internal sealed record ClientResult
{
    /// <summary>
    /// Gets the client name. A single-node client has the name of its node (M for the master, or a, b or c), and the library
    /// client is named "all".
    /// </summary>
    public required string Client { get; init; }

    /// <summary>Gets the number of successful operations.</summary>
    public required int Done { get; init; }

    /// <summary>
    /// Gets the longest time without a successful operation during the fault, in milliseconds. Only intervals in which the client
    /// was expected to succeed are measured. Null if there was no such interval.
    /// </summary>
    public double? FaultGapMs { get; init; }

    /// <summary>
    /// Gets the longest time without a successful operation after the cluster healed, in milliseconds, or null if not applicable.
    /// </summary>
    public double? HealedGapMs { get; init; }

    /// <summary>
    /// Gets the longest time that the client waited for a successful operation after its node regained a quorum, in milliseconds.
    /// Null if the node was never unavailable.
    /// </summary>
    public double? RecoveryMs { get; init; }

    /// <summary>
    /// Gets the longest response time, in milliseconds, among operations sent to a running node that had no quorum. Null if there
    /// was no such operation.
    /// </summary>
    public double? SlowestRejectionMs { get; init; }

    /// <summary>
    /// Gets the longest time without a successful operation in the entire scenario, in milliseconds. Expected outages are
    /// included.
    /// </summary>
    public required double LongestGapMs { get; init; }

    /// <summary>Gets the number of failed operations by error category, including expected failures.</summary>
    public required IReadOnlyDictionary<string, int> Errors { get; init; }

    /// <summary>
    /// Gets the number of unexpected failures by error category. A failure is unexpected if the operation ran entirely within an
    /// interval in which the client was expected to succeed.
    /// </summary>
    public required IReadOnlyDictionary<string, int> Unexpected { get; init; }

    /// <summary>Formats error counts as one line, most frequent first.</summary>
    public static string FormatErrors(IReadOnlyDictionary<string, int> errors) =>
        string.Join(
            ", ",
            errors.OrderByDescending(e => e.Value).ThenBy(e => e.Key, StringComparer.Ordinal).Select(e => $"{e.Value} {e.Key}")
        );
}

/// <summary>Computes availability gaps and error counts from client samples.</summary>
internal static class GapAnalyzer
{
    /// <summary>Returns the display name of a client.</summary>
    public static string NameOf(int client, int members) => client < members ? Scenario.NodeNames[client].ToString() : "all";

    /// <summary>Computes the result of one client.</summary>
    /// <param name="client">The index of the client.</param>
    /// <param name="members">The number of nodes.</param>
    /// <param name="samples">The samples of all clients, ordered by completion time.</param>
    /// <param name="expectations">The intervals in which each client's operations are expected to succeed.</param>
    /// <param name="endUs">The time at which the load ended, in microseconds.</param>
    /// <param name="stalls">The machine stalls to subtract from the measured gaps, recovery time and rejection time.</param>
    public static ClientResult Analyze(
        int client,
        int members,
        IEnumerable<Sample> samples,
        ExpectedAvailability expectations,
        long endUs,
        params IReadOnlyList<Interval> stalls
    )
    {
        var clientSamples = samples.Where(s => s.Client == client).ToList();
        var done = clientSamples.Where(s => s.IsDone).Select(s => s.ReturnUs).ToList();
        var served = expectations.RequiredIntervals(client);
        var healed = expectations.HealthyFromUs;
        var (faultPeriod, healedPeriod) = (new Interval(0, healed), new Interval(healed, endUs));
        double? fault = null,
            after = null,
            recovery = null;
        var settled = new List<Interval>();
        foreach (var span in served)
        {
            // Operations before time 0 belong to the warm-up and are ignored.
            var followsOutage = span.FromUs > 0;
            var times = done.Where(t => t >= Math.Max(0, span.FromUs) && t <= span.ToUs).ToList();
            // After an expected outage, start measuring unavailability at the client's first successful operation. The time until
            // then is reported separately as recovery time.
            var first = followsOutage
                ? times.Count > 0
                    ? times[0]
                    : span.ToUs
                : 0;
            if (followsOutage)
                recovery = MaxMs(recovery, (span with { ToUs = first }).LengthWithout(stalls));
            settled.Add(followsOutage ? span with { FromUs = first } : span);
            foreach (var gap in Between(times, first, span.ToUs))
            {
                if (faultPeriod.Intersect(span).Length > 0)
                    fault = MaxMs(fault, gap.Intersect(faultPeriod).LengthWithout(stalls));
                if (healedPeriod.Intersect(span).Length > 0)
                    after = MaxMs(after, gap.Intersect(healedPeriod).LengthWithout(stalls));
            }
        }
        var failed = clientSamples.Where(s => !s.IsDone).ToList();
        return new ClientResult
        {
            Client = NameOf(client, members),
            Done = done.Count,
            FaultGapMs = fault,
            HealedGapMs = after,
            RecoveryMs = recovery,
            SlowestRejectionMs = SlowestRejection(client, members, clientSamples, expectations, endUs, stalls),
            LongestGapMs = Between([.. done.Where(t => t >= 0)], 0, endUs).Max(g => g.Length) / 1000.0,
            Errors = CountByError(failed),
            Unexpected = CountByError(failed.Where(s => settled.Any(e => e.Contains(new Interval(s.CallUs, s.ReturnUs))))),
        };
    }

    /// <summary>Splits a range into consecutive intervals at the given times.</summary>
    public static IEnumerable<Interval> Between(IReadOnlyList<long> times, long fromUs, long toUs)
    {
        var last = fromUs;
        foreach (var time in times)
        {
            yield return new Interval(last, time);
            last = time;
        }
        yield return new Interval(last, toUs);
    }

    // Returns the longest response time of a running node while it had no quorum. Operations that started before the quorum was
    // lost are excluded, because they may already have been applied and so cannot be rejected immediately.
    private static double? SlowestRejection(
        int client,
        int members,
        List<Sample> clientSamples,
        ExpectedAvailability expectations,
        long endUs,
        IReadOnlyList<Interval> stalls
    )
    {
        if (client >= members)
            return null;
        double? slowest = null;
        var situations = expectations.FaultStates;
        for (var i = 0; i < situations.Count; i++)
        {
            var span = new Interval(situations[i].AtUs, i + 1 < situations.Count ? situations[i + 1].AtUs : endUs);
            if (
                span.Length <= 0
                || situations[i].Now.Node(client) != NodeState.Up
                || expectations.RequiredIntervals(client).Any(e => e.Intersect(span).Length > 0)
            )
                continue;
            foreach (
                var wait in clientSamples
                    .Where(s => s.CallUs >= span.FromUs)
                    .Select(s => new Interval(s.CallUs, s.ReturnUs).Intersect(span))
                    .Where(w => w.Length > 0)
            )
                slowest = MaxMs(slowest, wait.LengthWithout(stalls));
        }
        return slowest;
    }

    private static double? MaxMs(double? ms, long microseconds) => Math.Max(ms ?? 0, Math.Max(0, microseconds) / 1000.0);

    private static Dictionary<string, int> CountByError(IEnumerable<Sample> samples) =>
        samples.GroupBy(s => s.Error!).ToDictionary(g => g.Key, g => g.Count());
}
