using System.CommandLine;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Client.Backup;

namespace Firecloud.Host.Commands;

/// <summary>backup, restore, export, import: all keys of a running cluster.</summary>
internal static class BackupCommands
{
    private const string Standard = "-"; // the standard output or input

    public static IEnumerable<Command> All(Option<string[]> nodes, Option<bool> json) =>
        [Backup(nodes, json), Restore(nodes, json), Export(nodes, json), Import(nodes, json)];

    private static Command Backup(Option<string[]> nodes, Option<bool> json)
    {
        var target = new Argument<string>("FOLDER|FILE")
        {
            Description = "A folder that exists: the file gets a name by cluster and time. Or a file that does not.",
        };
        var command = Base("backup", "Save all keys of the running cluster to a file.", nodes, json, target);
        command.SetAction((parsed, stop) => RunAsync(parsed, nodes, json, isWriting: false, async (client, progress) =>
                {
                    var summary = await FirecloudBackup.BackupAsync(client, parsed.GetValue(target)!, progress, stop);
                    return () =>
                        Answered(
                            parsed.GetValue(json),
                            $"{Printer.Count(summary.Records, "key")}, {Printer.Count(summary.Bytes, "byte")}, saved to {summary.File}",
                            summary
                        );
                }));
        return command;
    }

    private static Command Restore(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "A backup." };
        var force = new Option<bool>("--force")
        {
            Description = "Also into a cluster that holds keys: those of the same name are overwritten, others stay.",
        };
        var command = Base(
            "restore",
            "Write all keys of a backup to an empty running cluster. The file is checked before anything is written.",
            nodes,
            json,
            file
        );
        command.Options.Add(force);
        var ignoreVersions = AddIgnoreVersions(command);
        command.SetAction((parsed, stop) => RunAsync(parsed, nodes, json, isWriting: true, async (client, progress) =>
                {
                    var summary = await FirecloudBackup.RestoreAsync(
                        client,
                        parsed.GetValue(file)!,
                        parsed.GetValue(force),
                        parsed.GetValue(ignoreVersions),
                        progress,
                        stop
                    );
                    return () =>
                        Answered(
                            parsed.GetValue(json),
                            $"{Printer.Count(summary.Records, "key")}, {Printer.Count(summary.Bytes, "byte")}, restored from {summary.File}",
                            summary
                        );
                }));
        return command;
    }

    private static Command Export(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "Where the lines go; - is the standard output." };
        var command = Base("export", "Write all keys as JSON lines.", nodes, json, file);
        command.SetAction((parsed, stop) => RunAsync(parsed, nodes, json, isWriting: false, async (client, progress) =>
                {
                    var name = parsed.GetValue(file)!;
                    var keys = await ExportAsync(client, name, progress, stop);
                    // The standard output has the lines and nothing else.
                    return () =>
                        name == Standard
                            ? ExitCodes.Done
                            : Printer.Answered(
                                parsed.GetValue(json),
                                ExitCodes.Done,
                                $"{Printer.Count(keys, "key")} exported to {name}",
                                ("keys", keys)
                            );
                }));
        return command;
    }

    private static async Task<long> ExportAsync(
        FirecloudClient client,
        string name,
        IProgress<BackupProgress>? progress,
        CancellationToken stop
    )
    {
        if (name == Standard)
        {
            try
            {
                return await FirecloudLines.ExportAsync(client, StandardOutput.Stream, progress, stop);
            }
            catch (IOException e)
            {
                throw new NotPrintedException(e.Message, e);
            }
        }
        var path = Path.GetFullPath(name);
        if (Path.Exists(path))
            throw PartialFile.Exists(path);
        using var file = new PartialFile(Path.GetDirectoryName(path)!); // half of the keys look like all of them
        var keys = await FirecloudLines.ExportAsync(client, file.Stream, progress, stop);
        file.Complete(path);
        return keys;
    }

    private static Command Import(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "JSON lines, as export writes them; - is the standard input." };
        var command = Base(
            "import",
            "Put the key of every line. A file is checked before anything is written.",
            nodes,
            json,
            file
        );
        var ignoreVersions = AddIgnoreVersions(command);
        command.SetAction((parsed, stop) => RunAsync(parsed, nodes, json, isWriting: true, async (client, progress) =>
                {
                    var name = parsed.GetValue(file)!;
                    await using var input = name == Standard ? Console.OpenStandardInput() : Opened(name);
                    try
                    {
                        // A read from standard input ignores the cancellation token, so WaitAsync is used to stop waiting on
                        // cancellation.
                        var keys = await FirecloudLines
                            .ImportAsync(client, input, parsed.GetValue(ignoreVersions), progress, stop)
                            .WaitAsync(stop);
                        return () =>
                            Printer.Answered(parsed.GetValue(json), ExitCodes.Done, $"{keys} lines imported", ("lines", keys));
                    }
                    catch (ImportLineException e)
                    {
                        var (status, before, code) = input.CanSeek
                            ? ("refused", "Nothing was written.", ExitCodes.BadInput)
                            : ("unknown", "The lines before it were written.", ExitCodes.Unknown);
                        return () => Printer.Failure(status, $"{name}: {e.Message} {before}", parsed.GetValue(json), code);
                    }
                }));
        return command;
    }

    private static Option<bool> AddIgnoreVersions(Command command)
    {
        var option = new Option<bool>("--ignore-versions")
        {
            Description = "Do not raise the epoch. Versions and fencing tokens may then be lower than those of the old cluster.",
        };
        command.Options.Add(option);
        return option;
    }

    private static Command Base(string name, string description, Option<string[]> nodes, Option<bool> json, Argument argument)
    {
        var command = new Command(name, description);
        command.Arguments.Add(argument);
        command.Options.Add(nodes);
        command.Options.Add(json);
        SecretOptions.AddTo(command);
        return command;
    }

    private static async Task<int> RunAsync(
        ParseResult parsed,
        Option<string[]> nodes,
        Option<bool> json,
        bool isWriting,
        Func<FirecloudClient, IProgress<BackupProgress>?, Task<Func<int>>> run
    )
    {
        int Failure(string status, string message, int code) => Printer.Failure(status, message, parsed.GetValue(json), code);
        Func<int> print;
        var isConnected = false;
        try
        {
            await using var client = await FirecloudClient.ConnectAsync(
                parsed.GetValue(nodes)!,
                SecretOptions.For(parsed, new FirecloudClientOptions()),
                Interruption.Token
            );
            isConnected = true;
            print = await ProgressBar.WithAsync(parsed.GetValue(json), progress => run(client, progress));
        }
        catch (BackupFileException e)
        {
            return Failure("refused", e.Message, ExitCodes.BadInput);
        }
        catch (IOException e) when (e is not NotPrintedException)
        {
            return Failure("refused", $"The file can't be written or read: {e.Message}", ExitCodes.BadInput);
        }
        catch (FirecloudException e)
        {
            return e.MayHaveHappened
                ? Failure("unknown", $"{e.Message} The cluster may have been changed in part.", ExitCodes.Unknown)
                : Failure("refused", e.Message, ExitCodes.Refused);
        }
        catch (OperationCanceledException)
        {
            return isWriting && isConnected
                ? Failure("unknown", "It was cancelled; some keys may have been written.", ExitCodes.Unknown)
                : Failure("refused", "It was cancelled.", ExitCodes.Refused);
        }
        return print();
    }

    private static FileStream Opened(string file)
    {
        try
        {
            return new FileStream(file, FileMode.Open, FileAccess.Read);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException($"{file} can't be opened: {e.Message}", e);
        }
    }

    private static int Answered(bool json, string text, BackupSummary summary) =>
        Printer.Answered(
            json,
            ExitCodes.Done,
            text,
            ("file", summary.File),
            ("cluster", summary.Header.ClusterId.ToString("x16", CultureInfo.InvariantCulture)),
            ("begun", Time(summary.Header.Begun)),
            ("ended", Time(summary.Ended)),
            ("keys", summary.Records),
            ("bytes", summary.Bytes)
        );

    private static string Time(DateTimeOffset time) =>
        time.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);
}
