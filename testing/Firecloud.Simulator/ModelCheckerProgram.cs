// The entry point of "scripts/sim.sh --model-check". Runs the model checker on predefined scopes (bounded models) or on a scope
// that command-line options define.
using System.Globalization;
using Firecloud.Simulator.ModelChecker;
using Firecloud.Simulator.ModelChecker.CommitLog;
using Firecloud.Simulator.ModelChecker.HandOver;

namespace Firecloud.Simulator;

internal static class ModelCheckerProgram
{
    private const string Help = """
        usage: scripts/sim.sh --model-check                   check the small scopes that every build checks
               scripts/sim.sh --model-check NAME …            check scopes defined in ModelChecker/Scopes.cs; 'large' selects all slow scopes
               scripts/sim.sh --model-check moves             check the move of a shard; 'large-moves' or the names in HandOverScope.cs select other scopes
               scripts/sim.sh --model-check log               check the commit log with three ballots; 'large-log' has four
               scripts/sim.sh --model-check log-move          check the commit log and the move of a shard with three ballots
               scripts/sim.sh --model-check --calls … …       check a custom scope, defined by these options:
        """;

    private const string LimitsHelp = """
        All forms accept --mutant NAME (run a mutant, which disables one protocol rule), --threads N, --memory GIB (default 4) and --states MILLIONS.
        Exit codes: 0 if all states were checked, 1 if a violation was found (a shortest counterexample is printed), 2 for an invalid argument,
        3 if the search was incomplete.
        """;

    public static int Run(string[] args)
    {
        try
        {
            if (args.Any(a => a is "-h" or "--help"))
            {
                Console.WriteLine($"{Help}{Environment.NewLine}{Scope.Help}{Environment.NewLine}{LimitsHelp}");
                return 0;
            }
            var (names, flags) = (
                args.TakeWhile(a => !a.StartsWith("--", StringComparison.Ordinal)).ToList(),
                new List<string>()
            );
            var (mutant, limits) = (default(string), new SearchLimits { Bytes = 4L << 30 });
            for (var k = names.Count; k < args.Length; k += 2)
            {
                var hasValue = k + 1 < args.Length && !args[k + 1].StartsWith("--", StringComparison.Ordinal);
                var value = hasValue ? args[k + 1] : throw new ArgumentException($"Option {args[k]} requires a value.");
                if (args[k] == "--mutant")
                    mutant = value;
                else if (args[k] == "--threads")
                    limits = limits with { Threads = (int)ParseNumber(args[k], value) };
                else if (args[k] == "--memory")
                    limits = limits with { Bytes = ParseNumber(args[k], value) << 30 };
                else if (args[k] == "--states")
                    limits = limits with { States = ParseNumber(args[k], value) * 1_000_000 };
                else
                    flags.AddRange([args[k], value]);
            }
            if (names.Count > 0 && flags.Count > 0)
                throw new ArgumentException($"Option {flags[0]} defines a custom scope and cannot be combined with scope names.");
            if (names is ["log" or "large-log" or "log-move"])
            {
                var maxBallot = names[0] == "large-log" ? 4 : 3;
                var hasMove = names[0] == "log-move";
                var space = new LogStateSpace(maxBallot, Enum.Parse<LogMutant>(mutant ?? nameof(LogMutant.None)), hasMove);
                return CheckScope(names[0], space, limits);
            }
            if (HandOverScope.Resolve(names) is { } moves)
            {
                var moveRules = HandOverMutant.Create(mutant);
                return CombineExitCodes(
                    moves.Select(s => CheckScope(s.ToString(), new HandOverStateSpace(s, moveRules), limits))
                );
            }
            var rules = mutant is null ? ModelRules.Protocol : ModelRules.ForMutant(mutant);
            var scopes = flags.Count > 0 ? [new NamedScope("custom", string.Join(' ', flags))] : NamedScope.Resolve(names);
            return CombineExitCodes(
                scopes.Select(s => CheckScope($"{s.Name}: {s.Flags}", new QuorumStateSpace(new Scope(s.Flags), rules), limits))
            );
        }
        catch (ArgumentException e)
        {
            Console.Error.WriteLine(e.Message);
            return 2;
        }
    }

    /// <summary>
    /// Combines the exit codes of several model-checking runs. A violation takes precedence over an incomplete search.
    /// </summary>
    public static int CombineExitCodes(IEnumerable<int> codes) => codes.MaxBy(code => (code == 1, code));

    private static int CheckScope(string title, IStateSpace space, SearchLimits limits)
    {
        var lastReportTime = TimeSpan.Zero;
        Console.WriteLine(title);
        var search = new StateSpaceSearch(space, limits)
        {
            Progress = (states, depth, time) =>
            {
                if (time - lastReportTime < TimeSpan.FromSeconds(20))
                    return;
                lastReportTime = time;
                Console.Error.WriteLine(
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"  {time.TotalSeconds:f0} s: {states / 1e6:f1} million states, depth {depth}"
                    )
                );
            },
        };
        var result = search.Run();
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"  {Describe(result.Outcome)}: {result.States:n0} states, {result.Steps:n0} steps, depth {result.Depth}, "
                    + $"{result.Time.TotalSeconds:f1} s, {result.PeakBytes >> 20} MiB"
            )
        );
        foreach (var line in search.Trace())
            Console.WriteLine(line);
        return result.Outcome switch
        {
            SearchOutcome.Exhausted => 0,
            SearchOutcome.Violation => 1,
            _ => 3,
        };
    }

    private static string Describe(SearchOutcome outcome) =>
        outcome switch
        {
            SearchOutcome.Exhausted => "all states checked, no violation",
            SearchOutcome.Truncated => "no violation, but states with too many in-flight Accept requests were skipped",
            SearchOutcome.LimitReached => "stopped at the state or memory limit, no violation so far",
            _ => "VIOLATION",
        };

    private static long ParseNumber(string name, string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number is > 0 and < 4096
            ? number
            : throw new ArgumentException($"Option {name} must be an integer from 1 to 4095, but was '{text}'.");
}
