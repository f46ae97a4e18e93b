using System.Collections.Concurrent;
using System.CommandLine;
using System.Text;
using Firecloud.Host.Backup;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Defines the <c>restore</c> command, which restores a whole backup, one cell, or selected keys.</summary>
internal static class RestoreCommand
{
    private const string NextStep =
        "Take a new backup. If this cluster replaces one whose backups go to restic, they are refused until you run once: "
        + "firecloud backup - --restic --replaces OLD_ID -- restic";

    private static readonly Argument<string> File = new("FILE") { Description = "The backup file, or - for standard input." };
    private static readonly Option<string?> Prefix = new("--prefix")
    {
        Description = "Restore only the missing keys that have this prefix. The cluster can be in use.",
    };
    private static readonly Option<string?> Database = KeyValueArguments.CreateDatabaseOption(
        "Restore only the missing keys of this Redis database. With --prefix, the default is 0."
    );
    private static readonly Option<string?> AddPrefix = new("--add-prefix")
    {
        Description = "Prepend this text to each key. Without --prefix and --database, this restores the keys of all databases.",
    };
    private static readonly Option<bool> DryRun = new("--dry-run")
    {
        Description = "With --prefix, --database or --add-prefix, list the missing and different keys, and write nothing.",
    };
    private static readonly Option<bool> Overwrite = new("--overwrite")
    {
        Description = "Replace existing keys, which discards their newer contents.",
    };
    private static readonly Option<bool> Resume = new("--resume") { Description = "Complete an interrupted restore of FILE." };
    private static readonly Option<int?> Cell = new("--cell")
    {
        Description = "Restore only the shards of this cell, which must have lost its data, and resume it.",
        HelpName = "CELL",
    };
    private static readonly Option<bool> OtherCluster = new("--other-cluster")
    {
        Description = "With --cell, accept a backup of another cluster.",
    };
    private static readonly Option<bool> Partial = new("--partial") { Description = "Accept a partial backup." };
    private static readonly Option<bool> Skip = MigrationCommands.Skip;
    private static readonly Option<bool> IgnoreVersions = MigrationCommands.IgnoreVersions;

    // Any of these options makes the command restore individual keys into a cluster that is in use.
    private static readonly Option<string?>[] KeyOptions = [Prefix, Database, AddPrefix];

    public static Command Create()
    {
        var command = BackupCommands.CreateCommand(
            "restore",
            "Restore a backup into an empty, running cluster, or only the missing keys of a prefix or a database. "
                + "The file is verified before any key is written.",
            File,
            [Prefix, Database, AddPrefix, DryRun, Skip, Overwrite, Resume, Cell, OtherCluster, Partial, IgnoreVersions]
        );
        command.Validators.Add(result =>
        {
            var isCell = result.GetResult(Cell) is not null;
            var selectsKeys = KeyOptions.Any(option => result.GetResult(option) is not null);
            if (isCell && result.GetValue(IgnoreVersions))
                result.AddError("The restore of a lost cell always raises the versions of keys. Omit --ignore-versions.");
            if (isCell && (selectsKeys || result.GetValue(Overwrite)))
                result.AddError("--cell restores all keys of a cell. Omit --prefix, --database, --add-prefix and --overwrite.");
            if (!isCell && result.GetValue(OtherCluster))
                result.AddError("Only --cell refuses the backup of another cluster. Omit --other-cluster.");
            foreach (var option in new[] { DryRun, Skip }.Where(option => !selectsKeys && result.GetValue(option)))
                result.AddError($"{option.Name} requires --prefix, --database or --add-prefix.");
        });
        command.SetAction((parsed, stop) => SelectsKeys(parsed) ? RestoreKeysAsync(parsed, stop) : RestoreAllAsync(parsed, stop));
        return command;
    }

    private static bool SelectsKeys(ParseResult parsed) => KeyOptions.Any(option => parsed.GetValue(option) is not null);

    private static Task<int> RestoreAllAsync(ParseResult parsed, CancellationToken stop) =>
        BackupCommands.RunAsync(parsed, modifiesCluster: true, async (client, progress) =>
        {
            ConcurrentQueue<byte[]> kept = [];
            var summary = await BackupStreams.ReadAsync(parsed.GetValue(File)!, RestoreFileAsync, stop);
            var text = $"Restored {BackupCommands.FormatSize(summary)} from {summary.File}";
            if (parsed.GetValue(Cell) is null)
                text += $"\n{NextStep}";
            return () =>
            {
                var isJson = parsed.GetValue(ClientCommands.JsonOption);
                foreach (var key in kept)
                    Printer.PrintFinding(isJson, "different", key, "The key was created during the restore.");
                var code = BackupCommands.PrintSummary(isJson, text, summary);
                return kept.IsEmpty ? code : ExitCodes.KeysKept;
            };

            Task<BackupSummary> RestoreFileAsync(string path) =>
                parsed.GetValue(Cell) is { } lost
                    ? new CellRestore(client, lost)
                    {
                        AllowsOtherCluster = parsed.GetValue(OtherCluster),
                        AllowsPartial = parsed.GetValue(Partial),
                    }.RunAsync(path, progress, stop)
                    : FirecloudBackup.RestoreAsync(
                        client,
                        path,
                        parsed.GetValue(Overwrite),
                        parsed.GetValue(IgnoreVersions),
                        parsed.GetValue(Resume),
                        parsed.GetValue(Partial),
                        progress,
                        kept.Enqueue,
                        stop
                    );
        });

    private static Task<int> RestoreKeysAsync(ParseResult parsed, CancellationToken stop)
    {
        var prefix = Encoding.UTF8.GetBytes(parsed.GetValue(Prefix) ?? "");
        var isWholeBackup = (parsed.GetValue(Prefix) ?? parsed.GetValue(Database)) is null;
        var policy = new TransferPolicy("restore", parsed.GetValue(DryRun), parsed.GetValue(Skip), parsed.GetValue(Overwrite))
        {
            Unlisted = KeyStatus.Extra,
            KeepsDifferentKeys = true,
        };
        var transfer = new TransferCommand(policy, parsed.GetValue(ClientCommands.JsonOption), stop);
        return BackupCommands.ConnectAndRunAsync(
            parsed,
            () => transfer.HasStartedWriting,
            async client =>
            {
                var cluster = await ClusterView.FetchAsync(client, stop);
                Func<int>? print = null;
                await BackupStreams.ReadAsync(parsed.GetValue(File)!, RestoreFileAsync, stop);
                return print!;

                async Task<BackupSummary> RestoreFileAsync(string path)
                {
                    using var reader = new BackupReader(path);
                    if (!parsed.GetValue(Partial))
                        FirecloudBackup.ThrowIfPartial(reader.Header);
                    var source = new BackupSource(reader, prefix, stop)
                    {
                        Database = isWholeBackup ? null : KeyValueArguments.GetDatabase(parsed),
                        AddedPrefix = Encoding.UTF8.GetBytes(parsed.GetValue(AddPrefix) ?? ""),
                    };
                    var target = new ClusterKeys(client, cluster, stop)
                    {
                        Prefixes = source.StoredPrefixes,
                        // The cluster that was backed up already issues higher versions than those in the backup.
                        IgnoresVersions = parsed.GetValue(IgnoreVersions) || reader.Header.ClusterId == cluster.ClusterId,
                        KeepsExistingKeys = !policy.Overwrites,
                    };
                    print = await transfer.RunAsync(source, target, cluster.Limits);
                    if (source.OtherDatabases.Count > 0 && parsed.GetValue(Database) is null)
                        await Console.Error.WriteLineAsync(
                            $"The backup also has keys with this prefix in other databases ({string.Join(", ", source.OtherDatabases)}). "
                                + "To restore them, repeat the command with --database for each."
                        );
                    return reader.Summary!;
                }
            }
        );
    }
}
