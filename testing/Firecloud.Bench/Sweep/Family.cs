using System.Globalization;

namespace Firecloud.Bench.Sweep;

/// <summary>The rows of the sweep that use the same keys.</summary>
/// <param name="Name">The name by which rows are selected.</param>
/// <param name="Sizes">The nominal sizes, in ascending order.</param>
/// <param name="Fixture">The templates of the commands that create the keys.</param>
/// <param name="Rows">The templates of the rows.</param>
internal sealed record Family(string Name, int[] Sizes, List<string> Fixture, List<string> Rows)
{
    public static List<Family> LoadAll()
    {
        using var text = new StreamReader(typeof(Family).Assembly.GetManifestResourceStream("commands.txt")!);
        List<Family> families = [];
        while (text.ReadLine() is { } line)
        {
            if (line is ['[', ..] && line.Split(' ') is [var name, .. var sizes])
                families.Add(new(name[1..^1], [.. sizes.Select(size => int.Parse(size, CultureInfo.InvariantCulture))], [], []));
            else if (line is ['+', ' ', .. var command])
                families[^1].Fixture.Add(command);
            else if (line is [not '#', ..])
                families[^1].Rows.Add(line);
        }
        return families;
    }
}
