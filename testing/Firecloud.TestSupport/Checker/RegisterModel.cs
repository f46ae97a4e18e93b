// The sequential specification of one key, against which histories are checked.
//
// The state consists of the value and a lower bound for its version. The exact version is never known, because the store may
// rewrite a value under a newer version at any time (for a repair or a recorded failed condition), and some responses report no
// version.
//
// The versions of a key only increase. A write at version v requires all earlier versions to be below v. A read of version v
// requires all earlier versions to be at most v, with no write between the write of v and the read. A successful compare-and-set
// on version e requires that the version could have been e. The lower bound expresses all of these rules, so each step can be
// checked locally.
//
// Versions reveal violations that values alone do not show. Examples are a stale read of a value that was written twice, one
// version assigned to two writes, a write with a lower version than an earlier write, and a compare-and-set that succeeded on an
// outdated version.
//
// KeySearch relies on the property that a state with the same value and a weaker bound allows every step that the stronger bound
// allows.
using System.Globalization;

namespace Firecloud.TestSupport.Checker;

/// <param name="Value">The key's value, or null if the key is absent.</param>
/// <param name="MinVersion">
/// The lower bound of the key's version, or the default value if no version has been reported yet.
/// </param>
/// <param name="IsStrictlyAbove">True if the version is strictly greater than <paramref name="MinVersion"/>.</param>
internal readonly record struct RegisterState(string? Value, HistoryVersion MinVersion, bool IsStrictlyAbove)
{
    public bool CanBeAt(HistoryVersion version) => IsStrictlyAbove ? version > MinVersion : version >= MinVersion;

    /// <summary>Returns true if every operation that is valid in <paramref name="other"/> is also valid in this state.</summary>
    public bool Allows(RegisterState other) =>
        Value == other.Value
        && (MinVersion < other.MinVersion || (MinVersion == other.MinVersion && (!IsStrictlyAbove || other.IsStrictlyAbove)));
}

/// <param name="useVersions">
/// True to check versions. If false, versions in responses are ignored, and a compare-and-set by version may either succeed or
/// fail.
/// </param>
internal sealed class RegisterModel(bool useVersions)
{
    /// <summary>
    /// The spacing of the initial counter values that expiration tests write. The tests increment a counter by less than this
    /// amount in total, so the checker can derive the initial value from any later value.
    /// </summary>
    public const long CounterRange = 1000;

    /// <summary>Returns true if the operation is valid in the given state, and computes the next state.</summary>
    /// <remarks>
    /// An operation with an unknown outcome is valid in every state. If such an operation has no effect, the next state equals
    /// the given state.
    /// </remarks>
    public bool TryStep(Operation o, RegisterState state, out RegisterState next)
    {
        next = state;
        if (o.Kind == OperationKind.CompareAndSetByVersion)
            return TryCompareVersion(o, state, out next);
        if (!TryApplyValue(o, state.Value, out var value, out var wrote))
            return false;
        return TryApplyVersion(o, state, value, wrote, out next);
    }

    /// <summary>
    /// Returns true if the operation is known to have written a new version, regardless of the key's previous state.
    /// </summary>
    public static bool AlwaysWrites(Operation o) =>
        o.Kind switch
        {
            OperationKind.Put
            or OperationKind.PutReturningOld
            or OperationKind.Increment
            or OperationKind.Append
            or OperationKind.SetRange => true,
            OperationKind.CompareAndSet or OperationKind.CompareAndSetByVersion or OperationKind.Delete or OperationKind.Touch =>
                o.Response.Applied == true,
            OperationKind.DeleteReturningOld => o.Response is { ValueKnown: true, Value: not null },
            _ => false,
        };

    /// <summary>
    /// Returns true if the operation is known not to have changed the key. Removing such an operation from a linearizable history
    /// leaves the history linearizable.
    /// </summary>
    public static bool IsReadOnly(Operation o) =>
        o.Kind switch
        {
            OperationKind.Get => true,
            OperationKind.CompareAndSet or OperationKind.CompareAndSetByVersion or OperationKind.Delete or OperationKind.Touch =>
                o.Response.Applied == false,
            OperationKind.DeleteReturningOld => o.Response is { ValueKnown: true, Value: null },
            _ => false,
        };

    private static bool TryApplyValue(Operation o, string? current, out string? value, out bool wrote)
    {
        (value, wrote) = (current, false);
        var response = o.Response;
        var valueMatches = !o.IsCertain || !response.ValueKnown || response.Value == current;
        var reportedApplied = o.IsCertain ? response.Applied : null;
        switch (o.Kind)
        {
            case OperationKind.Get:
                return valueMatches;
            case OperationKind.Put or OperationKind.PutReturningOld:
                (value, wrote) = (o.Value, true);
                return valueMatches;
            case OperationKind.Delete or OperationKind.DeleteReturningOld:
                (value, wrote) = (null, current is not null);
                return valueMatches && (reportedApplied is null || reportedApplied == wrote);
            case OperationKind.CompareAndSet:
                wrote = current == o.Expected;
                value = wrote ? o.Value : current;
                // Only a failed compare-and-set reports the current value, because success implies that the value was the
                // expected one.
                return (reportedApplied is null || reportedApplied == wrote) && (wrote || valueMatches);
            case OperationKind.Increment:
                return TryIncrement(o, current, ref value, ref wrote);
            case OperationKind.Append or OperationKind.SetRange:
                (value, wrote) = (
                    o.Kind == OperationKind.Append ? current + o.Value : OverwriteRange(current ?? "", (int)o.Delta, o.Value!),
                    true
                );
                // These operations return the new value, so a known response must match the value that the model computed.
                return !o.IsCertain || !response.ValueKnown || response.Value == value;
            case OperationKind.Touch:
                wrote = current is not null;
                return valueMatches && (reportedApplied is null || reportedApplied == wrote);
            case OperationKind.Function:
                (value, var returned) = o.Function!(current);
                wrote = value != current;
                return !o.IsCertain || response.Value == returned;
            case OperationKind.Expire:
                wrote =
                    current is not null && (o.Expected is null || o.Expected == current || IsIncrementOf(o.Expected, current));
                if (wrote)
                    value = null;
                return true;
            default:
                throw new ArgumentOutOfRangeException(
                    nameof(o),
                    o.Kind,
                    "The register model does not support this operation kind."
                );
        }
    }

    private static string OverwriteRange(string old, int start, string part)
    {
        var before = old.PadRight(start, '\0')[..start];
        return before + part + (old.Length > start + part.Length ? old[(start + part.Length)..] : "");
    }

    private static bool TryIncrement(Operation o, string? current, ref string? value, ref bool wrote)
    {
        // The store rejects an increment if the value is not a number or the result overflows. In these cases, the operation is
        // valid only if its outcome is unknown.
        if (!TryParseNumber(current, out var old) || WouldOverflow(old, o.Delta))
            return !o.IsCertain;
        (value, wrote) = (FormatNumber(old + o.Delta), true);
        return !o.IsCertain || o.Response.Number is not { } number || number == old + o.Delta;
    }

    /// <summary>
    /// Returns true if <paramref name="current"/> can be the result of incrementing <paramref name="first"/>. Tests write numbers
    /// that are <see cref="CounterRange"/> apart, and increments never reach the next number, so both must be in the same range.
    /// </summary>
    private static bool IsIncrementOf(string first, string current) =>
        TryParseNumber(first, out var from) && TryParseNumber(current, out var to) && to / CounterRange == from / CounterRange;

    private static bool WouldOverflow(long a, long b) => b > 0 ? a > long.MaxValue - b : a < long.MinValue - b;

    public static bool TryParseNumber(string? text, out long number)
    {
        number = 0;
        return text is null || long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out number);
    }

    public static string FormatNumber(long number) => number.ToString(CultureInfo.InvariantCulture);

    private bool TryApplyVersion(Operation o, RegisterState state, string? value, bool wrote, out RegisterState next)
    {
        next = state with { Value = value };
        if (!useVersions)
            return true;
        if (o.ReportedVersion is { } version)
        {
            next = new RegisterState(value, version, IsStrictlyAbove: false);
            return wrote ? version > state.MinVersion : state.CanBeAt(version);
        }
        // This operation did not report its version, but any write raises the key's version above the known minimum. Record
        // that fact only if a minimum is known, to keep the number of distinct search states small.
        if (wrote && state.MinVersion != default)
            next = next with { IsStrictlyAbove = true };
        return true;
    }

    private bool TryCompareVersion(Operation o, RegisterState state, out RegisterState next)
    {
        next = state;
        var (expectsAbsent, canMatch) = (o.ExpectedVersion is null, CanMatch(o, state));
        if (!o.IsCertain)
        {
            if (!canMatch)
                return true;
        }
        else if (o.Response.Applied == false)
        {
            return TryFailedCompareVersion(o, state, out next);
        }
        else if (!canMatch)
        {
            return false;
        }
        if (!useVersions || expectsAbsent)
            return TryApplyVersion(o, state, o.Value, wrote: true, out next);
        var matched = new RegisterState(state.Value, o.ExpectedVersion!.Value, IsStrictlyAbove: false);
        return TryApplyVersion(o, matched, o.Value, wrote: true, out next);
    }

    private bool CanMatch(Operation o, RegisterState state)
    {
        if (o.ExpectedVersion is not { } expected)
            return state.Value is null;
        return !useVersions || state.CanBeAt(expected);
    }

    private bool TryFailedCompareVersion(Operation o, RegisterState state, out RegisterState next)
    {
        next = state;
        if (o.Response.ValueKnown && o.Response.Value != state.Value)
            return false;
        if (o.ExpectedVersion is not { } expected)
        {
            return state.Value is not null && TryApplyVersion(o, state, state.Value, wrote: false, out next);
        }
        if (!useVersions)
            return true;
        if (o.ReportedVersion == expected)
            return false;
        // The compare-and-set failed, so the key's version differs from the expected version. If the expected version equals the
        // known lower bound, the key's version must be strictly above that bound.
        var advanced =
            state.MinVersion == expected && state.MinVersion != default ? state with { IsStrictlyAbove = true } : state;
        return TryApplyVersion(o, advanced, state.Value, wrote: false, out next);
    }
}
