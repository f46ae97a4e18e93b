using System.CommandLine;
using Firecloud.Host.Commands;
using Firecloud.Host.Options;
using Xunit;
using GeneratedDocument = Firecloud.TestSupport.Processes.GeneratedDocument;

namespace Firecloud.Tests.Commands;

/// <summary>Generates the list of commands and options from the command tree.</summary>
[Collection(nameof(CommandTree))] // All command trees share their options, which are not thread-safe.
public sealed class CommandReferenceTests
{
    private const int MinUsesOfCommonOption = 10;

    [Fact]
    public void Command_reference_page_is_up_to_date()
    {
        var commands = GetCommands(CommandTree.Create(), "firecloud").ToList();
        var common = commands
            .SelectMany(entry => entry.Command.Options)
            .CountBy(option => option)
            .Where(uses => uses.Value >= MinUsesOfCommonOption)
            .Select(uses => uses.Key)
            .ToList();
        string[] blocks =
        [
            "# Commands and options",
            $"This page is generated from the command tree by `{nameof(CommandReferenceTests)}`. Do not edit it.\n"
                + "The [command-line reference](cli.md) describes the syntax, the output and the exit codes.",
            "## Common options",
            FormatTable(common.Select(FormatOption)),
            .. commands.SelectMany(entry => FormatCommand(entry.Path, entry.Command, common)),
        ];
        GeneratedDocument.AssertCurrent("docs/reference/cli-commands.md", string.Join("\n\n", blocks) + "\n");
    }

    private static IEnumerable<(string Path, Command Command)> GetCommands(Command parent, string parentPath)
    {
        foreach (var command in parent.Subcommands.Where(command => !command.Hidden))
        {
            var path = $"{parentPath} {command.Name}";
            if (command.Action is not null)
                yield return (path, command);
            foreach (var descendant in GetCommands(command, path))
                yield return descendant;
        }
    }

    private static IEnumerable<string> FormatCommand(string path, Command command, List<Option> common)
    {
        yield return $"## {path}";
        yield return command.Description!;
        var options = command.Options.Except(common).Where(option => !option.Hidden);
        string[] rows = [.. command.Arguments.Select(FormatArgument), .. options.Select(FormatOption)];
        if (rows.Length > 0)
            yield return FormatTable(rows);
        string[] names = [.. common.Intersect(command.Options).Select(option => $"`{option.Name}`")];
        if (names.Length > 0)
            yield return $"[Common options](#common-options): {string.Join(", ", names)}.";
    }

    private static string FormatTable(IEnumerable<string> rows) =>
        $"| Argument or option | Description |\n| --- | --- |\n{string.Join('\n', rows)}";

    private static string FormatArgument(Argument argument) =>
        FormatRow(
            argument.HasDefaultValue ? $"[{argument.Name}]" : argument.Name,
            argument.Description!,
            argument.HasDefaultValue ? argument.GetDefaultValue() : null
        );

    private static string FormatOption(Option option) =>
        FormatRow(
            option.ValueType == typeof(bool) ? option.Name : $"{option.Name} {option.HelpName ?? "VALUE"}",
            option.Description!,
            option.HasDefaultValue ? option.GetDefaultValue() : null
        );

    private static string FormatRow(string syntax, string description, object? defaultValue)
    {
        var suffix = defaultValue is int or long or Duration or string { Length: > 0 }
            ? $" The default is `{defaultValue}`."
            : "";
        return $"| `{syntax.Replace("|", "\\|", StringComparison.Ordinal)}` | {description.ReplaceLineEndings(" ")}{suffix} |";
    }
}
