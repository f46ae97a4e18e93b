using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests scans and deletion by prefix against a real node, with a remote and an embedded client.</summary>
[Collection(nameof(SingleNode))]
public sealed class KeyRangeTests(SingleNodeFixture fixture)
{
    private readonly string _prefix = $"range {Guid.NewGuid():N}:";
    private readonly FirecloudClient _client = fixture.Remote;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Scan_returns_the_keys_of_each_kind_of_range_in_byte_order(bool remote)
    {
        var client = remote ? fixture.Remote : fixture.Local;
        await PutAsync("b", "a", "B", "é", "9", "10", "ab");
        var all = KeyRange.Prefix(_prefix);
        Assert.Equal("10 9 B a ab b é", await ListAsync(all));
        Assert.Equal("é b ab", await ListAsync(all with { IsReverse = true }, 3));
        Assert.Equal("10", await ListAsync(all with { IsReverse = true } with { IsReverse = false }, 1));
        Assert.Equal("a ab", await ListAsync(KeyRange.Between(_prefix + "a", _prefix + "b")));
        Assert.Equal("ab a", await ListAsync(KeyRange.Between(_prefix + "a", _prefix + "b") with { IsReverse = true }));
        Assert.Equal("", await ListAsync(KeyRange.Between(_prefix + "a", _prefix + "a")));
        Assert.Equal("ab b", await ListAsync(KeyRange.From(_prefix + "ab"), 2));
        Assert.Equal("a B", await ListAsync(KeyRange.Before(_prefix + "ab") with { IsReverse = true }, 2));
        Assert.Equal(7, await client.CountAsync(all));
        await foreach (var (key, entry) in client.EntriesAsync(all))
            Assert.Equal(await client.GetAsync(key), entry);

        async Task<string> ListAsync(KeyRange range, int? limit = null) =>
            string.Join(' ', await client.KeysAsync(range, limit).Select(k => k.Text[_prefix.Length..]).ToListAsync());
    }

    [Fact]
    public async Task Prefix_covers_binary_keys_and_ignores_later_changes_to_its_array()
    {
        byte[] prefix = [0xFE, 0xFF];
        StoreKey[] keys = [new([0xFE, 0xFF]), new([0xFE, 0xFF, 0]), new([0xFE, 0xFF, 0xFF]), new([0xFF])];
        await _client.PutManyAsync(keys.Select(k => KeyValuePair.Create<StoreKey, StoreValue>(k, "v")));
        var range = KeyRange.Prefix(prefix);
        prefix[0] = 1;
        Assert.Equal(keys[..3], await _client.KeysAsync(range).ToArrayAsync());
        Assert.Equal(keys[..3], keys.Where(range.Contains));
        Assert.Equal(4, await _client.DeleteManyAsync(keys));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task GetPageAsync_continues_after_the_cursor_of_another_client(bool reverse)
    {
        var keys = await PutAsync("1", "2", "3", "4", "5");
        var range = KeyRange.Prefix(_prefix) with { IsReverse = reverse };
        var first = await fixture.Remote.GetPageAsync(range, 2);
        var second = await fixture.Local.GetPageAsync(range with { After = first.Cursor }, 4);
        Assert.Equal((2, null), (first.Entries.Count, second.Cursor));
        Assert.Equal(reverse ? Enumerable.Reverse(keys) : keys, first.Entries.Concat(second.Entries).Select(e => e.Key));
        Assert.Equal(3, await _client.CountAsync(range with { After = first.Cursor }));
    }

    [Fact]
    public async Task After_rejects_a_cursor_that_is_corrupt_or_belongs_to_another_scan()
    {
        await PutAsync("1", "2");
        var range = KeyRange.Prefix(_prefix);
        var cursor = (await _client.GetPageAsync(range, 1)).Cursor!;
        Assert.Throws<ArgumentException>(() => range with { IsReverse = true, After = cursor });
        Assert.Throws<ArgumentException>(() => KeyRange.All with { After = cursor });
        Assert.Throws<InvalidOperationException>(() => range with { After = cursor, IsReverse = true });
        var truncated = Enumerable.Range(0, cursor.Length).Select(length => cursor[..length]);
        foreach (var corrupt in truncated.Concat([cursor + "A", "!" + cursor, "é", cursor[1..]]))
            Assert.Throws<ArgumentException>(() => range with { After = corrupt });
    }

    [Fact]
    public async Task Scan_rejects_invalid_arguments_before_it_is_enumerated()
    {
        var tooLong = new byte[_client.Nodes.Membership.Limits!.MaxKeyBytes + 1];
        Func<object>[] calls =
        [
            () => KeyRange.Between("b", "a"),
            () => KeyRange.Prefix(default),
            () => KeyRange.From(default(string)!),
            () => _client.KeysAsync(KeyRange.All, 0),
            () => _client.EntriesAsync(KeyRange.Before(tooLong)),
            () => _client.GetPageAsync(KeyRange.All, -1),
            () => _client.GetPageAsync(null!, 1),
            () => _client.CountAsync(KeyRange.From(tooLong)),
            () => _client.DeletePrefixAsync(""),
            () => _client.DeletePrefixAsync(tooLong),
        ];
        Assert.All(calls, call => Assert.ThrowsAny<ArgumentException>(call));

        // A client that is still connecting does not know the key size limit.
        await using var connecting = FirecloudClient.Create(fixture.Cluster.GetEndpoint(0));
        await Assert.ThrowsAsync<ArgumentException>(() => connecting.CountAsync(KeyRange.From(tooLong)));
    }

    [Fact]
    public async Task Scans_and_watches_return_every_key_when_the_range_needs_several_pages()
    {
        var keys = Enumerable.Range(0, 900).Select(i => (StoreKey)$"{_prefix}{i:000}").ToArray();
        await _client.PutManyAsync(keys.Select(k => KeyValuePair.Create<StoreKey, StoreValue>(k, new byte[1000])));
        var range = KeyRange.Prefix(_prefix);
        Assert.InRange((await _client.GetPageAsync(range, 900)).Entries.Count, 1, 899);

        // The concurrent scans have different limits, so that a response that reaches the wrong scan is detected.
        await Task.WhenAll(
            Enumerable
                .Range(1, 9)
                .Select(async n =>
                    Assert.Equal(keys[..(100 * n)], await _client.EntriesAsync(range, 100 * n).Select(e => e.Key).ToArrayAsync())
                )
        );
        var listing = _client.WatchAsync(_prefix).TakeWhile(e => e.Kind == WatchEventKind.Set);
        Assert.Equal(keys, await listing.Select(e => e.Key).ToArrayAsync());
        Assert.Equal(900, await _client.DeletePrefixAsync(_prefix));
    }

    [Fact]
    public async Task DeletePrefixAsync_reports_its_progress_and_deletes_the_rest_when_it_runs_again()
    {
        await PutAsync([.. Enumerable.Range(0, 2500).Select(i => $"a{i}"), "a", "b"]);
        using var cancellation = new CancellationTokenSource();
        var error = await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() =>
            _client.DeletePrefixAsync(_prefix + "a", new StepObserver("delete", _ => cancellation.Cancel()), cancellation.Token)
        );
        Assert.Matches(@"after [1-9]\d* keys were deleted", error.Message);
        Assert.IsType<OperationCanceledException>(error.InnerException);

        var reports = new List<BulkProgress>();
        var rest = await fixture.Local.DeletePrefixAsync(_prefix + "a", new StepObserver("delete", reports.Add));
        Assert.InRange(rest, 2000, 2500);
        Assert.InRange(reports[0].Fraction, 0.0001, 0.1);
        Assert.Equal((1.0, rest), (reports[^1].Fraction, reports[^1].Records));
        Assert.Equal(0, await _client.DeletePrefixAsync(_prefix + "a"));
        Assert.Equal(_prefix + "b", Assert.Single((await _client.GetPageAsync(KeyRange.Prefix(_prefix), 1)).Entries).Key.Text);
    }

    private async Task<StoreKey[]> PutAsync(params string[] names)
    {
        await _client.PutManyAsync(names.Select(name => KeyValuePair.Create<StoreKey, StoreValue>(_prefix + name, name)));
        return [.. names.Select(name => (StoreKey)(_prefix + name))];
    }
}
