using System.Text;

namespace Firecloud.Bench.Runner;

/// <summary>A table of text cells with a header row.</summary>
internal sealed class Table(params string[] header)
{
    private readonly List<string[]> _rows = [];

    /// <exception cref="ArgumentException">The number of cells differs from the number of columns.</exception>
    public void Add(params string[] cells)
    {
        if (cells.Length != header.Length)
            throw new ArgumentException(
                $"The row has {cells.Length} cells, but the table has {header.Length} columns.",
                nameof(cells)
            );
        _rows.Add(cells);
    }

    /// <summary>Formats the table as Markdown.</summary>
    public string ToMarkdown()
    {
        var text = new StringBuilder();
        foreach (var row in (string[][])[header, [.. header.Select(_ => "---")], .. _rows])
            text.Append("| ").AppendJoin(" | ", row).Append(" |\n");
        return text.ToString();
    }

    /// <summary>
    /// Formats the table for a terminal, with the first column left-aligned and the other columns right-aligned.
    /// </summary>
    public string ToText()
    {
        var text = new StringBuilder();
        int[] widths = [.. header.Select((h, i) => _rows.Select(r => r[i].Length).Append(h.Length).Max())];
        foreach (var row in (string[][])[header, .. _rows])
        {
            text.Append(row[0].PadRight(widths[0]));
            for (var i = 1; i < row.Length; i++)
                text.Append("  ").Append(row[i].PadLeft(widths[i]));
            text.Append('\n');
        }
        return text.ToString();
    }
}
