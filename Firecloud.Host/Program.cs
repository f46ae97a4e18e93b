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

// Disable System.CommandLine's exception handler, because it returns exit code 1, which this program reserves for a negative
// result. Disable its signal handler too, because that handler would end the process 2 s after a signal.
var invocation = new InvocationConfiguration { EnableDefaultExceptionHandler = false, ProcessTerminationTimeout = null };
var isNode = parsed.CommandResult.Command == root;

// Restrict the umask for every command except lock. The lock command creates no files, and the program that it runs must inherit
// the caller's umask.
if (parsed.CommandResult.Command.Name != LockCommand.Name)
    PrivateFiles.Begin();
if (!isNode)
    StandardOutput.Use();
try
{
    // Only asynchronous client commands need Interruption to handle signals. A node installs its own handlers, and a synchronous
    // command does not contact the cluster, so a signal can safely terminate it.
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
