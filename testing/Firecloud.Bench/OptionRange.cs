using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using System.Numerics;

namespace Firecloud.Bench;

/// <summary>Bounds of numbers on the command line: what is outside is refused with both.</summary>
internal static class OptionRange
{
    public static void Within<T>(this Option<T> option, T least, T most)
        where T : struct, INumber<T> => option.Validators.Add(r => Check(r, option.Name, r.GetValueOrDefault<T>(), least, most));

    /// <summary>The same for one that may be left out.</summary>
    public static void Within<T>(this Option<T?> option, T least, T most)
        where T : struct, INumber<T> =>
        option.Validators.Add(r => Check(r, option.Name, r.GetValueOrDefault<T?>() ?? least, least, most));

    private static void Check<T>(OptionResult result, string name, T value, T least, T most)
        where T : struct, INumber<T>
    {
        if (!(value >= least && value <= most)) // so that what is no number is refused
            result.AddError(string.Create(CultureInfo.InvariantCulture, $"{name} is {value}; {least} to {most} are allowed."));
    }
}
