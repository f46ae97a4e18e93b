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
