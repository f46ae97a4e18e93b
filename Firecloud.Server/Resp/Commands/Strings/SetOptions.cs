using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands.Keyspace;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Strings;

/// <summary>The parsed options of a Redis SET or MSETEX command, which follow the keys and the values.</summary>
internal sealed class SetOptions
{
    public static readonly SetOptions None = new();
    public static readonly SetOptions IfAbsent = new() { Condition = UpdateCondition.Absent };

    private ExpiryFormat? _format;
    private int _timeIndex; // The index of the expiration argument.
    private bool _keepsExpiry;
    private ExpiryTime? _expiry;

    /// <summary>
    /// Gets the condition under which the value is set: always, if the key does not exist (NX), if it exists (XX), or according
    /// to a <see cref="ValueComparison"/>.
    /// </summary>
    public UpdateCondition Condition { get; private set; } = UpdateCondition.None;

    /// <summary>
    /// Gets the value or digest that the condition compares against, or null if the condition is not a comparison.
    /// </summary>
    public byte[]? Expected { get; private set; }

    /// <summary>True if the GET option was given, so that the command returns the previous value.</summary>
    public bool ReturnsPreviousValue { get; private set; }

    /// <summary>Parses the options of a command.</summary>
    /// <param name="call">The command to parse.</param>
    /// <param name="start">The index of the first option.</param>
    /// <param name="error">Receives the error for the client if the options are invalid.</param>
    /// <returns>The parsed options, or null if they are invalid.</returns>
    public static SetOptions? TryParse(CommandCall call, int start, out string error)
    {
        var options = new SetOptions();
        error = RespErrors.Syntax;
        for (var i = start; i < call.Count; i++)
        {
            if (!options.TryParseOption(call, ref i, ref error))
                return null;
        }
        error = "";
        if (options._format is not { } format)
            return options;
        error = ExpiryTime.Parse(call, options._timeIndex, format, out var time) ?? "";
        options._expiry = time;
        return error.Length == 0 ? options : null;
    }

    /// <summary>
    /// True if the previous value can be inferred from the success of the SET. With NX, the key did not exist. With IFEQ, the key
    /// had the expected value.
    /// </summary>
    public bool ConditionImpliesPreviousValue => Condition is UpdateCondition.Absent or UpdateCondition.ValueEquals;

    /// <summary>
    /// Creates the single operation that implements the SET command. The operation does not request the previous value if that
    /// value follows from the command's condition. For example, a successful SET NX implies that there was no value.
    /// </summary>
    /// <param name="value">The value to set.</param>
    public Operation ToOperation(byte[] value) => ToOperation(value, Condition);

    /// <summary>Creates the operation with another condition than that of the options.</summary>
    public Operation ToOperation(byte[] value, UpdateCondition condition)
    {
        var isPut = condition == UpdateCondition.None && !_keepsExpiry && !ReturnsPreviousValue;
        var operation = isPut ? Operation.Put(value) : ToUpdate(value, condition);
        return _expiry is { } expiry ? expiry.ApplyTo(operation) : operation;
    }

    private Operation ToUpdate(byte[] value, UpdateCondition condition)
    {
        var rule =
            _keepsExpiry ? ExpiryRule.Keep
            : _expiry is null ? ExpiryRule.None
            : ExpiryRule.At;
        return Operation.FromUpdate(
            new Update
            {
                If = condition,
                Change = UpdateChange.Set,
                Expiry = rule,
                RequiresString = ReturnsPreviousValue || Expected is not null,
            },
            value
        ) with
        {
            Expected = Expected,
            ReturnsOld = ReturnsPreviousValue && !ConditionImpliesPreviousValue,
        };
    }

    private bool TryParseOption(CommandCall call, ref int index, ref string error)
    {
        var hasNext = index + 1 < call.Count;
        if (call.Is(index, "NX"))
            return TrySetCondition(UpdateCondition.Absent);
        if (call.Is(index, "XX"))
            return TrySetCondition(UpdateCondition.Present);
        if (ValueComparison.ParseCondition(call[index]) is not null)
        {
            if (Condition != UpdateCondition.None)
                return false;
            if (!ValueComparison.TryParse(call, index, out var comparison, out var comparisonError))
            {
                error = comparisonError;
                return false;
            }
            index++;
            Expected = comparison.Expected;
            return TrySetCondition(comparison.Condition);
        }
        if (call.Is(index, "GET"))
        {
            ReturnsPreviousValue = true;
            return true;
        }
        if (call.Is(index, "KEEPTTL") && _format is null)
        {
            _keepsExpiry = true;
            return true;
        }
        if (
            ExpiryFormat.FromOption(call[index]) is not { } format
            || _keepsExpiry
            || !hasNext
            || (_format is { } other && other != format)
        )
            return false;
        _format = format;
        _timeIndex = ++index;
        return true;
    }

    private bool TrySetCondition(UpdateCondition condition)
    {
        if (Condition != UpdateCondition.None && Condition != condition)
            return false;
        Condition = condition;
        return true;
    }
}
