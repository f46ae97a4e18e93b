using Firecloud.Bench.Applications;
using Xunit;

namespace Firecloud.IntegrationTests.Bench;

/// <summary>Tests how the applications suite derives the cost of a job from the counters of the nodes.</summary>
public sealed class ApplicationsTests
{
    [Fact]
    public async Task Cost_per_job_is_computed_from_the_increase_in_all_series_of_a_counter()
    {
        var bytes = 1000;
        var meter = new WorkMeter(() =>
            Task.FromResult(SecureCluster.SumCounters([Scrape(), Scrape(), $"script_runs:{bytes}\r\n"]))
        );

        var sample = await meter.MeasureAsync(() =>
        {
            bytes += 300;
            return Task.FromResult(100L);
        });

        Assert.Equal(12, sample["Bytes between nodes"]);
        Assert.Equal(3, sample["Script runs"]);
        Assert.False(sample.ContainsKey("Script calls"));

        string Scrape() =>
            $$"""
                # TYPE firecloud_link_sent_bytes_total counter
                firecloud_link_sent_bytes_total{firecloud_member="127.0.0.1:1"} {{bytes}} 1798840000000
                firecloud_link_sent_bytes_total{firecloud_member="127.0.0.1:2"} {{bytes}}
                """;
    }
}
