using Firecloud.Server.Resp.Commands.Strings;
using Xunit;
using static Firecloud.Tests.Resp.ScriptServerFixture;

namespace Firecloud.Tests.Resp;

[Collection(nameof(ScriptServers))]
public sealed class HyperLogLogTests(ScriptServerFixture fixture)
{
    [Theory]
    [InlineData(0, 1, false)]
    [InlineData(1000, 32, false)]
    [InlineData(1, 33, true)]
    [InlineData(5000, 3, true)]
    [InlineData(50_000, 63, true)]
    public void Encoding_keeps_all_registers_and_is_dense_only_if_the_sparse_form_does_not_fit(int count, int rank, bool isDense)
    {
        var random = new Random(count);
        var sketch = new HyperLogLog();
        for (var i = 0; i < count; i++)
            sketch.Raise(random.Next(HyperLogLog.RegisterCount), i == 0 ? rank : random.Next(1, rank + 1));

        var value = HyperLogLogFormat.Encode(sketch, isDense: false);

        var decoded = new HyperLogLog();
        Assert.True(HyperLogLogFormat.IsHyperLogLog(value) && HyperLogLogFormat.TryMerge(value, decoded));
        Assert.Equal(sketch.Registers, decoded.Registers);
        Assert.Equal(isDense, HyperLogLogFormat.IsDense(value));
    }

    [Fact]
    public void Sparse_value_is_rejected_if_it_is_truncated_or_extended()
    {
        var sketch = new HyperLogLog();
        for (byte i = 0; i < 100; i++)
            sketch.Add(HyperLogLog.Hash([i]));
        var value = HyperLogLogFormat.Encode(sketch, isDense: false);

        for (var length = 16; length < value.Length; length++)
            Assert.False(HyperLogLogFormat.TryMerge(value.AsSpan(0, length), sketch));
        for (var code = 0; code <= byte.MaxValue; code++)
            Assert.False(HyperLogLogFormat.TryMerge([.. value, (byte)code], sketch));
    }

    [Theory]
    [InlineData(51)]
    [InlineData(63)]
    public void Estimate_saturates_if_all_registers_are_full(byte rank)
    {
        var sketch = new HyperLogLog();
        Array.Fill(sketch.Registers, rank);
        Assert.Equal(long.MaxValue, sketch.Estimate());
    }

    [Fact]
    public async Task Key_keeps_its_version_after_PFCOUNT_and_after_a_PFADD_that_changes_nothing()
    {
        await using var client = await fixture.ConnectAsync();
        var key = NewKey();
        await client.ExecuteAsync("PFADD", key, "a", "b");
        var before = await client.ExecuteAsync("FIRECLOUD.GET", key);
        await using var reader = await fixture.ConnectAsync("reader");

        Assert.Equal(":0", await client.ExecuteAsync("PFADD", key, "b"));
        Assert.Equal(":2", await reader.ExecuteAsync("PFCOUNT", key));

        Assert.Equal(before, await client.ExecuteAsync("FIRECLOUD.GET", key));
    }

    [Fact]
    public async Task Concurrent_additions_at_different_nodes_lose_no_element()
    {
        const int PerNode = 20;
        var key = NewKey();
        var expected = NewKey();
        await using var client = await fixture.ConnectAsync();
        await client.ExecuteAsync(["PFADD", expected, .. Enumerable.Range(0, 3 * PerNode).Select(i => $"{i}")]);

        await Task.WhenAll(Enumerable.Range(0, 3).Select(AddAsync));

        Assert.Equal(await client.ExecuteAsync("GET", expected), await client.ExecuteAsync("GET", key));

        async Task AddAsync(int node)
        {
            await using var writer = await fixture.ConnectAsync(node: node);
            foreach (var element in Enumerable.Range(node * PerNode, PerNode))
                Assert.StartsWith(":", await writer.ExecuteAsync("PFADD", key, $"{element}"), StringComparison.Ordinal);
        }
    }
}
