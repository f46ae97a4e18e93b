using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Commands.Keyspace;

/// <summary>
/// The format of an expiration argument: its unit (seconds or milliseconds), and whether it is a relative time or a Unix
/// timestamp.
/// </summary>
/// <param name="UnitMs">The length of one unit of the argument, in milliseconds.</param>
/// <param name="IsAbsolute">True if the argument is a Unix timestamp, false if it is relative to the current time.</param>
internal readonly record struct ExpiryFormat(long UnitMs, bool IsAbsolute)
{
    /// <summary>Gets the format of the EX option, a relative time in seconds.</summary>
    public static ExpiryFormat Seconds => new(1000, false);

    /// <summary>Gets the format of the PX option, a relative time in milliseconds.</summary>
    public static ExpiryFormat Milliseconds => new(1, false);

    /// <summary>Gets the format of the EXAT option, a Unix timestamp in seconds.</summary>
    public static ExpiryFormat UnixSeconds => new(1000, true);

    /// <summary>Gets the format of the PXAT option, a Unix timestamp in milliseconds.</summary>
    public static ExpiryFormat UnixMilliseconds => new(1, true);

    /// <summary>Returns the time format of the option EX, PX, EXAT or PXAT, or null for any other option.</summary>
    public static ExpiryFormat? FromOption(ReadOnlySpan<byte> option) =>
        CommandCall.Is(option, "EX") ? Seconds
        : CommandCall.Is(option, "PX") ? Milliseconds
        : CommandCall.Is(option, "EXAT") ? UnixSeconds
        : CommandCall.Is(option, "PXAT") ? UnixMilliseconds
        : null;

    /// <summary>Converts a command argument to an expiry time.</summary>
    /// <param name="number">The value of the argument, in units of <see cref="UnitMs"/>.</param>
    /// <param name="clock">The clock used to check that adding a relative time to the current time does not overflow.</param>
    /// <returns>The expiry time, or null if it is out of range.</returns>
    public ExpiryTime? ToExpiryTime(long number, TimeProvider clock)
    {
        if (number > long.MaxValue / UnitMs || number < long.MinValue / UnitMs)
            return null;
        var time = number * UnitMs;
        return !IsAbsolute && time > long.MaxValue - clock.UnixMs() ? null : new ExpiryTime(time, !IsAbsolute);
    }
}

/// <summary>An absolute or relative expiration time.</summary>
/// <param name="Ms">The Unix timestamp or the relative time, in milliseconds.</param>
/// <param name="IsRelative">
/// True if the time is relative. The node that owns the key converts a relative time to a timestamp when it applies the
/// operation, so the receiving node's clock does not affect expiration.
/// </param>
internal readonly record struct ExpiryTime(long Ms, bool IsRelative)
{
    /// <summary>True if the time is zero or negative, and is therefore in the past on every node's clock.</summary>
    public bool IsInPast => Ms <= 0;

    /// <summary>Parses an expiration argument that must be positive.</summary>
    /// <param name="call">The command that contains the argument.</param>
    /// <param name="index">The index of the expiration argument.</param>
    /// <param name="format">The format of the expiration argument.</param>
    /// <param name="time">Receives the parsed expiration time.</param>
    /// <returns>The error to return to the client, or null if the argument is valid.</returns>
    public static string? Parse(CommandCall call, int index, ExpiryFormat format, out ExpiryTime time)
    {
        time = default;
        if (!call.TryGetInteger(index, out var number))
            return RespErrors.NotAnInteger;
        if (number <= 0 || format.ToExpiryTime(number, call.Server.Time) is not { } parsed)
            return InvalidTimeError(call);
        time = parsed;
        return null;
    }

    /// <summary>Returns the Redis error for an expiration time that is out of range.</summary>
    public static string InvalidTimeError(CommandCall call) => $"ERR invalid expire time in '{call.Spec.LowerName}' command";

    /// <summary>Returns a copy of the operation that carries this expiration time.</summary>
    /// <param name="operation">A put operation, or an update whose expiry rule sets an expiration.</param>
    public Operation ApplyTo(Operation operation) => operation with { ExpiresAt = Math.Max(1, Ms), ExpiresFromNow = IsRelative };
}
