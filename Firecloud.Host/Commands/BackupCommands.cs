using System.CommandLine;
using System.Globalization;
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Host.Shared;

namespace Firecloud.Host.Commands;

/// <summary>
/// Defines the <c>backup</c>, <c>restore</c>, <c>export</c> and <c>import</c> commands, which copy all keys from or to a running
/// cluster.
/// </summary>
internal static class BackupCommands
{
    private const string StandardStreamName = "-"; // This file name selects standard input or standard output.

    public static IEnumerable<Command> CreateAll(Option<string[]> nodes, Option<bool> json) =>
        [
            CreateBackupCommand(nodes, json),
            CreateRestoreCommand(nodes, json),
            CreateExportCommand(nodes, json),
            CreateImportCommand(nodes, json),
        ];

    private static Command CreateBackupCommand(Option<string[]> nodes, Option<bool> json)
    {
        var target = new Argument<string>("DIR|FILE")
        {
            Description =
                "The backup file to create, or an existing directory. In a directory, the file is named after the cluster ID and the current time.",
        };
        var command = CreateCommand("backup", "Back up all keys of a running cluster to a file.", nodes, json, target);
        command.SetAction(
            (parseResult, cancellationToken) =>
                RunAsync(parseResult, nodes, json, modifiesCluster: false, async (client, progress) =>
                {
                    var summary = await FirecloudBackup.BackupAsync(
                        client,
                        parseResult.GetValue(target)!,
                        progress,
                        cancellationToken
                    );
                    return () =>
                        PrintSummary(
                            parseResult.GetValue(json),
                            $"Saved {Printer.FormatCount(summary.Records, "key")} ({Printer.FormatCount(summary.Bytes, "byte")}) to {summary.File}",
                            summary
                        );
                })
        );
        return command;
    }

    private static Command CreateRestoreCommand(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "The backup file to restore." };
        var force = new Option<bool>("--force")
        {
            Description =
                "Restore even if the cluster is not empty. Keys that are in the backup are overwritten, and other keys are kept.",
        };
        var command = CreateCommand(
            "restore",
            "Restore a backup into an empty, running cluster. The file is verified before any key is written.",
            nodes,
            json,
            file
        );
        command.Options.Add(force);
        var ignoreVersions = AddIgnoreVersions(command);
        command.SetAction(
            (parseResult, cancellationToken) =>
                RunAsync(parseResult, nodes, json, modifiesCluster: true, async (client, progress) =>
                {
                    var summary = await FirecloudBackup.RestoreAsync(
                        client,
                        parseResult.GetValue(file)!,
                        parseResult.GetValue(force),
                        parseResult.GetValue(ignoreVersions),
                        progress,
                        cancellationToken
                    );
                    return () =>
                        PrintSummary(
                            parseResult.GetValue(json),
                            $"Restored {Printer.FormatCount(summary.Records, "key")} ({Printer.FormatCount(summary.Bytes, "byte")}) from {summary.File}",
                            summary
                        );
                })
        );
        return command;
    }

    private static Command CreateExportCommand(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "The file to create, or - for standard output." };
        var command = CreateCommand("export", "Export keys in the JSON Lines format.", nodes, json, file);
        var prefix = new Option<string?>("--prefix") { Description = "Export only the keys that have this prefix." };
        command.Options.Add(prefix);
        command.SetAction(
            (parseResult, cancellationToken) =>
                RunAsync(parseResult, nodes, json, modifiesCluster: false, async (client, progress) =>
                {
                    var name = parseResult.GetValue(file)!;
                    var keys = await ExportAsync(client, name, parseResult.GetValue(prefix), progress, cancellationToken);
                    // Print no summary when exporting to standard output, because the summary would be mixed with the exported
                    // data.
                    return () =>
                        name == StandardStreamName
                            ? ExitCodes.Success
                            : Printer.PrintResult(
                                parseResult.GetValue(json),
                                ExitCodes.Success,
                                $"Exported {Printer.FormatCount(keys, "key")} to {name}",
                                ("keys", keys)
                            );
                })
        );
        return command;
    }

    private static async Task<long> ExportAsync(
        FirecloudClient client,
        string name,
        string? prefix,
        IProgress<BackupProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        if (name == StandardStreamName)
        {
            try
            {
                return await WriteAsync(StandardOutput.Stream);
            }
            catch (IOException e)
            {
                throw new OutputFailedException(e.Message, e);
            }
        }
        var path = Path.GetFullPath(name);
        if (Path.Exists(path))
            throw PartialFile.AlreadyExistsError(path);
        // Write to a temporary file first, because a truncated export cannot be distinguished from a complete export.
        using var file = new PartialFile(Path.GetDirectoryName(path)!);
        var keys = await WriteAsync(file.Stream);
        file.Complete(path);
        return keys;

        Task<long> WriteAsync(Stream output) =>
            prefix is null
                ? FirecloudLines.ExportAsync(client, output, progress, cancellationToken)
                : FirecloudLines.ExportAsync(client, KeyRange.Prefix(prefix), output, progress, cancellationToken);
    }

    private static Command CreateImportCommand(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE")
        {
            Description = "A JSON Lines file created by the export command, or - for standard input.",
        };
        var command = CreateCommand(
            "import",
            "Import keys in the JSON Lines format. A file is validated before any key is written; standard input is not.",
            nodes,
            json,
            file
        );
        var ignoreVersions = AddIgnoreVersions(command);
        command.SetAction(
            (parseResult, cancellationToken) =>
                RunAsync(parseResult, nodes, json, modifiesCluster: true, async (client, progress) =>
                {
                    var name = parseResult.GetValue(file)!;
                    await using var input = name == StandardStreamName ? Console.OpenStandardInput() : OpenForReading(name);
                    try
                    {
                        // A read from standard input ignores the cancellation token, so WaitAsync is used to stop waiting on
                        // cancellation.
                        var keys = await FirecloudLines
                            .ImportAsync(client, input, parseResult.GetValue(ignoreVersions), progress, cancellationToken)
                            .WaitAsync(cancellationToken);
                        return () =>
                            Printer.PrintResult(
                                parseResult.GetValue(json),
                                ExitCodes.Success,
                                $"Imported {Printer.FormatCount(keys, "line")}",
                                ("lines", keys)
                            );
                    }
                    catch (ImportLineException e)
                    {
                        var (status, consequence, code) = input.CanSeek
                            ? ("refused", "No keys were written.", ExitCodes.BadInput)
                            : ("unknown", "All preceding lines were imported.", ExitCodes.Unknown);
                        return () =>
                            Printer.PrintFailure(status, $"{name}: {e.Message} {consequence}", parseResult.GetValue(json), code);
                    }
                })
        );
        return command;
    }

    private static Option<bool> AddIgnoreVersions(Command command)
    {
        var option = new Option<bool>("--ignore-versions")
        {
            Description =
                "Do not advance the cluster epoch, which is the most significant part of every key version. New versions and fencing tokens may then be lower than those that the source cluster issued.",
        };
        command.Options.Add(option);
        return option;
    }

    private static Command CreateCommand(
        string name,
        string description,
        Option<string[]> nodes,
        Option<bool> json,
        Argument argument
    )
    {
        var command = new Command(name, description);
        command.Arguments.Add(argument);
        command.Options.Add(nodes);
        command.Options.Add(json);
        SecretOptions.AddTo(command);
        return command;
    }

    private static async Task<int> RunAsync(
        ParseResult parseResult,
        Option<string[]> nodes,
        Option<bool> json,
        bool modifiesCluster,
        Func<FirecloudClient, IProgress<BackupProgress>?, Task<Func<int>>> run
    )
    {
        int PrintFailure(string status, string message, int code) =>
            Printer.PrintFailure(status, message, parseResult.GetValue(json), code);
        Func<int> print;
        var isConnected = false;
        try
        {
            await using var client = await FirecloudClient.ConnectAsync(
                parseResult.GetValue(nodes)!,
                SecretOptions.ApplyTo(parseResult, new FirecloudClientOptions()),
                CommandCancellation.Token
            );
            isConnected = true;
            print = await ProgressBar.RunAsync(parseResult.GetValue(json), progress => run(client, progress));
        }
        catch (Exception e) when (e is BackupFileException || (e is ArgumentException && !modifiesCluster))
        {
            return PrintFailure("refused", e.Message, ExitCodes.BadInput);
        }
        catch (IOException e) when (e is not OutputFailedException)
        {
            return PrintFailure("refused", $"Failed to read or write the file: {e.Message}", ExitCodes.BadInput);
        }
        catch (FirecloudException e)
        {
            return e.IsOutcomeUnknown
                ? PrintFailure("unknown", $"{e.Message} Some keys may have been written.", ExitCodes.Unknown)
                : PrintFailure("refused", e.Message, ExitCodes.Refused);
        }
        catch (OperationCanceledException)
        {
            return modifiesCluster && isConnected
                ? PrintFailure("unknown", "The command was canceled. Some keys may have been written.", ExitCodes.Unknown)
                : PrintFailure("refused", "The command was canceled.", ExitCodes.Refused);
        }
        return print();
    }

    private static FileStream OpenForReading(string file)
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

    private static int PrintSummary(bool json, string text, BackupSummary summary) =>
        Printer.PrintResult(
            json,
            ExitCodes.Success,
            text,
            ("file", summary.File),
            ("cluster", summary.Header.ClusterId.ToString("x16", CultureInfo.InvariantCulture)),
            ("begun", FormatTime(summary.Header.Begun)),
            ("ended", FormatTime(summary.Ended)),
            ("keys", summary.Records),
            ("bytes", summary.Bytes)
        );

    private static string FormatTime(DateTimeOffset time) =>
        time.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);
}
