// The results of the growth benchmark persist in a file, because a complete run takes an hour. A partial run replaces only the
// curves that it measures.
using System.Globalization;
using System.Text;

namespace Firecloud.Bench.Peers;

/// <summary>One measured point of a curve.</summary>
/// <param name="Series">The name of the plot, which consists of the metric and the varied dimension.</param>
/// <param name="Contender">The ID of the measured store.</param>
/// <param name="X">The key count, client count or value size in bytes.</param>
/// <param name="Y">The throughput in operations per second, or the memory usage in MiB.</param>
/// <param name="Commit">The Git commit that was measured.</param>
internal sealed record GrowthPoint(string Series, string Contender, double X, double Y, string Commit);

/// <summary>The data points of all growth plots, from this run and from earlier runs.</summary>
internal sealed class GrowthPoints
{
    private const string Header = "series\tstore\tx\ty\tcommit";

    private readonly List<GrowthPoint> _previous;
    private readonly List<GrowthPoint> _new = [];

    private GrowthPoints(List<GrowthPoint> previous) => _previous = previous;

    /// <summary>Parses the results of earlier runs.</summary>
    /// <param name="table">
    /// The contents of the results file, or null if the file does not exist. A file with a different header is ignored.
    /// </param>
    public static GrowthPoints Read(string? table)
    {
        var lines = (table ?? "").Split('\n').SkipWhile(l => l.StartsWith('#')).ToList();
        if (lines.Count == 0 || lines[0] != Header)
            return new([]);
        return new([
            .. lines
                .Skip(1)
                .Select(l => l.Split('\t'))
                .Where(c => c.Length == 5)
                .Select(c => new GrowthPoint(c[0], c[1], ParseNumber(c[2]), ParseNumber(c[3]), c[4])),
        ]);
    }

    /// <summary>Adds a point from this run and discards the points that earlier runs recorded for the same curve.</summary>
    public void Add(GrowthPoint point)
    {
        _previous.RemoveAll(p => p.Series == point.Series && p.Contender == point.Contender);
        _new.Add(point);
    }

    /// <summary>Gets the data points of earlier benchmark runs that were not replaced, followed by the new points.</summary>
    public IEnumerable<GrowthPoint> All => _previous.Concat(_new);

    /// <summary>Formats all points as tab-separated values.</summary>
    /// <param name="machine">The description of the benchmark machine.</param>
    public string ToTable(string machine)
    {
        var text = new StringBuilder("# ").Append(machine).Append('\n').Append(Header).Append('\n');
        foreach (var p in All)
            text.Append(CultureInfo.InvariantCulture, $"{p.Series}\t{p.Contender}\t{p.X:f0}\t{p.Y:f1}\t{p.Commit}\n");
        return text.ToString();
    }

    private static double ParseNumber(string text) => double.Parse(text, CultureInfo.InvariantCulture);
}
