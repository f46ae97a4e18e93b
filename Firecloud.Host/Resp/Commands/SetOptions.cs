using Firecloud.Protocol;

namespace Firecloud.Host.Resp;

/// <summary>The parsed options of a Redis SET command, which follow the key and the value.</summary>
internal sealed class SetOptions
{
    private TimeForm? _form;
    private int _time; // The index of the expiration argument.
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
    public bool ReturnsOld { get; private set; }

    /// <summary>Parses the options of a SET command.</summary>
    /// <param name="call">The SET command to parse.</param>
    /// <param name="error">Receives the error for the client if the options are invalid.</param>
    /// <returns>The parsed options, or null if they are invalid.</returns>
    public static SetOptions? TryRead(CommandCall call, out string error)
    {
        var options = new SetOptions();
        error = RespErrors.Syntax;
        for (var i = 3; i < call.Count; i++)
        {
            if (!options.TryTake(call, ref i, ref error))
                return null;
        }
        error = "";
        if (options._form is not { } form)
            return options;
        error = ExpiryTime.TryRead(call, options._time, form, out var time) ?? "";
        options._expiry = time;
        return error.Length == 0 ? options : null;
    }

    /// <summary>True if a satisfied condition already determines the previous value, as with NX and IFEQ.</summary>
    public bool SaysOld => Condition is UpdateCondition.Absent or UpdateCondition.ValueEquals;

    /// <summary>
    /// Creates the single operation that implements the SET command. The operation requests the previous value only if the
    /// condition does not already determine it.
    /// </summary>
    /// <param name="value">The value to set.</param>
    public Operation ToOperation(byte[] value)
    {
        var isPut = Condition == UpdateCondition.None && !_keepsExpiry && !ReturnsOld;
        var operation = isPut ? Operation.Put(value) : ToUpdate(value);
        return _expiry is { } expiry ? expiry.On(operation) : operation;
    }

    private Operation ToUpdate(byte[] value)
    {
        var rule =
            _keepsExpiry ? ExpiryRule.Keep
            : _expiry is null ? ExpiryRule.None
            : ExpiryRule.At;
        return Operation.Of(
            new Update
            {
                If = Condition,
                Change = UpdateChange.Set,
                Expiry = rule,
                SparesHashes = ReturnsOld || Expected is not null,
            },
            value
        ) with
        {
            Expected = Expected,
            ReturnsOld = ReturnsOld && !SaysOld,
        };
    }

    private bool TryTake(CommandCall call, ref int at, ref string error)
    {
        var hasNext = at + 1 < call.Count;
        if (call.Is(at, "NX"))
            return TryCondition(UpdateCondition.Absent);
        if (call.Is(at, "XX"))
            return TryCondition(UpdateCondition.Present);
        if (ValueComparison.Of(call[at]) is not null)
        {
            if (Condition != UpdateCondition.None)
                return false;
            if (!ValueComparison.TryRead(call, at, out var comparison, out var wrong))
            {
                error = wrong;
                return false;
            }
            at++;
            Expected = comparison.Expected;
            return TryCondition(comparison.Condition);
        }
        if (call.Is(at, "GET"))
            return ReturnsOld = true;
        if (call.Is(at, "KEEPTTL") && _form is null)
            return _keepsExpiry = true;
        if (TimeForm.Of(call[at]) is not { } form || _keepsExpiry || !hasNext || (_form is { } other && other != form))
            return false;
        (_form, _time) = (form, ++at);
        return true;
    }

    private bool TryCondition(UpdateCondition condition)
    {
        if (Condition != UpdateCondition.None && Condition != condition)
            return false;
        Condition = condition;
        return true;
    }
}
