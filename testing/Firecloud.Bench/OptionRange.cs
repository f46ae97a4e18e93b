using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using System.Numerics;

namespace Firecloud.Bench;

/// <summary>Adds range validation to numeric command-line options.</summary>
internal static class OptionRange
{
    public static void RequireRange<T>(this Option<T> option, T min, T max)
        where T : struct, INumber<T> => option.Validators.Add(r => Check(r, option.Name, r.GetValueOrDefault<T>(), min, max));

    /// <summary>Adds range validation to an optional numeric option.</summary>
    public static void RequireRange<T>(this Option<T?> option, T min, T max)
        where T : struct, INumber<T> =>
        option.Validators.Add(r => Check(r, option.Name, r.GetValueOrDefault<T?>() ?? min, min, max));

    private static void Check<T>(OptionResult result, string name, T value, T min, T max)
        where T : struct, INumber<T>
    {
        if (!(value >= min && value <= max)) // The comparison is negated so that NaN is rejected too.
            result.AddError(string.Create(CultureInfo.InvariantCulture, $"{name} {value} is out of range. Specify {min} to {max}."));
    }
}
