// Program.cs - the command line: runs a node, or one client command. Exit codes: ExitCodes.cs.
using System.CommandLine;
using System.CommandLine.Invocation;
using Firecloud.Host;
using Firecloud.Host.Commands;

var root = new RootCommand("Firecloud: a strongly consistent, replicated key-value store. Runs a node, or one client command.");
RunCommand.AddTo(root);
foreach (
    var command in (Command[])
        [
            .. ClientCommands.All(),
            .. AdminCommands.All(),
            InitCommand.Create(),
            ConfigCommand.Create(),
            CompletionCommand.Create(),
            SecretOptions.ClientSecret(),
            SecretOptions.NewSecret(),
            .. RespTools.All(),
        ]
)
{
    root.Subcommands.Add(command);
}

ParseResult parsed;
try
{
    parsed = CommandLine.Parse(root, args);
}
catch (BadInputException e)
{
    Printer.Error(e.Message);
    Printer.Error("Try 'firecloud --help'.");
    return ExitCodes.BadInput;
}

// The library's exception handler returns 1, which means a negative result here.
// Its signal handler would end the process after 2 s.
var invocation = new InvocationConfiguration { EnableDefaultExceptionHandler = false, ProcessTerminationTimeout = null };
var isNode = parsed.CommandResult.Command == root;

// The lock command creates no files, and its child must inherit the caller's umask.
if (parsed.CommandResult.Command.Name != LockCommand.Name)
    PrivateFiles.Begin();
if (!isNode)
    StandardOutput.Use();
try
{
    // A node handles signals itself. A synchronous command does not contact the cluster, so a signal simply ends it.
    return isNode || parsed.Action is SynchronousCommandLineAction
        ? await parsed.InvokeAsync(invocation)
        : await Interruption.RunAsync(stop => parsed.InvokeAsync(invocation, stop));
}
catch (Exception e) when (e is IOException or UnauthorizedAccessException)
{
    Printer.Error($"The standard output did not take the whole answer ({e.Message}). What the command was to change is changed.");
    return ExitCodes.NotPrinted;
}
catch (Exception e)
{
    Printer.Error($"This is a bug, please report it: {e}");
    return ExitCodes.Bug;
}
