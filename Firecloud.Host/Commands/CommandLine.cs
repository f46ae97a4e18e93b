using System.CommandLine;
using System.CommandLine.Help;
using System.Globalization;
using System.Numerics;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Options;

namespace Firecloud.Host.Commands;

/// <summary>Parses the command line so that a key or value is never mistaken for an option or a parser directive.</summary>
/// <remarks>
/// System.CommandLine treats many ordinary strings as syntax, such as /h, @file, [name], -hello and --json:x. This class
/// therefore separates options from operands by the rules of getopt, and places all operands after "--". Options may precede the
/// command. If no command is given, <c>serve</c> is assumed.
/// </remarks>
internal static class CommandLine
{
    private const string EndOfOptions = "--";
    private const string EndOfOptionsHint =
        "To pass it as a key or value, put it after --, for example: firecloud put -- KEY -VALUE.";

    // The arguments and options for which an empty string is a valid value. All others reject an empty string.
    private static readonly string[] NamesThatAllowEmpty = ["KEY", "VALUE", "PREFIX", "COMMAND", "--expected"];

    /// <summary>Parses the arguments of the process.</summary>
    /// <exception cref="BadInputException">The arguments are invalid.</exception>
    public static ParseResult Parse(RootCommand root, string[] args)
    {
        // The runtime replaces argument bytes that are not valid UTF-8 with U+FFFD. Reject any argument that contains this
        // character, because its original bytes may have been lost.
        if (args.FirstOrDefault(a => a.Contains('\uFFFD', StringComparison.Ordinal)) is { } invalidArgument)
        {
            throw new BadInputException(
                $"'{invalidArgument}' is not valid UTF-8. Use --stdin for a binary value and --key-base64 for a binary key. "
                    + "To pass binary data to a program that the lock command runs, use an environment variable."
            );
        }
        var isCompletion = args is [var first, _] && first.StartsWith("[suggest:", StringComparison.Ordinal);
        var configuration = new ParserConfiguration { ResponseFileTokenReplacer = null, EnablePosixBundling = false };
        try
        {
            var parseResult = root.Parse(isCompletion ? args : Normalize(root, args), configuration);
            return parseResult.Errors.Count == 0
                ? parseResult
                : throw new BadInputException(string.Join('\n', parseResult.Errors));
        }
        catch (InvalidOperationException e)
        {
            // System.CommandLine throws this exception when a validator reads a value that is missing or has the wrong type.
            throw new BadInputException(e.Message);
        }
    }

    private static string[] Normalize(RootCommand root, string[] args)
    {
        if (args is ["help", .. var topic])
            args = [.. topic, "--help"];
        Command command = root;
        var serve = root.Subcommands.Single(c => c.Name == ServeCommand.Name);
        var help = root.Options.OfType<HelpOption>().Single();
        List<string> path = [];
        List<string> options = [];
        List<string> operands = [];
        string? helpName = null;
        var i = 0;
        for (; i < args.Length && args[i] != EndOfOptions; i++)
        {
            var argument = args[i];
            if (operands.Count == 0 && command.Subcommands.FirstOrDefault(c => c.Name == argument) is { } subcommand)
            {
                command = subcommand;
                path.Add(argument);
            }
            else if (argument is not ['-', not (>= '0' and <= '9'), ..])
            {
                // The argument is not an option. A lone "-" and negative numbers are operands, although they start with a dash.
                if (operands.Count > 0 && i >= 2)
                    CheckNotSecondValue(command, option: args[i - 2], argument);
                operands.Add(argument);
                CheckNotMistypedCommand(command, operands);
            }
            else if (HasName(help, argument))
            {
                helpName = argument;
            }
            else
            {
                options.AddRange(ReadOption(GetReachableOptions(command), args, ref i));
            }
        }
        if (helpName is not null)
        {
            var cannotBeOperand = command.Arguments.Count == 0;
            return cannotBeOperand || args.Length == path.Count + 1
                ? [.. path, help.Name]
                : throw new BadInputException(
                    $"'{helpName}' prints help and cannot be combined with other arguments. {EndOfOptionsHint}"
                );
        }
        // Default to the serve command if no command is given. Options of the root command, such as --version, are the exception.
        var isRootOptionAlone = args.Length == 1 && root.Options.Any(o => options.Contains(o.Name));
        if (command == root && !isRootOptionAlone)
        {
            command = serve;
            path = [serve.Name];
        }
        if (command != root && command.Action is null)
            throw new BadInputException($"'{GetFullName(command)}' requires a subcommand. {ListSubcommands(command)}");
        CheckOptionsApply(command, options);
        CheckProgramFollowsOptions(command, operands, hasEndOfOptions: i < args.Length);
        if (i == args.Length - 1)
            throw new BadInputException(
                "'--' marks the end of the options, but no argument follows it. To pass it as a key or value, specify '--' twice."
            );
        operands.AddRange(args.Skip(i + 1));
        for (var n = 0; n < operands.Count && command.Arguments.Count > 0; n++)
        {
            var operand = command.Arguments[Math.Min(n, command.Arguments.Count - 1)];
            CheckNotEmpty(operand.Name, operands[n]);
            if (n < command.Arguments.Count && operand.Validators.Count == 0)
                CheckInteger(operand.Name, operand.ValueType, operands[n]);
        }
        return operands.Count == 0 ? [.. path, .. options] : [.. path, .. options, EndOfOptions, .. operands];
    }

    // In "init DIR a b c --user shop read", the last word would silently become a fourth machine.
    private static void CheckNotSecondValue(Command command, string option, string operand)
    {
        var isRepeatable = command.Options.Any(o => o.Name == option && o.ValueType.IsArray);
        if (isRepeatable && command.Arguments is [.., MachineListArgument])
            throw new BadInputException(
                $"{option} takes one value, but '{operand}' follows it. Repeat the option, enclose a value with spaces in quotes, "
                    + "and list the machines before the options."
            );
    }

    // An option can precede its command, so it is also looked up in all subcommands. Any match will do, because options with the
    // same name have the same syntax.
    private static IEnumerable<Option> GetReachableOptions(Command command) =>
        command.Options.Concat(command.Subcommands.SelectMany(GetReachableOptions));

    private static void CheckOptionsApply(Command command, List<string> tokens)
    {
        // An empty token is the value of the option before it.
        foreach (var token in tokens.Where(t => t.Length > 0))
        {
            var name = token.Split('=')[0];
            if (command.Options.Any(o => o.Name == name))
                continue;
            var note = command.Name == ServeCommand.Name ? ", which is the default command" : "";
            throw new BadInputException(
                $"{name} is not an option of '{GetFullName(command)}'{note}. Omit the option, or specify another command."
            );
        }
    }

    private static void CheckProgramFollowsOptions(Command command, List<string> operands, bool hasEndOfOptions)
    {
        if (command.Arguments is not [.., ProgramArgument program])
            return;
        if (operands.ElementAtOrDefault(command.Arguments.Count - 1) is { } surplus)
            throw new BadInputException($"Unexpected argument '{surplus}'. {program.Usage}");
        if (!hasEndOfOptions && program.Arity.MinimumNumberOfValues > 0)
            throw new BadInputException(program.Usage);
    }

    // Throws if the first operand can only have been meant as a subcommand.
    private static void CheckNotMistypedCommand(Command command, List<string> operands)
    {
        var maxOperands = command.Arguments.Count(argument => argument.Arity.MaximumNumberOfValues == 1);
        if (command.Subcommands.Count == 0 || operands.Count <= maxOperands)
            return;
        var word = operands[0];
        var isIndexOrAddress = word is [>= '0' and <= '9', ..] || word.Contains(':', StringComparison.Ordinal);
        if (command is RootCommand && isIndexOrAddress)
            return;
        var error = $"Unknown command '{word}' for '{GetFullName(command)}'.";
        if (CommandSuggestions.Suggest(command, word) is { } suggestion)
            throw new BadInputException($"{error} {suggestion}");
        // If the command takes operands itself, the parser reports the surplus operand instead.
        if (command.Arguments.Count == 0)
            throw new BadInputException(command is RootCommand ? error : $"{error} {ListSubcommands(command)}");
    }

    private static string ListSubcommands(Command command) =>
        $"Specify one of: {string.Join(", ", command.Subcommands.Select(c => c.Name))}.";

    private static string GetFullName(Command command) =>
        command.Parents.FirstOrDefault() is Command parent ? $"{GetFullName(parent)} {command.Name}" : "firecloud";

    // Reads an option of the form "--flag", "--name value" or "--name=value". On return, the index points to the last argument
    // that was consumed.
    private static string[] ReadOption(IEnumerable<Option> known, string[] args, ref int index)
    {
        var parts = args[index].Split('=', 2);
        var option = known.FirstOrDefault(o => HasName(o, parts[0]))
            ?? throw new BadInputException($"Unknown option '{args[index]}'. {GetUnknownOptionHint(known, args[index])}");
        if (option.ValueType == typeof(bool) || option.Arity.MaximumNumberOfValues == 0)
            return parts.Length == 1
                ? [option.Name]
                : throw new BadInputException($"{option.Name} does not take a value. {EndOfOptionsHint}");
        if (parts.Length == 1 && ++index == args.Length)
            throw new BadInputException($"{option.Name} requires a value.");
        var value = parts.Length == 1 ? args[index] : parts[1];
        CheckNotEmpty(option.Name, value);
        CheckInteger(option.Name, option.ValueType, value);
        return value.Length == 0 ? [option.Name, value] : [$"{option.Name}={value}"];
    }

    private static string GetUnknownOptionHint(IEnumerable<Option> known, string argument) =>
        CommandSuggestions.Suggest(known.Select(o => o.Name).Distinct(), argument) is { } suggestion
            ? $"{suggestion} {EndOfOptionsHint}"
            : EndOfOptionsHint;

    private static bool HasName(Option option, string name) => option.Name == name || option.Aliases.Contains(name);

    // Integers are validated here, because the parser's own error message names a .NET type and no remedy.
    private static void CheckInteger(string name, Type type, string value)
    {
        type = Nullable.GetUnderlyingType(type) ?? type;
        if (type != typeof(int) && type != typeof(long))
            return;
        if (!BigInteger.TryParse(value, CultureInfo.InvariantCulture, out var number))
            throw new BadInputException($"'{value}' is not valid for {name}. Specify a whole number without a unit.");
        var bits = type == typeof(int) ? 32 : 64;
        if (number.GetBitLength() >= bits)
            throw new BadInputException(
                $"{name} {value} is out of range. Specify a number that fits in a signed {bits}-bit integer."
            );
    }

    private static void CheckNotEmpty(string name, string value)
    {
        if (value.Length == 0 && !NamesThatAllowEmpty.Contains(name))
            throw new BadInputException($"{name} must not be empty.");
    }
}
