using System.Globalization;

namespace Firecloud.Bench.Report;

/// <summary>Generates the throughput table of the README from the raw results of the "quick" benchmark.</summary>
internal static class ReadmeSummary
{
    public const string Source = "quick";
    public const string Page = "README.md";
    public const string Section = "summary";

    private static readonly (string Id, string Title)[] Stores =
    [
        ("disk", "Firecloud, .NET client"),
        ("disk-resp", "Firecloud, Redis protocol"),
        ("etcd", "etcd"),
        ("redis-synced", "Redis with synced replicas"),
    ];

    /// <summary>Returns the table as Markdown. The cells of a store that was not measured are empty.</summary>
    /// <param name="tsv">The results: a comment with the test conditions, a header row and one row per measurement.</param>
    public static string FromTsv(string tsv)
    {
        var lines = tsv.Split('\n');
        var throughputColumn = Array.IndexOf(lines[1].Split('\t'), "per second");
        var table = new Table("Store", "Puts per second", "Gets per second");
        foreach (var (id, title) in Stores)
            table.Add(title, Throughput("put", id), Throughput("get", id));
        return "The table shows the throughput of 64 concurrent clients with 100-byte values and durable storage.\n\n"
            + $"{table.ToMarkdown()}\nConditions: {lines[0].TrimStart('#', ' ')}.\n";

        string Throughput(string mix, string store) =>
            Array.Find(lines, l => l.StartsWith($"{mix}\t64\t1\t100\t10000\t0\t0\t{store}\t", StringComparison.Ordinal))
                is { } row
                ? long.Parse(row.Split('\t')[throughputColumn], CultureInfo.InvariantCulture)
                    .ToString("n0", CultureInfo.InvariantCulture)
                : "";
    }
}
