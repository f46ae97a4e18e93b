using Firecloud.Transport.Runtime;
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
}
