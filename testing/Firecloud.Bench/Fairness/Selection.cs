using System.CommandLine;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Fairness;

/// <summary>The option --only, which selects cases of a benchmark by name.</summary>
internal sealed class Selection<T>(T[] all, Func<T, string> getName)
{
    public Option<string?> Option { get; } =
        new("--only") { Description = $"The comma-separated cases to run: {string.Join(", ", all.Select(getName))}." };

    /// <summary>Returns the selected cases in their original order. The default is all cases.</summary>
    /// <exception cref="SetupException">A name matches no case.</exception>
    public T[] GetSelected(ParseResult parsed)
    {
        string[] valid = [.. all.Select(getName)];
        var names = parsed.GetValue(Option)?.Split(',', StringSplitOptions.TrimEntries) ?? valid;
        if (names.Except(valid).FirstOrDefault() is { } unknown)
            throw new SetupException($"--only: unknown name '{unknown}'. Valid names: {string.Join(", ", valid)}.");
        return [.. all.Where(item => names.Contains(getName(item)))];
    }
}
