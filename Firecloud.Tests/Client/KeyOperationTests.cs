using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests the results and the stored effects of operations on keys.</summary>
[Collection(nameof(SingleNode))]
public sealed class KeyOperationTests(SingleNodeFixture fixture)
{
    private readonly string _key = $"{Guid.NewGuid()}";
    private readonly FirecloudClient _client = fixture.Remote;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task No_operation_is_applied_when_its_token_is_already_cancelled(bool remote)
    {
        var client = remote ? fixture.Remote : fixture.Local;
        StoreKey[] keys = [$"{_key} number", $"{_key} hash", $"{_key} absent"];
        await client.PutAsync(keys[0], "1");
        await client.HashSetAsync(keys[1], "f", "1");
        var before = await client.GetManyAsync(keys);
        foreach (var key in keys)
        {
            await Assert.AllAsync(ClientCalls.All, call =>
                Assert.ThrowsAnyAsync<OperationCanceledException>(() => call.Value(client, key, new CancellationToken(true)))
            );
        }
        Assert.Equal(before, await client.GetManyAsync(keys));
        await using var free = await client.TryLockAsync(keys[2]);
        Assert.NotNull(free);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Cancellation_in_flight_never_reports_an_applied_write_as_cancelled(bool remote)
    {
        var client = remote ? fixture.Remote : fixture.Local;
        using var cancellation = new CancellationTokenSource();
        var calls = Enumerable.Range(0, 300).Select(i => client.PutAsync($"{_key} {i}", "v", cancellation.Token)).ToArray();
        await cancellation.CancelAsync();
        for (var i = 0; i < calls.Length; i++)
        {
            var error = await Record.ExceptionAsync(() => calls[i]);
            if (error is null or OperationCanceledException)
                Assert.Equal(error is null, await client.GetAsync($"{_key} {i}") is not null);
            else
                Assert.IsType<OperationCanceledException>(Assert.IsType<FirecloudOutcomeUnknownException>(error).InnerException);
        }
    }

    [Fact]
    public async Task Delete_returns_true_only_when_the_key_existed()
    {
        Assert.False(await _client.DeleteAsync(_key));
        await _client.PutAsync(_key, "");
        Assert.True(await _client.DeleteAsync(_key));
        Assert.False(await _client.DeleteAsync(_key));
        await _client.PutAsync(_key, "v", Expiry.At(DateTimeOffset.UnixEpoch));
        Assert.False(await _client.DeleteAsync(_key));
    }

    [Fact]
    public async Task CompareAndDelete_deletes_only_the_expected_state_and_returns_no_version()
    {
        var deleted = new CompareAndSetResult(true, EntryVersion.None, null);
        Assert.Equal(deleted, await _client.CompareAndDeleteAsync(_key, EntryVersion.None));
        var version = await _client.PutAsync(_key, "v", Expiry.After(TimeSpan.FromHours(1)));
        var mismatch = new CompareAndSetResult(false, EntryVersion.None, await _client.GetAsync(_key));
        Assert.Equal(mismatch, await _client.CompareAndDeleteAsync(_key, "w"));
        Assert.Equal(mismatch, await _client.CompareAndDeleteAsync(_key, EntryVersion.None));
        Assert.Equal(deleted, await _client.CompareAndDeleteAsync(_key, version));
        Assert.Equal(mismatch with { Current = null }, await _client.CompareAndDeleteAsync(_key, version));
    }

    [Fact]
    public async Task Update_throws_and_writes_nothing_when_the_new_value_is_a_default_ReadOnlyMemory()
    {
        await _client.PutAsync(_key, "v");
        ReadOnlyMemory<byte> missing = default; // C# compiles the null in "condition ? null : memory" to this value.
        await Assert.ThrowsAsync<ArgumentNullException>(() => _client.UpdateAsync(_key, _ => EntryChange.Set(missing)));
        Assert.Equal("v", (await _client.GetAsync(_key))?.Text);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task PutMany_stores_all_values_when_they_exceed_the_limit_on_bytes_in_flight()
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = await FirecloudClient.ConnectAsync(
            $"{cluster.GetEndpoint(0)},connectTimeout=20s,operationTimeout=60s"
        );
        var value = new byte[1 << 20];
        var count = (int)(FirecloudClientOptions.GatewayLimits.MaxPendingBytes / value.Length) + 2;
        var entries = Enumerable.Range(0, count).Select(i => new KeyValuePair<StoreKey, StoreValue>($"large {i % 4}", value));
        Assert.Equal(count, (await client.PutManyAsync(entries)).Count);
    }

    [Fact]
    public async Task Client_connects_and_serves_when_its_logger_throws()
    {
        using var log = new RecordingLog { Throws = true };
        var options = new FirecloudClientOptions { LoggerFactory = log, ConnectTimeout = TimeSpan.FromSeconds(20) };
        await using var client = await FirecloudClient.ConnectAsync(fixture.Cluster.GetEndpoint(0), options);
        Assert.Equal(1, await client.IncrementAsync(_key));
        Assert.NotEmpty(log.Messages);
    }

    [Fact]
    public async Task Operations_distinguish_an_empty_value_from_an_absent_key()
    {
        Assert.False((await _client.CompareAndSetAsync(_key, "", "v")).Swapped);
        Assert.True(await _client.TryAddAsync(_key, StoreValue.FromReadOnlyMemory(ReadOnlyMemory<byte>.Empty)));
        Assert.False(await _client.TryAddAsync(_key, "v"));
        Assert.Equal("", (await _client.GetAndPutAsync(_key, "")).PreviousValue?.Text);
        Assert.True((await _client.CompareAndDeleteAsync(_key, "")).Swapped);
        Assert.Null((await _client.GetAndDeleteAsync(_key)).PreviousValue);
    }

    [Fact]
    public async Task Entries_are_equal_when_their_bytes_version_and_expiration_are_equal()
    {
        await _client.PutAsync(_key, "v");
        var (first, second) = ((await _client.GetAsync(_key))!, (await fixture.Local.GetAsync(_key))!);
        Assert.True(first == second && first.GetHashCode() == second.GetHashCode());
        Assert.True(first != second with { Value = "w"u8.ToArray() });
        Assert.True(first != second with { Version = EntryVersion.None });
        Assert.True(first != second with { ExpiresAt = DateTimeOffset.UnixEpoch });
        Assert.Single(new HashSet<StoreValue> { "v", "v"u8.ToArray() });
        Assert.Single(new HashSet<StoreKey> { "k", "k"u8.ToArray() });
    }

    [Fact]
    public async Task PutMany_writes_nothing_when_one_value_is_too_large()
    {
        var rows = Enumerable
            .Range(0, 1000)
            .Select(i => KeyValuePair.Create<StoreKey, StoreValue>($"{_key}/{i}", new byte[i == 500 ? 1001 : 10]));
        var e = await Assert.ThrowsAsync<FirecloudRefusedException>(() => _client.PutManyAsync(rows));
        Assert.Equal(RefusalReason.InvalidRequest, e.Reason);
        Assert.Contains("index 500: The value has 1001 bytes", e.Message, StringComparison.Ordinal);
        Assert.Equal(0, await _client.CountAsync($"{_key}/"));
    }

    [Fact]
    public async Task Large_batches_return_their_results_in_order_and_store_the_last_value_of_a_repeated_key()
    {
        var keys = Enumerable.Range(0, 400).Select(i => $"{_key}/{i % 399}").ToList();
        var versions = await _client.PutManyAsync(
            keys.Select((key, i) => KeyValuePair.Create<StoreKey, StoreValue>(key, $"{i}"))
        );
        var entries = await _client.GetManyAsync(keys);
        Assert.Equal(Enumerable.Range(1, 399).Select(i => $"{i}").Prepend("399"), entries.Select(entry => entry!.Text));
        Assert.Equal(versions, entries.Select(entry => entry!.Version));
        Assert.Equal(399, await _client.DeleteManyAsync(keys));
    }

    [Fact]
    public async Task Embedded_client_does_not_share_arrays_with_the_caller()
    {
        Func<byte[], byte[], Task>[] writes =
        [
            (key, value) => fixture.Local.PutAsync(key, value),
            (key, value) => fixture.Local.PutManyAsync([new(key, value)]),
            (key, value) => fixture.Local.TryAddAsync(key, value),
            (key, value) => fixture.Local.UpdateAsync(key, _ => EntryChange.Set(value)),
        ];
        for (var i = 0; i < writes.Length; i++)
        {
            var (key, value) = (StoreKey.FromString($"{_key} {i}").Bytes, "value"u8.ToArray());
            await writes[i](key, value);
            Array.Clear(key);
            Array.Clear(value);
            Assert.Equal("value", (await _client.GetAsync($"{_key} {i}"))?.Text);
        }
        var entry = await fixture.Local.GetAsync($"{_key} 0");
        Array.Clear((await fixture.Local.GetAndDeleteAsync($"{_key} 0")).PreviousValue!.Value.Bytes);
        Assert.Equal("value", entry!.Text);
    }
}
