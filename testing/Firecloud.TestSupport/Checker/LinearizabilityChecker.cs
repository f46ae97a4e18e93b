// Checks whether a history of a key-value store is linearizable.
//
// Linearizability is a local property (Herlihy and Wing 1990), so each key is checked separately by KeySearch against the
// specification in RegisterModel. Every key is initially absent.
//
// The problem is NP-complete. In practice, the time depends on how many operations on one key overlap or have no response, and
// hardly on the length of the history. A search that reaches its limit returns Undecided, which a test must treat as a failure.
//
// UseVersions checks the reported versions in addition to the values. PruneByVersions only speeds up that check and never changes
// the verdict.
using System.Diagnostics;

namespace Firecloud.TestSupport.Checker;

public enum Verdict
{
    Ok,
    Violation,
    Undecided,
}

public sealed record CheckerOptions
{
    public static readonly CheckerOptions Default = new();

    /// <summary>
    /// Gets a value indicating whether the versions in responses must agree with the linearization order. If false, only values
    /// are checked.
    /// </summary>
    public bool UseVersions { get; init; } = true;

    /// <summary>
    /// Gets a value indicating whether versions are used to skip impossible orders. This has no effect unless
    /// <see cref="UseVersions"/> is true.
    /// </summary>
    public bool PruneByVersions { get; init; } = true;

    /// <summary>Gets the operations that settle earlier writes with an unknown outcome.</summary>
    public Strictness Strictness { get; init; } = Strictness.Writes;

    /// <summary>Gets a value indicating whether a non-linearizable history is reduced to a small counterexample.</summary>
    public bool Shrink { get; init; } = true;

    /// <summary>
    /// Gets the maximum number of search steps per key. The limit also bounds memory, because each step can cache one more
    /// visited search state.
    /// </summary>
    public long MaxSteps { get; init; } = 20_000_000;

    /// <summary>
    /// Gets the time limit for checking one key. The same limit applies separately to minimizing a history that fails the check.
    /// </summary>
    public TimeSpan MaxTime { get; init; } = TimeSpan.FromMinutes(2);
}

/// <param name="Verdict">
/// Ok if every key is linearizable, Violation if one is not, or Undecided if a search reached its limit and no violation was
/// found.
/// </param>
/// <param name="Key">The key that caused a Violation or Undecided verdict, or null if the verdict is Ok.</param>
/// <param name="Counterexample">
/// The operations for which no valid order exists, possibly simplified by <c>CounterexampleShrinker</c>.
/// </param>
/// <param name="Steps">
/// The total number of search steps for all keys, excluding the steps spent on shrinking the counterexample.
/// </param>
/// <param name="Text">A human-readable description of the result.</param>
public sealed record CheckResult(Verdict Verdict, string? Key, IReadOnlyList<Operation> Counterexample, long Steps, string Text)
{
    public bool IsOk => Verdict == Verdict.Ok;

    public override string ToString() => Text;
}

public static class LinearizabilityChecker
{
    /// <summary>Checks every key of a history and stops at the first violation.</summary>
    /// <exception cref="ArgumentException">An operation has a return time that is earlier than its call time.</exception>
    public static CheckResult Check(IEnumerable<Operation> history, CheckerOptions? options = null)
    {
        ArgumentNullException.ThrowIfNull(history);
        options ??= CheckerOptions.Default;
        var all = history.ToList();
        if (all.Find(o => o.Return < o.Call) is { } invalid)
        {
            throw new ArgumentException($"An operation returns before it is called: {invalid}", nameof(history));
        }
        var steps = 0L;
        CheckResult? undecided = null;
        foreach (var key in all.Where(IsRelevant).GroupBy(o => o.Key))
        {
            var result = CheckKey(key.Key, key.ToList(), options);
            steps += result.Steps;
            if (result.Verdict == Verdict.Violation)
                return result with { Steps = steps };
            if (result.Verdict == Verdict.Undecided)
                undecided ??= result;
        }
        return undecided is null
            ? new CheckResult(Verdict.Ok, null, [], steps, $"Linearizable: {all.Count} operations, {steps} steps.")
            : undecided with
            {
                Steps = steps,
            };
    }

    /// <summary>
    /// Returns false for operations that cannot affect the verdict, namely refused operations and gets without a response.
    /// </summary>
    internal static bool IsRelevant(Operation o) =>
        o.Response.Outcome != Outcome.Refused && (o.IsCertain || o.Kind != OperationKind.Get);

    private static CheckResult CheckKey(string key, List<Operation> operations, CheckerOptions options)
    {
        var budget = new SearchBudget(options);
        var search = new KeySearch(operations, options, budget);
        var verdict = search.Run();
        var size = $"{operations.Count} operations, {operations.Count(o => !o.IsCertain)} of them with an unknown outcome";
        if (verdict == Verdict.Ok)
            return new CheckResult(verdict, null, [], budget.Steps, "");
        if (verdict == Verdict.Undecided)
        {
            return new CheckResult(
                verdict,
                key,
                [],
                budget.Steps,
                $"Undecided: the linearizability search reached its limit on key {key} ({size}, at most "
                    + $"{HistorySize.MaxConcurrency(operations)} concurrent). It stopped after {budget.Steps} steps, "
                    + $"{search.ConfigurationCount} visited states and {budget.Elapsed.TotalSeconds:f1} s."
                    + " Use fewer clients per key, shorter histories or higher limits."
            );
        }
        var shrinker = new CounterexampleShrinker(operations, options);
        if (options.Shrink)
            shrinker.Run();
        var text = $"Not linearizable: key {key}, {size}. {shrinker.Describe()}";
        return new CheckResult(verdict, key, shrinker.Counterexample, budget.Steps, text);
    }
}

/// <summary>Counts the steps of a search and enforces its step and time limits.</summary>
internal sealed class SearchBudget(CheckerOptions options)
{
    private readonly Stopwatch _stopwatch = Stopwatch.StartNew();
    private bool _isTimedOut;

    public long Steps { get; private set; }

    public TimeSpan Elapsed => _stopwatch.Elapsed;

    public bool IsExhausted => _isTimedOut || Steps >= options.MaxSteps;

    public void Spend()
    {
        Steps++;
        // The clock is read only every 4,096 steps, because reading it costs more than a step.
        if ((Steps & 0xFFF) == 0)
            _isTimedOut = _stopwatch.Elapsed > options.MaxTime;
    }
}

internal static class HistorySize
{
    /// <summary>Returns the maximum number of completed operations that were in flight concurrently.</summary>
    public static int MaxConcurrency(IEnumerable<Operation> operations)
    {
        var (inFlight, maxInFlight) = (0, 0);
        var changes = operations.Where(o => o.IsCertain).SelectMany(o => new[] { (o.Call, 1), (o.Return, -1) });
        foreach (var (_, change) in changes.OrderBy(c => c.Item1).ThenByDescending(c => c.Item2))
        {
            inFlight += change;
            maxInFlight = Math.Max(maxInFlight, inFlight);
        }
        return maxInFlight;
    }
}
