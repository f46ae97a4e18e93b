using Firecloud.Storage;
using Xunit;

namespace Firecloud.Tests.Storage;

public class RocksStoreOptionsTests
{
    [Fact]
    public void RocksStoreOptions_staggers_write_buffer_sizes_across_members()
    {
        var sizes = Enumerable.Range(0, 4).Select(member => CreateOptions(member).EffectiveWriteBufferBytes).ToList();
        Assert.Equal([32L << 20, 28 << 20, 24 << 20, 20 << 20], sizes);
        Assert.Equal(sizes[1], CreateOptions(5).EffectiveWriteBufferBytes);
    }

    [Theory]
    [InlineData(4, 1, 1)]
    [InlineData(4, 20, 2)]
    [InlineData(4, 1000, 4)]
    [InlineData(1, 1000, 1)]
    public void Parallel_compactions_take_at_most_one_percent_of_the_disk(int allowed, long diskGiB, int expected)
    {
        var options = (CreateOptions(0) with { ParallelCompactions = allowed }).FitToDisk(diskGiB << 30);
        Assert.Equal(expected, options.ParallelCompactions);
        Assert.Equal((expected - 1) * (128L << 20), options.ParallelCompactionBytes);
    }

    [Theory]
    [InlineData(64, 1024, 20)]
    [InlineData(1024, 1024, 256)]
    [InlineData(65_536, 16_384, 16_384)]
    [InlineData(1_048_576, 192, 768)]
    [InlineData(int.MaxValue, 16_384, 512)]
    public void Store_keeps_as_many_files_open_as_the_process_limit_and_the_memory_allow(long limit, long memoryMiB, int files) =>
        Assert.Equal(files, OpenFiles.GetStoreLimit(limit, memoryMiB << 20));

    private static RocksStoreOptions CreateOptions(int member) =>
        new()
        {
            DataDirectory = "",
            Member = member,
            Votes = [2, 1, 1, 1, 1, 1],
            Shards = 1,
            WriteBufferBytes = 32 << 20,
        };
}
