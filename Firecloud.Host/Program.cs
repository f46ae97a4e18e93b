// The entry point of the firecloud executable, which runs either a node or a single client command. ExitCodes lists the exit
// codes.
using System.CommandLine;
using System.CommandLine.Invocation;
using Akka.Configuration;
using Firecloud.Host;
using Firecloud.Host.Commands;
using Firecloud.Host.Commands.Cluster;
using Firecloud.Host.Commands.Data;
using Firecloud.Host.Commands.Node;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Host.Startup;

StandardOutput.UseUtf8OnWindows();
var root = CommandTree.Create();
ParseResult parsed;
try
{
    parsed = CommandLine.Parse(root, args);
}
catch (BadInputException e)
{
    Printer.PrintError(e.Message);
    Printer.PrintError("Run 'firecloud --help' for usage.");
    return ExitCodes.BadInput;
}
if (PrefixWildcards.GetWarning(parsed) is { } prefixWarning)
    Printer.PrintError(prefixWarning);

// Disable two System.CommandLine defaults. Its exception handler returns exit code 1, which here means a negative result such as
// a missing key. Its signal handler would end the process 2 s after a signal.
var invocation = new InvocationConfiguration { EnableDefaultExceptionHandler = false, ProcessTerminationTimeout = null };
var isNode = parsed.CommandResult.Command.Name is ServeCommand.Name or DevCommand.Name;
if (isNode)
    NativeAllocator.Configure();

// Restrict the umask for every command except lock. The lock command creates no files, and the program that it runs must inherit
// the caller's umask.
if (parsed.CommandResult.Command.Name != LockCommand.Name)
    PrivateFiles.RestrictUmask();
if (!isNode && parsed.CommandResult.Command != root)
    StandardOutput.RedirectConsole();
try
{
    // Only commands that contact the cluster, which are all asynchronous, need CommandCancellation. A node installs its own
    // signal handlers, and a signal can safely terminate any other command.
    if (isNode || parsed.Action is SynchronousCommandLineAction)
        return await parsed.InvokeAsync(invocation);

    // Akka compiles regular expressions and actor constructors that a client uses only a few times, so interpreting them is
    // faster. The doctor command is excluded, because it may load RocksDB, whose bindings generate code.
    if (parsed.CommandResult.Command.Name != DoctorCommand.Name)
        AppContext.SetSwitch("System.Runtime.CompilerServices.RuntimeFeature.IsDynamicCodeSupported", false);
    using var profile = StartupProfile.Start(parsed.CommandResult.Command.Name);
    return await CommandCancellation.RunAsync(stop => parsed.InvokeAsync(invocation, stop));
}
catch (Exception e) when (e is IOException or UnauthorizedAccessException)
{
    Printer.PrintError(
        $"Failed to write the complete result to standard output ({e.Message}). Any changes that the command made remain in effect."
    );
    return ExitCodes.OutputFailed;
}
catch (ConfigurationException e)
{
    Printer.PrintError(e.Message);
    return ExitCodes.BadInput;
}
catch (Exception e)
{
    Printer.PrintError($"Internal error. Please report this bug: {e}");
    return ExitCodes.InternalError;
}
