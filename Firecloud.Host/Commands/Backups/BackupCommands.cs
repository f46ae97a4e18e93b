using System.CommandLine;
using System.Globalization;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Common.Logs;
using Firecloud.Common.Runtime;
using Firecloud.Host.Backup;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Defines the <c>backup</c> command, and the steps that it shares with the other commands that copy keys.</summary>
internal static class BackupCommands
{
    private const string ProgramUsage =
        "To pass the backup to a program, run: firecloud backup - [OPTIONS] -- COMMAND [ARGUMENTS].";

    // The source of a transfer may have changed since its keys were written, which makes them differ.
    private const string PartlyWritten =
        "Some keys may have been written. Run the command again, adding --resume for a restore, or --overwrite for a copy from or to Redis.";

    private static readonly Option<bool> Json = ClientCommands.JsonOption;

    public static IEnumerable<Command> CreateAll() =>
        [CreateBackupCommand(), RestoreCommand.Create(), MigrationCommands.CreateExport(), MigrationCommands.CreateImport()];

    private static Command CreateBackupCommand()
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
        var partial = new Option<bool>("--partial")
        {
            Description = "If a cell is unavailable, save the other cells and mark the file as partial.",
        };
        var restic = new Option<bool>("--restic")
        {
            Description =
                "Treat the program as restic with its global options, and store the backup in its repository, unless that belongs to another cluster.",
        };
        var replaces = new Option<string?>("--replaces")
        {
            Description = "With --restic, take over the repository from the cluster with this ID. Its snapshots are kept.",
            HelpName = "ID",
        };
        var program = new ProgramArgument(ProgramUsage)
        {
            Description =
                "With the target -, a program that reads the backup from its standard input and stores it, specified after --. The backup counts only if the program succeeds.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        var command = CreateCommand(
            "backup",
            "Back up all keys of a running cluster to a file or a program.",
            target,
            keep,
            partial,
            restic,
            replaces
        );
        command.Arguments.Add(program);
        command.Subcommands.Add(CreateVerifyCommand());
        command.Validators.Add(result =>
        {
            var hasProgram = result.GetValue(program) is [_, ..];
            var replaced = result.GetValue(replaces);
            var error = (result.GetValue(target), result.GetValue(keep)) switch
            {
                (null, _) => "Specify a directory, a file, or - for standard output.",
                (_, < 1 and var count) => $"--keep {count} is out of range. Specify at least 1.",
                (not BackupStreams.Name, _) when hasProgram => ProgramUsage,
                (BackupStreams.Name, not null) => "--keep does not apply to standard output or a program. Specify a directory.",
                (BackupStreams.Name, _) when result.GetValue(Json) =>
                    "Standard output carries the backup or the output of the program. Omit --json.",
                _ when !hasProgram && result.GetValue(restic) =>
                    "--restic needs the program. Run: firecloud backup - --restic -- restic [GLOBAL OPTIONS].",
                _ when replaced is not null && !result.GetValue(restic) => "--replaces requires --restic.",
                _ when replaced is not null && ResticRepository.ParseId(replaced) is null =>
                    $"--replaces {replaced} is not a cluster ID. Specify the hexadecimal ID from the refusal.",
                _ when hasProgram && result.GetValue(partial) =>
                    "A program would store a partial backup like a complete one. Save it to a directory instead.",
                _ when hasProgram && !Platform.UsesLinuxApis =>
                    "Passing a backup to a program requires Linux. Save it to a file.",
                (BackupStreams.Name, _) when !hasProgram && !Console.IsOutputRedirected =>
                    "A backup is binary. Redirect standard output to a file or a pipe.",
                _ => null,
            };
            if (error is not null)
                result.AddError(error);
        });
        command.SetAction(
            (parseResult, cancellationToken) => RunAsync(parseResult, modifiesCluster: false, async (client, progress) =>
                {
                    var name = parseResult.GetValue(target)!;
                    var allowsPartial = parseResult.GetValue(partial);
                    if (parseResult.GetValue(program) is [_, ..] commandLine)
                    {
                        var repository = parseResult.GetValue(restic)
                            ? new ResticRepository(commandLine, ResticRepository.ParseId(parseResult.GetValue(replaces)))
                            : null;
                        return await UploadAsync(client, commandLine, repository, progress, cancellationToken);
                    }
                    if (name == BackupStreams.Name)
                        return await PrintAsync(client, allowsPartial, progress, cancellationToken);
                    var count = parseResult.GetValue(keep);
                    var summary = await BackUpAsync(client, name, count, allowsPartial, progress, cancellationToken);
                    return () =>
                        PrintSummary(parseResult.GetValue(Json), $"Saved {FormatSize(summary)} to {summary.File}", summary);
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
        BackupDirectory.Prepare(target, isRequired: keep is not null);
        var summary = await FirecloudBackup.WriteAsync(client, target, allowsPartial, progress, cancellationToken);
        if (!IsComplete(summary))
            return summary;
        if (keep is { } count)
            BackupDirectory.Prune(summary, count, Printer.PrintError, cancellationToken);
        await RecordAsync(client, summary);
        return summary;
    }

    private static async Task<Func<int>> UploadAsync(
        FirecloudClient client,
        string[] commandLine,
        ResticRepository? repository,
        IProgress<BulkProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        var summary = await (repository?.UploadAsync(WriteAsync, cancellationToken) ?? PassAsync(new Uploader(commandLine)));
        if (IsComplete(summary))
            await RecordAsync(client, summary);
        return () => PrintSummary(json: false, $"Saved {FormatSize(summary)} with {commandLine[0]}", summary);

        Task<BackupSummary> WriteAsync(string path, Action<ulong>? checkOrigin) =>
            FirecloudBackup.WriteAsync(client, path, allowsPartial: false, progress, cancellationToken, checkOrigin);

        Task<BackupSummary> PassAsync(Uploader uploader) =>
            BackupStreams.UploadAsync(
                path => WriteAsync(path, checkOrigin: null),
                file => uploader.UploadAsync(file, [], cancellationToken),
                cancellationToken
            );
    }

    // The time is not recorded, because this process cannot see whether the reader of its output fails.
    private static async Task<Func<int>> PrintAsync(
        FirecloudClient client,
        bool allowsPartial,
        IProgress<BulkProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        var summary = await BackupStreams.WriteAsync(
            path => FirecloudBackup.WriteAsync(client, path, allowsPartial, progress, cancellationToken),
            cancellationToken
        );
        DescribeOmissions(summary).ForEach(Printer.PrintError);
        Printer.PrintError($"A backup to standard output does not update the backup metric. {ProgramUsage}");
        return () => GetExitCode(summary);
    }

    // An incomplete backup must not prune others or reset the backup age alert.
    private static bool IsComplete(BackupSummary summary) => DescribeOmissions(summary).Count == 0;

    // This is the last step, so that a corrupt or undelivered backup does not silence the backup age alert.
    private static async Task RecordAsync(FirecloudClient client, BackupSummary summary)
    {
        if (await FirecloudBackup.RecordAsync(client, summary) is { Kind: not ResultKind.Done } failure)
            Printer.PrintError($"The backup is complete, but the metrics may not show it. {failure.Message}");
    }

    private static Command CreateVerifyCommand()
    {
        var file = new Argument<string>("FILE")
        {
            Description = "The backup file to verify, a directory for its latest backup, or - for standard input.",
        };
        var command = new Command("verify", "Check that a backup is complete and intact. No cluster is needed.") { file, Json };
        command.SetAction(
            async (parseResult, cancellationToken) =>
            {
                var isJson = parseResult.GetValue(Json);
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

    public static Command CreateCommand(string name, string description, Argument argument, params Option[] options)
    {
        var command = new Command(name, description) { argument, ClientCommands.NodesOption, Json };
        SecretOptions.AddTo(command);
        Array.ForEach(options, command.Options.Add);
        return command;
    }

    public static Task<int> RunAsync(
        ParseResult parseResult,
        bool modifiesCluster,
        Func<FirecloudClient, IProgress<BulkProgress>?, Task<Func<int>>> run
    ) =>
        ConnectAndRunAsync(
            parseResult,
            () => modifiesCluster,
            client => ProgressBar.RunAsync(parseResult.GetValue(Json), progress => run(client, progress))
        );

    public static async Task<int> ConnectAndRunAsync(
        ParseResult parseResult,
        Func<bool> mayHaveWritten,
        Func<FirecloudClient, Task<Func<int>>> run
    )
    {
        int PrintFailure(string status, string message, int code) =>
            Printer.PrintFailure(status, message, parseResult.GetValue(Json), code);
        Func<int> print;
        var isConnected = false;
        try
        {
            await using var client = await FirecloudClient.ConnectAsync(
                parseResult.GetValue(ClientCommands.NodesOption)!,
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
        catch (UploadFailedException e)
        {
            return PrintFailure("refused", e.Message, e.ExitCode);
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

    public static int PrintSummary(bool json, string text, BackupSummary summary) =>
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

    public static string FormatSize(BackupSummary summary) =>
        $"{Printer.FormatCount(summary.Records, "key")} ({Printer.FormatCount(summary.Bytes, "byte")})";

    private static string FormatTime(DateTimeOffset time) =>
        time.UtcDateTime.ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture);
}
