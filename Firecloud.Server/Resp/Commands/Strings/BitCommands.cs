using System.Collections;
using System.Numerics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>
/// Implements the Redis commands that operate on the bits of a value. Bit 0 is the most significant bit of the first byte.
/// </summary>
internal static class BitCommands
{
    private const string Group = "string";
    private const int MaxCombinedBytes = 64 << 20;

    private static readonly string[] Operators = ["AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE"];

    public static readonly CommandSpec[] All =
    [
        new("SETBIT", 4, CommandFlags.Write)
        {
            Syntax = "key offset value",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Sets the bit at an offset to 0 or 1 and returns its previous value. A value that is too short is padded with zero bytes.",
            Differences =
                "The command fails if the result would exceed the maximum value size (`limits.value`, 1 MiB by default).",
            Plan = SetBit,
        },
        new("GETBIT", 3, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key offset",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary = "Returns the bit at an offset, or 0 if the offset is beyond the end of the value.",
            Plan = GetBit,
        },
        new("BITCOUNT", -2, CommandFlags.ReadOnly)
        {
            Syntax = "key [start end [BYTE | BIT]]",
            Group = Group,
            Since = "2.6.0",
            Keys = KeyPositions.One,
            Summary = "Counts the set bits in a value, or in a range of its bytes or bits. Negative offsets count from the end.",
            Plan = BitCount,
        },
        new("BITPOS", -3, CommandFlags.ReadOnly)
        {
            Syntax = "key bit [start [end [BYTE | BIT]]]",
            Group = Group,
            Since = "2.8.7",
            Keys = KeyPositions.One,
            Summary =
                "Returns the position of the first bit that has the given value, or -1 if there is none. If `end` is omitted, the value is treated as padded with zeros on the right.",
            Plan = BitPosition,
        },
        new("BITOP", -4, CommandFlags.Write)
        {
            Syntax = "AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destination key [key …]",
            Group = Group,
            Since = "2.6.0",
            Keys = new KeyPositions(2, -1, 1),
            Summary =
                "Stores the bitwise combination of values and returns its length. Shorter values are padded with zeros. "
                + "DIFF keeps the bits that only the first value has, DIFF1 those that only the others have, "
                + "ANDOR those that the first shares with any other, and ONE those that exactly one value has.",
            Atomicity = CommandSpec.AtomicOverAllKeys,
            Differences = "The padded values may total 64 MiB. DIFF, DIFF1, ANDOR and ONE require Redis 8.2 or later.",
            IsExpensive = true,
            Plan = Combine,
        },
    ];

    private static ResponseWriter Combine(CommandCall call)
    {
        if (Array.Find(Operators, candidate => call.Is(1, candidate)) is not { } name)
            return Fail($"{RespErrors.Syntax}. Use BITOP {call.Spec.Syntax}.");
        if (name == "NOT" && call.Count > 4)
            return Fail("ERR BITOP NOT must be called with a single source key.");
        if (name is "DIFF" or "DIFF1" or "ANDOR" && call.Count == 4)
            return Fail($"ERR BITOP {name} must be called with at least two source keys.");
        var gets = Array.ConvertAll(call.Arguments[3..], key => call.Submit(key, Operation.Get));
        string? error = null;
        var length = 0;
        call.SubmitDependent(call[2], () =>
        {
            length = gets.Max(get => get.Result.Value?.Length ?? 0);
            error = Array.Find(gets, get => get.Error is not null)?.Error;
            if ((long)length * gets.Length > MaxCombinedBytes)
                error ??=
                    $"ERR BITOP would combine {gets.Length} values of {length} bytes for '{RespErrors.Excerpt(call[2])}', "
                    + $"but the limit is {MaxCombinedBytes} bytes. Combine fewer keys at a time.";
            if (error is not null)
                return null;
            var bits = gets.Select(get => new BitArray(get.Result.Value ?? []) { Length = 8 * length });
            var value = new byte[length];
            Apply(name, bits.First(), bits.Skip(1)).CopyTo(value, 0);
            return length == 0 ? Operation.Delete() : Operation.Put(value);
        });
        return writer =>
        {
            if (error is not null)
                writer.Error(error);
            else
                writer.Integer(length);
        };
    }

    // Combines the values in place.
    private static BitArray Apply(string name, BitArray first, IEnumerable<BitArray> others) =>
        name switch
        {
            "AND" => others.Aggregate(first, (a, b) => a.And(b)),
            "OR" => others.Aggregate(first, (a, b) => a.Or(b)),
            "XOR" => others.Aggregate(first, (a, b) => a.Xor(b)),
            "NOT" => first.Not(),
            "DIFF" => first.And(Unite(others).Not()),
            "DIFF1" => first.Not().And(Unite(others)),
            "ANDOR" => first.And(Unite(others)),
            _ => KeepUniqueBits(first, others),
        };

    private static BitArray Unite(IEnumerable<BitArray> values) => values.Aggregate((a, b) => a.Or(b));

    private static BitArray KeepUniqueBits(BitArray first, IEnumerable<BitArray> others)
    {
        var repeated = new BitArray(first.Length);
        foreach (var other in others)
        {
            repeated.Or(new BitArray(first).And(other));
            first.Or(other);
        }
        return first.Xor(repeated);
    }

    private static ResponseWriter SetBit(CommandCall call)
    {
        if (!call.TryGetInteger(2, out var offset) || offset < 0)
            return Fail("ERR bit offset is not an integer or out of range");
        if (call[3] is not [(byte)'0' or (byte)'1'])
            return Fail("ERR bit is not an integer or out of range");
        if (offset > int.MaxValue)
            return Fail(ValueTooLong(call));
        var update = new Update { Change = UpdateChange.SetBit, Offset = (int)offset };
        var request = call.Submit(call[1], Operation.FromUpdate(update, [(byte)(call[3][0] - '0')]));
        return RespondWithNumber(call, request);
    }

    private static ResponseWriter GetBit(CommandCall call)
    {
        if (!call.TryGetInteger(2, out var offset) || offset < 0)
            return Fail("ERR bit offset is not an integer or out of range");
        return ReadAndCompute(call, value => offset / 8 < value.Length && IsSet(value, offset) ? 1 : 0);
    }

    private static ResponseWriter BitCount(CommandCall call)
    {
        if (call.Count is 3 or > 5)
            return Fail(RespErrors.Syntax);
        if (call.Count == 2)
            return ReadAndCompute(call, value => CountSetBits(value, 0, 8L * value.Length));
        if (!call.TryGetInteger(2, out var start) || !call.TryGetInteger(3, out var end))
            return Fail(RespErrors.NotAnInteger);
        if (!TryParseUnit(call, 4, out var unitsPerByte))
            return Fail(RespErrors.Syntax);
        return ReadAndCompute(call, value =>
        {
            var (from, length) = SubstringCommands
                .ToRange(start, end, value.Length * unitsPerByte)
                .GetOffsetAndLength(value.Length * unitsPerByte);
            return CountSetBits(value, from * (8L / unitsPerByte), (from + length) * (8L / unitsPerByte));
        });
    }

    private static ResponseWriter BitPosition(CommandCall call)
    {
        if (call.Count > 6)
            return Fail(RespErrors.Syntax);
        if (!call.TryGetInteger(2, out var bit))
            return Fail(RespErrors.NotAnInteger);
        if (bit is not (0 or 1))
            return Fail("ERR The bit argument must be 1 or 0.");
        var start = 0L;
        var end = -1L;
        if ((call.Count > 3 && !call.TryGetInteger(3, out start)) || (call.Count > 4 && !call.TryGetInteger(4, out end)))
            return Fail(RespErrors.NotAnInteger);
        if (!TryParseUnit(call, 5, out var unitsPerByte))
            return Fail(RespErrors.Syntax);
        return ReadAndCompute(call, value =>
        {
            // A missing key is treated as an infinite sequence of zeros, regardless of the requested range.
            if (value.IsEmpty)
                return bit == 0 ? 0 : -1;
            var (from, length) = SubstringCommands
                .ToRange(start, end, value.Length * unitsPerByte)
                .GetOffsetAndLength(value.Length * unitsPerByte);
            if (length == 0)
                return -1;
            var first = from * (8L / unitsPerByte);
            var last = (from + length) * (8L / unitsPerByte);
            var found = FindFirstBit(value, bit == 1, first, last);
            return found >= 0 || bit == 1 || call.Count > 4 ? found : last;
        });
    }

    private delegate long BitQuery(ReadOnlySpan<byte> value);

    private static ResponseWriter ReadAndCompute(CommandCall call, BitQuery query) =>
        RespondTo(call.Submit(call[1], Operation.Get), (writer, get) => writer.Integer(query(get.Result.Value)));

    // Parses the optional BYTE or BIT argument into the number of offset units per byte, which is 1 or 8.
    private static bool TryParseUnit(CommandCall call, int index, out int unitsPerByte)
    {
        unitsPerByte = call.Count > index && call.Is(index, "BIT") ? 8 : 1;
        return call.Count <= index || unitsPerByte == 8 || call.Is(index, "BYTE");
    }

    public static bool IsSet(ReadOnlySpan<byte> value, long bit) => (value[(int)(bit / 8)] >> (int)(7 - (bit % 8)) & 1) != 0;

    private static long CountSetBits(ReadOnlySpan<byte> value, long from, long to)
    {
        var count = 0L;
        for (; from < to && from % 8 != 0; from++)
            count += IsSet(value, from) ? 1 : 0;
        for (; from + 8 <= to; from += 8)
            count += BitOperations.PopCount(value[(int)(from / 8)]);
        for (; from < to; from++)
            count += IsSet(value, from) ? 1 : 0;
        return count;
    }

    private static long FindFirstBit(ReadOnlySpan<byte> value, bool isSet, long from, long to)
    {
        var nonMatchingByte = (byte)(isSet ? 0 : 255);
        while (from < to)
        {
            if (from % 8 == 0 && from + 8 <= to && value[(int)(from / 8)] == nonMatchingByte)
                from += 8;
            else if (IsSet(value, from) == isSet)
                return from;
            else
                from++;
        }
        return -1;
    }
}
