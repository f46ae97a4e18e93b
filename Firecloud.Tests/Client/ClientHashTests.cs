using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests the hash operations of the client, and that they share their encoding with the Redis commands.</summary>
[Collection(nameof(SingleNode))]
public sealed class ClientHashTests(SingleNodeFixture fixture)
{
    private readonly string _key = $"{Guid.NewGuid()}";
    private readonly FirecloudClient _client = fixture.Remote;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Hash_operations_add_replace_and_remove_fields(bool remote)
    {
        var client = remote ? fixture.Remote : fixture.Local;
        Assert.Null(await client.HashGetAsync(_key, "a"));
        Assert.Empty(await client.HashGetAllAsync(_key));
        Assert.False(await client.HashDeleteAsync(_key, "a"));

        Assert.True(await client.HashSetAsync(_key, "a", "1"));
        Assert.False(await client.HashSetAsync(_key, "a", "2"));
        Assert.Equal(2, await client.HashSetAsync(_key, [new("c", "first"), new("a", "3"), new("", ""), new("c", "last")]));
        Assert.Equal("=, a=3, c=last", await DescribeAsync());
        Assert.Equal("last", (await client.HashGetAllAsync(_key))["c"].Text);
        Assert.Equal("", (await client.HashGetAsync(_key, ""))?.Text);
        Assert.Null(await client.HashGetAsync(_key, "b"));
        Assert.Equal(EntryType.Hash, (await client.GetAsync(_key))!.Type);

        Assert.False(await client.HashDeleteAsync(_key, "b"));
        foreach (var field in new[] { "a", "", "c" })
            Assert.True(await client.HashDeleteAsync(_key, field));
        Assert.Null(await client.GetAsync(_key));
    }

    [Fact]
    public async Task HashIncrement_is_atomic_and_treats_a_missing_field_as_zero()
    {
        var sums = await Task.WhenAll(Enumerable.Range(0, 50).Select(_ => _client.HashIncrementAsync(_key, "n")));
        Assert.Equal(Enumerable.Range(1, 50).Select(i => (long)i), sums.Order());
        Assert.Equal(-10, await _client.HashIncrementAsync(_key, "n", -60));
    }

    [Fact]
    public async Task Hash_operations_are_refused_when_the_value_is_not_a_hash()
    {
        var version = await _client.PutAsync(_key, "text");
        await Assert.AllAsync(ClientCalls.All.Where(call => call.Key.StartsWith("Hash", StringComparison.Ordinal)), call =>
            AssertRefusedAsync(RefusalReason.WrongType, call.Value(_client, _key, default))
        );
        var entry = await _client.GetAsync(_key);
        Assert.Equal((version, EntryType.String), (entry!.Version, entry.Type));
    }

    [Fact]
    public async Task Hash_is_unchanged_when_a_write_has_the_wrong_type_overflows_or_exceeds_the_size_limit()
    {
        await _client.HashSetAsync(_key, [new("text", new string('x', 600)), new("n", $"{long.MaxValue}")]);
        var before = await _client.GetAsync(_key);
        await AssertRefusedAsync(RefusalReason.WrongType, _client.HashIncrementAsync(_key, "text"));
        await AssertRefusedAsync(RefusalReason.WrongType, _client.HashIncrementAsync(_key, "n"));
        await AssertRefusedAsync(RefusalReason.WrongType, _client.IncrementAsync(_key));
        await AssertRefusedAsync(RefusalReason.InvalidRequest, _client.HashSetAsync(_key, "more", new byte[1000]));
        Assert.Equal(before, await _client.GetAsync(_key));
    }

    [Fact]
    public async Task Client_and_Redis_commands_read_and_modify_the_same_hash()
    {
        await using var redis = await fixture.Cluster.ConnectAsync();
        await _client.HashSetAsync(_key, [new("z", "väl"), new("n", "1")]);
        Assert.Equal("+hash", await redis.ExecuteAsync("TYPE", _key));
        Assert.Equal(":2", await redis.ExecuteAsync("HLEN", _key));
        Assert.Equal(":4", await redis.ExecuteAsync("HSTRLEN", _key, "z"));
        Assert.Equal(":3", await redis.ExecuteAsync("HINCRBY", _key, "n", "2"));
        Assert.Equal(":1", await redis.ExecuteAsync("HSET", _key, "a", "new"));
        Assert.Equal(4, await _client.HashIncrementAsync(_key, "n"));
        Assert.Equal("\"4\"", await redis.ExecuteAsync("HGET", _key, "n"));
        Assert.Equal("a=new, n=4, z=väl", await DescribeAsync());

        await redis.ExecuteAsync("HSET", $"{_key} redis", "z", "1", "a", "2");
        await _client.HashSetAsync($"{_key} client", [new("z", "1"), new("a", "2")]);
        var stored = await _client.GetManyAsync([$"{_key} redis", $"{_key} client"]);
        Assert.Equal(stored[0]!.StoredBytes.ToArray(), stored[1]!.StoredBytes.ToArray());
    }

    [Theory]
    [InlineData("\0FCHASH\u0001\u0001\0\0\0a\u0001\0\0\01")]
    [InlineData("\u0001\0\0\0a\u0001\0\0\01")]
    public async Task String_remains_a_string_when_it_looks_like_an_encoded_hash(string value)
    {
        await using var redis = await fixture.Cluster.ConnectAsync();
        Assert.Equal("+OK", await redis.ExecuteAsync("SET", _key, value));
        Assert.StartsWith("\"", await redis.ExecuteAsync("GET", _key), StringComparison.Ordinal);
        Assert.Equal("+string", await redis.ExecuteAsync("TYPE", _key));
        Assert.StartsWith("-WRONGTYPE", await redis.ExecuteAsync("HGET", _key, "a"), StringComparison.Ordinal);
        Assert.StartsWith("-WRONGTYPE", await redis.ExecuteAsync("HSET", _key, "a", "2"), StringComparison.Ordinal);
        var entry = (await _client.GetAsync(_key))!;
        Assert.Equal(value, entry.Text);
        Assert.Throws<InvalidOperationException>(entry.GetFields);
    }

    [Fact]
    public async Task Hash_has_no_string_value_and_GetAndDelete_returns_its_binary_fields_intact()
    {
        byte[] binary = [255];
        await _client.HashSetAsync(_key, "a", binary);
        var entry = (await _client.GetAsync(_key))!;
        await Assert.ThrowsAsync<InvalidOperationException>(() => _client.PutAsync(_key, entry.Text));
        await Assert.ThrowsAsync<InvalidOperationException>(() =>
            _client.TransactAsync(async tx => tx.Put(_key, (await tx.GetAsync(_key))!.Value))
        );

        var deleted = await _client.GetAndDeleteAsync(_key);
        Assert.Throws<InvalidOperationException>(() => deleted.PreviousValue);
        Assert.Equal([new CollectionElement(binary) { Field = "a" }], deleted.PreviousElements);
        Assert.Contains("Hash", $"{deleted}", StringComparison.Ordinal);
    }

    [Fact]
    public async Task Hash_is_returned_as_fields_by_reads_watches_and_replacements()
    {
        const string Json = """{"a":"1"}""";
        await using var redis = await fixture.Cluster.ConnectAsync();
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        await using var watch = _client.WatchAsync(_key, cancellationToken: timeout.Token).GetAsyncEnumerator(timeout.Token);
        Assert.True(await watch.MoveNextAsync());
        await _client.HashSetAsync(_key, "a", "1");
        Assert.True(await watch.MoveNextAsync());
        var entry = (await _client.GetAsync(_key))!;
        Assert.Equal(entry, watch.Current.Entry);
        Assert.NotEqual(entry, entry with { Value = entry.StoredBytes });
        Assert.Equal((Json, "1"), ($"{entry}", entry.GetFields()["a"].Text));
        await AssertRefusedAsync(RefusalReason.WrongType, _client.GetJsonAsync<int>(_key));
        Assert.StartsWith("-WRONGTYPE", await redis.ExecuteAsync("FIRECLOUD.GET", _key), StringComparison.Ordinal);

        Assert.Equal(":1", await redis.ExecuteAsync("COPY", _key, $"{_key} copy"));
        Assert.Equal(":1", await redis.ExecuteAsync("COPY", $"{_key} copy", _key, "REPLACE"));
        var replaced = await _client.GetAndPutAsync(_key, "text");
        Assert.Equal((EntryType.Hash, "1"), (replaced.PreviousType, replaced.PreviousElements!.Single().Value.Text));
        Assert.Equal("+string", await redis.ExecuteAsync("TYPE", _key));
    }

    private static async Task AssertRefusedAsync(RefusalReason reason, Task operation) =>
        Assert.Equal(reason, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => operation)).Reason);

    private async Task<string> DescribeAsync() =>
        string.Join(", ", (await _client.HashGetAllAsync(_key)).Select(f => $"{f.Key}={f.Value}").Order(StringComparer.Ordinal));
}
