using Firecloud.Common.Runtime;
using Xunit;

namespace Firecloud.Tests.Node;

public class AvailableMemoryTests
{
    [Theory]
    [InlineData(16L << 30, 256 << 20)]
    [InlineData(160 << 20, 20 << 20)]
    [InlineData(1 << 20, 1 << 20)]
    public void Default_memory_budget_is_limited_to_a_share_of_the_available_memory(long available, long share) =>
        Assert.Equal(share, AvailableMemory.GetFraction(256 << 20, divisor: 8, available));

    [Theory]
    [InlineData(192, 1)]
    [InlineData(7_800, 1)]
    [InlineData(15_700, 2)]
    [InlineData(63_000, 8)]
    [InlineData(1_000_000, 8)]
    public void CacheScale_grows_with_the_available_memory_between_a_minimum_and_a_maximum(long availableMiB, int scale) =>
        Assert.Equal(scale, AvailableMemory.GetCacheScale(availableMiB << 20));
}
