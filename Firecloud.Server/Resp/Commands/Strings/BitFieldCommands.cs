using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Implements BITFIELD and BITFIELD_RO, which treat a string as an array of integers of any width.</summary>
internal static class BitFieldCommands
{
    private const long MaxRedisBits = 1L << 32;

    private static readonly Update SetValue = new() { Change = UpdateChange.Set };

    public static readonly CommandSpec[] All =
    [
        new("BITFIELD", -2, CommandFlags.Write)
        {
            Syntax = "key [GET type offset | SET type offset value | INCRBY type offset number | OVERFLOW WRAP | SAT | FAIL …]",
            Group = "string",
            Since = "3.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Reads and changes integers at bit offsets. A type is `i1` to `i64` or `u1` to `u63`. An offset that "
                + "starts with `#` counts integers of that type. SET returns the previous integer, and INCRBY the new one.",
            Differences = "The command fails if the result would exceed `limits.value`.",
            Plan = Plan,
        },
        new("BITFIELD_RO", -2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key [GET type offset …]",
            Group = "string",
            Since = "6.0.0",
            Keys = KeyPositions.One,
            Summary = "Acts like BITFIELD, but only reads.",
            Plan = Plan,
        },
    ];

    private enum Overflow
    {
        Wrap,
        Saturate,
        Fail,
    }

    private static ResponseWriter Plan(CommandCall call)
    {
        List<Step> steps = [];
        if (Parse(call, steps) is { } invalid)
            return Fail(invalid);
        var writtenBytes = steps.Max(step => step.Number is null ? default(long?) : (step.Offset + step.Width + 7) / 8);
        if (writtenBytes > 0 && call.Spec.Flags.HasFlag(CommandFlags.ReadOnly))
            return Fail("ERR BITFIELD_RO only supports the GET subcommand");
        if (writtenBytes > call.Server.Node.Limits.MaxValueBytes)
            return Fail(ValueTooLong(call));
        var get = call.Submit(call[1], Operation.Get);
        List<long?>? results = null;
        if (writtenBytes is { } minBytes)
        {
            call.SubmitDependent(call[1], () =>
            {
                var value = new byte[Math.Max(minBytes, get.Result.Value?.Length ?? 0)];
                get.Result.Value?.CopyTo(value, 0);
                results = Apply(value);
                return get.Error is null ? Operation.FromUpdate(SetValue, value) : null;
            });
        }
        return writer =>
        {
            if (get.Error is { } error)
            {
                writer.Error(error);
                return;
            }
            writer.Array(steps.Count);
            foreach (var result in results ?? Apply(get.Result.Value ?? []))
            {
                if (result is { } number)
                    writer.Integer(number);
                else
                    writer.Null();
            }
        };

        List<long?> Apply(byte[] value) => steps.ConvertAll(step => step.Apply(value));
    }

    private static string? Parse(CommandCall call, List<Step> steps)
    {
        Overflow? overflow = Overflow.Wrap;
        for (int i = 2, length; i < call.Count; i += length)
        {
            length =
                call.Is(i, "OVERFLOW") ? 2
                : call.Is(i, "GET") ? 3
                : call.Is(i, "SET") || call.Is(i, "INCRBY") ? 4
                : 0;
            if (length == 0 || i + length > call.Count)
                return RespErrors.Syntax;
            if (length == 2)
            {
                overflow =
                    call.Is(i + 1, "WRAP") ? Overflow.Wrap
                    : call.Is(i + 1, "SAT") ? Overflow.Saturate
                    : call.Is(i + 1, "FAIL") ? Overflow.Fail
                    : null;
                if (overflow is null)
                    return "ERR Invalid OVERFLOW type specified";
                continue;
            }
            var isSigned = call[i + 1] is [(byte)'i', ..];
            var isIndex = call[i + 2] is [(byte)'#', ..];
            var number = 0L;
            if (
                call[i + 1].AsSpan() is not [(byte)'i' or (byte)'u', .. var digits]
                || !RespNumber.TryParse(digits, out var width)
                || width < 1
                || width > (isSigned ? 64 : 63)
            )
                return "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
            var unit = isIndex ? width : 1;
            if (
                !RespNumber.TryParse(call[i + 2].AsSpan(isIndex ? 1 : 0), out var offset)
                || offset < 0
                || offset > (MaxRedisBits - 1) / unit
            )
                return "ERR bit offset is not an integer or out of range";
            if (length == 4 && !call.TryGetInteger(i + 3, out number))
                return RespErrors.NotAnInteger;
            steps.Add(
                new(offset * unit, (int)width, isSigned, length == 4 ? number : null, call.Is(i, "INCRBY"), overflow.Value)
            );
        }
        return null;
    }

    // One GET, SET or INCRBY operation of a BITFIELD command. Number is null for GET.
    private sealed record Step(long Offset, int Width, bool IsSigned, long? Number, bool Increments, Overflow Overflow)
    {
        public long? Apply(byte[] value)
        {
            var mask = (Int128.One << Width) - 1;
            var min = IsSigned ? -(Int128.One << (Width - 1)) : 0;
            var bits = Int128.Zero;
            for (var bit = Offset; bit < Offset + Width; bit++)
                bits = (bits << 1) | (bit / 8 < value.Length && BitCommands.IsSet(value, bit) ? 1 : 0);
            var before = Wrap(bits);
            if (Number is not { } number)
                return before;
            // Redis reinterprets a negative value for an unsigned integer as a large one.
            var exact =
                Increments ? (Int128)before + number
                : IsSigned ? number
                : (Int128)unchecked((ulong)number);
            var after = Overflow == Overflow.Wrap ? Wrap(exact) : (long)Int128.Clamp(exact, min, min + mask);
            if (Overflow == Overflow.Fail && after != exact)
                return null;
            var changed = before ^ after;
            for (var bit = Offset + Width - 1; bit >= Offset; bit--, changed >>= 1)
                value[bit / 8] ^= (byte)((changed & 1) << (int)(7 - (bit % 8)));
            return Increments ? after : before;

            long Wrap(Int128 integer) => (long)(((integer - min) & mask) + min);
        }
    }
}
