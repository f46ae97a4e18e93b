using System.CommandLine;
using System.Text;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.Client.Backup;
using Firecloud.Host.Migration;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;
using Firecloud.Protocol.Model;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Runs an import, an export to Redis or the restore of a prefix, and prints the report.</summary>
/// <param name="parsed">The command line.</param>
/// <param name="name">The file or URL.</param>
/// <param name="stop">A token that cancels the command.</param>
internal sealed partial class TransferCommand(ParseResult parsed, string name, CancellationToken stop)
{
    private const string OtherFormats =
        "For the output of etcdctl, add --etcd. For a backup, run 'firecloud restore'. "
        + "For an RDB file, load it into a Redis server and import redis://HOST:PORT.";

    private static readonly Option<bool> Etcd = new("--etcd") { Description = "Read the output of etcdctl get -w json." };
    private static readonly Option<string?> AddPrefix = new("--add-prefix") { Description = "Prepend this text to each key." };
    private static readonly Option<string?> Prefix = new("--prefix")
    {
        Hidden = true,
        Validators = { result => result.AddError("An import cannot select keys by --prefix. To rename them, use --add-prefix.") },
    };
    private static readonly Option<bool> DryRun = new("--dry-run")
    {
        Description = "List the unsupported, different and extra keys, and write nothing.",
    };
    private static readonly Option<bool> Verify = new("--verify")
    {
        Description = "List all differences, and write nothing. The exit code is 1 if there are any.",
    };
    private static readonly Option<bool> Skip = new("--skip-unsupported")
    {
        Description = "Accept that the unsupported keys are not copied.",
    };
    private static readonly Option<bool> Overwrite = new("--overwrite")
    {
        Description = "Replace the keys that are different in the target. JSON Lines always replace them.",
    };
    private static readonly Option<bool> Delete = new("--delete-extra")
    {
        Description = "Delete the keys that only the target has, within the prefixes or databases.",
    };

    private static readonly Option<bool> RestoreDryRun = new("--dry-run")
    {
        Description = "With --prefix or --database, list the missing and different keys, and write nothing.",
    };

    private readonly bool _json = parsed.GetValue(ClientCommands.JsonOption);

    public static Option[] FileOptions => [Etcd, AddPrefix, Prefix];

    public static Option[] ComparisonOptions => [DryRun, Verify, Skip, Overwrite, Delete];

    public static Option[] RestoreOptions => [RestoreDryRun, Skip];

    /// <summary>Gets the settings of <c>restore --prefix</c>, or null for another command.</summary>
    public PrefixRestore? Restore { get; init; }

    public bool IsExport { get; init; }

    public bool IgnoresVersions { get; init; }

    public bool HasStartedWriting { get; private set; }

    private bool IsLines => Restore is null && !RedisOptions.IsUrl(name) && !parsed.GetValue(Etcd);

    // True if the source is compared with the target's existing keys. A JSON Lines import skips the comparison unless an option
    // requires it, because comparing reads the whole target even for a small file.
    private bool Compares => !IsLines || new[] { DryRun, Verify, Skip, Delete }.Any(option => parsed.GetValue(option));

    /// <summary>
    /// Adds the file options and the Redis options to a command, with a validator that rejects file options for a Redis URL and
    /// vice versa.
    /// </summary>
    public static void AddOptions(Command command, Argument<string> location, Option[] forFile, Option[] forRedis)
    {
        foreach (var option in forFile.Union(forRedis))
            command.Options.Add(option);
        command.Validators.Add(result =>
        {
            var text = result.GetResult(location)?.Tokens is [var token] ? token.Value : "";
            // Without this check, an export to HOST:PORT would create a file with that name and report success.
            if (ServerAddress().IsMatch(text))
                result.AddError("The argument looks like an address. Specify redis://HOST:PORT, or start a file name with ./");
            var isRedis = RedisOptions.IsUrl(text);
            foreach (var option in isRedis ? forFile.Except(forRedis) : forRedis.Except(forFile))
            {
                if (result.GetResult(option) is { Implicit: false })
                    result.AddError($"{option.Name} applies only to {(isRedis ? "a file" : "Redis")}. Omit it.");
            }
        });
    }

    public async Task<Func<int>> RunAsync(FirecloudClient client)
    {
        var cluster = await ClusterView.FetchAsync(client, stop);
        if (Restore is not null)
            return await RestoreAsync(client, cluster, Restore);
        if (RedisOptions.IsUrl(name))
        {
            var (connection, databases) = RedisOptions.Parse(parsed, name);
            using var session = new RedisSession(connection);
            await session.ConnectAsync().WaitAsync(stop);
            var redis = new RedisKeys(session, databases, cluster.Limits) { IsTarget = IsExport };
            var keys = SelectKeys(redis.Prefixes);
            return await (IsExport ? TransferAsync(client, cluster, keys, redis) : TransferAsync(client, cluster, redis, keys));
        }
        await using var input = OpenInput();
        var prefix = Encoding.UTF8.GetBytes(parsed.GetValue(AddPrefix) ?? "");
        ITransferSource file = IsLines
            ? new LinesSource(input, cluster.Limits, stop) { Prefix = prefix, IsCompared = Compares }
            : new EtcdSource(input, prefix, stop);
        try
        {
            return await TransferAsync(
                client,
                cluster,
                file,
                SelectKeys((file as LinesSource)?.StoredPrefixes ?? [prefix]),
                input.CanSeek
            );
        }
        catch (ImportLineException e)
        {
            var (status, consequence, code) = HasStartedWriting
                ? ("unknown", "All preceding keys were imported.", ExitCodes.Unknown)
                : ("refused", "No keys were written.", ExitCodes.BadInput);
            var hint = e.Line == 1 ? $" {OtherFormats}" : "";
            return () => Printer.PrintFailure(status, $"{name}: {e.Message} {consequence}{hint}", _json, code);
        }

        ClusterKeys SelectKeys(IEnumerable<byte[]> prefixes) =>
            new(client, cluster, stop)
            {
                Prefixes = prefixes,
                IgnoresVersions = IgnoresVersions,
                IsSource = IsExport,
            };
    }

    // Matches HOST:PORT, a StackExchange.Redis connection string such as HOST,password=x, and [USER]:PASSWORD@HOST.
    [GeneratedRegex(@"\A(?:[^/\\]+(?::[0-9]{4,5}(?:,|(?:/[0-9]+)?\z)|, *\w+=)|[^/\\:]*:[^/\\]*@)")]
    private static partial Regex ServerAddress();

    private static string GetName(KeyStatus status) => status.ToString().ToLowerInvariant();

    private async Task<Func<int>> RestoreAsync(FirecloudClient client, ClusterView cluster, PrefixRestore restore)
    {
        var storedPrefix = DatabaseKeys.ToKey(restore.Database, Encoding.UTF8.GetBytes(restore.Prefix));
        Func<int>? print = null;
        await BackupStreams.ReadAsync(name, RestoreFileAsync, stop);
        return print!;

        async Task<BackupSummary> RestoreFileAsync(string path)
        {
            using var reader = new BackupReader(path);
            if (!restore.AllowsPartial)
                FirecloudBackup.ThrowIfPartial(reader.Header);
            var target = new ClusterKeys(client, cluster, stop)
            {
                Prefixes = [storedPrefix],
                // The cluster that was backed up already issues higher versions than those in the backup.
                IgnoresVersions = IgnoresVersions || reader.Header.ClusterId == cluster.ClusterId,
                KeepsExistingKeys = !restore.Overwrites,
            };
            var source = new BackupSource(reader, storedPrefix, stop);
            print = await TransferAsync(client, cluster, source, target);
            if (source.OtherDatabases.Count > 0 && parsed.GetValue<string?>(KeyValueArguments.DatabaseOption.Name) is null)
                await Console.Error.WriteLineAsync(
                    $"The backup also has keys with this prefix in other databases ({string.Join(", ", source.OtherDatabases)}). "
                        + "To restore them, repeat the command with --database for each."
                );
            return reader.Summary!;
        }
    }

    private async Task<Func<int>> TransferAsync(
        FirecloudClient client,
        ClusterView cluster,
        ITransferSource source,
        ITransferTarget target,
        bool canReadTwice = false
    )
    {
        using var transfer = new Transfer(source, target, stop);
        if (Compares)
            await ShowProgressAsync(progress => transfer.CompareAsync(cluster.Limits, client.Time, progress));
        else if (canReadTwice)
            await ShowProgressAsync(transfer.CheckAsync);
        return await ReportAndWriteAsync(transfer);
    }

    private async Task<Func<int>> ReportAndWriteAsync(Transfer transfer)
    {
        var verifies = parsed.GetValue(Verify);
        var deletes = parsed.GetValue(Delete);
        var isDryRun = parsed.GetValue(DryRun) || parsed.GetValue(RestoreDryRun);
        var unlisted = Restore is null ? KeyStatus.Missing : KeyStatus.Extra;
        var overwrites = Restore?.Overwrites ?? (IsLines || parsed.GetValue(Overwrite));
        foreach (var (status, key, reason) in transfer.ReadFindings())
        {
            var needsConsent = status == KeyStatus.Unsupported || (status == KeyStatus.Different && !overwrites);
            if (verifies || needsConsent || (isDryRun && status != unlisted))
                Printer.PrintFinding(_json, GetName(status), key, reason);
        }
        var different = transfer.Count(KeyStatus.Different);
        var extra = transfer.Count(KeyStatus.Extra);
        var toWrite = transfer.SelectedKeys;
        var unaccepted = parsed.GetValue(Skip) ? 0 : transfer.Count(KeyStatus.Unsupported);
        if (verifies)
        {
            var total = toWrite + extra + unaccepted;
            var code = total == 0 ? ExitCodes.Success : ExitCodes.NegativeResult;
            return () => PrintSummary(transfer, code, $"Found {Printer.FormatCount(total, "difference")}");
        }

        List<string> refusals = [];
        if (unaccepted > 0)
            refusals.Add($"{Printer.FormatCount(unaccepted, "key")} cannot be copied. To accept that, add --skip-unsupported.");
        if (different > 0 && !overwrites && Restore is null)
            refusals.Add($"{Printer.FormatCount(different, "key")} would be replaced. To accept that, add --overwrite.");
        if (deletes && extra > 0 && toWrite + transfer.Count(KeyStatus.Equal) == 0)
            refusals.Add("The source has no keys to copy, so --delete-extra would delete all keys. Check the source.");
        if (refusals.Count > 0)
            throw new FirecloudRefusedException($"No keys were written. {string.Join(' ', refusals)}");

        var written = Printer.FormatCount(toWrite, "key");
        var deleted = deletes ? extra : 0;
        var hint = different > 0 && !overwrites ? ". The different keys are kept. To replace them, add --overwrite." : "";
        if (isDryRun)
            return () => PrintSummary(transfer, ExitCodes.Success, $"Would write {written} and delete {deleted}{hint}");
        HasStartedWriting = true;
        await ShowProgressAsync(progress => transfer.WriteAsync(parsed.CommandResult.Command.Name, deletes, progress));
        var lines = transfer.WrittenRecords;
        return () =>
            Compares
                ? PrintSummary(transfer, ExitCodes.Success, $"Wrote {written} and deleted {deleted}{hint}")
                : Printer.PrintResult(
                    _json,
                    ExitCodes.Success,
                    $"Imported {Printer.FormatCount(lines, "line")}",
                    ("lines", lines)
                );
    }

    private int PrintSummary(Transfer transfer, int code, string text)
    {
        var counts = Array.ConvertAll(Enum.GetValues<KeyStatus>(), each =>
            (Name: GetName(each), Keys: (JsonNode?)transfer.Count(each))
        );
        var comparison = string.Join(", ", counts.Select(count => $"{count.Keys} {count.Name}"));
        return Printer.PrintResult(_json, code, $"Compared the keys: {comparison}\n{text}", counts);
    }

    private async Task ShowProgressAsync(Func<IProgress<BulkProgress>?, Task> run) =>
        await ProgressBar.RunAsync(_json, async progress =>
        {
            // WaitAsync is needed because neither standard input nor StackExchange.Redis observes the cancellation token.
            await Task.Run(() => run(progress), stop).WaitAsync(stop);
            return true;
        });

    private Stream OpenInput()
    {
        try
        {
            return name == BackupStreams.Name ? Console.OpenStandardInput() : File.OpenRead(name);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException($"Cannot open {name}: {e.Message}", e);
        }
    }
}

/// <summary>The settings of <c>restore --prefix</c>.</summary>
/// <param name="Database">The database of the keys to restore.</param>
/// <param name="Prefix">The prefix of the keys to restore.</param>
/// <param name="Overwrites">True to also replace the keys that differ from the backup.</param>
/// <param name="AllowsPartial">True to accept a backup that lacks some shards.</param>
internal sealed record PrefixRestore(int Database, string Prefix, bool Overwrites, bool AllowsPartial);
