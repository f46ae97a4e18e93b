using System.Runtime.InteropServices;
using Firecloud.Server.Resp.Scripts;
using Xunit;

namespace Firecloud.Tests.Resp;

public sealed class LuaHeapTests
{
    private const long LimitBytes = 4 << 20;

    [Theory]
    [InlineData(6)]
    [InlineData(12)]
    [InlineData(19)]
    public void LuaHeap_preserves_its_blocks_within_its_limit_and_returns_all_pages(int maxSizeExponent)
    {
        var random = new Random(maxSizeExponent);
        using var heap = new LuaHeap();
        var blocks = new (nint Address, byte[] Contents)[3000];
        for (var step = 0; step < 20_000; step++)
        {
            ref var block = ref blocks[random.Next(blocks.Length)];
            var size = 1 + random.Next(1 << random.Next(maxSizeExponent + 1));
            if (block.Address != 0 && random.Next(2) == 0)
            {
                Free(heap, block);
                block = default;
                continue;
            }
            var address =
                block.Address == 0
                    ? heap.Allocate(size, LimitBytes)
                    : heap.Resize(block.Address, block.Contents.Length, size, LimitBytes);
            Assert.InRange(heap.UsedBytes, 0, LimitBytes);
            if (address == 0)
                continue;
            AssertContains(address, block.Contents.AsSpan(0, Math.Min(size, block.Contents?.Length ?? 0)));
            block = (address, new byte[size]);
            Array.Fill(block.Contents, (byte)step);
            Marshal.Copy(block.Contents, 0, address, size);
        }

        foreach (var block in blocks.Where(block => block.Address != 0))
            Free(heap, block);
        heap.EmptyCache();
        heap.Trim(0);

        Assert.Equal(0, heap.Bytes);
    }

    [Theory]
    [InlineData(24)]
    [InlineData(56)]
    [InlineData(1000)]
    [InlineData(30_000)]
    [InlineData(33_000)]
    public void LuaHeap_wastes_little_memory_on_blocks_of_one_size(int size)
    {
        using var heap = new LuaHeap();
        var requestedBytes = 0L;
        while (heap.Allocate(size, LimitBytes) != 0)
            requestedBytes += size;
        Assert.InRange(requestedBytes, LimitBytes * 2 / 3, LimitBytes);
    }

    private static void Free(LuaHeap heap, (nint Address, byte[] Contents) block)
    {
        AssertContains(block.Address, block.Contents);
        heap.Free(block.Address, block.Contents.Length);
    }

    private static void AssertContains(nint address, ReadOnlySpan<byte> expected)
    {
        var actual = new byte[expected.Length];
        Marshal.Copy(address, actual, 0, actual.Length);
        Assert.True(expected.SequenceEqual(actual));
    }
}
