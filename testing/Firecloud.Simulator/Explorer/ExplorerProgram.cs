// ExplorerProgram.cs - scripts/sim.sh --explore: scopes by name or by their flags, exhausted one after the other.
using System.Globalization;

namespace Firecloud.Simulator.Explorer;

internal static class ExplorerProgram
{
    private const string Help = """
        usage: scripts/sim.sh --explore                   the scopes that every build explores, with the rules as they are
               scripts/sim.sh --explore NAME …            some scopes of Explorer/Scopes.cs; 'large' for all those that take minutes
               scripts/sim.sh --explore --calls … …       a scope of its own:
        """;

    private const string HelpOfLimits = """
        Each of them takes --trap NAME (the protocol with one rule left out), --threads N, --memory GIB (normally 4), --states MILLIONS.
        Ends with 0 where all was exhausted, with 1 on a violation, whose shortest way is printed, with 2 on a wrong argument, with 3 where
        something was cut off.
        """;

    public static int Run(string[] args)
    {
        try
        {
            if (args.Any(a => a is "-h" or "--help"))
            {
                Console.WriteLine($"{Help}{Environment.NewLine}{Scope.Help}{Environment.NewLine}{HelpOfLimits}");
                return 0;
            }
            var (names, flags) = (
                args.TakeWhile(a => !a.StartsWith("--", StringComparison.Ordinal)).ToList(),
                new List<string>()
            );
            var (rules, limits) = (ModelRules.Protocol, new ExplorationLimits { Bytes = 4L << 30 });
            for (var k = names.Count; k < args.Length; k += 2)
            {
                var hasValue = k + 1 < args.Length && !args[k + 1].StartsWith("--", StringComparison.Ordinal);
                var value = hasValue ? args[k + 1] : throw new ArgumentException($"{args[k]} needs a value.");
                if (args[k] == "--trap")
                    rules = ModelRules.Without(value);
                else if (args[k] == "--threads")
                    limits = limits with { Threads = (int)Number(args[k], value) };
                else if (args[k] == "--memory")
                    limits = limits with { Bytes = Number(args[k], value) << 30 };
                else if (args[k] == "--states")
                    limits = limits with { States = Number(args[k], value) * 1_000_000 };
                else
                    flags.AddRange([args[k], value]);
            }
            if (names.Count > 0 && flags.Count > 0)
                throw new ArgumentException($"{flags[0]} makes a scope of its own; give no names of others.");
            var scopes = flags.Count > 0 ? [new NamedScope("own", string.Join(' ', flags))] : NamedScope.Choose(names);
            return scopes.Select(s => Explore(s, rules, limits)).Max();
        }
        catch (ArgumentException e)
        {
            Console.Error.WriteLine(e.Message);
            return 2;
        }
    }

    private static int Explore(NamedScope named, ModelRules rules, ExplorationLimits limits)
    {
        var told = TimeSpan.Zero;
        var scope = new Scope(named.Flags);
        Console.WriteLine($"{named.Name}: {named.Flags}");
        var exploration = new Exploration(scope, rules, limits)
        {
            Progress = (states, depth, time) =>
            {
                if (time - told < TimeSpan.FromSeconds(20))
                    return;
                told = time;
                Console.Error.WriteLine(
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"  {time.TotalSeconds:f0} s: {states / 1e6:f1} million states, {depth} steps deep"
                    )
                );
            },
        };
        var result = exploration.Run();
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"  {Describe(result.Ending)}: {result.States:n0} states, {result.Steps:n0} steps, depth {result.Depth}, "
                    + $"{result.Time.TotalSeconds:f1} s, {result.MostBytes >> 20} MiB"
            )
        );
        foreach (var line in exploration.Trace())
            Console.WriteLine(line);
        return result.Ending switch
        {
            Ending.Exhausted => 0,
            Ending.Violation => 1,
            _ => 3,
        };
    }

    private static string Describe(Ending ending) =>
        ending switch
        {
            Ending.Exhausted => "exhausted, no violation",
            Ending.CutOff => "no violation, but not all: Accepts under way were too many in places",
            Ending.Stopped => "stopped at its limit, no violation so far",
            _ => "VIOLATION",
        };

    private static long Number(string name, string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) && number is > 0 and < 4096
            ? number
            : throw new ArgumentException($"{name} is a whole number from 1 to 4095, not '{text}'.");
}
