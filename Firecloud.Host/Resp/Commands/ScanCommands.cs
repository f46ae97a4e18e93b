using System.Buffers.Text;
using System.Globalization;
using Firecloud.Actors.Node;
using Firecloud.Protocol;

namespace Firecloud.Host.Resp;

/// <summary>Implements the Redis commands that iterate over the keyspace, such as SCAN, KEYS and FLUSHALL.</summary>
internal static class ScanCommands
{
    private const string Group = "generic";
    private const int DefaultCount = 10;
    private const int MaxCount = 10_000;
    private const int RoundsPerCall = 4;
    private const int DeletesAtOnce = 256;
    private const int GetsAtOnce = 16; // This limit is low because each read may return a value of the maximum size.
    private const string EachKey =
        "Not a snapshot. A quorum confirmed that each returned key existed at some point between the request and the response.";

    public static readonly CommandSpec[] All =
    [
        new("SCAN", -2, CommandFlags.ReadOnly)
        {
            Syntax = "cursor [MATCH pattern] [COUNT count] [TYPE type]",
            Group = Group,
            Since = "2.8.0",
            Summary = "Iterates over the keys incrementally. Returns the next cursor and a batch of keys.",
            Atomicity =
                "Not a snapshot. A key that exists throughout the iteration is returned exactly once, and a key that never exists during the iteration is not returned. "
                + "Cursors need no server-side state, so they never expire and work on any node.",
            Differs =
                "Redis may return a key more than once. COUNT is capped at 10000, and keys with the same hash are returned in the same batch. The TYPE option reads the value of every key.",
            Run = call => Guard(call, ScanAsync(call)),
        },
        new("KEYS", 2, CommandFlags.ReadOnly)
        {
            Syntax = "pattern",
            Group = Group,
            Summary = "Returns all keys that match a pattern. The command reads every key on every member, so use SCAN for large keyspaces.",
            Atomicity = EachKey,
            Differs = "Redis returns a point-in-time snapshot. The command fails if the keys total more than `max-output` bytes.",
            Run = call => Guard(call, KeysAsync(call)),
        },
        new("RANDOMKEY", 1, CommandFlags.ReadOnly)
        {
            Group = Group,
            Summary = "Returns a random key, or null if there are no keys.",
            Atomicity = EachKey,
            Differs = "The choice is not uniform. A key that follows a large gap in hash order is returned more often.",
            Run = call => Guard(call, RandomAsync(call)),
        },
        new("FLUSHALL", -1, CommandFlags.Write | CommandFlags.Admin)
        {
            Syntax = "[ASYNC | SYNC]",
            Group = "server",
            Summary = "Deletes all keys individually. The command requires `firecloud.resp.allow-flushall = on`.",
            Atomicity = "Atomic per key only. A key that is written while the command runs may survive.",
            Differs = "The command is disabled by default. In Redis, it is atomic.",
            Run = FlushAsync,
        },
        new("FLUSHDB", -1, CommandFlags.Write | CommandFlags.Admin)
        {
            Syntax = "[ASYNC | SYNC]",
            Group = "server",
            Summary = "Deletes all keys. This command is an alias of FLUSHALL.",
            Atomicity = "Atomic per key only.",
            Differs = "The command is disabled by default. In Redis, it is atomic.",
            Run = FlushAsync,
        },
    ];

    private static async Task<Answer> Guard(CommandCall call, Task<Answer> run)
    {
        try
        {
            return await run;
        }
        catch (KeyScanException e)
        {
            return Fail(RespErrors.Of(call.Spec.Name, e.Result));
        }
    }

    private static async Task<Answer> ScanAsync(CommandCall call)
    {
        if (!Utf8Parser.TryParse(call[1], out ulong cursor, out var used) || used != call[1].Length)
            return Fail("ERR invalid cursor");
        var (pattern, count, type) = (default(byte[]), (long)DefaultCount, default(string));
        for (var i = 2; i < call.Count; i += 2)
        {
            if (i + 1 == call.Count)
                return Fail(RespErrors.Syntax);
            if (call.Is(i, "MATCH"))
            {
                pattern = call[i + 1];
            }
            else if (call.Is(i, "COUNT"))
            {
                if (!call.TryInteger(i + 1, out count))
                    return Fail(RespErrors.NotAnInteger);
                if (count < 1)
                    return Fail(RespErrors.Syntax);
            }
            else if (call.Is(i, "TYPE"))
            {
                type = call.Text(i + 1).ToLowerInvariant();
            }
            else
            {
                return Fail(RespErrors.Syntax);
            }
        }
        var filter = Filter(call, pattern);
        var isKnown = type is null or "string" or "hash";
        var from = cursor > long.MaxValue ? long.MaxValue : (long)cursor;
        var page = await new KeyScan(call.Server.Node).ReadAsync(
            from,
            (int)Math.Min(count, MaxCount),
            RoundsPerCall,
            k => isKnown && filter(k),
            call.Server.Stopping
        );
        var keys = type is null ? page.Keys : await OfTypeAsync(call, page.Keys, type == "hash");
        return writer =>
        {
            writer.Array(2);
            writer.Bulk(page.Cursor.ToString(CultureInfo.InvariantCulture));
            Write(writer, keys);
        };
    }

    // Filters keys by type. Each value must be read, because the type is encoded only in the value.
    private static async Task<IReadOnlyList<Key>> OfTypeAsync(CommandCall call, IReadOnlyList<Key> keys, bool wantsHashes)
    {
        var found = new List<Key>();
        foreach (var part in keys.Chunk(GetsAtOnce))
        {
            foreach (var (key, result) in part.Zip(await Task.WhenAll(part.Select(k => call.RunAsync(k, Operation.Get)))))
            {
                if (result.Kind != ResultKind.Done)
                    throw new KeyScanException(result);
                if (result.Value is { } value && HashValue.IsHash(value) == wantsHashes)
                    found.Add(key);
            }
        }
        return found;
    }

    private static async Task<Answer> KeysAsync(CommandCall call)
    {
        var (scan, filter, found, bytes, most) = (
            new KeyScan(call.Server.Node),
            Filter(call, call[1]),
            new List<Key>(),
            0L,
            call.Server.Settings.MaxOutputBytes
        );
        for (var cursor = 0L; ; )
        {
            var page = await scan.ReadAsync(cursor, MaxCount, RoundsPerCall, filter, call.Server.Stopping);
            found.AddRange(page.Keys);
            bytes += page.Keys.Sum(k => (long)k.Length + RespParser.ArgumentCost);
            if (bytes > most)
                return Fail($"ERR KEYS matched more than {most} bytes of keys (firecloud.resp.max-output). Use SCAN instead.");
            if (!call.Connection.Keep(bytes))
                return Fail(RespErrors.MemoryUsedUp);
            cursor = page.Cursor;
            if (cursor == 0)
                return writer => Write(writer, found);
        }
    }

    private static async Task<Answer> RandomAsync(CommandCall call)
    {
        var (scan, filter) = (new KeyScan(call.Server.Node), Filter(call, null));
        var start = Random.Shared.NextInt64(KeyScan.Places(call.Server.Node));
        for (var (cursor, wrapped) = (start, false); ; )
        {
            var page = await scan.ReadAsync(cursor, 1, RoundsPerCall, filter, call.Server.Stopping);
            if (page.Keys.Count > 0)
            {
                var key = page.Keys[Random.Shared.Next(page.Keys.Count)];
                return writer => writer.Bulk(key.Span);
            }
            if (wrapped && (page.Cursor == 0 || page.Cursor > start))
                return writer => writer.Null();
            wrapped |= page.Cursor == 0;
            cursor = page.Cursor;
        }
    }

    private static async Task<Answer> FlushAsync(CommandCall call)
    {
        if (call.Count > 2 || (call.Count == 2 && !call.Is(1, "ASYNC") && !call.Is(1, "SYNC")))
            return Fail(RespErrors.Syntax);
        if (!call.Server.Settings.AllowsFlush)
        {
            return Fail(
                $"ERR {call.Spec.Name} is disabled. Set firecloud.resp.allow-flushall = on for this node, or delete the keys with SCAN and DEL."
            );
        }
        var (scan, filter, deleted) = (new KeyScan(call.Server.Node), Filter(call, null), 0L);
        try
        {
            for (var cursor = 0L; ; )
            {
                var page = await scan.ReadAsync(cursor, MaxCount, RoundsPerCall, filter, call.Server.Stopping);
                foreach (var part in page.Keys.Chunk(DeletesAtOnce))
                {
                    var results = await DeleteAsync(call, part);
                    deleted += results.Count(r => r.Kind == ResultKind.Done);
                    if (FlushError(call.Spec.Name, deleted, results) is { } error)
                        return Fail(error);
                }
                cursor = page.Cursor;
                if (cursor == 0)
                    return writer => writer.Ok();
            }
        }
        catch (KeyScanException e)
        {
            return Fail(FlushError(call.Spec.Name, deleted, [e.Result])!);
        }
    }

    /// <summary>
    /// Returns the error reply for FLUSHALL or FLUSHDB, or null if every operation of the command's last step completed.
    /// </summary>
    /// <param name="command">The name of the command.</param>
    /// <param name="deleted">The number of keys that the command has deleted so far.</param>
    /// <param name="results">The results of the last step.</param>
    internal static string? FlushError(string command, long deleted, OperationResult[] results)
    {
        var failures = Array.FindAll(results, r => r.Kind != ResultKind.Done);
        if (failures.Length == 0)
            return null;
        if (Array.FindIndex(failures, r => r.Kind == ResultKind.Unknown) is >= 0 and var unknown)
            return $"{RespErrors.Of(command, failures[unknown])} At least {deleted} keys were deleted.";
        var error = RespErrors.Of(command, failures[^1]);
        return deleted == 0 ? error : $"PARTIAL {command} deleted only {deleted} keys. It is safe to retry. {error}";
    }

    private static Task<OperationResult[]> DeleteAsync(CommandCall call, Key[] keys)
    {
        var node = call.Server.Node;
        var deletes = keys.Select(key => new PendingCall(key, Operation.Delete(), node.Settings.RequestTimeoutMs)).ToArray();
        node.Submit(deletes);
        return Task.WhenAll(deletes.Select(delete => delete.Task)).WaitAsync(call.Server.Stopping);
    }

    // Creates a filter that matches the pattern and hides the keys outside the user's allowed prefixes.
    private static Predicate<Key> Filter(CommandCall call, byte[]? pattern)
    {
        var user = call.Session.User!;
        return key => user.MayName(key.Bytes) && (pattern is null || Glob.Matches(pattern, key.Span));
    }

    private static void Write(RespWriter writer, IReadOnlyList<Key> keys)
    {
        writer.Array(keys.Count);
        foreach (var key in keys)
            writer.Bulk(key.Span);
    }

    private static Answer Fail(string error) => writer => writer.Error(error);
}
