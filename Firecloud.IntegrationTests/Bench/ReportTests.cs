using System.Text;
using System.Xml.Linq;
using Firecloud.Bench.Load;
using Firecloud.Bench.Peers;
using Firecloud.Bench.Peers.Resp;
using Firecloud.Bench.Report;
using Firecloud.Bench.Targets;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>
/// Tests the tables and plots of benchmark reports, and the RESP encoding that the load generator uses for other stores.
/// </summary>
public sealed class ReportTests
{
    [Fact]
    public void Readme_shows_the_summary_of_the_stored_benchmark_results()
    {
        var page = File.ReadAllText(Path.Combine(Command.Root, ReportDirectory.Page));
        var results = page[ReportDirectory.FindSection(page, ReadmeSummary.Source)!.Value];
        var readme = File.ReadAllText(Path.Combine(Command.Root, ReadmeSummary.Page));
        Assert.Equal(readme, ReportDirectory.ReplaceSection(readme, ReadmeSummary.Section, ReadmeSummary.FromResults(results)));
    }

    [Fact]
    public void RatioTable_shows_a_ratio_only_when_both_stores_were_measured()
    {
        var (puts, gets) = (new Workload { Clients = 64 }, new Workload { ReadFraction = 1, Clients = 64 });
        Result[] results =
        [
            new(puts, Contender.DiskLibrary, [WithThroughput(3000)]),
            new(puts, Contender.Etcd, [WithThroughput(2000)]),
            new(gets, Contender.DiskLibrary, [WithThroughput(100)]),
        ];
        Assert.Equal(
            "|  | library : etcd |\n| --- | --- |\n| put, 64 clients | 1.50 |\n| get, 64 clients |  |\n",
            RatioTable.Relative(results, m => m.PerSecond).ToMarkdown()
        );
    }

    [Fact]
    public void Median_is_computed_independently_for_each_metric()
    {
        Measurement[] runs = [new(3, 1, 9, 9, 5, 5, 1), new(1, 2, 8, 8, 6, 6, 0), new(2, 3, 7, 7, 4, 4, 2)];
        Assert.Equal(new Measurement(2, 2, 8, 8, 5, 5, 3), Measurement.Median(runs));
        Assert.Equal(2.5, Measurement.Median([WithThroughput(1), WithThroughput(4)]).PerSecond);
    }

    [Fact]
    public void Benchmark_report_keeps_the_results_of_other_stores_when_one_store_is_measured_again()
    {
        var earlier = GrowthPoints.Read(null);
        foreach (var x in (int[])[1, 10])
        {
            earlier.Add(new GrowthPoint("puts", "a", x, 5, "old"));
            earlier.Add(new GrowthPoint("puts", "b", x, 6.5, "old"));
        }
        var later = GrowthPoints.Read(earlier.ToTable("a machine"));
        Assert.Equal(earlier.All, later.All);
        later.Add(new GrowthPoint("puts", "a", 1, 7, "new"));
        later.Add(new GrowthPoint("puts", "a", 10, 8, "new"));
        Assert.Equal([("b", 6.5), ("b", 6.5), ("a", 7), ("a", 8)], later.All.Select(p => (p.Contender, p.Y)));
        Assert.Empty(GrowthPoints.Read("# a machine\nanother table\n1\t2\t3\t4\t5\n").All);
    }

    [Fact]
    public void ReplaceSection_replaces_text_only_between_matching_markers()
    {
        const string page = "a\n<!-- begin x -->\nold\n<!-- end x -->\nb\n";
        Assert.Equal("a\n<!-- begin x -->\nnew\n<!-- end x -->\nb\n", ReportDirectory.ReplaceSection(page, "x", "new\n"));
        Assert.Null(ReportDirectory.ReplaceSection(page, "y", "new\n"));
    }

    [ConditionalFact(Needs.Fonts)]
    public void Plot_uses_a_logarithmic_scale_on_both_axes()
    {
        var svg = XDocument.Parse(new Plot("a < b", "x", "y", [new Line("line", [(1, 10), (10, 100), (100, 1000)])]).ToSvg());
        var dots = svg.Descendants()
            .Where(e => e.Name.LocalName == "ellipse")
            .SkipLast(1) // The last marker belongs to the plot's legend.
            .Select(e => ((double)e.Attribute("cx")!, (double)e.Attribute("cy")!))
            .ToArray();
        Assert.Equal(3, dots.Length);
        Assert.Equal(dots[1].Item1 - dots[0].Item1, dots[2].Item1 - dots[1].Item1, 0.2);
        Assert.Equal(dots[1].Item2 - dots[0].Item2, dots[2].Item2 - dots[1].Item2, 0.2);
        Assert.True(dots[2].Item1 > dots[0].Item1 && dots[2].Item2 < dots[0].Item2);
    }

    [ConditionalFact(Needs.Fonts)]
    public void Benchmark_plot_contains_the_expected_text_labels()
    {
        var svg = XDocument.Parse(new Plot("a < b", "x", "y", [new Line("line", [(1, 100), (10, 2000)])]).ToSvg());
        var labels = svg.Descendants().Where(e => e.Name.LocalName == "text").Select(e => e.Value.Trim());
        Assert.Equivalent((string[])["a < b", "x", "y", "line", "1", "2", "5", "10", "100", "200", "500", "1 k", "2 k"], labels);
    }

    [Fact]
    public void RespCommands_encode_GET_SET_and_WAIT_as_RESP_arrays()
    {
        var commands = new RespCommands(new RespDialect(RespCompareAndSetMode.IfEqual, 2), new Dataset(3));
        commands.Write(new Call(null!) { Kind = Kind.Get, Key = 5 });
        Assert.Equal("*2\r\n$3\r\nGET\r\n$16\r\n0000030000000005\r\n", Encoding.ASCII.GetString(commands.Bytes));
        commands.Clear();
        commands.Write(new Call(null!) { Kind = Kind.Put, Key = 5 });
        var text = Encoding.Latin1.GetString(commands.Bytes);
        Assert.StartsWith("*3\r\n$3\r\nSET\r\n$16\r\n0000030000000005\r\n$3\r\n", text, StringComparison.Ordinal);
        Assert.EndsWith("\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$5\r\n10000\r\n", text, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("+OK\r\n", '+', 0, 5)]
    [InlineData(":12\r\n+", ':', 12, 5)]
    [InlineData("$3\r\nabc\r\n", '$', 3, 9)]
    [InlineData("$-1\r\n", '$', -1, 5)]
    [InlineData("-ERR no\r\n", '-', 0, 9)]
    public void RespReplies_parse_a_reply_only_when_it_is_complete(string text, char type, long number, int length)
    {
        var bytes = Encoding.ASCII.GetBytes(text);
        for (var prefixLength = 0; prefixLength < length; prefixLength++)
            Assert.False(RespReplies.TryRead(bytes.AsSpan(0, prefixLength), out _));
        Assert.True(RespReplies.TryRead(bytes, out var reply));
        Assert.Equal(new ReplyHeader(type, number, length), reply);
    }

    private static Measurement WithThroughput(double perSecond) => new(perSecond, 1, 1, 1, 1, 1, 0);
}
