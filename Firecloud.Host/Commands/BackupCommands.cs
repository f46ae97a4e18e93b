using System.CommandLine;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Client.Backup;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>backup</c>, <c>restore</c>, <c>export</c> and <c>import</c> commands, which copy all keys from or to a running
/// cluster.
/// </summary>
internal static class BackupCommands
{
    private const string Standard = "-"; // This file name selects standard input or standard output.

    public static IEnumerable<Command> All(Option<string[]> nodes, Option<bool> json) =>
        [Backup(nodes, json), Restore(nodes, json), Export(nodes, json), Import(nodes, json)];

    private static Command Backup(Option<string[]> nodes, Option<bool> json)
    {
        var target = new Argument<string>("DIR|FILE")
        {
            Description = "The backup file to create, or an existing directory. In a directory, the file is named after the cluster ID and the current time.",
        };
        var command = Base("backup", "Back up all keys of a running cluster to a file.", nodes, json, target);
        command.SetAction((parsed, stop) => RunAsync(parsed, nodes, json, isWriting: false, async (client, progress) =>
                {
                    var summary = await FirecloudBackup.BackupAsync(client, parsed.GetValue(target)!, progress, stop);
                    return () =>
                        Answered(
                            parsed.GetValue(json),
                            $"Saved {Printer.Count(summary.Records, "key")} ({Printer.Count(summary.Bytes, "byte")}) to {summary.File}",
                            summary
                        );
                }));
        return command;
    }

    private static Command Restore(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "The backup file to restore." };
        var force = new Option<bool>("--force")
        {
            Description = "Restore even if the cluster is not empty. Keys that are in the backup are overwritten, and other keys are kept.",
        };
        var command = Base(
            "restore",
            "Restore a backup into an empty, running cluster. The file is verified before any key is written.",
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
                            $"Restored {Printer.Count(summary.Records, "key")} ({Printer.Count(summary.Bytes, "byte")}) from {summary.File}",
                            summary
                        );
                }));
        return command;
    }

    private static Command Export(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "The file to create, or - for standard output." };
        var command = Base("export", "Export all keys in the JSON Lines format.", nodes, json, file);
        command.SetAction((parsed, stop) => RunAsync(parsed, nodes, json, isWriting: false, async (client, progress) =>
                {
                    var name = parsed.GetValue(file)!;
                    var keys = await ExportAsync(client, name, progress, stop);
                    // Print no summary when exporting to standard output, because the summary would be mixed with the exported
                    // data.
                    return () =>
                        name == Standard
                            ? ExitCodes.Done
                            : Printer.Answered(
                                parsed.GetValue(json),
                                ExitCodes.Done,
                                $"Exported {Printer.Count(keys, "key")} to {name}",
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
        // Write to a temporary file first, because a truncated export cannot be distinguished from a complete export.
        using var file = new PartialFile(Path.GetDirectoryName(path)!);
        var keys = await FirecloudLines.ExportAsync(client, file.Stream, progress, stop);
        file.Complete(path);
        return keys;
    }

    private static Command Import(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "A JSON Lines file created by the export command, or - for standard input." };
        var command = Base(
            "import",
            "Import keys in the JSON Lines format. A file is validated before any key is written; standard input is not.",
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
                            Printer.Answered(parsed.GetValue(json), ExitCodes.Done, $"Imported {Printer.Count(keys, "line")}", ("lines", keys));
                    }
                    catch (ImportLineException e)
                    {
                        var (status, before, code) = input.CanSeek
                            ? ("refused", "No keys were written.", ExitCodes.BadInput)
                            : ("unknown", "All preceding lines were imported.", ExitCodes.Unknown);
                        return () => Printer.Failure(status, $"{name}: {e.Message} {before}", parsed.GetValue(json), code);
                    }
                }));
        return command;
    }

    private static Option<bool> AddIgnoreVersions(Command command)
    {
        var option = new Option<bool>("--ignore-versions")
        {
            Description = "Do not advance the cluster epoch. New versions and fencing tokens may then be lower than those that the source cluster issued.",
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
            return Failure("refused", $"Failed to read or write the file: {e.Message}", ExitCodes.BadInput);
        }
        catch (FirecloudException e)
        {
            return e.MayHaveHappened
                ? Failure("unknown", $"{e.Message} Some keys may have been written.", ExitCodes.Unknown)
                : Failure("refused", e.Message, ExitCodes.Refused);
        }
        catch (OperationCanceledException)
        {
            return isWriting && isConnected
                ? Failure("unknown", "The command was canceled. Some keys may have been written.", ExitCodes.Unknown)
                : Failure("refused", "The command was canceled.", ExitCodes.Refused);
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
            throw new BackupFileException($"Cannot open {file}: {e.Message}", e);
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
