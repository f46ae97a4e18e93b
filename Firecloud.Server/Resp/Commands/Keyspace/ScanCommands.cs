using System.Buffers.Binary;
using System.Buffers.Text;
using System.Globalization;
using Firecloud.Actors.Node;
using Firecloud.Protocol.Model;
using Firecloud.Server.Ranges;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>
/// Implements SCAN and RANDOMKEY. Key order reads only the relevant keys, and reads them sequentially. Hash order reads the keys
/// of all databases at random, but its positions are numbers, which can be chosen uniformly and never become invalid.
/// </summary>
internal static class ScanCommands
{
    private const string Group = "generic";
    private const int DefaultCount = 10;
    private const int MaxCount = 10_000;
    private const int WindowsPerScan = 64;
    private const int RandomKeyCandidates = 256;
    private const int NearbyLeaves = 16;

    public static readonly CommandSpec[] All =
    [
        new("SCAN", -2, CommandFlags.ReadOnly)
        {
            Syntax = "cursor [MATCH pattern] [COUNT count] [TYPE type]",
            Group = Group,
            Since = "2.8.0",
            Summary =
                "Iterates over the keys incrementally. Returns the next cursor and a batch of keys. If the pattern starts with literal "
                + "text, or if the user has key prefixes, the command reads only the keys with those prefixes.",
            Atomicity =
                "Not a snapshot. A key that exists throughout the iteration is returned, and a key that never exists during the iteration is not returned. "
                + "Cursors never expire and work on any node. An iteration can repeat keys, as [SCAN cursors](redis-protocol.md#scan-cursors) explains.",
            Differences = "COUNT is capped at 10000.",
            Run = call => call.RunOnRangesAsync(ScanAsync),
        },
        new("RANDOMKEY", 1, CommandFlags.ReadOnly)
        {
            Group = Group,
            Summary = "Returns a random key, or null if there are no keys.",
            Atomicity = RangeCommands.ListingAtomicity,
            Differences =
                "The choice is not uniform. A key that follows a large gap in hash order is returned more often. For a user with key "
                + "prefixes and in databases 1 to 15, the same applies to gaps in byte order, and some keys of a large prefix may never be chosen. "
                + "Only about the first 256 keys of a hash bucket can be chosen.",
            Run = call => call.RunOnRangesAsync(RandomKeyAsync),
        },
    ];

    /// <summary>Writes keys as an array of bulk strings.</summary>
    public static void WriteKeys(RespWriter writer, IReadOnlyList<Key> keys)
    {
        writer.Array(keys.Count);
        foreach (var key in keys)
            writer.Bulk(key.Span);
    }

    private static async Task<ResponseWriter> ScanAsync(CommandCall call, UserRanges ranges)
    {
        if (!Utf8Parser.TryParse(call[1], out ulong cursor, out var used) || used != call[1].Length)
            return Fail("ERR invalid cursor");
        byte[]? pattern = null;
        var count = (long)DefaultCount;
        string? type = null;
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
        if (Glob.Validate(pattern) is { } invalid)
            return Fail(invalid);
        var options = new ScanOptions(pattern, (int)Math.Min(count, MaxCount), type);
        var page = await ReadPageAsync(call, ranges, (long)Math.Min(cursor, long.MaxValue), options);
        var keys = pattern is null ? page.Keys : await RangeCommands.MatchAsync(call, pattern, page.Keys, retainedBytes: 0);
        return writer =>
        {
            writer.Array(2);
            writer.Bulk(page.Cursor.ToString(CultureInfo.InvariantCulture));
            WriteKeys(writer, keys);
        };
    }

    private static async Task<KeyScanResult> ReadPageAsync(CommandCall call, UserRanges ranges, long cursor, ScanOptions options)
    {
        var user = ranges.User;
        var prefix = Glob.GetLiteralPrefix(options.Pattern);
        var interval = RangeCommands.GetInterval(call, prefix);
        if (cursor == 0)
            return await ReadInKeyOrderAsync(call, ranges, interval, options);
        if (!ScanAnchors.IsAnchorCursor(cursor))
            return await ReadInLeafOrderAsync(call, ranges, cursor, start: null, options);
        var anchors = call.Server.ScanAnchors;
        var anchor = await anchors.FindAsync(cursor, IsCandidate, ranges);
        if (ScanAnchors.IsInLeafOrder(cursor))
        {
            // If the anchor is no longer known, only its hash bucket is read again.
            options = options with { Count = Math.Max(options.Count, anchor?.Keys ?? 0) };
            return await ReadInLeafOrderAsync(call, ranges, anchors.GetLeaf(cursor), anchor?.First, options);
        }
        if (anchor is { Keys: 1 })
            return await ReadInKeyOrderAsync(
                call,
                ranges,
                interval with
                {
                    Start = DatabaseKeys.ToName(anchor.First.Bytes),
                },
                options
            );
        // The cursor's key is no longer known, so restart in hash order. This may repeat keys but skips none, and hash order
        // cursors always stay valid.
        return await ReadInLeafOrderAsync(call, ranges, leaf: 0, start: null, options);

        bool IsCandidate(Key key)
        {
            var name = DatabaseKeys.ToName(key.Bytes);
            var isScanned = ScanAnchors.IsInLeafOrder(cursor) || interval.Contains(name);
            return DatabaseKeys.GetNumber(key.Span) == call.Database && isScanned && user.CanSeeKey(name);
        }
    }

    // The cursor is the number of the next hash bucket (Merkle tree leaf), or an anchor if the page ends within a bucket.
    private static async Task<KeyScanResult> ReadInLeafOrderAsync(
        CommandCall call,
        UserRanges ranges,
        long leaf,
        Key? start,
        ScanOptions options
    )
    {
        var leaves = LeafOrder.CountLeaves(call.Server.Node.Configuration.Shards);
        if (leaf >= leaves)
            return new KeyScanResult([], 0);
        // A user who is restricted to key prefixes scans a fixed number of hash buckets at most. This bounds the work without
        // revealing how many other keys exist.
        var end = ranges.User.Prefixes.Count == 0 ? leaves : Math.Min(leaves, leaf + (leaves / WindowsPerScan));
        var page = await ranges.ReadLeavesAsync(leaf, end, options.Count, start);
        return new KeyScanResult(
            [.. page.Entries.Where(e => options.MatchesKind(e.ValueKind)).Select(e => DatabaseKeys.ToName(e.Key))],
            page.Next is { } next ? call.Server.ScanAnchors.Add(next, inLeafOrder: true) : page.End % leaves
        );
    }

    // Reads one key more than the client has requested. The next call resumes at that key. If there is none, the scan is
    // complete.
    private static async Task<KeyScanResult> ReadInKeyOrderAsync(
        CommandCall call,
        UserRanges ranges,
        KeyInterval interval,
        ScanOptions options
    )
    {
        var entries = await ranges.ReadKeysAsync(interval, options.Count + 1);
        var matches = entries.Take(options.Count).Where(e => options.MatchesKind(e.ValueKind));
        var cursor =
            entries.Count > options.Count
                ? call.Server.ScanAnchors.Add(ranges.ToKey(entries[^1].Key.Bytes), inLeafOrder: false)
                : 0;
        return new KeyScanResult([.. matches.Select(e => e.Key)], cursor);
    }

    private static async Task<ResponseWriter> RandomKeyAsync(CommandCall call, UserRanges ranges)
    {
        var candidates = ranges.HasPrefixes
            ? await ReadRandomRangeAsync(call, ranges)
            : await ReadRandomLeafAsync(call.Server.Node, ranges);
        var key = candidates.Count == 0 ? null : candidates[Random.Shared.Next(candidates.Count)].Bytes;
        return writer => writer.Bulk(key);
    }

    // Returns the first keys of the next nonempty hash bucket from a random position, or all keys of a small database.
    private static async Task<IReadOnlyList<Key>> ReadRandomLeafAsync(FirecloudNode node, UserRanges ranges)
    {
        var leaves = LeafOrder.CountLeaves(node.Configuration.Shards);
        var start = Random.Shared.NextInt64(leaves);
        var nearbyEnd = Math.Min(leaves, start + NearbyLeaves);
        if (await ReadFirstLeafAsync(ranges, start, nearbyEnd) is { } nearby)
            return nearby;
        // Finding one of a few keys in hash order would read most keys of the other databases.
        if (await ranges.ReadKeysAsync(KeyInterval.All, RandomKeyCandidates) is { Count: < RandomKeyCandidates } all)
            return [.. all.Select(e => e.Key)];
        return await ReadFirstLeafAsync(ranges, nearbyEnd, leaves) ?? await ReadFirstLeafAsync(ranges, 0, start) ?? [];
    }

    // Returns the first keys of the first nonempty hash bucket in [first, end), or null if there is none.
    private static async Task<IReadOnlyList<Key>?> ReadFirstLeafAsync(UserRanges ranges, long first, long end)
    {
        for (var leaf = first; leaf < end; )
        {
            var page = await ranges.ReadLeavesAsync(leaf, end, count: 1);
            leaf = page.End;
            if (page.Next is not null)
                page = await ranges.ReadLeavesAsync(leaf, leaf + 1, RandomKeyCandidates);
            if (page.Entries.Count > 0)
                return [.. page.Entries.Select(e => e.Key)];
        }
        return null;
    }

    // Returns consecutive keys from a random position in one of the user's prefixes.
    private static async Task<IReadOnlyList<Key>> ReadRandomRangeAsync(CommandCall call, UserRanges ranges)
    {
        foreach (var prefix in ranges.User.Prefixes.DefaultIfEmpty([]).Shuffle())
        {
            var interval = RangeCommands.GetInterval(call, prefix);
            var entries = await ranges.ReadKeysAsync(interval, RandomKeyCandidates);
            if (entries.Count == RandomKeyCandidates && await ranges.ReadKeysAsync(interval, 1, isReverse: true) is [var last])
            {
                var position = GetRandomPosition(entries[0].Key.Span, last.Key.Span, call.Server.Node.Limits.MaxKeyBytes);
                if (interval.Intersect(new(position, null)) is { } rest)
                    entries.AddRange(await ranges.ReadKeysAsync(rest, RandomKeyCandidates));
            }
            if (entries.Count > 0)
                return [.. entries.Select(e => e.Key)];
        }
        return [];
    }

    // Interpolates between two keys by treating the four bytes that follow their common prefix as a number.
    private static byte[] GetRandomPosition(ReadOnlySpan<byte> first, ReadOnlySpan<byte> last, int maxKeyBytes)
    {
        var common = first.CommonPrefixLength(last);
        var low = ToNumber(first[common..]);
        var high = ToNumber(last[common..]);
        byte[] position = [.. first[..common], 0, 0, 0, 0];
        var number = low + (long)(Random.Shared.NextDouble() * (high - low));
        BinaryPrimitives.WriteUInt32BigEndian(position.AsSpan(common), (uint)number);
        return position[..Math.Min(position.Length, maxKeyBytes)];

        static long ToNumber(ReadOnlySpan<byte> bytes) => BinaryPrimitives.ReadUInt32BigEndian([.. bytes, 0, 0, 0, 0]);
    }

    // The cursor is 0 when the iteration is complete.
    private sealed record KeyScanResult(IReadOnlyList<Key> Keys, long Cursor);

    private sealed record ScanOptions(byte[]? Pattern, int Count, string? Type)
    {
        public bool MatchesKind(ValueKind kind) => Type is null || Type == ValueKinds.GetName(kind);
    }
}
