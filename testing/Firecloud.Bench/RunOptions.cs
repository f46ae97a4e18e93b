using System.CommandLine;
using System.Numerics;

namespace Firecloud.Bench;

/// <summary>
/// Creates the options that set the length of a benchmark. Each description is a phrase without a final period, to which the unit
/// and the valid range are appended.
/// </summary>
internal static class RunOptions
{
    public static Option<int> Rounds(int defaultValue, string description = "Number of rounds") =>
        Create("--rounds", description, defaultValue, 1, 99);

    public static Option<double> Seconds(
        double defaultValue,
        string description = "Duration of each run",
        double min = 0.2,
        double max = 60
    ) => Create("--seconds", $"{description}, in seconds", defaultValue, min, max);

    public static Option<double> Warm(double defaultValue, string description) =>
        Create("--warm", $"{description}, in seconds", defaultValue, 0, 600);

    // Longer runs could fill etcd's storage quota of 32 GiB.
    public static Option<double> Sustain(double defaultValue) =>
        Create("--sustain", "Duration of each run with large values, in seconds", defaultValue, 1, 60);

    private static Option<T> Create<T>(string name, string description, T defaultValue, T min, T max)
        where T : struct, INumber<T>
    {
        var option = new Option<T>(name)
        {
            Description = FormattableString.Invariant($"{description} ({min} to {max})."),
            DefaultValueFactory = _ => defaultValue,
        };
        option.RequireRange(min, max);
        return option;
    }
}
