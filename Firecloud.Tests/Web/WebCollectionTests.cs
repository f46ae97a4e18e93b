using System.Net;
using System.Text.Json.Nodes;
using Firecloud.Client;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Client;
using Firecloud.Tests.Resp;
using Xunit;

namespace Firecloud.Tests.Web;

[Collection(nameof(RangeServers))]
public sealed class WebCollectionTests(RangeServerFixture fixture)
{
    [Fact]
    public async Task Reading_a_large_hash_returns_only_a_summary_unless_paging_is_requested()
    {
        await using var redis = await fixture.ResetAsync("string");
        await using var client = FirecloudClient.For(fixture.Cluster.System(0));
        var fields = ClientTreeTests.CreateFields(1500);
        await client.HashSetAsync("hash", fields);
        foreach (var summary in new[] { await GetAsync("/hash"), (await GetAsync("?values"))["values"]![0]! })
            Assert.Equal(("hash", 1500, null), ((string?)summary["type"], (int)summary["count"]!, summary["fields"]));

        var pages = await ReadPagesAsync("/hash?limit=600");
        Assert.Equal(3, pages.Count);
        var read = pages.SelectMany(page => page["fields"]!.AsObject());
        Assert.Equal(fields, read.ToDictionary(field => (StoreKey)field.Key, field => (StoreValue)$"{field.Value}"));
        Assert.Equal("v", (string?)(await GetAsync("/string?limit=1"))["text"]);
    }

    [Fact]
    public async Task Reading_a_stream_returns_only_its_entries()
    {
        await using var redis = await fixture.ResetAsync("string");
        await redis.PipelineAsync([.. Enumerable.Range(1, 5).Select(i => $"XADD s MAXLEN 3 {i} a b".Split(' '))]);
        await redis.ExecuteAsync("XGROUP", "CREATE", "s", "g", "0");

        Assert.Equal(3, (int)(await GetAsync("/s"))["count"]!);
        var entries = (await ReadPagesAsync("/s?limit=2")).SelectMany(page => page["entries"]!.AsArray());
        Assert.Equal(["3-0", "4-0", "5-0"], entries.Select(entry => $"{entry!["id"]}"));
        await redis.ExecuteAsync("XTRIM", "s", "MAXLEN", "0");
        Assert.Empty(Assert.Single(await ReadPagesAsync("/s?limit=2"))["entries"]!.AsArray());
    }

    [Fact]
    public async Task Result_page_ends_early_when_its_elements_are_much_larger_than_the_average()
    {
        await using var redis = await fixture.ResetAsync("string");
        await using var client = FirecloudClient.For(fixture.Cluster.System(0));
        var fields = ClientTreeTests.CreateFields(100);
        await client.HashSetAsync("hash", fields.ToDictionary(field => field.Key, _ => (StoreValue)new byte[200]));
        foreach (var neighbor in await client.ElementsAsync("hash").Take(3).ToListAsync())
            await client.HashSetAsync("hash", neighbor.Field!.Value, new string('x', 200_000));
        var pages = await ReadPagesAsync("/hash?limit=1000");
        Assert.All(pages, page => Assert.InRange(page.ToJsonString().Length, 0, 390_000));
        Assert.Equal(100, pages.Sum(page => page["fields"]!.AsObject().Count));
    }

    [Fact]
    public async Task Read_rejects_invalid_paging_parameters_and_internal_B_tree_page_keys()
    {
        var page = string.Concat(PageKeys.Create(new Key([1]), 1, 1).Bytes.Select(b => $"%{b:X2}"));
        using var browser = fixture.CreateBrowser("boss");
        foreach (var target in new[] { "a?limit=0", "a?limit=1001", "a?cursor=-1", page })
        {
            using var response = await browser.GetAsync(new Uri($"/api/v1/keys/{target}", UriKind.Relative));
            Assert.Equal(HttpStatusCode.BadRequest, response.StatusCode);
        }
    }

    [Fact]
    public async Task Paged_read_refuses_a_forged_B_tree_with_too_many_elements_at_one_cursor_position()
    {
        await using var redis = await fixture.ResetAsync("string");
        await using var client = FirecloudClient.For(fixture.Cluster.System(0));
        byte[] entry = [6, 0, 0, 0, 0, 0, 0, 0];
        var leaf = new TreeNode(Enumerable.Repeat(entry, 1000).SelectMany(bytes => bytes).ToArray(), 1000);
        var child = new TreeChild(default, leaf) with { Node = null, PageId = 1, PageCount = 1, Separator = new byte[] { 255 } };
        var root = new TreeRoot(1, [new(default, new TreeNode([.. Enumerable.Repeat(child, 1000)]))]);
        await client.RunAsync("set", Operation.Put(root.Encode()) with { ValueKind = ValueKind.SetTree }, null, default);
        var page = new StoreKey(PageKeys.Create(new Key("set"), 1, 1).Bytes) { IsInternal = true };
        await client.RunAsync(page, Operation.Put(leaf.Encode()), null, default);
        using var browser = fixture.CreateBrowser("boss");
        using var response = await browser.GetAsync(new Uri($"/api/v1/keys/set?cursor={0xFEFF_FFFF_FFFF}", UriKind.Relative));
        Assert.Contains("would process more than", await response.Content.ReadAsStringAsync(), StringComparison.Ordinal);
    }

    private async Task<List<JsonNode>> ReadPagesAsync(string target)
    {
        List<JsonNode> pages = [await GetAsync(target)];
        while (pages[^1]["next"] is { } cursor)
            pages.Add(await GetAsync($"{target}&cursor={cursor}"));
        return pages;
    }

    private async Task<JsonNode> GetAsync(string target)
    {
        using var browser = fixture.CreateBrowser("boss");
        return JsonNode.Parse(await browser.GetStringAsync(new Uri($"/api/v1/keys{target}", UriKind.Relative)))!;
    }
}
