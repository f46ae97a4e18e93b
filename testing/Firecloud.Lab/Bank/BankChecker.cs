using System.Globalization;
using Firecloud.Lab.Clients;
using Firecloud.TestSupport.Checker;

namespace Firecloud.Lab.Bank;

/// <summary>Records what the bank workload observes, and decides whether the run has passed. The class is thread-safe.</summary>
/// <param name="accounts">The number of accounts.</param>
internal sealed class BankChecker(int accounts)
{
    public const long InitialBalance = 1000;
    public const string Library = ".NET";
    public const string Redis = "Redis";
    public const string Backups = "backups";
    public const string FinalReads = "final reads";

    // A run with fewer successes than this has not tested enough to pass.
    private static readonly (string Kind, int Count)[] Minimums =
    [
        (Transfers(Library), 100),
        (Audits(Library), 25),
        (Transfers(Redis), 100),
        (Audits(Redis), 25),
        (Backups, 5),
        (FinalReads, 1),
    ];

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Tally> _tallies = Minimums.ToDictionary(m => m.Kind, _ => new Tally());
    private readonly Dictionary<string, (int Done, int Unknown)> _transfersByCounter = [];

    /// <summary>Gets a function that receives the kind and the description of each violation when it is found.</summary>
    public Action<string, string>? OnViolation { get; init; }

    /// <summary>Gets the kinds of operations that have never succeeded.</summary>
    public IReadOnlyList<string> KindsWithoutSuccess
    {
        get
        {
            lock (_gate)
                return [.. _tallies.Where(t => t.Value.Done == 0).Select(t => t.Key)];
        }
    }

    /// <summary>Gets the number of successful operations of each kind, as text.</summary>
    public string Summary
    {
        get
        {
            lock (_gate)
                return string.Join(", ", _tallies.Where(t => t.Key != FinalReads).Select(t => $"{t.Value.Done} {t.Key}"));
        }
    }

    /// <summary>Gets a description of each reason for which the run fails.</summary>
    public IReadOnlyList<string> Problems
    {
        get
        {
            lock (_gate)
                return [.. Minimums.SelectMany(m => _tallies[m.Kind].Describe(m.Kind, m.Count))];
        }
    }

    /// <summary>Returns true if the load has completed enough operations of each kind to pass.</summary>
    /// <param name="backups">The number of backups that have been taken, which are checked only at the end.</param>
    public bool HasEnoughLoad(int backups)
    {
        lock (_gate)
            return Minimums.All(m => m.Kind == FinalReads || (m.Kind == Backups ? backups : _tallies[m.Kind].Done) >= m.Count);
    }

    public static string Transfers(string protocol) => $"{protocol} transfers";

    public static string Audits(string protocol) => $"{protocol} audits";

    /// <summary>Parses a balance or a counter. A missing key counts as 0.</summary>
    public static long Parse(string? value) => value is null ? 0 : long.Parse(value, CultureInfo.InvariantCulture);

    public static string Format(long value) => value.ToString(CultureInfo.InvariantCulture);

    /// <summary>Records the outcome of a transfer, which increments <paramref name="counter"/> if it commits.</summary>
    public void AddTransfer(string protocol, string counter, LabResult result)
    {
        lock (_gate)
        {
            var (done, unknown) = _transfersByCounter.GetValueOrDefault(counter);
            if (result.Error is null)
            {
                _tallies[Transfers(protocol)].Done++;
                done++;
            }
            else
                AddError(Transfers(protocol), $"{result.Error} {result.Text}");
            _transfersByCounter[counter] = (done, result.Response == Response.Unknown ? unknown + 1 : unknown);
        }
    }

    /// <summary>Records an operation that failed, which is expected during faults.</summary>
    public void AddError(string kind, string error)
    {
        lock (_gate)
            _tallies[kind].LastError = error.Trim();
    }

    /// <summary>Records a result that is never acceptable.</summary>
    public void AddViolation(string kind, string violation)
    {
        lock (_gate)
            _tallies[kind].Violations.Add(violation);
        OnViolation?.Invoke(kind, violation);
    }

    /// <summary>Checks that a read of all accounts has found each of them, and that their sum is the initial total.</summary>
    public void AddBalances(string kind, IReadOnlyList<string?> balances)
    {
        lock (_gate)
            _tallies[kind].Done++;
        var (found, total) = (balances.Count(balance => balance is not null), balances.Sum(Parse));
        if (found != accounts || total != accounts * InitialBalance)
        {
            AddViolation(
                kind,
                $"{found} accounts had a total of {total}, but {accounts} accounts with a total of {accounts * InitialBalance} were expected"
            );
        }
    }

    /// <summary>
    /// Checks the final value of a client's transfer counter. This detects a transfer that was lost or repeated as a whole, or
    /// that was applied although it was refused. None of these changes the total.
    /// </summary>
    public void AddFinalCounter(string counter, string? value)
    {
        lock (_gate)
        {
            var (done, unknown) = _transfersByCounter.GetValueOrDefault(counter);
            if (Parse(value) is var applied && (applied < done || applied > done + unknown))
                AddViolation(
                    FinalReads,
                    $"{counter} is {applied} after {done} committed transfers and {unknown} with an unknown outcome"
                );
        }
    }

    private sealed class Tally
    {
        public int Done { get; set; }

        public string LastError { get; set; } = "none";

        public List<string> Violations { get; } = [];

        public IEnumerable<string> Describe(string kind, int minimum)
        {
            if (Violations is [var first, ..])
                yield return $"{kind} found {Violations.Count} violations; the first one: {first}";
            if (Done < minimum)
                yield return $"only {Done} {kind} succeeded, but at least {minimum} are required; the last error: {LastError}";
        }
    }
}
