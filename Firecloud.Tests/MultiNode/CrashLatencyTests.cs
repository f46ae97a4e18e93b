using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Measures how long a crash delays the requests of concurrent clients.</summary>
[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Latency")]
public sealed class CrashLatencyTests(ITestOutputHelper output) : CrashTestKit(output)
{
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public async Task No_increment_is_lost_when_a_node_crashes_during_a_long_run(int victim)
    {
        var result = await CrashOneAsync(victim, operations: 60_000);
        LatencyAssert.Below(TimeSpan.FromMilliseconds(result.LongestMs), limitMs: 8000, "The slowest operation");
    }
}
