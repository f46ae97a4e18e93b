using Firecloud.Common.Runtime;
using Xunit;

namespace Firecloud.Tests.Node;

public class MemoryPlanTests
{
    private const long MiB = 1 << 20;

    [Theory, InlineData(true, true), InlineData(true, false), InlineData(false, true), InlineData(false, false)]
    public void Planned_limits_fit_into_memory_at_every_size_from_256_MiB_to_16_GiB(bool isContainer, bool isOnDisk)
    {
        for (var totalBytes = 256 * MiB; totalBytes <= 16_384 * MiB; totalBytes += 4 * MiB)
        {
            var availableBytes = isContainer ? totalBytes / 4 * 3 : totalBytes;
            var plan = new MemoryPlan(availableBytes, isContainer, isOnDisk);
            Assert.InRange(plan.HeapBytes, MemoryPlan.MinHeapBytes, availableBytes);
            Assert.InRange(plan.HeapBytes + plan.NativeBytes, 0, totalBytes);
            Assert.InRange(plan.PlannedHeapBytes, 0, plan.HeapBytes);
            Assert.InRange(plan.RedisBytes, 2 * plan.CommitBytes, long.MaxValue);
        }
    }

    [Fact]
    public void Default_Helm_container_admits_the_default_number_of_clients() =>
        Assert.InRange(ForContainer(2048).ConnectionBytes / MemoryPlan.BytesPerConnection, 10_000, long.MaxValue);

    [Theory, InlineData(256, 1), InlineData(512, 4), InlineData(1024, 16), InlineData(65_536, 16)]
    public void Commit_limit_scales_with_the_container_size(long containerMiB, long commitMiB) =>
        Assert.Equal(commitMiB * MiB, ForContainer(containerMiB).CommitBytes);

    [Theory, InlineData(512, 1), InlineData(7900, 1), InlineData(15_800, 2), InlineData(1_000_000, 8)]
    public void Cache_scale_increases_by_one_per_8_GiB_of_memory(long machineMiB, int scale) =>
        Assert.Equal(scale, new MemoryPlan(machineMiB * MiB, isHeapLimited: false, isOnDisk: true).CacheScale);

    private static MemoryPlan ForContainer(long mebibytes) => new(mebibytes * MiB / 4 * 3, isHeapLimited: true, isOnDisk: true);
}
