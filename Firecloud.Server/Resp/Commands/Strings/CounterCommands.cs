using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>Implements the Redis counter commands INCR, DECR, INCRBY, DECRBY and INCRBYFLOAT.</summary>
internal static class CounterCommands
{
    private const CommandFlags Flags = CommandFlags.Write | CommandFlags.Fast;
    private const string IntegerFormatDifference =
        "Stored values such as +5 or 007 are accepted as integers. Redis accepts only the canonical forms 5 and 7.";

    private static readonly Update AddDecimal = new() { Change = UpdateChange.AddDecimal, ReturnsNew = true };

    public static readonly CommandSpec[] All =
    [
        CreateSpec(
            "INCR",
            2,
            "key",
            "Increments a 64-bit integer by 1 and returns the result. A missing key is treated as 0.",
            _ => 1
        ),
        CreateSpec("DECR", 2, "key", "Decrements a 64-bit integer by 1 and returns the result.", _ => -1),
        CreateSpec("INCRBY", 3, "key number", "Increments a 64-bit integer by the given number and returns the result.", call =>
            call.TryGetInteger(2, out var number) ? number : null
        ),
        CreateSpec("DECRBY", 3, "key number", "Decrements a 64-bit integer by the given number and returns the result.", call =>
            call.TryGetInteger(2, out var number) ? unchecked(-number) : null
        ),
        new("INCRBYFLOAT", 3, Flags)
        {
            Syntax = "key number",
            Group = "string",
            Since = "2.6.0",
            Keys = KeyPositions.One,
            Summary = "Increments a value by a decimal number and returns the result. A missing key is treated as 0.",
            Differences =
                "Firecloud uses exact decimal arithmetic with 28 digits, up to 17 of them after the decimal point, so 0.1 plus 0.2 is 0.3. Redis uses binary floating point, "
                + "so its last digits may differ. Magnitudes above 1e28, inf, nan and hexadecimal numbers are refused.",
            Plan = AddFloat,
        },
    ];

    private static CommandSpec CreateSpec(
        string name,
        int arity,
        string syntax,
        string summary,
        Func<CommandCall, long?> delta
    ) =>
        new(name, arity, Flags)
        {
            Syntax = syntax,
            Group = "string",
            Keys = KeyPositions.One,
            Summary = summary,
            Differences = IntegerFormatDifference,
            Plan = call => Add(call, delta(call)),
        };

    private static ResponseWriter Add(CommandCall call, long? delta)
    {
        if (delta is not { } number)
            return writer => writer.Error(RespErrors.NotAnInteger);
        // long.MinValue is the only 64-bit integer that cannot be negated.
        if (number == long.MinValue && call.Spec.Name == "DECRBY")
            return writer => writer.Error("ERR decrement would overflow");
        var request = call.Submit(call[1], Operation.Increment(number));
        return writer => Write(writer, request);
    }

    private static void Write(RespWriter writer, RespRequest request)
    {
        if (request.Error is { } error)
            writer.Error(error);
        else if (request.Applied)
            writer.Integer(request.Result.Number);
        else
            writer.Error(
                request.Result.ValueKnown && RespNumber.TryParse(request.Result.Value ?? "0"u8, out _)
                    ? RespErrors.Overflow
                    : RespErrors.NotAnInteger
            );
    }

    private static ResponseWriter AddFloat(CommandCall call)
    {
        if (!Decimals.TryRead(call[2], out _))
            return writer => writer.Error(RespFloats.GetIncrementError(call[2], RespErrors.NotAFloat));
        var request = call.Submit(call[1], Operation.FromUpdate(AddDecimal, call[2]));
        return Responses.RespondTo(request, (writer, request) =>
        {
            if (!request.Applied)
                writer.Error(GetIncrementError(request));
            else if (request.Result.ValueKnown)
                writer.Bulk(request.Result.Value);
            else
                writer.Error(RespErrors.ResultUnavailable);
        });
    }

    private static string GetIncrementError(RespRequest request) =>
        request.Result.ValueKnown
            ? RespFloats.GetIncrementError(request.Result.Value ?? "0"u8, RespErrors.NotAFloat)
            : RespErrors.NotAFloat;
}
