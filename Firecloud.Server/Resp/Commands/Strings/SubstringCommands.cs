using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Implements the Redis commands that read or modify part of a string value, such as APPEND and GETRANGE.</summary>
internal static class SubstringCommands
{
    private const string Group = "string";

    private static readonly Update AppendUpdate = new() { Change = UpdateChange.Append };

    public static readonly CommandSpec[] All =
    [
        new("APPEND", 3, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = "key value",
            Group = Group,
            Since = "2.0.0",
            Keys = KeyPositions.One,
            Summary = "Appends bytes to a value and returns the new length. A missing key is treated as an empty value.",
            Plan = call => RespondWithNumber(call, call.Submit(call[1], Operation.FromUpdate(AppendUpdate, call[2]))),
        },
        new("SETRANGE", 4, CommandFlags.Write)
        {
            Syntax = "key offset value",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Overwrites part of a value, starting at an offset, and returns the new length. A value that is too short is padded with zero bytes.",
            Differences =
                "The command fails if the result would exceed the maximum value size (`limits.value`, 1 MiB by default). The limit in Redis is 512 MiB.",
            Plan = SetRange,
        },
        new("STRLEN", 2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns the length of a value in bytes, or 0 if the key does not exist.",
            Plan = call => RespondWithLength(call.Submit(call[1], Operation.Get)),
        },
        new("GETRANGE", 4, CommandFlags.ReadOnly)
        {
            Syntax = "key start end",
            Group = Group,
            Since = "2.4.0",
            Keys = KeyPositions.One,
            Summary =
                "Returns the bytes of a value between two inclusive offsets. Negative offsets count from the end. The node reads the entire value internally.",
            Plan = GetRange,
        },
        new("SUBSTR", 4, CommandFlags.ReadOnly)
        {
            Syntax = "key start end",
            Group = Group,
            Keys = KeyPositions.One,
            Summary = "Returns part of a value. This command is the former name of GETRANGE.",
            Plan = GetRange,
        },
    ];

    private static ResponseWriter SetRange(CommandCall call)
    {
        if (!call.TryGetInteger(2, out var offset))
            return Fail(RespErrors.NotAnInteger);
        if (offset < 0)
            return Fail("ERR offset is out of range");
        // An empty argument leaves the value unchanged, so the command only returns the current length.
        if (call[3].Length == 0)
            return RespondWithLength(call.Submit(call[1], Operation.Get));
        const int MaxRedisStringBytes = 512 << 20;
        if (offset > MaxRedisStringBytes - call[3].Length)
            return Fail("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
        var update = new Update { Change = UpdateChange.SetRange, Offset = (int)offset };
        return RespondWithNumber(call, call.Submit(call[1], Operation.FromUpdate(update, call[3])));
    }

    private static ResponseWriter RespondWithLength(RespRequest get) =>
        RespondTo(get, (writer, get) => writer.Integer(get.Result.Value?.Length ?? 0));

    private static ResponseWriter GetRange(CommandCall call)
    {
        if (!call.TryGetInteger(2, out var start) || !call.TryGetInteger(3, out var end))
            return Fail(RespErrors.NotAnInteger);
        return RespondTo(call.Submit(call[1], Operation.Get), (writer, get) =>
            writer.Bulk(get.Result.Value.AsSpan()[ToRange(start, end, get.Result.Value?.Length ?? 0)])
        );
    }

    /// <summary>
    /// Converts Redis-style start and end offsets to a range. Both offsets are inclusive, and negative offsets count from the
    /// end.
    /// </summary>
    /// <param name="start">The first offset, which is clamped to the start of the value.</param>
    /// <param name="end">The last offset, which is clamped to the end of the value.</param>
    /// <param name="length">The length of the value, in the same unit as the offsets.</param>
    /// <returns>The selected range, which is empty if the offsets select nothing.</returns>
    public static Range ToRange(long start, long end, int length)
    {
        if (start < 0 && end < 0 && start > end)
            return ..0;
        start = Math.Max(0, start < 0 ? start + length : start);
        end = Math.Min(length - 1, Math.Max(0, end < 0 ? end + length : end));
        return start > end ? ..0 : (int)start..(int)(end + 1);
    }
}
