using System.Globalization;
using System.Text.RegularExpressions;

namespace Firecloud.Bench.Sweep;

/// <summary>Expands the repetitions and placeholders of one run of a row, which docs/benchmarks/running.md lists.</summary>
/// <param name="size">The size of the family's keys.</param>
/// <param name="sequence">A number that grows with each run, and exceeds every size.</param>
/// <param name="random">The source of positions and texts.</param>
internal sealed partial class Template(int size, long sequence, Random random)
{
    private const int TextBytes = 100;
    private const int RepetitionsPerCommand = 1000;

    private readonly int _position = random.Next(size);

    [GeneratedRegex(@"<(?:(?:(?<count>\d+)|n/(?<divisor>\d+)): )?(?<body>[^>]*)>")]
    private static partial Regex Repetition { get; }

    [GeneratedRegex(@"\{(\w+)\}")]
    private static partial Regex Placeholder { get; }

    /// <summary>Splits expanded text into the commands of a pipeline.</summary>
    public static string[][] Split(string text) =>
        [
            .. text.Split('&', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
                .Select(command => command.Split(' ')),
        ];

    public string Expand(string text) => Expand(text, start: 0, int.MaxValue);

    /// <summary>Expands a command of a fixture into several commands that share its repetition.</summary>
    public IEnumerable<string> ExpandInParts(string text)
    {
        var count = Repetition.Match(text) is { Success: true } match ? GetCount(match) : 1;
        for (var start = 0; start < count; start += RepetitionsPerCommand)
            yield return Expand(text, start, RepetitionsPerCommand);
    }

    // The members are scattered, so that their order differs from that of their numbers.
    private static string GetMember(long number) => $"m{unchecked((ulong)number * 0x9E3779B97F4A7C15) >> 4:x15}";

    private string Expand(string text, int start, int maxCount)
    {
        var repeated = Repetition.Replace(text, match =>
        {
            var numbers = Enumerable.Range(start, Math.Min(maxCount, GetCount(match) - start));
            return string.Join(' ', numbers.Select(number => Fill(match.Groups["body"].Value, number)));
        });
        return Fill(repeated, number: 0);
    }

    private int GetCount(Match repetition) =>
        int.TryParse(repetition.Groups["count"].ValueSpan, CultureInfo.InvariantCulture, out var count) ? count
        : int.TryParse(repetition.Groups["divisor"].ValueSpan, CultureInfo.InvariantCulture, out var divisor) ? size / divisor
        : size;

    private string Fill(string text, int number) => Placeholder.Replace(text, match => match.Groups[1].Value switch
            {
                "n" => $"{size}",
                "half" => $"{size / 2}",
                "i" => $"{_position}",
                "m" => GetMember(_position),
                "middle" => GetMember(size / 2),
                "seq" => $"{sequence}",
                "new" => GetMember(sequence),
                "v" => $"{sequence:d32}",
                "text" => random.GetHexString(TextBytes),
                "whole" => random.GetHexString(size),
                "unread" => ">",
                "j" => $"{number}",
                "mj" => GetMember(number),
                "shifted" => GetMember(number + (size / 2)),
                "fresh" => GetMember((sequence * RepetitionsPerCommand) + number),
                "any" => $"{random.Next(size)}",
                "many" => GetMember(random.Next(size)),
                var name => throw new FormatException($"The placeholder '{name}' is unknown."),
            });
}
