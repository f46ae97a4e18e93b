using System.CommandLine;
using System.ComponentModel;
using Firecloud.Client;
using Firecloud.Common.Runtime;
using Firecloud.Host.Jobs;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Data;

/// <summary>Defines the <c>lock</c> command, which runs another program while this process holds a distributed lock.</summary>
internal static class LockCommand
{
    public const string Name = "lock";

    private const string ProgramUsage =
        "The command to run must follow -- as in: firecloud lock NAME [OPTIONS] -- COMMAND [ARGUMENTS].";
    private const string TokenVariable = "FIRECLOUD_LOCK_TOKEN";

    public static Command Create()
    {
        var name = new Argument<string>("NAME")
        {
            Description = "The name of the lock, which is independent of the key with the same name.",
        };
        var commandArgument = new ProgramArgument(ProgramUsage)
        {
            Description =
                $"The command to run, specified after --. The command receives the fencing token in the environment variable {TokenVariable}.",
            Arity = ArgumentArity.OneOrMore,
        };
        var wait = DurationOption.Create(
            "--wait",
            "The time to wait for the lock",
            min: TimeSpan.Zero,
            max: TimeSpan.FromDays(1),
            defaultValue: TimeSpan.FromDays(1)
        );
        var lease = DurationOption.Create(
            "--lease",
            "The time after which the lock expires if this process stops renewing it",
            min: TimeSpan.FromSeconds(1),
            max: TimeSpan.FromHours(1),
            defaultValue: TimeSpan.FromSeconds(15)
        );
        var grace = DurationOption.Create(
            "--grace",
            "The time between a termination signal and SIGKILL",
            min: TimeSpan.Zero,
            max: TimeSpan.FromDays(1),
            defaultValue: TimeSpan.FromSeconds(10)
        );
        var command = ClientCommands.AddConnectionOptions(
            new Command(
                Name,
                "Run a command while holding a lock. Example: firecloud lock nightly -- ./report.sh. The lock is released after all processes of the "
                    + "command have exited. If the lock is lost, the processes are killed. Exits with the exit code of the command, or with 1 if another client holds "
                    + "the lock, 4 if the lock was lost, 126 if the command cannot be executed, or 127 if the command is not found."
            )
        );
        command.Arguments.Add(name);
        command.Arguments.Add(commandArgument);
        command.Options.Add(wait);
        command.Options.Add(lease);
        command.Options.Add(grace);
        command.SetAction(
            async (parseResult, cancellationToken) =>
            {
                var commandLine = parseResult.GetValue(commandArgument)!;
                if (!Platform.UsesLinuxApis)
                    return Fail(
                        "refused",
                        "The lock command requires Linux. Use the client library instead.",
                        ExitCodes.BadInput
                    );
                if (Launcher.Find(commandLine[0]) is not { } path)
                {
                    var message =
                        $"'{commandLine[0]}' was not found in PATH. To run a file in the working directory, specify ./{commandLine[0]}.";
                    return Fail("refused", message, ExitCodes.CommandNotFound);
                }
                var options = new LockOptions
                {
                    Wait = parseResult.GetValue(wait).Value,
                    Lease = parseResult.GetValue(lease).Value,
                };
                return await ClientCommands.RunAsync(parseResult, async (client, _) =>
                {
                    await using var heldLock = await client.TryLockAsync(parseResult.GetValue(name)!, options, cancellationToken);
                    return heldLock is null
                        ? Fail("held", "The lock is held by another client.", ExitCodes.NegativeResult)
                        : await RunAsync(path, commandLine, heldLock, parseResult.GetValue(grace).Value);
                });
            }
        );
        return command;
    }

    private static async Task<int> RunAsync(string path, string[] commandLine, IFirecloudLock heldLock, TimeSpan grace)
    {
        // Write warnings on another thread, so that a full standard error pipe cannot block the thread that supervises the job.
        var job = new Job(grace, () => heldLock.IsHeld, warning => _ = Task.Run(() => Printer.PrintError(warning)));
        CommandCancellation.ForwardTo(job.Terminate);
        JobResult result;
        try
        {
            result = await Task.Factory.StartNew(
                () => job.Run(path, commandLine, (TokenVariable, heldLock.FencingToken)),
                CancellationToken.None,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default
            );
        }
        catch (Win32Exception e)
        {
            var code = e.NativeErrorCode == Libc.NoSuchFile ? ExitCodes.CommandNotFound : ExitCodes.CannotExecute;
            return Fail("refused", $"'{path}' cannot be executed: {e.Message}. Check its path, permissions and #! line.", code);
        }
        if (result.WasRevoked)
            return Fail("lost", $"The lock was lost, and {commandLine[0]} was killed.", ExitCodes.Unknown);
        if (result.HadLeftoverProcesses)
            Printer.PrintError(
                $"{commandLine[0]} exited while its child processes were still running, so they were terminated. End the script with 'wait' to let them finish."
            );
        if (result.ExceededGrace)
            Printer.PrintError(
                $"Processes were still running after {grace.TotalSeconds} s and were killed. Use --grace to allow more time."
            );
        if (result.InterceptedCtrlC)
            CommandCancellation.PropagateCtrlCToCaller();
        return result.ExitCode;
    }

    private static int Fail(string status, string message, int code) => Printer.PrintFailure(status, message, json: false, code);
}
