using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Execution.Responses;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>
/// Implements the Redis commands that read, set and remove the expiration of a key. Each command is a single operation that the
/// key's owner evaluates.
/// </summary>
internal static class ExpiryCommands
{
    private const string Group = "generic";
    private const string ConditionsDescription =
        "The options apply the change only if the key has no expiration (NX), if it has one (XX), or if the new expiration is later (GT) or earlier (LT). Returns 1 if the expiration was set, and 0 otherwise.";

    /// <summary>
    /// Gets the update that removes a key's expiration. The update is applied only if the key has an expiration.
    /// </summary>
    public static Update RemoveExpiry { get; } =
        new()
        {
            Change = UpdateChange.Keep,
            Expiry = ExpiryRule.None,
            ExpiryIf = ExpiryConditions.Set,
        };

    public static readonly CommandSpec[] All =
    [
        CreateQuerySpec(
            "TTL",
            "1.0.0",
            "Returns the remaining time to live of a key, rounded to seconds. Returns -1 if the key has no expiration, and -2 if the key does not exist.",
            1000,
            isAbsolute: false
        ),
        CreateQuerySpec(
            "PTTL",
            "2.6.0",
            "Returns the remaining time to live of a key like TTL, but in milliseconds.",
            1,
            isAbsolute: false
        ),
        CreateQuerySpec(
            "EXPIRETIME",
            "7.0.0",
            "Returns the expiration time of a key as a Unix timestamp in seconds. Returns -1 if the key has no expiration, and -2 if the key does not exist.",
            1000,
            isAbsolute: true
        ),
        CreateQuerySpec(
            "PEXPIRETIME",
            "7.0.0",
            "Returns the expiration time of a key like EXPIRETIME, but in milliseconds.",
            1,
            isAbsolute: true
        ),
        CreateExpireSpec(
            "EXPIRE",
            "1.0.0",
            "seconds",
            $"Sets the time to live of a key in seconds. {ConditionsDescription}",
            ExpiryFormat.Seconds
        ),
        CreateExpireSpec(
            "PEXPIRE",
            "2.6.0",
            "milliseconds",
            "Sets the time to live of a key like EXPIRE, but in milliseconds.",
            ExpiryFormat.Milliseconds
        ),
        CreateExpireSpec(
            "EXPIREAT",
            "1.2.0",
            "seconds",
            $"Sets the expiration time of a key as a Unix timestamp in seconds. {ConditionsDescription}",
            ExpiryFormat.UnixSeconds
        ),
        CreateExpireSpec(
            "PEXPIREAT",
            "2.6.0",
            "milliseconds",
            "Sets the expiration time of a key like EXPIREAT, but in milliseconds.",
            ExpiryFormat.UnixMilliseconds
        ),
        new("PERSIST", 2, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.One,
            Summary =
                "Removes the expiration of a key. Returns 1 on success, and 0 if the key does not exist or has no expiration.",
            Plan = call => RespondWithApplied(call.Submit(call[1], Operation.FromUpdate(RemoveExpiry))),
        },
    ];

    private static CommandSpec CreateQuerySpec(string name, string since, string summary, long unitMs, bool isAbsolute) =>
        new(name, 2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = since,
            Keys = KeyPositions.One,
            Summary = summary,
            Plan = call => GetExpiry(call, unitMs, isAbsolute),
        };

    private static CommandSpec CreateExpireSpec(string name, string since, string unit, string summary, ExpiryFormat format) =>
        new(name, -3, CommandFlags.Write | CommandFlags.Fast)
        {
            Syntax = $"key {unit} [NX | XX | GT | LT]",
            Group = Group,
            Since = since,
            Keys = KeyPositions.One,
            Summary = summary,
            Plan = call => SetExpiry(call, format),
        };

    private static ResponseWriter GetExpiry(CommandCall call, long unitMs, bool isAbsolute)
    {
        // Use a peek instead of a get, because it also returns the shard owner's clock time, which is needed to compute the TTL.
        var get = call.Submit(call[1], TransactionStep.WaitingPeek);
        return writer =>
        {
            if (get.Error is { } error)
                writer.Error(error);
            else if (get.Result.Value is null)
                writer.Integer(-2);
            else if (get.Result.ExpiresAt is var expiresAt && (expiresAt == 0 || AttachedExpiry.IsMark(expiresAt)))
                writer.Integer(-1);
            else
                writer.Integer(RoundToUnit(isAbsolute ? expiresAt : Math.Max(0, expiresAt - get.Result.OwnerEarliestMs), unitMs));
        };
    }

    private static long RoundToUnit(long ms, long unitMs) => (ms / unitMs) + (2 * (ms % unitMs) >= unitMs && unitMs > 1 ? 1 : 0);

    private static ResponseWriter SetExpiry(CommandCall call, ExpiryFormat format)
    {
        var conditions = ExpiryConditions.None;
        for (var i = 3; i < call.Count; i++)
        {
            var condition = ParseCondition(call, i);
            if (condition == ExpiryConditions.None)
                return Fail($"ERR Unsupported option {RespErrors.Excerpt(call[i])}");
            conditions |= condition;
        }
        if (conditions.HasFlag(ExpiryConditions.Unset) && conditions != ExpiryConditions.Unset)
        {
            return Fail("ERR NX and XX, GT or LT options at the same time are not compatible");
        }
        if (conditions.HasFlag(ExpiryConditions.Later | ExpiryConditions.Earlier))
            return Fail("ERR GT and LT options at the same time are not compatible");
        if (!call.TryGetInteger(2, out var number))
            return Fail(RespErrors.NotAnInteger);
        if (format.ToExpiryTime(number, call.Server.Time) is not { } time)
            return Fail(ExpiryTime.InvalidTimeError(call));
        var update = new Update
        {
            Change = time.IsInPast ? UpdateChange.Delete : UpdateChange.Keep,
            Expiry = ExpiryRule.At,
            ExpiryIf = conditions,
        };
        return RespondWithApplied(call.Submit(call[1], time.ApplyTo(Operation.FromUpdate(update))));
    }

    private static ExpiryConditions ParseCondition(CommandCall call, int index) =>
        call.Is(index, "NX") ? ExpiryConditions.Unset
        : call.Is(index, "XX") ? ExpiryConditions.Set
        : call.Is(index, "GT") ? ExpiryConditions.Later
        : call.Is(index, "LT") ? ExpiryConditions.Earlier
        : ExpiryConditions.None;
}
