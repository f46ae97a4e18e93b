using Firecloud.Client;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>
/// Tests which expiration each operation of the client stores. The node's wall clock is controlled by the tests.
/// </summary>
[Collection(nameof(SingleNode))]
public sealed class ClientExpiryTests(SingleNodeFixture fixture)
{
    private static readonly TimeSpan Minute = TimeSpan.FromMinutes(1);

    private readonly string _key = $"{Guid.NewGuid()}";
    private readonly FirecloudClient _client = fixture.Remote;

    private DateTimeOffset Now => fixture.Clock.GetUtcNow();

    [Fact]
    public async Task Put_stores_a_value_that_never_expires_when_the_expiration_is_infinite()
    {
        Expiry[] infinite =
        [
            default,
            Expiry.Never,
            Expiry.After(Timeout.InfiniteTimeSpan),
            Expiry.After(TimeSpan.MaxValue),
            Expiry.Sliding(Timeout.InfiniteTimeSpan),
            Expiry.At(DateTimeOffset.MaxValue),
        ];
        foreach (var expiry in infinite)
        {
            await _client.PutAsync(_key, "v", Expiry.After(Minute));
            await _client.PutAsync(_key, "v", expiry);
            Assert.Null(await GetExpiresAtAsync());
        }
    }

    [Fact]
    public void Expiry_rejects_zero_negative_and_uninitialized_arguments()
    {
        foreach (var duration in new[] { TimeSpan.Zero, -Minute, TimeSpan.MinValue })
        {
            Assert.Throws<ArgumentOutOfRangeException>(() => Expiry.After(duration));
            Assert.Throws<ArgumentOutOfRangeException>(() => Expiry.Sliding(duration));
        }
        Assert.Throws<ArgumentOutOfRangeException>(() => Expiry.Sliding(TimeSpan.FromDays(367)));
        Assert.Throws<ArgumentOutOfRangeException>(() => Expiry.At(default));
    }

    [Fact]
    public async Task Expiry_rounds_a_duration_up_to_a_whole_millisecond()
    {
        await _client.PutAsync(_key, "v", Expiry.After(TimeSpan.FromTicks(1)));
        Assert.Equal(Now.AddMilliseconds(1), await GetExpiresAtAsync());
    }

    [Fact]
    public async Task Conditional_writes_keep_the_expiration_unless_another_is_specified()
    {
        Func<EntryVersion, Expiry, Task>[] writes =
        [
            (version, expiry) => _client.CompareAndSetAsync(_key, version, "2", expiry),
            (_, expiry) => _client.CompareAndSetAsync(_key, "1", "2", expiry),
            (version, expiry) => _client.CompareAndSetJsonAsync(_key, version, 2, expiry),
            async (_, expiry) =>
                Assert.Equal(await _client.UpdateAsync(_key, _ => EntryChange.Set("2", expiry)), await _client.GetAsync(_key)),
            async (_, expiry) =>
                Assert.Equal(await _client.UpdateJsonAsync<int>(_key, _ => 2, expiry), await _client.GetJsonAsync<int>(_key)),
        ];
        (Expiry Expiry, DateTimeOffset? ExpiresAt)[] cases =
        [
            (default, Now + Minute),
            (Expiry.Keep, Now + Minute),
            (Expiry.Never, null),
            (Expiry.After(2 * Minute), Now + 2 * Minute),
            (Expiry.At(Now + 3 * Minute), Now + 3 * Minute),
        ];
        foreach (var write in writes)
        {
            foreach (var (expiry, expiresAt) in cases)
            {
                await write(await _client.PutAsync(_key, "1", Expiry.After(Minute)), expiry);
                var entry = await _client.GetAsync(_key);
                Assert.Equal(("2", expiresAt), (entry!.Text, entry.ExpiresAt));
            }
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Increment_keeps_the_expiration_that_the_first_increment_set(bool remote)
    {
        var (client, window, end) = (remote ? fixture.Remote : fixture.Local, Expiry.After(Minute), Now + Minute);
        Assert.Equal(1, await client.IncrementAsync(_key, 1, window));
        fixture.Clock.NowMs += 59_999;
        Assert.Equal(2, await client.IncrementAsync(_key, 1, window));
        Assert.Equal(3, await client.IncrementAsync(_key));
        Assert.Equal(4, await client.IncrementAsync(_key, 1, Expiry.Never));
        Assert.Equal(end, await GetExpiresAtAsync());
        fixture.Clock.NowMs += 1;
        Assert.Equal(1, await client.IncrementAsync(_key, 1, window));
        Assert.Equal(end + Minute, await GetExpiresAtAsync());
    }

    [Fact]
    public async Task Increment_sets_a_sliding_expiration_on_an_existing_key_that_has_none()
    {
        Assert.Equal(0, await _client.IncrementAsync(_key, 0));
        Assert.Null(await GetExpiresAtAsync());
        Assert.Equal(5, await _client.IncrementAsync(_key, 5, Expiry.Sliding(Minute)));
        Assert.NotNull(await GetExpiresAtAsync());
        fixture.Clock.NowMs += 30_000;
        var renewed = await _client.GetAndRenewAsync(_key);
        Assert.Equal("5", renewed!.Text);
        Assert.InRange(renewed.ExpiresAt!.Value - Now, 0.9 * Minute, 1.1 * Minute);
    }

    [Fact]
    public async Task Hash_operations_keep_the_expiration()
    {
        await _client.HashSetAsync(_key, "a", "1");
        await _client.ExpireAsync(_key, Expiry.After(Minute));
        await _client.HashSetAsync(_key, "b", "1");
        await _client.HashIncrementAsync(_key, "b");
        await _client.HashDeleteAsync(_key, "a");
        Assert.Equal(Now + Minute, await GetExpiresAtAsync());
    }

    private async Task<DateTimeOffset?> GetExpiresAtAsync() => Assert.IsType<Entry>(await _client.GetAsync(_key)).ExpiresAt;
}
