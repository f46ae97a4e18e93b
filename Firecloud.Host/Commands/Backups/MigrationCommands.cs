using System.CommandLine;
using System.CommandLine.Parsing;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.Common.Settings;
using Firecloud.Host.Backup;
using Firecloud.Host.Migration;
using Firecloud.Host.Options;
using Firecloud.Host.Shell;

namespace Firecloud.Host.Commands.Backups;

/// <summary>Defines the <c>export</c> and <c>import</c> commands, which copy keys to or from a file or a Redis server.</summary>
internal static partial class MigrationCommands
{
    private const string OtherFormats =
        "For the output of etcdctl, add --etcd. For a backup, run 'firecloud restore'. "
        + "For an RDB file, load it into a Redis server and import redis://HOST:PORT.";

    public static readonly Option<bool> Skip = new("--skip-unsupported")
    {
        Description = "Accept that the unsupported keys are not copied.",
    };
    public static readonly Option<bool> IgnoreVersions = new("--ignore-versions")
    {
        Description =
            "Do not advance the cluster epoch, which is the most significant part of every key version. New versions and fencing tokens may then be lower than those that the source cluster issued.",
    };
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
    private static readonly Option<bool> Overwrite = new("--overwrite")
    {
        Description = "Replace the keys that are different in the target.",
    };
    private static readonly Option<bool> Delete = new("--delete-extra")
    {
        Description = "Delete the keys that an earlier run on this machine has copied, and that the source no longer has.",
    };
    private static readonly Option<string[]> DeleteForeign = new("--delete-foreign")
    {
        Description = "With --delete-extra, also delete the extra keys of unknown origin that have this prefix. Can be repeated.",
        HelpName = "PREFIX",
        Arity = ArgumentArity.OneOrMore,
        Validators =
        {
            result =>
            {
                // An empty prefix can be a variable that is not set.
                if (result.Tokens.Any(token => token.Value is "" || TypedText.FindPrefixMistake(token.Value) is not null))
                    result.AddError(
                        "--delete-foreign needs a prefix without wildcards, such as blog:. See also --delete-all-foreign."
                    );
            },
        },
    };
    private static readonly Option<bool> DeleteAllForeign = new("--delete-all-foreign")
    {
        Description =
            "With --delete-extra, delete all extra keys within the prefixes or databases, even those of other applications.",
    };
    private static readonly Option<bool> IgnoreForeign = new("--ignore-foreign")
    {
        Description = "Keep the extra keys of unknown origin, and do not count them as differences.",
    };
    private static readonly Option<bool> Follow = new("--follow")
    {
        Description =
            "Keep copying the changes of Redis until you type 'switch'. With --verify, tolerate the lag of a running follower.",
    };
    private static readonly Option<string?> SwitchFile = new("--switch-file")
    {
        Description = "With --follow, switch when this file is created, instead of reading standard input.",
        HelpName = "FILE",
    };
    private static readonly Option[] Comparison =
    [
        DryRun,
        Verify,
        Skip,
        Overwrite,
        Delete,
        DeleteForeign,
        DeleteAllForeign,
        IgnoreForeign,
    ];

    public static Command CreateExport()
    {
        var file = new Argument<string>("FILE|URL")
        {
            Description = "The file to create, - for standard output, or a redis:// or rediss:// URL.",
        };
        var command = BackupCommands.CreateCommand("export", "Export keys in the JSON Lines format, or to a Redis server.", file);
        var prefix = new Option<string?>("--prefix")
        {
            Description = "Export only the keys that have this prefix, from all databases.",
        };
        var salvage = new Option<string?>("--salvage")
        {
            Description = "Export only the intact elements of the corrupt collection that has this key.",
        };
        AddOptions(command, file, [prefix, salvage], [.. Comparison, .. RedisOptions.All]);
        command.Validators.Add(result =>
        {
            if (result.GetResult(salvage) is not null && result.GetResult(prefix) is not null)
                result.AddError("--salvage exports one key. Omit --prefix.");
        });
        command.SetAction(
            (parsed, stop) =>
                parsed.GetValue(file) is { } url && RedisOptions.IsUrl(url)
                    ? CopyRedisAsync(parsed, url, isExport: true, stop)
                    : ExportLinesAsync(parsed, parsed.GetValue(file)!, stop)
        );
        return command;

        static void PrintNote() => Console.Error.WriteLine(ClientCommands.NoSnapshotNote);

        async Task<int> ExportLinesAsync(ParseResult parsed, string name, CancellationToken stop)
        {
            var hasConnected = false;
            var exitCode = await BackupCommands.RunAsync(parsed, modifiesCluster: false, async (client, progress) =>
            {
                hasConnected = true;
                var keys = await ExportAsync(name, output => parsed.GetValue(salvage) is { } key
                        ? SalvageAsync(client, key, output, stop)
                    : parsed.GetValue(prefix) is { } start
                        ? FirecloudLines.ExportAsync(client, KeyRange.Prefix(start), output, progress, PrintNote, stop)
                    : FirecloudLines.ExportAsync(client, output, progress, PrintNote, stop));
                // Omit the summary when exporting to standard output, where it would be mixed with the data.
                if (name == BackupStreams.Name)
                    return () => ExitCodes.Success;
                var text = $"Exported {Printer.FormatCount(keys, "key")} to {name}";
                return () => Printer.PrintResult(IsJson(parsed), ExitCodes.Success, text, ("keys", keys));
            });
            // The shell has created the file already. Without the marker, it would import as a complete list of no keys.
            if (!hasConnected && name == BackupStreams.Name && Console.IsOutputRedirected)
                await StandardOutput
                    .Stream.WriteAsync(ExportMarkers.Begin, CancellationToken.None)
                    .AsTask()
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return exitCode;
        }
    }

    public static Command CreateImport()
    {
        const string Description = "Import keys from JSON Lines, a Redis server or the output of etcdctl.";
        var source = new Argument<string>("FILE|URL")
        {
            Description = "A file, - for standard input, or redis://[USER@]HOST[:PORT][/DATABASE]. Use rediss:// for TLS.",
        };
        var command = BackupCommands.CreateCommand("import", Description, source, IgnoreVersions);
        AddOptions(
            command,
            source,
            [Etcd, AddPrefix, Prefix, .. Comparison],
            [.. Comparison, Follow, SwitchFile, .. RedisOptions.All]
        );
        command.Validators.Add(result =>
        {
            if (IsSpecified(result, Follow) && IsSpecified(result, DryRun))
                result.AddError("A dry run cannot follow Redis. Omit --follow or --dry-run.");
            if (IsSpecified(result, SwitchFile) && !IsSpecified(result, Follow))
                result.AddError("--switch-file applies only to a follower. Add --follow.");
        });
        command.SetAction(
            (parsed, stop) =>
                parsed.GetValue(source) is { } url && RedisOptions.IsUrl(url)
                    ? CopyRedisAsync(parsed, url, isExport: false, stop)
                    : ImportFileAsync(parsed, parsed.GetValue(source)!, stop)
        );
        return command;
    }

    /// <summary>
    /// Adds the file options and the Redis options to a command, with a validator that rejects file options for a Redis URL and
    /// vice versa.
    /// </summary>
    private static void AddOptions(Command command, Argument<string> location, Option[] forFile, Option[] forRedis)
    {
        foreach (var option in forFile.Union(forRedis))
            command.Options.Add(option);
        command.Validators.Add(result =>
        {
            var text = result.GetResult(location)?.Tokens is [var token] ? token.Value : "";
            // Without this check, an export to HOST:PORT would create a file with that name and report success.
            if (ServerAddress().IsMatch(text))
                result.AddError("The argument looks like an address. Specify redis://HOST:PORT, or start a file name with ./");
            if (!IsSpecified(result, Delete) && (IsSpecified(result, DeleteForeign) || IsSpecified(result, DeleteAllForeign)))
                result.AddError("--delete-foreign and --delete-all-foreign only extend --delete-extra. Add it.");
            if (
                IsSpecified(result, DeleteAllForeign)
                && (IsSpecified(result, IgnoreForeign) || IsSpecified(result, DeleteForeign))
            )
                result.AddError("--delete-all-foreign keeps no key. Omit it, or omit --ignore-foreign and --delete-foreign.");
            var isRedis = RedisOptions.IsUrl(text);
            foreach (var option in isRedis ? forFile.Except(forRedis) : forRedis.Except(forFile))
            {
                if (IsSpecified(result, option))
                    result.AddError($"{option.Name} applies only to {(isRedis ? "a file" : "Redis")}. Omit it.");
            }
        });
    }

    private static bool IsSpecified(CommandResult result, Option option) => result.GetResult(option) is { Implicit: false };

    // Matches HOST:PORT, a StackExchange.Redis connection string such as HOST,password=x, and [USER]:PASSWORD@HOST.
    [GeneratedRegex(@"\A(?:[^/\\]+(?::[0-9]{4,5}(?:,|(?:/[0-9]+)?\z)|, *\w+=)|[^/\\:]*:[^/\\]*@)")]
    private static partial Regex ServerAddress();

    private static bool IsJson(ParseResult parsed) => parsed.GetValue(ClientCommands.JsonOption);

    private static TransferPolicy ReadPolicy(ParseResult parsed) =>
        new(parsed.CommandResult.Command.Name, parsed.GetValue(DryRun), parsed.GetValue(Skip), parsed.GetValue(Overwrite))
        {
            Verifies = parsed.GetValue(Verify),
            DeletesExtraKeys = parsed.GetValue(Delete),
            DeletablePrefixes = Array.ConvertAll(
                parsed.GetValue(DeleteAllForeign) ? [""] : parsed.GetValue(DeleteForeign) ?? [],
                Encoding.UTF8.GetBytes
            ),
            IgnoresForeignKeys = parsed.GetValue(IgnoreForeign),
        };

    private static Task<int> CopyRedisAsync(ParseResult parsed, string url, bool isExport, CancellationToken stop)
    {
        var policy = ReadPolicy(parsed) with { Follows = !isExport && parsed.GetValue(Follow) };
        var transfer = new TransferCommand(policy, IsJson(parsed), stop);
        return BackupCommands.ConnectAndRunAsync(
            parsed,
            () => transfer.HasStartedWriting,
            async client =>
            {
                var cluster = await ClusterView.FetchAsync(client, stop);
                var (connection, databases) = RedisOptions.Parse(parsed, url);
                using var session = new RedisSession(connection);
                await session.ConnectAsync().WaitAsync(stop);
                if (!isExport)
                {
                    await foreach (var caveat in session.FindCaveatsAsync())
                        Printer.PrintError(caveat);
                }
                var redis = new RedisKeys(session, databases, cluster.Limits)
                {
                    IsTarget = isExport,
                    KeepsExistingKeys = !policy.Overwrites,
                    ChecksCounts = policy is { Verifies: true, Follows: false },
                };
                // Redis keys have no versions, so importing them never raises the epoch.
                var keys = new ClusterKeys(client, cluster, stop)
                {
                    Prefixes = redis.Prefixes,
                    IsSource = isExport,
                    KeepsExistingKeys = !policy.Overwrites,
                };
                // The lists end with the cluster's stores, because a key that it has lost would look like one that was deleted.
                var origin = await cluster.FetchOriginAsync(client, stop);
                var route = $"{policy.StepName} {origin}";
                var copied = new CopiedKeys($"{route} {redis.Identity}", route, Printer.PrintError);
                // An export carries back the deletions of imported keys. An import never adopts the keys of an export, which may
                // belong to other applications.
                if (isExport)
                    copied.Include($"import {origin} {redis.Identity}");
                if (!policy.Follows)
                    return await transfer.RunAsync(isExport ? keys : redis, isExport ? redis : keys, cluster.Limits, copied);
                var follow = new FollowCommand(session, redis, keys, copied, cluster, policy, IsJson(parsed), stop);
                return policy.Verifies
                    ? await follow.VerifyAsync()
                    : await follow.RunAsync(client, transfer, new SwitchRequest(parsed.GetValue(SwitchFile)));
            }
        );
    }

    private static Task<int> ImportFileAsync(ParseResult parsed, string name, CancellationToken stop)
    {
        var isLines = !parsed.GetValue(Etcd);
        var needsAllKeys = Comparison.Except([Overwrite]).Any(option => IsSpecified(parsed.CommandResult, option));
        var policy = ReadPolicy(parsed) with { OnlyWritesLines = isLines && !needsAllKeys };
        var transfer = new TransferCommand(policy, IsJson(parsed), stop);
        return BackupCommands.ConnectAndRunAsync(
            parsed,
            () => transfer.HasStartedWriting,
            async client =>
            {
                var cluster = await ClusterView.FetchAsync(client, stop);
                await using var input = OpenInput(name);
                var prefix = Encoding.UTF8.GetBytes(parsed.GetValue(AddPrefix) ?? "");
                ITransferSource source = isLines
                    ? new LinesSource(input, cluster.Limits, stop) { Prefix = prefix, IsCompared = needsAllKeys }
                    : new EtcdSource(input, prefix, stop);
                var target = new ClusterKeys(client, cluster, stop)
                {
                    Prefixes = (source as LinesSource)?.StoredPrefixes ?? [prefix],
                    IgnoresVersions = parsed.GetValue(IgnoreVersions),
                    KeepsExistingKeys = !policy.Overwrites,
                };
                try
                {
                    return await transfer.RunAsync(source, target, cluster.Limits);
                }
                catch (Exception e) when (e is ImportLineException or BackupFileException)
                {
                    var hint = e is ImportLineException { Line: 1 } ? $" {OtherFormats}" : "";
                    var origin = name == BackupStreams.Name ? "Standard input" : name;
                    throw new BackupFileException($"{origin}: {e.Message} No keys were written.{hint}", e);
                }
            }
        );
    }

    private static async Task<long> SalvageAsync(FirecloudClient client, string key, Stream output, CancellationToken stop)
    {
        var (intact, total) = await FirecloudLines.SalvageAsync(client, key, output, stop);
        await Console.Error.WriteLineAsync(
            $"Salvaged {Printer.FormatCount(intact, "element")} and omitted {Printer.FormatCount(total - intact, "element")}.",
            CancellationToken.None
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
        // Write to a temporary file first, so that a failure leaves no truncated export behind.
        using var file = new PartialFile(Path.GetDirectoryName(path)!);
        var keys = await write(file.Stream);
        file.Complete(path);
        return keys;
    }

    private static Stream OpenInput(string name)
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
