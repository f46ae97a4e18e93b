using Firecloud.Lab;
using Firecloud.Lab.Bottleneck;
using Firecloud.Lab.Stores;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Checks the parts of the bottleneck run that need no network.</summary>
public sealed class BottleneckTests
{
    private static readonly LoadStep Peak = new() { Offered = 1, Goodput = 1 };
    private static readonly LoadStep Overload = new()
    {
        Offered = 10,
        Goodput = 0.8,
        DroppedShare = 0.049,
    };
    private static readonly BottleneckResult Passing = new("firecloud", [Peak, Overload], new(), TimeSpan.FromSeconds(5));

    [Fact]
    public void ParsePackets_returns_the_counts_of_the_queue_and_not_those_of_its_parent()
    {
        const string output = """
            qdisc htb 1: dev eth0 root refcnt 3 r2q 10 default 0 direct_packets_stat 7 direct_qlen 1000
             Sent 151694 bytes 107 pkt (dropped 26, overlimits 90 requeues 0)
             backlog 0b 0p requeues 0
            qdisc bfifo 8001: dev eth0 parent 1:1 limit 250000b
             Sent 151400 bytes 100 pkt (dropped 25, overlimits 0 requeues 0)
             backlog 0b 0p requeues 0
            """;

        Assert.Equal((100, 25), Uplinks.ParsePackets(output));
        Assert.Throws<InvalidOperationException>(() => Uplinks.ParsePackets("Cannot open network namespace"));
    }

    [Fact]
    public void FindMissedTargets_accepts_results_at_the_limits() => Assert.Empty(Passing.FindMissedTargets());

    [Fact]
    public void FindMissedTargets_reports_each_target_separately()
    {
        AssertMisses("goodput at 10× was 79 %", Passing with { Steps = [Peak, Overload with { Goodput = 0.79 }] });
        AssertMisses("goodput at 10× was 0 %", Passing with { Steps = [Overload with { Goodput = 0 }] });
        AssertMisses("dropped 5.0 % at 1×", Passing with { Steps = [Peak with { DroppedShare = 0.05 }, Overload] });
        AssertMisses("suspected 2 times", Passing with { Afterward = new() { Events = new StoreEvents(2, 0, 0) } });
        AssertMisses("normal after 5.1 s", Passing with { Recovery = TimeSpan.FromSeconds(5.1) });
        AssertMisses("did not become normal", Passing with { Recovery = null });

        static void AssertMisses(string text, BottleneckResult result) =>
            Assert.Contains(text, Assert.Single(result.FindMissedTargets()), StringComparison.Ordinal);
    }

    [Fact]
    public void LabArguments_sorts_the_steps_and_bounds_the_memory_of_pending_values()
    {
        var options = LabArguments.Parse("bottleneck --steps 10,0.5 --value-bytes 16777216".Split(' ')).Bottleneck;

        Assert.Equal([0.5, 10], options.Steps);
        Assert.Equal(16, options.UsableConnections);
    }
}
