using System.Globalization;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Generates the README's chart from the published comparison with etcd.</summary>
public sealed class OutageChartTests
{
    private const int RowHeight = 48;
    private const int BarLeft = 200;
    private const int PixelsPerSecond = 32;

    private static readonly (string Scenario, string Title)[] Faults =
    [
        ("kill-master", "Master or leader killed"),
        ("pause-master", "Master or leader paused"),
        ("master-alone", "Master or leader isolated"),
        ("kill-others", "Another node killed"),
        ("chain-end", "Horseshoe"),
    ];

    [Fact]
    public void Chart_shows_the_published_outages()
    {
        var table = new DocumentSection("docs/benchmarks/results.md", "outages")
            .Read()
            .Split('\n')
            .TakeWhile(line => line.Length > 0)
            .Select(line => line.Split('|', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries))
            .ToDictionary(cells => cells[0].Trim('`'));
        var stores = table["Scenario"];
        var rows = Faults.Select((fault, index) => DrawRow(fault.Title, stores, table[fault.Scenario], (index + 1) * RowHeight));
        var height = (Faults.Length + 1) * RowHeight;
        var chart = $"""
            <svg xmlns="http://www.w3.org/2000/svg" width="660" height="{height}" font-family="sans-serif" font-size="13">
            <rect width="100%" height="100%" fill="white"/>
            <text x="12" y="26" font-weight="bold">Longest time without a successful request</text>
            {string.Join('\n', rows)}
            </svg>

            """;
        GeneratedDocument.AssertCurrent("docs/images/outages.svg", chart);
    }

    private static string DrawRow(string title, string[] stores, string[] cells, int top) =>
        $"""
            <text x="12" y="{top + 21}">{title}</text>
            {DrawBar(stores[1], cells[1], top, "#d9480f")}
            {DrawBar(stores[2], cells[2], top + 18, "#6c8ead")}
            """;

    private static string DrawBar(string store, string duration, int top, string color)
    {
        var parts = duration.Split(' ');
        var seconds = double.Parse(parts[0], CultureInfo.InvariantCulture) / (parts[1] == "ms" ? 1000 : 1);
        var width = (int)Math.Ceiling(seconds * PixelsPerSecond);
        return $"""
            <rect x="{BarLeft}" y="{top}" width="{width}" height="16" fill="{color}"/>
            <text x="{BarLeft + width + 6}" y="{top + 13}">{store}: {duration}</text>
            """;
    }
}
