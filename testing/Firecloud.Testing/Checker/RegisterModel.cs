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

namespace Firecloud.Testing.Checker;

/// <param name="Value">The key's value, or null if the key is absent.</param>
/// <param name="Low">The lower bound of the key's version, or the default value if no version has been reported yet.</param>
/// <param name="Above">True if the version is strictly greater than <paramref name="Low"/>.</param>
internal readonly record struct RegisterState(string? Value, HistoryVersion Low, bool Above)
{
    public bool CanBeAt(HistoryVersion version) => Above ? version > Low : version >= Low;

    /// <summary>Returns true if every operation that is valid in <paramref name="other"/> is also valid in this state.</summary>
    public bool Allows(RegisterState other) =>
        Value == other.Value && (Low < other.Low || (Low == other.Low && (!Above || other.Above)));
}

/// <param name="useVersions">
/// True to check versions. If false, reported versions are ignored and a comparison with a version may have either result.
/// </param>
internal sealed class RegisterModel(bool useVersions)
{
    /// <summary>
    /// In tests with expiration, the increments of a written value stay below the next multiple of this number.
    /// </summary>
    public const long CountedUpTo = 1000;

    /// <summary>Returns true if the operation is valid in the given state, and computes the next state.</summary>
    /// <remarks>An indeterminate operation is always valid. If it has no effect, the state is unchanged.</remarks>
    public bool TryStep(Operation o, RegisterState state, out RegisterState next)
    {
        next = state;
        if (o.Kind == OperationKind.CompareAndSetByVersion)
            return TryCompareVersion(o, state, out next);
        if (!TryValue(o, state.Value, out var value, out var wrote))
            return false;
        return TryVersion(o, state, value, wrote, out next);
    }

    /// <summary>
    /// Returns true if the operation writes in every state, so that its version is higher than all earlier versions.
    /// </summary>
    public static bool SurelyWrites(Operation o) =>
        o.Kind switch
        {
            OperationKind.Put
            or OperationKind.PutReturningOld
            or OperationKind.Increment
            or OperationKind.Append
            or OperationKind.SetRange => true,
            OperationKind.CompareAndSet or OperationKind.CompareAndSetByVersion or OperationKind.Delete or OperationKind.Touch =>
                o.Answer.Applied == true,
            OperationKind.DeleteReturningOld => o.Answer is { ValueKnown: true, Value: not null },
            _ => false,
        };

    /// <summary>
    /// Returns true if the operation has no effect in any state, so that removing it cannot make a history non-linearizable.
    /// </summary>
    public static bool SurelyReads(Operation o) =>
        o.Kind switch
        {
            OperationKind.Get => true,
            OperationKind.CompareAndSet or OperationKind.CompareAndSetByVersion or OperationKind.Delete or OperationKind.Touch =>
                o.Answer.Applied == false,
            OperationKind.DeleteReturningOld => o.Answer is { ValueKnown: true, Value: null },
            _ => false,
        };

    private static bool TryValue(Operation o, string? now, out string? value, out bool wrote)
    {
        (value, wrote) = (now, false);
        var answer = o.Answer;
        var seen = !o.IsCertain || !answer.ValueKnown || answer.Value == now;
        var told = o.IsCertain ? answer.Applied : null;
        switch (o.Kind)
        {
            case OperationKind.Get:
                return seen;
            case OperationKind.Put or OperationKind.PutReturningOld:
                (value, wrote) = (o.Value, true);
                return seen;
            case OperationKind.Delete or OperationKind.DeleteReturningOld:
                (value, wrote) = (null, now is not null);
                return seen && (told is null || told == wrote);
            case OperationKind.CompareAndSet:
                wrote = now == o.Expected;
                value = wrote ? o.Value : now;
                // Only a failed compare-and-set reports the current value, because success implies that the value was the
                // expected one.
                return (told is null || told == wrote) && (wrote || seen);
            case OperationKind.Increment:
                return TryIncrement(o, now, ref value, ref wrote);
            case OperationKind.Append or OperationKind.SetRange:
                (value, wrote) = (
                    o.Kind == OperationKind.Append ? now + o.Value : Overwritten(now ?? "", (int)o.Delta, o.Value!),
                    true
                );
                // The response contains the new value.
                return !o.IsCertain || !answer.ValueKnown || answer.Value == value;
            case OperationKind.Touch:
                wrote = now is not null;
                return seen && (told is null || told == wrote);
            case OperationKind.Expire:
                wrote = now is not null && (o.Expected is null || o.Expected == now || IsCountedFrom(o.Expected, now));
                if (wrote)
                    value = null;
                return true;
            default:
                throw new ArgumentOutOfRangeException(nameof(o), o.Kind, "The register model does not support this operation kind.");
        }
    }

    private static string Overwritten(string old, int start, string part)
    {
        var before = old.PadRight(start, '\0')[..start];
        return before + part + (old.Length > start + part.Length ? old[(start + part.Length)..] : "");
    }

    private static bool TryIncrement(Operation o, string? now, ref string? value, ref bool wrote)
    {
        // The store rejects an increment of a non-numeric value and an increment that overflows, so neither can have completed
        // successfully.
        if (!TryNumber(now, out var old) || WouldOverflow(old, o.Delta))
            return !o.IsCertain;
        (value, wrote) = (Text(old + o.Delta), true);
        return !o.IsCertain || o.Answer.Number is not { } number || number == old + o.Delta;
    }

    /// <summary>
    /// Returns true if the current value can result from incrementing the first value. Written values are at least
    /// <see cref="CountedUpTo"/> apart.
    /// </summary>
    private static bool IsCountedFrom(string first, string now) =>
        TryNumber(first, out var from) && TryNumber(now, out var to) && to / CountedUpTo == from / CountedUpTo;

    private static bool WouldOverflow(long a, long b) => b > 0 ? a > long.MaxValue - b : a < long.MinValue - b;

    private static bool TryNumber(string? text, out long number)
    {
        number = 0;
        return text is null || long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out number);
    }

    private static string Text(long number) => number.ToString(CultureInfo.InvariantCulture);

    private bool TryVersion(Operation o, RegisterState state, string? value, bool wrote, out RegisterState next)
    {
        next = state with { Value = value };
        if (!useVersions)
            return true;
        if (o.NamedVersion is { } version)
        {
            next = new RegisterState(value, version, Above: false);
            return wrote ? version > state.Low : state.CanBeAt(version);
        }
        // The bound is not made strict before any version has been reported, which keeps the number of distinct states small.
        if (wrote && state.Low != default)
            next = next with { Above = true };
        return true;
    }

    private bool TryCompareVersion(Operation o, RegisterState state, out RegisterState next)
    {
        next = state;
        var (absent, can) = (o.ExpectedVersion is null, CanMatch(o, state));
        if (!o.IsCertain)
        {
            if (!can)
                return true;
        }
        else if (o.Answer.Applied == false)
        {
            return TryCompareVersionNo(o, state, out next);
        }
        else if (!can)
        {
            return false;
        }
        if (!useVersions || absent)
            return TryVersion(o, state, o.Value, wrote: true, out next);
        var matched = new RegisterState(state.Value, o.ExpectedVersion!.Value, Above: false);
        return TryVersion(o, matched, o.Value, wrote: true, out next);
    }

    private bool CanMatch(Operation o, RegisterState state)
    {
        if (o.ExpectedVersion is not { } expected)
            return state.Value is null;
        return !useVersions || state.CanBeAt(expected);
    }

    private bool TryCompareVersionNo(Operation o, RegisterState state, out RegisterState next)
    {
        next = state;
        if (o.Answer.ValueKnown && o.Answer.Value != state.Value)
            return false;
        if (o.ExpectedVersion is not { } expected)
        {
            return state.Value is not null && TryVersion(o, state, state.Value, wrote: false, out next);
        }
        if (!useVersions)
            return true;
        if (o.NamedVersion == expected)
            return false;
        // The version differs from the expected version. If the expected version was the lower bound, the version must now be
        // strictly greater.
        var moved = state.Low == expected && state.Low != default ? state with { Above = true } : state;
        return TryVersion(o, moved, state.Value, wrote: false, out next);
    }
}
