using System.Net;
using System.Text;
using System.Text.Json;
using Firecloud.Client;
using Firecloud.Client.Connections;
using Xunit;
using static Firecloud.Tests.Client.ClientJsonTests;

namespace Firecloud.Tests.Client;

/// <summary>Tests that ordinary application code compiles and stores what it appears to store.</summary>
[Collection(nameof(SingleNode))]
public sealed class ClientUsageTests(SingleNodeFixture fixture)
{
    private readonly string _key = $"{Guid.NewGuid()}";
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task Put_copies_its_buffers_when_it_must_wait_for_the_connection()
    {
        await using var client = FirecloudClient.Create($"{fixture.Cluster.GetEndpoint(0)},operationTimeout=30s");
        var (key, value) = (Encoding.UTF8.GetBytes(_key), "1"u8.ToArray());
        var put = client.PutAsync(key, value);
        key[0] = value[0] = (byte)'x';
        await put;
        Assert.Equal("1", (await client.GetAsync(_key))?.Text);
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task Batches_hashes_and_updates_copy_a_reused_buffer(bool remote)
    {
        var (client, buffer) = (remote ? fixture.Remote : fixture.Local, new byte[1]);
        var pairs = "ab".Select(c =>
        {
            buffer[0] = (byte)c;
            return KeyValuePair.Create(_key + c, buffer);
        });
        await client.PutManyAsync(pairs);
        await client.HashSetAsync(_key, pairs);
        var updated = await client.UpdateAsync(_key + "c", _ => EntryChange.Set(buffer));
        buffer[0] = 0;
        Assert.Equal("a", (await client.GetAsync(_key + "a"))?.Text);
        Assert.Equal("a", (await client.HashGetAsync(_key, _key + "a"))?.Text);
        Assert.Equal("b", updated?.Text);
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task Watch_does_not_share_key_arrays_with_its_caller(bool remote)
    {
        var (client, key) = (remote ? fixture.Remote : fixture.Local, Encoding.UTF8.GetBytes(_key));
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(30));
        await client.PutAsync(_key, "1");
        var watch = client.WatchKeyAsync(key, timeout.Token);
        key[0] = (byte)'x';
        (await watch.FirstAsync()).Key.Bytes[0] = (byte)'x';
        Assert.Equal(_key, (await watch.FirstAsync()).Key.Text);
    }

    [Fact]
    public async Task Txn_builder_methods_mutate_the_instance_but_do_not_affect_an_execution_in_flight()
    {
        var txn = new Txn();
        txn.If(TxnCondition.Absent(_key));
        txn.Then(TxnOperation.PutJson(_key, 1));
        txn.Else(TxnOperation.Increment(_key));
        var first = _client.ExecuteAsync(txn);
        txn.Then(TxnOperation.Delete(_key));
        Assert.True((await first).Succeeded);
        Assert.Equal(2, Assert.Single((await _client.ExecuteAsync(txn)).Entries)!.ReadJson<int>());
    }

    [Fact]
    public async Task Json_methods_use_the_web_defaults()
    {
        var token = CancellationToken.None;
        await _client.TransactAsync(tx => tx.Put(_key, """{"PRODUCT":"tea","count":"3"}"""u8));
        await _client.UpdateJsonAsync(_key, AddOne, new OrderContext(new(JsonSerializerDefaults.Web)).Order, token);
        await _client.UpdateJsonAsync<Order>(_key, AddOne, token);
        await _client.TransactAsync(async tx => tx.PutJson(_key, AddOne((await tx.GetJsonAsync<Order>(_key))?.Value)));
        Assert.Equal("""{"product":"tea","count":6}""", (await _client.GetAsync(_key))?.Text);
        Assert.Equal(6, (await _client.GetJsonAsync<Order>(_key, token))?.Value.Count);

        static Order AddOne(Order? order) => order! with { Count = order.Count + 1 };
    }

    [Fact]
    public async Task Entry_of_a_hash_cannot_be_deconstructed_into_bytes()
    {
        await _client.HashSetAsync(_key, new Dictionary<string, string> { ["a"] = "1" });
        var entry = (await _client.GetAsync(_key))!;
        Assert.Throws<InvalidOperationException>(() => entry.Deconstruct(out _, out _));
    }

    [Fact]
    public async Task PutJson_rejects_a_task_or_an_entry_in_place_of_its_value()
    {
        await _client.PutJsonAsync(_key, 1);
        var entry = await _client.GetJsonAsync<int>(_key);
        await Assert.ThrowsAsync<ArgumentException>(() => _client.PutJsonAsync(_key, entry));
        await Assert.ThrowsAsync<ArgumentException>(() => _client.PutJsonAsync(_key, Task.FromResult(2)));
        Assert.Equal(entry, await _client.GetJsonAsync<int>(_key));
    }

    [Fact]
    public void Keys_and_values_serialize_as_JSON_strings()
    {
        const string Json = """{"name":"Ada"}""";
        Assert.Equal(Json, JsonSerializer.Serialize(JsonSerializer.Deserialize<IReadOnlyDictionary<StoreKey, StoreValue>>(Json)));
        Assert.Throws<JsonException>(() => JsonSerializer.Serialize(new StoreKey([0xff])));
    }

    [Theory, InlineData("a:1,secret=marker"), InlineData("redis://user:marker@a:1"), InlineData("secret=marker")]
    public void Error_for_an_invalid_node_address_omits_credentials(string address)
    {
        var error = Assert.Throws<ArgumentException>(() => FirecloudClient.Create([address]));
        Assert.DoesNotContain("marker", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Timeout_names_the_missing_secret_and_the_system_name_when_no_node_responds()
    {
        await using var client = FirecloudClient.Create("127.0.0.1:1,operationTimeout=100ms,nodeSystemName=shop");
        var error = await Assert.ThrowsAsync<FirecloudRefusedException>(() => client.GetAsync(_key));
        Assert.Matches("'shop'.*The client has no secret", error.Message);
    }

    [Fact]
    public async Task Overloads_accept_framework_types_and_a_trailing_cancellation_token()
    {
        var (token, hour) = (CancellationToken.None, TimeSpan.FromHours(1));
        List<string> keys = [_key + "a", _key + "b", _key + "c"];
        await _client.PutManyAsync([new(keys[0], "1")], token);
        await _client.PutManyAsync(keys.ToDictionary(key => key, _ => "1"), token);
        await _client.PutAsync(keys[0], "2", hour);
        await _client.PutJsonAsync(keys[1], 2, hour, token);
        Assert.Equal(2, await _client.IncrementAsync(keys[2], token));
        Assert.Equal([true, true, false], (await _client.GetManyAsync(keys)).Select(entry => entry!.ExpiresAt is not null));
        Assert.Equal(3, await _client.CountAsync(_key, token));
        Assert.Equal(2, await _client.KeysAsync(_key, limit: 2).CountAsync());
        Assert.Equal(3, await _client.DeleteManyAsync(keys.ToArray(), token));
        await using var held = await _client.LockAsync(_key, token);
        Assert.Null(await _client.TryLockAsync(_key, token));
    }

    [Theory, InlineData(false, "secret=file:PATH"), InlineData(true, "192.0.2.1")]
    public void Client_names_the_cause_when_it_cannot_start(bool allowInsecure, string expected)
    {
        var config = ClientSystem.BuildConfig(new() { AllowInsecure = allowInsecure });
        var error = Assert.Throws<FirecloudRefusedException>(() =>
            ClientSystem.Create(IPAddress.Parse("192.0.2.1"), config, null)
        );
        Assert.Contains(expected, error.Message, StringComparison.Ordinal);
    }
}
