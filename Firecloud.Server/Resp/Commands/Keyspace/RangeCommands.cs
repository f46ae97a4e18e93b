using System.Runtime.CompilerServices;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Ranges;
using Firecloud.Server.Resp.Commands.Node;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>Implements the commands that read or delete a whole range of keys, such as KEYS and FLUSHALL.</summary>
internal static class RangeCommands
{
    /// <summary>The documentation text that describes the atomicity of commands that list keys.</summary>
    public const string ListingAtomicity =
        "Not a snapshot. A quorum confirmed that each returned key existed at some point between the request and the response.";

    private const string SnapshotAtomicity =
        "A snapshot, unless the keys that are read exceed the [limits of one](../concepts/guarantees.md#ranges).";

    // A command in a script cannot be interrupted. This takes about half a second, and allows for 32 MiB of ordinary keys.
    private const long MaxMatchingStepsInScript = 1 << 27;

    private const string DeletionAtomicity = "Atomic per key only. A key that is written while the command runs may survive.";

    public static readonly CommandSpec[] All =
    [
        new("KEYS", 2, CommandFlags.ReadOnly)
        {
            Syntax = "pattern",
            Group = "generic",
            Summary =
                "Returns all keys that match a pattern, in byte order. The command reads only the keys that start with the text before "
                + "the pattern's first wildcard, so `KEYS app:*` is fast in a large keyspace, but `KEYS *:app` reads every key.",
            Atomicity = SnapshotAtomicity,
            Differences = "The command fails if the keys total more than " + "`firecloud.advanced.resp.max-output` bytes.",
            Run = call => call.RunOnRangesAsync(KeysAsync),
            PlanInScript = ListInScript,
        },
        new("FLUSHALL", -1, CommandFlags.Write | CommandFlags.Admin)
        {
            Syntax = "[ASYNC | SYNC]",
            Group = "server",
            Summary = "Deletes the keys of all databases. The command requires `firecloud.resp.allow-flushall = on`.",
            Atomicity = DeletionAtomicity,
            Differences = "The command is disabled by default. In Redis, it is atomic.",
            Run = call => call.RunOnRangesAsync((_, ranges) => FlushAsync(call, ranges.WithDatabase(null))),
        },
        new("FLUSHDB", -1, CommandFlags.Write)
        {
            Syntax = "[ASYNC | SYNC]",
            Group = "server",
            IsAlwaysAudited = true,
            Summary =
                "Deletes the keys of the selected database that the user may write. The deletion continues if the client disconnects, unless a failure then delays it.",
            Atomicity = DeletionAtomicity,
            Differences = "In database 0, the command requires the same rights and setting as FLUSHALL. In Redis, it is atomic.",
            // A client can time out on a large cache, and must not leave it partly cleared.
            Run = call => FlushAsync(call, call.CreateRanges(call.Server.Stopping, outlastsClient: true)),
        },
        new("FIRECLOUD.RANGE", -1, CommandFlags.ReadOnly)
        {
            Syntax = "[PREFIX prefix | [START start] [END end]] [REV] [LIMIT count] [WITHVALUES | COUNT] [CURSOR cursor]",
            Group = "firecloud",
            Since = RespInfo.Version,
            Summary =
                "Reads the keys with a prefix, or from `start` (inclusive) to `end` (exclusive), in byte order. REV reverses the order but "
                + "not the bounds. Returns a cursor and the keys. With WITHVALUES, each key is an array of the key, its value and its "
                + "version. A set is an array, and a hash or a sorted set is a map. "
                + "A list or a large collection is an array of its type and its number of elements. "
                + "With COUNT, the number of keys replaces the keys. The cursor is null when "
                + "the range is complete. Otherwise, repeat the command with that CURSOR on any node. With LIMIT, a page "
                + "can be short or empty although keys remain. The command fails if the result exceeds "
                + "`firecloud.advanced.resp.max-output` bytes.",
            Atomicity = SnapshotAtomicity,
            Run = call => call.RunOnRangesAsync(RangeAsync),
        },
        new("FIRECLOUD.DELPREFIX", -2, CommandFlags.Write)
        {
            Syntax = "prefix [LIMIT count [CURSOR cursor]]",
            Group = "firecloud",
            Since = RespInfo.Version,
            IsAlwaysAudited = true,
            Summary =
                "Deletes the keys with a prefix and returns their number. With LIMIT, deletes at most `count` keys and returns a cursor "
                + "and the number. Repeat the command with that CURSOR on any node until the cursor is null, even if the number "
                + "is 0. A user with key prefixes deletes only the keys under those prefixes. "
                + "In database 0, an empty prefix requires the same rights and setting as FLUSHALL.",
            Atomicity =
                DeletionAtomicity
                + " After a failure, the error states how many keys were deleted, and repeating the command deletes the rest.",
            Run = call => call.RunOnRangesAsync(DeletePrefixAsync),
        },
    ];

    /// <summary>Returns the keys that match a pattern, and charges the connection for the time that matching takes.</summary>
    /// <remarks>The keys count toward the client's memory usage, in addition to retainedBytes.</remarks>
    /// <exception cref="TimeoutException">The connection did not get a turn in the work queue.</exception>
    public static async Task<List<Key>> MatchAsync(CommandCall call, byte[] pattern, IReadOnlyList<Key> keys, long retainedBytes)
    {
        call.Client.ChargeRetainedBytes(retainedBytes + keys.Sum(key => (long)key.Length + RespParser.ArgumentOverheadBytes));
        var matches = new List<Key>();
        await call.RunStepsAsync(keys, canRefuse: true, key =>
        {
            if (Glob.Matches(pattern, key.Span))
                matches.Add(key);
        });
        return matches;
    }

    /// <summary>Returns a valid interval for the keys with a prefix, even if the prefix is longer than any key.</summary>
    public static KeyInterval GetInterval(CommandCall call, byte[] prefix) =>
        KeyInterval.ForPrefix(prefix[..Math.Min(prefix.Length, call.Server.Node.Limits.MaxKeyBytes + 1)]);

    /// <summary>Returns the error response for a deletion, or null if the deletion did not fail.</summary>
    internal static string? GetDeletionError(string command, RangeDeletion deletion, bool isInOutage)
    {
        if (deletion.Failure is not { } failure)
            return null;
        var error = RespErrors.FromResult(command, failure, isInOutage);
        return failure.Kind == ResultKind.Unknown ? $"{error} At least {deletion.Deleted} keys were deleted."
            : deletion.Deleted == 0 ? error
            : $"PARTIAL {command} deleted only {deletion.Deleted} keys. It is safe to retry. {error}";
    }

    // A delete with an unknown outcome could still take effect after a later command, so the connection then runs no more
    // commands.
    private static async Task<RangeDeletion> DeleteAsync(
        CommandCall call,
        UserRanges ranges,
        KeyInterval interval,
        long limit,
        bool needsCount = true
    )
    {
        var deletion = await ranges.DeleteAsync(interval, limit, needsCount);
        if (deletion.Failure is { Kind: ResultKind.Unknown })
            call.Client.Close();
        return deletion;
    }

    private static async Task<ResponseWriter> KeysAsync(CommandCall call, UserRanges ranges)
    {
        if (Glob.Validate(call[1]) is { } invalid)
            return Fail(invalid);
        var found = new List<Key>();
        var bytes = 0L;
        await foreach (
            var page in ranges.ReadPagesAsync(
                GetInterval(call, Glob.GetLiteralPrefix(call[1])),
                UserRanges.NoLimit,
                RangeExtent.Large
            )
        )
        {
            foreach (var key in await MatchAsync(call, call[1], [.. page.Entries.Select(e => e.Key)], bytes))
            {
                found.Add(key);
                bytes += key.Length + RespParser.ArgumentOverheadBytes;
            }
            if (Retain(call, bytes, "keys", "Use SCAN instead.") is { } error)
                return Fail(error);
        }
        return writer => ScanCommands.WriteKeys(writer, found);
    }

    // The script's transaction validates the listing.
    private static ResponseWriter ListInScript(CommandCall call, Workspace workspace) =>
        Glob.Validate(call[1]) is { } invalid
            ? Fail(invalid)
            : writer =>
            {
                var interval = DatabaseKeys.ToKeys(call.Database, GetInterval(call, Glob.GetLiteralPrefix(call[1])));
                var names = new RangeScope(call.Session.User!.Prefixes, call.Database)
                    .GetParts(interval)
                    .SelectMany(workspace.ListKeys)
                    .Select(key => new Key(DatabaseKeys.ToName(key.Bytes)));
                var budget = MaxMatchingStepsInScript;
                Key[] matches = [.. names.Where(name => budget >= 0 && Glob.Matches(call[1], name.Span, ref budget))];
                if (budget < 0)
                    writer.Error("ERR The pattern is too expensive to match inside a script. Start it with a longer prefix.");
                else
                    ScanCommands.WriteKeys(writer, matches);
            };

    private static async Task<ResponseWriter> RangeAsync(CommandCall call, UserRanges ranges)
    {
        var options = ParseOptions(call, 1, ["PREFIX", "START", "END", "LIMIT", "CURSOR"], ["REV", "WITHVALUES", "COUNT"]);
        if (options is null || (options.ContainsKey("WITHVALUES") && options.ContainsKey("COUNT")))
            return FailWithUsage(call);
        var query = CreateQuery(options);
        var withValues = options.ContainsKey("WITHVALUES");
        if (query.Validate(UserRanges.NoLimit, UserRanges.NoLimit, out var interval, out var limit) is { } invalid)
            return Fail($"ERR {call.Spec.Name}: {invalid}");
        if (options.ContainsKey("COUNT"))
        {
            var (count, uncounted) = await ranges.CountAsync(interval, limit, RangeExtent.Large, query.IsReverse);
            return WithCursor(query.FormatCursor(uncounted), writer => writer.Integer(count));
        }
        var entries = new List<RangeEntry>();
        var bytes = 0L;
        KeyInterval? remaining = null;
        await foreach (var page in ranges.ReadPagesAsync(interval, limit, RangeExtent.Large, query.IsReverse, withValues))
        {
            entries.AddRange(page.Entries);
            bytes += page.Entries.Sum(e => (long)e.Key.Length + (e.Value?.Length ?? 0) + Unsafe.SizeOf<RangeEntry>());
            if (Retain(call, bytes, "data", "Read the range in pages with a lower LIMIT and CURSOR.") is { } error)
                return Fail(error);
            remaining = page.Remaining;
        }
        return WithCursor(query.FormatCursor(remaining), writer =>
        {
            writer.Array(entries.Count);
            foreach (var entry in entries)
                WriteEntry(writer, entry, withValues);
        });
    }

    private static async Task<ResponseWriter> FlushAsync(CommandCall call, UserRanges ranges)
    {
        if (call.Count > 2 || (call.Count == 2 && !call.Is(1, "ASYNC") && !call.Is(1, "SYNC")))
            return Fail(RespErrors.Syntax);
        if (GetFlushDenial(call, ranges) is { } denial)
            return Fail(denial.Report(call));
        var deletion = await DeleteAsync(call, ranges, KeyInterval.All, UserRanges.NoLimit, needsCount: false);
        return GetDeletionError(call.Spec.Name, deletion, call.Server.IsInOutage) is { } error
            ? Fail(error)
            : writer => writer.Ok();
    }

    private static CommandRefusal? GetFlushDenial(CommandCall call, UserRanges ranges)
    {
        const string Advice =
            "Database 0 also holds the keys of .NET and HTTP clients. Give the cache its own database (1 to 15)";
        const string Setting = "firecloud.resp.allow-flushall = on for this node";
        var isEnabled = call.Server.Settings.AllowsFlush;
        return ranges.Database switch
        {
            null when !isEnabled => new(
                "FLUSHALL",
                "ERR FLUSHALL is disabled.",
                $"Set {Setting}, or delete the keys with SCAN and DEL."
            ),
            0 when ranges.User.Level < AccessLevel.Admin => new(
                "FLUSHDB",
                $"NOPERM User {ranges.User.Name} has no permissions to run the 'flushdb' command.",
                $"{Advice}."
            ),
            0 when !isEnabled => new("FLUSHDB", "ERR FLUSHDB is disabled in database 0.", $"{Advice}, or set {Setting}."),
            _ => null,
        };
    }

    private static async Task<ResponseWriter> DeletePrefixAsync(CommandCall call, UserRanges ranges)
    {
        var options = ParseOptions(call, 2, ["LIMIT", "CURSOR"], []);
        if (options is null || (options.ContainsKey("CURSOR") && !options.ContainsKey("LIMIT")))
            return FailWithUsage(call);
        if (RangeQuery.GetDeletionDenial(ranges.User, call[1], call.Server.Settings, call.Database) is { } denial)
            return Fail($"NOPERM {denial}");
        var query = CreateQuery(options) with { Prefix = call[1] };
        if (query.Validate(UserRanges.NoLimit, UserRanges.NoLimit, out var interval, out var limit) is { } invalid)
            return Fail($"ERR {call.Spec.Name}: {invalid}");
        var deletion = await DeleteAsync(call, ranges, interval, limit);
        if (GetDeletionError(call.Spec.Name, deletion, call.Server.IsInOutage) is { } error)
            return Fail(error);
        ResponseWriter count = writer => writer.Integer(deletion.Deleted);
        return query.Limit is null ? count : WithCursor(query.FormatCursor(deletion.Remaining), count);
    }

    // Returns the value of each option by name, or null if an option is unknown, repeated or lacks its value.
    private static Dictionary<string, byte[]>? ParseOptions(CommandCall call, int first, string[] withValue, string[] flags)
    {
        var options = new Dictionary<string, byte[]>();
        for (var i = first; i < call.Count; i++)
        {
            var argument = call[i];
            if (withValue.Concat(flags).FirstOrDefault(option => CommandCall.Is(argument, option)) is not { } name)
                return null;
            if ((withValue.Contains(name) && ++i == call.Count) || !options.TryAdd(name, call[i]))
                return null;
        }
        return options;
    }

    private static RangeQuery CreateQuery(Dictionary<string, byte[]> options) =>
        new()
        {
            Prefix = options.GetValueOrDefault("PREFIX"),
            Start = options.GetValueOrDefault("START"),
            End = options.GetValueOrDefault("END"),
            Limit = options.GetValueOrDefault("LIMIT"),
            Cursor = options.GetValueOrDefault("CURSOR"),
            IsReverse = options.ContainsKey("REV"),
        };

    // Charges the client for the result that has been collected so far. Returns an error if the command must stop.
    private static string? Retain(CommandCall call, long bytes, string content, string remedy)
    {
        var maxBytes = call.Server.Settings.MaxOutputBytes;
        if (bytes > maxBytes)
            return $"ERR {call.Spec.Name} matched more than {maxBytes} bytes of {content} (firecloud.advanced.resp.max-output). "
                + remedy;
        return call.Client.ChargeRetainedBytes(bytes) ? null : RespErrors.Evicted;
    }

    private static void WriteEntry(RespWriter writer, in RangeEntry entry, bool withValue)
    {
        if (!withValue)
        {
            writer.Bulk(entry.Key.Span);
            return;
        }
        writer.Array(3);
        writer.Bulk(entry.Key.Span);
        CollectionResponses.WriteValue(writer, entry.Value, entry.ValueKind);
        writer.Bulk(entry.Version.ToString());
    }

    private static ResponseWriter WithCursor(string? cursor, ResponseWriter result) =>
        writer =>
        {
            writer.Array(2);
            if (cursor is null)
                writer.Null();
            else
                writer.Bulk(cursor);
            result(writer);
        };

    private static ResponseWriter FailWithUsage(CommandCall call) =>
        Fail($"{RespErrors.Syntax}. Use {call.Spec.Name} {call.Spec.Syntax}.");
}
