using System.Reflection;
using System.Text.RegularExpressions;
using System.Xml.Linq;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Mutation;
using Firecloud.Simulator.Options;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Simulator;

/// <summary>Generates the page that lists the swarms (simulation profiles), state invariants and mutants.</summary>
internal static partial class ReferenceDocument
{
    private static readonly XDocument Comments = XDocument.Load(
        Path.Combine(AppContext.BaseDirectory, "Firecloud.Simulator.xml")
    );

    public static string FilePath { get; } = Path.Combine(Command.Root, "docs/internals/simulator-reference.md");

    public static string Generate() =>
        $"""
            # Simulator reference

            This page is generated from the code by `scripts/sim.sh --update`. Do not edit it. [Testing](testing.md) explains the terms.

            ## Swarms

            | Swarm | Focus |
            | --- | --- |
            {string.Join('\n', Swarms.All.Select(FormatRow))}

            ## State invariants

            | Invariant | Meaning |
            | --- | --- |
            {string.Join('\n', Enum.GetValues<StateInvariant>().Select(FormatRow))}

            ## Mutants

            The comment of each rule in `Firecloud.Protocol` explains why the rule is necessary.

            | Mutant | Overridden rules | Patch | Detected by |
            | --- | --- | --- | --- |
            {string.Join('\n', Mutant.All.Select(FormatRow))}

            """.ReplaceLineEndings("\n");

    private static string FormatRow(Swarm swarm)
    {
        var property = typeof(Swarm)
            .Assembly.GetTypes()
            .SelectMany(type => type.GetProperties(BindingFlags.Public | BindingFlags.Static))
            .First(p => p.PropertyType == typeof(Swarm) && ReferenceEquals(p.GetValue(null), swarm));
        var focus = SwarmPreamble().Replace(GetSummary($"P:{property.DeclaringType}.{property.Name}"), "");
        return $"| `{swarm.Name}` | {char.ToUpperInvariant(focus[0])}{focus[1..]} |";
    }

    private static string FormatRow(StateInvariant invariant) =>
        $"| `{invariant}` | {GetSummary($"F:{typeof(StateInvariant)}.{invariant}")} |";

    private static string FormatRow(Mutant mutant)
    {
        var rules = mutant.CreateRules();
        var overridden = typeof(Rules)
            .GetProperties()
            .SelectMany(group => group.GetValue(rules)!.GetType().GetMethods())
            .Where(method => method.Module == typeof(Mutant).Module)
            .Select(method => $"`{method.GetBaseDefinition().DeclaringType!.Name}.{method.Name}`")
            .Order(StringComparer.Ordinal);
        var detector =
            mutant.NeedsSeed ? $"Swarm `{mutant.PreferredSwarm.Name}`"
            : mutant.UnitTest is null ? "Scripted schedule"
            : "Unit test";
        return $"| `{mutant.Name}` | {string.Join(", ", overridden)} | {mutant.Description} | {detector} |";
    }

    private static string GetSummary(string id)
    {
        var summary = Comments
            .Descendants("member")
            .FirstOrDefault(member => member.Attribute("name")?.Value == id)
            ?.Element("summary")
            ?? throw new InvalidOperationException($"{id} has no summary comment. Add one, because the reference page shows it.");
        return string.Join(' ', summary.Value.Split([' ', '\r', '\n'], StringSplitOptions.RemoveEmptyEntries));
    }

    [GeneratedRegex("^Gets (the swarm (in which|that) )?")]
    private static partial Regex SwarmPreamble();
}
