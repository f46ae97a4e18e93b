using System.CommandLine;
using System.Globalization;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Host.Migration;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Logs;

namespace Firecloud.Host.Commands.Backups;

/// <summary>
/// Defines the <c>backup</c>, <c>restore</c>, <c>export</c> and <c>import</c> commands, which copy all keys from or to a running
/// cluster.
/// </summary>
internal static class BackupCommands
{
    // The source of a transfer may have changed since its keys were written, which makes them differ.
    private const string PartlyWritten =
        "Some keys may have been written. Run the command again, adding --resume for a restore, or --overwrite for a copy from or to Redis.";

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
                "A directory, a new file, or - for standard output. A new path without an extension is created as a directory. In a directory, the file is named after the cluster ID and the time.",
            // Declared as optional, because the parser would otherwise also require this argument for "backup verify".
            Arity = ArgumentArity.ZeroOrOne,
        };
        var keep = new Option<int?>("--keep")
        {
            Description = "Keep this many intact backups of the cluster in the directory, and delete the older ones.",
            HelpName = "COUNT",
        };
        var command = CreateCommand("backup", "Back up all keys of a running cluster to a file.", nodes, json, target);
        var partial = new Option<bool>("--partial")
        {
            Description = "If a cell is unavailable, save the shards of the other cells and mark the file as partial.",
        };
        command.Options.Add(keep);
        command.Options.Add(partial);
        command.Subcommands.Add(CreateVerifyCommand(json));
        command.Validators.Add(result =>
        {
            var error = (result.GetValue(target), result.GetValue(keep)) switch
            {
                (null, _) => "Specify a directory, a file, or - for standard output.",
                (_, < 1 and var count) => $"--keep {count} is out of range. Specify at least 1.",
                (BackupStreams.Name, not null) => "--keep does not apply to standard output. Specify a directory.",
                (BackupStreams.Name, _) when result.GetValue(json) => "Standard output carries the backup. Omit --json.",
                (BackupStreams.Name, _) when !Console.IsOutputRedirected =>
                    "A backup is binary. Redirect standard output to a file or a pipe.",
                _ => null,
            };
            if (error is not null)
                result.AddError(error);
        });
        command.SetAction(
            (parseResult, cancellationToken) =>
                RunAsync(parseResult, nodes, json, modifiesCluster: false, async (client, progress) =>
                {
                    var name = parseResult.GetValue(target)!;
                    var summary = await BackUpAsync(
                        client,
                        name,
                        parseResult.GetValue(keep),
                        parseResult.GetValue(partial),
                        progress,
                        cancellationToken
                    );
                    return () =>
                        name == BackupStreams.Name
                            ? GetExitCode(summary)
                            : PrintSummary(parseResult.GetValue(json), $"Saved {FormatSize(summary)} to {summary.File}", summary);
                })
        );
        return command;
    }

    internal static async Task<BackupSummary> BackUpAsync(
        FirecloudClient client,
        string target,
        int? keep,
        bool allowsPartial,
        IProgress<BulkProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        if (target != BackupStreams.Name)
            BackupDirectory.Prepare(target, isRequired: keep is not null);
        var summary = await (
            target == BackupStreams.Name ? BackupStreams.WriteAsync(WriteAsync, cancellationToken) : WriteAsync(target)
        );
        if (DescribeOmissions(summary) is [_, ..] omissions)
        {
            if (target == BackupStreams.Name)
                omissions.ForEach(Printer.PrintError);
            return summary; // An incomplete backup must not prune others or reset the backup age alert.
        }
        if (keep is { } count)
            BackupDirectory.Prune(summary, count, Printer.PrintError, cancellationToken);
        // Record the backup time last, so that a corrupt or undelivered backup does not silence the backup age alert.
        if (await FirecloudBackup.RecordAsync(client, summary) is { Kind: not ResultKind.Done } failure)
            Printer.PrintError($"The backup is complete, but the metrics may not show it. {failure.Message}");
        return summary;

        Task<BackupSummary> WriteAsync(string path) =>
            FirecloudBackup.WriteAsync(client, path, allowsPartial, progress, cancellationToken);
    }

    private static Command CreateVerifyCommand(Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "The backup file to verify, or - for standard input." };
        var command = new Command("verify", "Check that a backup is complete and intact. No cluster is needed.") { file, json };
        command.SetAction(
            async (parseResult, cancellationToken) =>
            {
                var isJson = parseResult.GetValue(json);
                BackupSummary summary;
                try
                {
                    summary = await ProgressBar.RunAsync(isJson, progress =>
                        BackupStreams.ReadAsync(
                            parseResult.GetValue(file)!,
                            path => Task.Run(() => FirecloudBackup.Verify(path, progress, cancellationToken)),
                            cancellationToken
                        )
                    );
                }
                catch (Exception e) when (e is BackupFileException or IOException)
                {
                    return Printer.PrintFailure("refused", e.Message, isJson, ExitCodes.BadInput);
                }
                catch (OperationCanceledException)
                {
                    return Printer.PrintFailure("refused", "The command was canceled.", isJson, ExitCodes.Refused);
                }
                return PrintSummary(
                    isJson,
                    $"Verified {FormatSize(summary)} of cluster {summary.Header.ClusterId:x16}, saved at {FormatTime(summary.Header.Begun)}",
                    summary
                );
            }
        );
        return command;
    }

    private static Command CreateRestoreCommand(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE") { Description = "The backup file to restore, or - for standard input." };
        var overwrite = new Option<bool>("--overwrite") { Description = "Replace the existing keys that are in the backup." };
        var otherCluster = new Option<bool>("--other-cluster") { Description = "With --cell, accept another cluster's backup." };
        var command = CreateCommand(
            "restore",
            "Restore a backup into an empty, running cluster, or only the missing keys of a prefix or a database. "
                + "The file is verified before any key is written.",
            nodes,
            json,
            file
        );
        var cell = new Option<int?>("--cell")
        {
            Description = "Restore only the shards of this cell, which must have lost its data, and let the cell resume.",
            HelpName = "CELL",
        };
        var partial = new Option<bool>("--partial") { Description = "Accept a partial backup that lacks some of the shards." };
        var resume = new Option<bool>("--resume") { Description = "Complete an interrupted restore of the same file." };
        var prefix = new Option<string?>("--prefix")
        {
            Description = "Restore only the missing keys that have this prefix. The cluster can be in use.",
        };
        var database = KeyValueArguments.CreateDatabaseOption(
            "Restore only the missing keys of this Redis database. With --prefix, the default is 0."
        );
        Option[] options = [prefix, database, .. TransferCommand.RestoreOptions, overwrite, resume, cell, otherCluster, partial];
        Array.ForEach(options, command.Options.Add);
        var ignoreVersions = AddIgnoreVersions(command);
        command.Validators.Add(result =>
        {
            if (result.GetResult(cell) is not null && result.GetValue(ignoreVersions))
                result.AddError("A lost cell always advances its epoch. Omit --ignore-versions.");
            var selectsKeys = result.GetResult(prefix) is not null || result.GetResult(database) is not null;
            if ((selectsKeys || result.GetValue(overwrite)) && result.GetResult(cell) is not null)
                result.AddError("--cell restores all keys of a cell. Omit --prefix, --database and --overwrite.");
            if (result.GetValue(otherCluster) && result.GetResult(cell) is null)
                result.AddError("Only --cell refuses the backup of another cluster. Omit --other-cluster.");
            foreach (var option in TransferCommand.RestoreOptions)
            {
                if (!selectsKeys && result.GetResult(option) is { Implicit: false })
                    result.AddError($"{option.Name} requires --prefix or --database.");
            }
        });
        command.SetAction(
            (parseResult, cancellationToken) =>
                parseResult.GetValue(prefix) is not null || parseResult.GetValue(database) is not null
                    ? TransferAsync(
                        parseResult,
                        nodes,
                        json,
                        new(parseResult, parseResult.GetValue(file)!, cancellationToken)
                        {
                            Restore = new PrefixRestore(
                                KeyValueArguments.GetDatabase(parseResult),
                                parseResult.GetValue(prefix) ?? "",
                                parseResult.GetValue(overwrite),
                                parseResult.GetValue(partial)
                            ),
                            IgnoresVersions = parseResult.GetValue(ignoreVersions),
                        }
                    )
                    : RunAsync(parseResult, nodes, json, modifiesCluster: true, async (client, progress) =>
                    {
                        var summary = await BackupStreams.ReadAsync(
                            parseResult.GetValue(file)!,
                            path =>
                                parseResult.GetValue(cell) is { } lost
                                    ? new CellRestore(client, lost)
                                    {
                                        AllowsOtherCluster = parseResult.GetValue(otherCluster),
                                        AllowsPartial = parseResult.GetValue(partial),
                                    }.RunAsync(path, progress, cancellationToken)
                                    : FirecloudBackup.RestoreAsync(
                                        client,
                                        path,
                                        parseResult.GetValue(overwrite),
                                        parseResult.GetValue(ignoreVersions),
                                        parseResult.GetValue(resume),
                                        parseResult.GetValue(partial),
                                        progress,
                                        cancellationToken
                                    ),
                            cancellationToken
                        );
                        return () =>
                            PrintSummary(
                                parseResult.GetValue(json),
                                $"Restored {FormatSize(summary)} from {summary.File}",
                                summary
                            );
                    })
        );
        return command;
    }

    private static Command CreateExportCommand(Option<string[]> nodes, Option<bool> json)
    {
        var file = new Argument<string>("FILE|URL")
        {
            Description = "The file to create, - for standard output, or a redis:// or rediss:// URL.",
        };
        var command = CreateCommand("export", "Export keys in the JSON Lines format, or to a Redis server.", nodes, json, file);
        var prefix = new Option<string?>("--prefix")
        {
            Description = "Export only the keys that have this prefix, from all databases.",
        };
        var salvage = new Option<string?>("--salvage")
        {
            Description = "Export only the intact elements of the corrupt collection that has this key.",
        };
        TransferCommand.AddOptions(command, file, [prefix, salvage], [.. TransferCommand.ComparisonOptions, .. RedisOptions.All]);
        command.Validators.Add(result =>
        {
            if (result.GetResult(salvage) is not null && result.GetResult(prefix) is not null)
                result.AddError("--salvage exports one key. Omit --prefix.");
        });
        command.SetAction(
            (parseResult, cancellationToken) =>
                parseResult.GetValue(file) is { } url && RedisOptions.IsUrl(url)
                    ? TransferAsync(parseResult, nodes, json, new(parseResult, url, cancellationToken) { IsExport = true })
                    : RunAsync(parseResult, nodes, json, modifiesCluster: false, async (client, progress) =>
                    {
                        var name = parseResult.GetValue(file)!;
                        var keys = await ExportAsync(name, output => parseResult.GetValue(salvage) is { } key
                                ? SalvageAsync(client, key, output, cancellationToken)
                            : parseResult.GetValue(prefix) is { } start
                                ? FirecloudLines.ExportAsync(client, KeyRange.Prefix(start), output, progress, cancellationToken)
                            : FirecloudLines.ExportAsync(client, output, progress, cancellationToken));
                        // Omit the summary when exporting to standard output, where it would be mixed with the data.
                        return () =>
                            name == BackupStreams.Name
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

    private static async Task<long> SalvageAsync(FirecloudClient client, string key, Stream output, CancellationToken stop)
    {
        var (intact, total) = await FirecloudLines.SalvageAsync(client, key, output, stop);
        await Console.Error.WriteLineAsync(
            $"Salvaged {Printer.FormatCount(intact, "element")} and omitted {Printer.FormatCount(total - intact, "element")}."
        );
        return 1;
    }

    private static async Task<long> ExportAsync(string name, Func<Stream, Task<long>> write)
    {
        if (name == BackupStreams.Name)
        {
            try
            {
                return await write(StandardOutput.Stream);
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
        var keys = await write(file.Stream);
        file.Complete(path);
        return keys;
    }

    private static Command CreateImportCommand(Option<string[]> nodes, Option<bool> json)
    {
        var source = new Argument<string>("FILE|URL")
        {
            Description = "A file, - for standard input, or redis://[USER@]HOST[:PORT][/DATABASE]. Use rediss:// for TLS.",
        };
        var command = CreateCommand(
            "import",
            "Import keys from JSON Lines, a Redis server or the output of etcdctl.",
            nodes,
            json,
            source
        );
        var ignoreVersions = AddIgnoreVersions(command);
        var common = TransferCommand.ComparisonOptions;
        TransferCommand.AddOptions(
            command,
            source,
            [.. TransferCommand.FileOptions, .. common],
            [.. common, .. RedisOptions.All]
        );
        command.SetAction(
            (parseResult, cancellationToken) =>
                TransferAsync(
                    parseResult,
                    nodes,
                    json,
                    new(parseResult, parseResult.GetValue(source)!, cancellationToken)
                    {
                        IgnoresVersions = parseResult.GetValue(ignoreVersions),
                    }
                )
        );
        return command;
    }

    private static Task<int> TransferAsync(
        ParseResult parseResult,
        Option<string[]> nodes,
        Option<bool> json,
        TransferCommand transfer
    ) => ConnectAndRunAsync(parseResult, nodes, json, () => transfer.HasStartedWriting, transfer.RunAsync);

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

    private static Task<int> RunAsync(
        ParseResult parseResult,
        Option<string[]> nodes,
        Option<bool> json,
        bool modifiesCluster,
        Func<FirecloudClient, IProgress<BulkProgress>?, Task<Func<int>>> run
    ) =>
        ConnectAndRunAsync(
            parseResult,
            nodes,
            json,
            () => modifiesCluster,
            client => ProgressBar.RunAsync(parseResult.GetValue(json), progress => run(client, progress))
        );

    private static async Task<int> ConnectAndRunAsync(
        ParseResult parseResult,
        Option<string[]> nodes,
        Option<bool> json,
        Func<bool> mayHaveWritten,
        Func<FirecloudClient, Task<Func<int>>> run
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
            print = await run(client);
        }
        catch (Exception e) when (e is BackupFileException or BadInputException || (e is ArgumentException && !mayHaveWritten()))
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
                ? PrintFailure("unknown", $"{e.Message} {PartlyWritten}", ExitCodes.Unknown)
                : PrintFailure("refused", e.Message, ExitCodes.Refused);
        }
        catch (OperationCanceledException)
        {
            return mayHaveWritten() && isConnected
                ? PrintFailure("unknown", $"The command was canceled. {PartlyWritten}", ExitCodes.Unknown)
                : PrintFailure("refused", "The command was canceled.", ExitCodes.Refused);
        }
        return print();
    }

    // Skipped corrupt keys cause a nonzero exit code. Skipped shards do not, because the operator has allowed a partial backup.
    private static int GetExitCode(BackupSummary summary) =>
        summary.CorruptKeys.Count == 0 ? ExitCodes.Success : ExitCodes.NegativeResult;

    private static int PrintSummary(bool json, string text, BackupSummary summary) =>
        Printer.PrintResult(
            json,
            GetExitCode(summary),
            string.Join('\n', DescribeOmissions(summary).Prepend(text)),
            ("file", summary.File),
            ("cluster", summary.Header.ClusterId.ToString("x16", CultureInfo.InvariantCulture)),
            ("begun", FormatTime(summary.Header.Begun)),
            ("ended", FormatTime(summary.Ended)),
            ("keys", summary.Records),
            ("bytes", summary.Bytes),
            ("missingShards", new JsonArray([.. summary.Header.MissingShards.Select(shard => (JsonNode)shard)])),
            ("corruptKeys", new JsonArray([.. summary.CorruptKeys.Select(key => (JsonNode)Escaping.Field(key.Bytes))]))
        );

    private static List<string> DescribeOmissions(BackupSummary summary)
    {
        List<string> omissions = summary.Header.IsPartial ? [DescribeMissing(summary.Header)] : [];
        foreach (var key in summary.CorruptKeys)
            omissions.Add(
                $"The backup lacks {Escaping.Word(key.Bytes)}, which was corrupt in the cluster. "
                    + CollectionRefusedException.CorruptionRemedy
            );
        return omissions;
    }

    private static string DescribeMissing(BackupHeader header)
    {
        var runs = header
            .MissingShards.Index()
            .GroupBy(shard => shard.Item - shard.Index, shard => shard.Item)
            .Select(run => run.First() == run.Last() ? $"{run.First()}" : $"{run.First()}-{run.Last()}");
        return $"The backup is partial and lacks {header.MissingShards.Count} of {header.Shards} shards: "
            + $"{string.Join(", ", runs)}.";
    }

    private static string FormatSize(BackupSummary summary) =>
        $"{Printer.FormatCount(summary.Records, "key")} ({Printer.FormatCount(summary.Bytes, "byte")})";

    private static string FormatTime(DateTimeOffset time) =>
        time.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);
}
