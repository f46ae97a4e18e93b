using System.Buffers.Text;
using System.Globalization;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Implements the Redis commands that iterate over the keyspace, such as SCAN, KEYS and FLUSHALL.</summary>
internal static class ScanCommands
{
    private const string Group = "generic";
    private const int DefaultCount = 10;
    private const int MaxCount = 10_000;
    private const int RoundsPerCall = 4;
    private const int MaxConcurrentDeletes = 256;
    private const int MaxConcurrentGets = 16; // This limit is low because each read may return a value of the maximum size.
    private const string ScanAtomicity =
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
            Differences =
                "Redis may return a key more than once. COUNT is capped at 10000, and keys with the same hash are returned in the same batch. The TYPE option reads the value of every key.",
            Run = call => HandleScanFailureAsync(call, ScanAsync(call)),
        },
        new("KEYS", 2, CommandFlags.ReadOnly)
        {
            Syntax = "pattern",
            Group = Group,
            Summary =
                "Returns all keys that match a pattern. The command reads every key on every member, so use SCAN for large keyspaces.",
            Atomicity = ScanAtomicity,
            Differences =
                "Redis returns a point-in-time snapshot. The command fails if the keys total more than `max-output` bytes.",
            Run = call => HandleScanFailureAsync(call, KeysAsync(call)),
        },
        new("RANDOMKEY", 1, CommandFlags.ReadOnly)
        {
            Group = Group,
            Summary = "Returns a random key, or null if there are no keys.",
            Atomicity = ScanAtomicity,
            Differences = "The choice is not uniform. A key that follows a large gap in hash order is returned more often.",
            Run = call => HandleScanFailureAsync(call, RandomKeyAsync(call)),
        },
        new("FLUSHALL", -1, CommandFlags.Write | CommandFlags.Admin)
        {
            Syntax = "[ASYNC | SYNC]",
            Group = "server",
            Summary = "Deletes all keys individually. The command requires `firecloud.resp.allow-flushall = on`.",
            Atomicity = "Atomic per key only. A key that is written while the command runs may survive.",
            Differences = "The command is disabled by default. In Redis, it is atomic.",
            Run = FlushAsync,
        },
        new("FLUSHDB", -1, CommandFlags.Write | CommandFlags.Admin)
        {
            Syntax = "[ASYNC | SYNC]",
            Group = "server",
            Summary = "Deletes all keys. This command is an alias of FLUSHALL.",
            Atomicity = "Atomic per key only.",
            Differences = "The command is disabled by default. In Redis, it is atomic.",
            Run = FlushAsync,
        },
    ];

    private static async Task<ResponseWriter> HandleScanFailureAsync(CommandCall call, Task<ResponseWriter> run)
    {
        try
        {
            return await run;
        }
        catch (KeyScanException e)
        {
            return Fail(RespErrors.FromResult(call.Spec.Name, e.Result));
        }
    }

    private static async Task<ResponseWriter> ScanAsync(CommandCall call)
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
                if (!call.TryGetInteger(i + 1, out count))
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
        var filter = CreateFilter(call, pattern);
        var isSupportedType = type is null or "string" or "hash";
        var from = cursor > long.MaxValue ? long.MaxValue : (long)cursor;
        var page = await new KeyScan(call.Server.Node).ReadAsync(
            from,
            (int)Math.Min(count, MaxCount),
            RoundsPerCall,
            k => isSupportedType && filter(k),
            call.Server.Stopping
        );
        var keys = type is null ? page.Keys : await FilterByTypeAsync(call, page.Keys, type == "hash");
        return writer =>
        {
            writer.Array(2);
            writer.Bulk(page.Cursor.ToString(CultureInfo.InvariantCulture));
            WriteKeys(writer, keys);
        };
    }

    // Filters keys by type. Each key must be read, because the listing does not include the types.
    private static async Task<IReadOnlyList<Key>> FilterByTypeAsync(CommandCall call, IReadOnlyList<Key> keys, bool wantsHashes)
    {
        var found = new List<Key>();
        foreach (var chunk in keys.Chunk(MaxConcurrentGets))
        {
            foreach (var (key, result) in chunk.Zip(await Task.WhenAll(chunk.Select(k => call.RunAsync(k, Operation.Get)))))
            {
                if (result.Kind != ResultKind.Done)
                    throw new KeyScanException(result);
                if (result.Value is not null && (result.ValueKind == ValueKind.Hash) == wantsHashes)
                    found.Add(key);
            }
        }
        return found;
    }

    private static async Task<ResponseWriter> KeysAsync(CommandCall call)
    {
        var (scan, filter, found, bytes, maxBytes) = (
            new KeyScan(call.Server.Node),
            CreateFilter(call, call[1]),
            new List<Key>(),
            0L,
            call.Server.Settings.MaxOutputBytes
        );
        for (var cursor = 0L; ; )
        {
            var page = await scan.ReadAsync(cursor, MaxCount, RoundsPerCall, filter, call.Server.Stopping);
            found.AddRange(page.Keys);
            bytes += page.Keys.Sum(k => (long)k.Length + RespParser.ArgumentOverheadBytes);
            if (bytes > maxBytes)
                return Fail(
                    $"ERR KEYS matched more than {maxBytes} bytes of keys (firecloud.resp.max-output). Use SCAN instead."
                );
            if (!call.Connection.ChargeRetainedBytes(bytes))
                return Fail(RespErrors.Evicted);
            cursor = page.Cursor;
            if (cursor == 0)
                return writer => WriteKeys(writer, found);
        }
    }

    private static async Task<ResponseWriter> RandomKeyAsync(CommandCall call)
    {
        var (scan, filter) = (new KeyScan(call.Server.Node), CreateFilter(call, null));
        var start = Random.Shared.NextInt64(KeyScan.GetLeafCount(call.Server.Node));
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

    private static async Task<ResponseWriter> FlushAsync(CommandCall call)
    {
        if (call.Count > 2 || (call.Count == 2 && !call.Is(1, "ASYNC") && !call.Is(1, "SYNC")))
            return Fail(RespErrors.Syntax);
        if (!call.Server.Settings.AllowsFlush)
        {
            return Fail(
                $"ERR {call.Spec.Name} is disabled. Set firecloud.resp.allow-flushall = on for this node, or delete the keys with SCAN and DEL."
            );
        }
        var (scan, filter, deleted) = (new KeyScan(call.Server.Node), CreateFilter(call, null), 0L);
        try
        {
            for (var cursor = 0L; ; )
            {
                var page = await scan.ReadAsync(cursor, MaxCount, RoundsPerCall, filter, call.Server.Stopping);
                foreach (var chunk in page.Keys.Chunk(MaxConcurrentDeletes))
                {
                    var results = await DeleteAsync(call, chunk);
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

    /// <summary>Returns the error reply for FLUSHALL or FLUSHDB, or null if all of the given operations completed.</summary>
    /// <param name="command">The name of the command.</param>
    /// <param name="deleted">The number of keys that the command has deleted so far.</param>
    /// <param name="results">The results of the most recent batch of deletes, or the result of a failed scan.</param>
    internal static string? FlushError(string command, long deleted, OperationResult[] results)
    {
        var failures = Array.FindAll(results, r => r.Kind != ResultKind.Done);
        if (failures.Length == 0)
            return null;
        if (Array.FindIndex(failures, r => r.Kind == ResultKind.Unknown) is >= 0 and var unknown)
            return $"{RespErrors.FromResult(command, failures[unknown])} At least {deleted} keys were deleted.";
        var error = RespErrors.FromResult(command, failures[^1]);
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
    private static Predicate<Key> CreateFilter(CommandCall call, byte[]? pattern)
    {
        var user = call.Session.User!;
        return key => user.CanSeeKey(key.Bytes) && (pattern is null || Glob.Matches(pattern, key.Span));
    }

    private static void WriteKeys(RespWriter writer, IReadOnlyList<Key> keys)
    {
        writer.Array(keys.Count);
        foreach (var key in keys)
            writer.Bulk(key.Span);
    }

    private static ResponseWriter Fail(string error) => writer => writer.Error(error);
}
