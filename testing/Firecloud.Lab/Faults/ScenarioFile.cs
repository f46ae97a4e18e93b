// A scenario file consists of the lines "about TEXT", "target N ms", "back N ms", "at SECONDS FAULT …" and "end SECONDS", and #
// starts a comment (see docs/internals/fault-injection.md). The parser validates names and times, and checks that each fault is
// possible in the state at that time.
using System.Globalization;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Faults;

/// <summary>Parses scenario files.</summary>
internal static class ScenarioFile
{
    private const int Nodes = 4;
    private const double MaxSeconds = 600;

    /// <summary>Gets the scenario directory, which is next to the executable.</summary>
    public static string ScenarioDirectory => Path.Combine(AppContext.BaseDirectory, "scenarios");

    /// <summary>Loads all scenarios, ordered by name.</summary>
    /// <exception cref="ScenarioException">A scenario file is invalid.</exception>
    public static IReadOnlyList<Scenario> LoadAll() =>
        [
            .. Directory
                .GetFiles(ScenarioDirectory, "*.txt")
                .Order(StringComparer.Ordinal)
                .Select(f => Parse(Path.GetFileNameWithoutExtension(f), File.ReadAllText(f))),
        ];

    /// <summary>Parses one scenario.</summary>
    /// <param name="name">The name of the scenario.</param>
    /// <param name="text">The contents of the scenario file.</param>
    /// <exception cref="ScenarioException">The scenario is invalid.</exception>
    public static Scenario Parse(string name, string text)
    {
        var scenario = new Scenario(name, Description: "", TargetMs: 250, RecoveryTargetMs: 1000, EndMs: 0, Steps: []);
        var state = FaultState.Healthy(Nodes);
        var lines = text.Split('\n');
        for (var i = 0; i < lines.Length; i++)
        {
            try
            {
                var earlierSteps = scenario.Steps.Count;
                scenario = ParseLine(scenario, lines[i]);
                foreach (var step in scenario.Steps.Skip(earlierSteps))
                    state = state.With(step.Fault);
            }
            catch (ScenarioException e)
            {
                throw new ScenarioException($"{name}, line {i + 1}: {e.Message}");
            }
        }
        if (scenario.Description.Length == 0)
            throw new ScenarioException($"{name}: the required line 'about TEXT' is missing.");
        if (scenario.EndMs == 0)
            throw new ScenarioException($"{name}: the required line 'end SECONDS' is missing.");
        if (scenario.Steps is [.., var last] && last.AtMs > scenario.EndMs)
            throw new ScenarioException($"{name}: the scenario ends at {scenario.EndMs} ms, before its last fault.");
        if (!state.IsHealed)
            throw new ScenarioException($"{name}: the scenario must end with all faults healed and every node running.");
        return scenario;
    }

    /// <summary>Returns the deployment profile with the given name.</summary>
    /// <exception cref="ScenarioException">The name is unknown.</exception>
    public static DeploymentProfile ParseProfile(string name) =>
        DeploymentProfile.All.FirstOrDefault(profile => profile.Name == name)
        ?? throw new ScenarioException($"Unknown profile '{name}'. Use local, zones or regions.");

    private static Scenario ParseLine(Scenario scenario, string line) =>
        line.Split('#')[0].Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries) switch
        {
            [] => scenario,
            ["about", .. var text] => scenario with { Description = string.Join(' ', text) },
            ["target", var number, "ms"] => scenario with { TargetMs = (int)ParseNumber(number, 1, 60_000) },
            ["back", var number, "ms"] => scenario with { RecoveryTargetMs = (int)ParseNumber(number, 1, 60_000) },
            ["timeout", var number, "ms"] => scenario with
            {
                OperationTimeout = TimeSpan.FromMilliseconds(ParseNumber(number, 1, 60_000)),
            },
            ["profile", var profile] => scenario with { Profile = ParseProfile(profile) },
            ["set", var key, .. var value] => scenario with
            {
                Settings = $"{scenario.Settings}firecloud.{key} = {string.Join(' ', value)}\n",
            },
            ["diagnosis", .. var text] => scenario with { Diagnosis = string.Join(' ', text) },
            ["saturate", var number] => scenario with { SaturatingClients = (int)ParseNumber(number, 1, 1000) },
            ["locks", var number] => scenario with { Locks = (int)ParseNumber(number, 1, 100) },
            ["watchers", var number] => scenario with { Watchers = (int)ParseNumber(number, 1, 100) },
            ["client-machines", var number] => scenario with { ClientMachines = (int)ParseNumber(number, 1, 20) },
            ["bank", var number] => scenario with { BankAccounts = (int)ParseNumber(number, 2, 1000) },
            ["final", "reads"] => scenario with { Strictness = Strictness.WritesAndReads },
            ["transit", var number, "ms"] => scenario with
            {
                TransitTime = TimeSpan.FromMilliseconds(ParseNumber(number, 1, 60_000)),
            },
            ["end", var number] => scenario with { EndMs = (long)(ParseNumber(number, 0.1, MaxSeconds) * 1000) },
            ["at", var number, .. { Length: > 0 } fault] => AddSteps(scenario, number, fault),
            _ => throw new ScenarioException(
                $"Invalid line '{line.Trim()}'. Expected: about TEXT, target N ms, back N ms, timeout N ms, profile NAME, set KEY "
                    + "VALUE, diagnosis TEXT, saturate N, locks N, watchers N, client-machines N, bank N, final reads, "
                    + "transit N ms, at SECONDS FAULT …, or end SECONDS."
            ),
        };

    private static Scenario AddSteps(Scenario scenario, string seconds, string[] fault)
    {
        var atMs = (long)(ParseNumber(seconds, 0, MaxSeconds) * 1000);
        if (scenario.Steps is [.., var last] && atMs < last.AtMs)
            throw new ScenarioException($"The time {seconds} s is earlier than the time of the previous fault.");
        return scenario with { Steps = [.. scenario.Steps, .. ParseFaults(fault).Select(each => new Step(atMs, each))] };
    }

    // Parses a node and a delay, which is a number of milliseconds or the word "hung".
    private static Fault ParseDelay(FaultKind kind, string[] words) =>
        new(kind, string.Join(' ', words))
        {
            Nodes = ParseNodes(words[1..2]),
            Amount =
                words[2] == "hung" && kind != FaultKind.DelayLinks
                    ? DelayedDisks.Hung.TotalMilliseconds
                    : ParseNumber(words[2], 1, 60_000),
        };

    private static IEnumerable<Fault> ParseFaults(string[] words)
    {
        var text = string.Join(' ', words);
        var rest = words[1..];
        var kind = words[0] switch
        {
            "kill" => FaultKind.Kill,
            "vanish" => FaultKind.Vanish,
            "term" => FaultKind.Terminate,
            "start" => FaultKind.Start,
            "restart" => FaultKind.Restart,
            "pause" => FaultKind.Pause,
            "resume" => FaultKind.Resume,
            "starve" => FaultKind.Starve,
            "throttle" => FaultKind.Throttle,
            "relieve" => FaultKind.Relieve,
            "wipe" => FaultKind.Wipe,
            "renew" => FaultKind.Replace,
            "promote" => FaultKind.Promote,
            "grow" => FaultKind.Grow,
            "shrink" => FaultKind.Shrink,
            "remove" => FaultKind.Remove,
            "fill" => FaultKind.FillDisk,
            "free" => FaultKind.FreeDisk,
            _ => (FaultKind?)null,
        };
        if (kind is { } known)
            return [new Fault(known, text) { Nodes = ParseNodes(rest) }];
        switch (words[0])
        {
            case "cut":
                return [new Fault(FaultKind.Cut, text) { Arcs = ParseArcs(rest) }];
            case "heal":
                return [new Fault(FaultKind.Heal, text) { Arcs = rest.Length == 0 ? AllArcs() : ParseArcs(rest) }];
            case "loss" when rest.Length > 0:
                var percent = ParseNumber(rest[0].TrimEnd('%'), 0, 100);
                return
                [
                    new Fault(FaultKind.Loss, text)
                    {
                        Arcs = rest.Length == 1 ? AllArcs() : ParseArcs(rest[1..]),
                        Amount = percent / 100,
                    },
                ];
            case "clock" when rest.Length == 2:
                return
                [
                    new Fault(FaultKind.Clock, text) { Nodes = ParseNodes(rest[..1]), Amount = ParseNumber(rest[1], -1e6, 1e6) },
                ];
            case "syncs" when rest.Length == 2:
                return [ParseDelay(FaultKind.DelaySyncs, words)];
            case "reads" when rest.Length == 2:
                return [ParseDelay(FaultKind.DelayReads, words)];
            case "delay" when rest.Length == 2:
                return [ParseDelay(FaultKind.DelayLinks, words)];
            case "links":
                var remaining = ParseArcs(rest);
                return
                [
                    new Fault(FaultKind.Heal, text) { Arcs = remaining },
                    new Fault(FaultKind.Cut, text) { Arcs = [.. AllArcs().Except(remaining)] },
                ];
            case "split" when rest.Length == 1:
                var groups = rest[0].Split('|').Select(g => g.Select(ParseNode).ToArray()).ToArray();
                var crossingArcs = AllArcs().Where(a => !groups.Any(g => g.Contains(a.From) && g.Contains(a.To)));
                return [new Fault(FaultKind.Cut, text) { Arcs = [.. crossingArcs] }];
            default:
                throw new ScenarioException(
                    $"Invalid fault '{text}'. Valid faults: cut, heal, links, split, loss, kill, vanish, term, start, restart, pause, resume, starve, throttle, syncs, reads, delay, relieve, wipe, renew, promote, grow, shrink, remove, fill, free, clock."
                );
        }
    }

    // Parses links. X-Y means both directions, X>Y means one direction, and * stands for every other node.
    private static List<(int From, int To)> ParseArcs(string[] words)
    {
        var arcs = new List<(int, int)>();
        foreach (var word in words)
        {
            if (word.Length != 3 || word[1] is not ('-' or '>'))
                throw new ScenarioException(
                    $"Invalid link '{word}'. Use M-a (both directions), M>a (one direction) or M-* (all links of M)."
                );
            foreach (var from in ParseEndpoints(word[0]))
            {
                foreach (var to in ParseEndpoints(word[2]).Where(t => t != from))
                {
                    arcs.Add((from, to));
                    if (word[1] == '-')
                        arcs.Add((to, from));
                }
            }
        }
        return arcs.Count > 0 ? [.. arcs.Distinct()] : throw new ScenarioException("The fault must specify at least one link.");
    }

    private static IEnumerable<int> ParseEndpoints(char name) => name == '*' ? Enumerable.Range(0, Nodes) : [ParseNode(name)];

    private static List<(int From, int To)> AllArcs() => ParseArcs(["*>*"]);

    private static int[] ParseNodes(string[] words) =>
        words.Length > 0
            ? [.. words.Select(w => w.Length == 1 ? ParseNode(w[0]) : throw UnknownNodeError(w))]
            : throw new ScenarioException("The fault must specify at least one node.");

    private static int ParseNode(char name) =>
        Scenario.NodeNames.IndexOf(name) is >= 0 and var node ? node : throw UnknownNodeError(name.ToString());

    private static ScenarioException UnknownNodeError(string name) => new($"Unknown node '{name}'. Use M, a, b or c.");

    private static double ParseNumber(string text, double min, double max) =>
        double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out var number) && number >= min && number <= max
            ? number
            : throw new ScenarioException(
                string.Create(CultureInfo.InvariantCulture, $"'{text}' is not a number from {min} to {max}.")
            );
}
