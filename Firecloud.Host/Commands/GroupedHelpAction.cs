using System.CommandLine;
using System.CommandLine.Help;
using System.CommandLine.Invocation;

namespace Firecloud.Host.Commands;

/// <summary>The commands that the help lists under one heading.</summary>
internal sealed record HelpGroup(string Title, Command[] Commands);

/// <summary>Prints the top-level help with the commands grouped under headings. Subcommands use the standard help.</summary>
internal sealed class GroupedHelpAction(HelpGroup[] groups) : SynchronousCommandLineAction
{
    private const int LineWidth = 80;
    private const int NameWidth = 16;

    // A request for help is valid without the required arguments of the command.
    public override bool ClearsParseErrors => true;

    public override int Invoke(ParseResult parseResult)
    {
        if (parseResult.CommandResult.Command is not RootCommand root)
            return new HelpAction().Invoke(parseResult);
        var output = parseResult.InvocationConfiguration.Output;
        output.WriteLine(root.Description);
        output.WriteLine();
        output.WriteLine("Usage: firecloud [OPTIONS] COMMAND [OPTIONS] [--] [ARGUMENTS]");
        foreach (var group in groups)
        {
            output.WriteLine();
            output.WriteLine($"{group.Title}:");
            foreach (var command in group.Commands)
                WriteSummary(output, command);
        }
        output.WriteLine();
        output.WriteLine("Run 'firecloud COMMAND --help' for the arguments and options of a command.");
        output.WriteLine("Run 'firecloud --version' for the version.");
        return 0;
    }

    private static void WriteSummary(TextWriter output, Command command)
    {
        var firstSentence = command.Description!.Split(". ")[0].TrimEnd('.');
        var line = $"  {command.Name}".PadRight(NameWidth);
        foreach (var word in firstSentence.Split(' '))
        {
            if (line.Length + 1 + word.Length > LineWidth)
            {
                output.WriteLine(line);
                line = new string(' ', NameWidth);
            }
            line += $" {word}";
        }
        output.WriteLine(line);
    }
}
