// Tests the operations, size limits and results of the client library against a four-node cluster without failures.
using System.Globalization;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>
/// Provides a shared cluster with two clients: a remote client that connects over UDP through one seed node, and a client that is
/// embedded in a node.
/// </summary>
public sealed class ClientFixture : IAsyncLifetime
{
    internal InProcessCluster Cluster { get; private set; } = null!;

    internal FirecloudClient Remote { get; private set; } = null!;

    internal FirecloudClient Local { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync(settings: "firecloud.limits { key = 100 B, value = 1 MiB }");
        Remote = await FirecloudClient.ConnectAsync($"127.0.0.1:{Cluster.Ports[2]}");
        Local = FirecloudClient.For(Cluster.System(1));
    }

    public async Task DisposeAsync()
    {
        await Remote.DisposeAsync();
        await Local.DisposeAsync();
        await Cluster.DisposeAsync();
    }
}

public sealed class ClientTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private static int _keyCounter;

    private readonly string _key = $"key{Interlocked.Increment(ref _keyCounter)}";

    private FirecloudClient GetClient(bool remote) => remote ? fixture.Remote : fixture.Local;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Get_returns_null_after_the_expiration_time_of_a_key(bool remote)
    {
        await GetClient(remote).PutAsync(_key, "v", Expiry.At(DateTimeOffset.UtcNow.AddHours(1)));
        Assert.Equal("v", (await GetClient(remote).GetAsync(_key))!.Text);
        await GetClient(remote).PutAsync(_key, "w", Expiry.At(DateTimeOffset.UtcNow.AddSeconds(-1)));
        Assert.Null(await GetClient(!remote).GetAsync(_key));
        await GetClient(remote).PutAsync(_key, "x", Expiry.At(DateTimeOffset.UnixEpoch));
        Assert.Null(await GetClient(remote).GetAsync(_key));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Get_returns_the_written_value_and_version_to_every_client(bool remote)
    {
        Assert.Null(await GetClient(remote).GetAsync(_key));
        var version = await GetClient(remote).PutAsync(_key, "väl");
        foreach (var reader in new[] { fixture.Remote, fixture.Local })
        {
            var entry = (await reader.GetAsync(_key))!;
            Assert.Equal(("väl", version), (entry.Text, entry.Version));
        }
        var laterVersion = await GetClient(remote).PutAsync(_key, Array.Empty<byte>());
        Assert.True(laterVersion > version);
        Assert.Equal(0, (await GetClient(!remote).GetAsync(_key))!.Value.Length);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task GetAndPut_and_GetAndDelete_return_the_previous_value_or_null(bool remote)
    {
        var client = GetClient(remote);
        var first = await client.GetAndPutAsync(_key, "a");
        Assert.Null(first.PreviousValue);
        Assert.True(first.IsPreviousValueKnown);
        var second = await client.GetAndPutAsync(_key, "b");
        Assert.Equal("a", second.PreviousValue?.Text);
        Assert.True(second.Version > first.Version);
        var deleted = await client.GetAndDeleteAsync(_key);
        Assert.Equal("b", deleted.PreviousValue?.Text);
        Assert.Equal(EntryVersion.None, deleted.Version);
        var secondDelete = await client.GetAndDeleteAsync(_key);
        Assert.Null(secondDelete.PreviousValue);
        Assert.False(await client.DeleteAsync(_key));
        Assert.Null(await client.GetAsync(_key));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task CompareAndSet_by_version_succeeds_only_once_per_expected_version(bool remote)
    {
        var client = GetClient(remote);
        var created = await client.CompareAndSetAsync(_key, EntryVersion.None, "a");
        Assert.True(created.Swapped);
        var duplicate = await client.CompareAndSetAsync(_key, EntryVersion.None, "b");
        Assert.Equal((false, "a", created.Version), (duplicate.Swapped, duplicate.Current!.Text, duplicate.Current.Version));
        var swapped = await client.CompareAndSetAsync(_key, created.Version, "c");
        Assert.True(swapped.Swapped && swapped.Version > created.Version);
        Assert.False((await client.CompareAndSetAsync(_key, created.Version, "d")).Swapped);
        // A key that is deleted and written again never reuses an earlier version.
        Assert.True((await client.CompareAndDeleteAsync(_key, swapped.Version)).Swapped);
        Assert.Null(await client.GetAsync(_key));
        await client.PutAsync(_key, "c");
        var stale = await client.CompareAndSetAsync(_key, swapped.Version, "e");
        Assert.False(stale.Swapped);
        Assert.True(stale.Current!.Version > swapped.Version);
    }

    [Fact]
    public async Task CompareAndSet_by_value_returns_the_current_entry_when_the_comparison_fails()
    {
        Assert.True((await fixture.Remote.CompareAndSetAsync(_key, EntryVersion.None, "a")).Swapped);
        var mismatch = await fixture.Local.CompareAndSetAsync(_key, "x", "b");
        Assert.Equal((false, "a"), (mismatch.Swapped, mismatch.Current!.Text));
        Assert.True((await fixture.Local.CompareAndDeleteAsync(_key, "a")).Swapped);
        var afterDelete = await fixture.Remote.CompareAndSetAsync(_key, "a", "b");
        Assert.False(afterDelete.Swapped);
        Assert.Null(afterDelete.Current);
    }

    [Fact]
    public async Task Increment_is_refused_when_the_value_is_not_an_integer_or_would_overflow()
    {
        Assert.Equal(5, await fixture.Remote.IncrementAsync(_key, 5));
        Assert.Equal(3, await fixture.Local.IncrementAsync(_key, -2));
        await fixture.Local.PutAsync(_key, "x");
        var refused = Assert.IsType<Refused<long>>(await fixture.Remote.IncrementAsync(_key).AsResult());
        Assert.Equal(RefusalReason.WrongType, refused.Reason);
        Assert.Contains("requires a 64-bit integer", refused.Message, StringComparison.Ordinal);
        await fixture.Local.PutAsync(_key, long.MaxValue.ToString(CultureInfo.InvariantCulture));
        Assert.IsType<Refused<long>>(await fixture.Remote.IncrementAsync(_key).AsResult());
        Assert.Equal(long.MaxValue - 1, await fixture.Remote.IncrementAsync(_key, -1));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Put_enforces_the_value_size_limit(bool remote)
    {
        var value = new byte[1 << 20];
        new Random(5).NextBytes(value);
        await GetClient(remote).PutAsync(_key, value);
        Assert.Equal(value, (await GetClient(!remote).GetAsync(_key))!.Value.ToArray());
        var refused = Assert.IsType<Refused<EntryVersion>>(
            await GetClient(remote).PutAsync(_key, new byte[(1 << 20) + 1]).AsResult()
        );
        Assert.Equal(RefusalReason.InvalidRequest, refused.Reason);
        Assert.Contains(
            "1048577 bytes, but the limit is 1048576 (firecloud.limits.value)",
            refused.Message,
            StringComparison.Ordinal
        );
        var swap = Assert.IsType<Refused<CompareAndSetResult>>(
            await GetClient(remote).CompareAndSetAsync(_key, EntryVersion.None, new byte[(1 << 20) + 1]).AsResult()
        );
        Assert.Equal(RefusalReason.InvalidRequest, swap.Reason);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Client_refuses_an_invalid_key_with_a_descriptive_message(bool remote)
    {
        await GetClient(remote).PutAsync(new string('k', 100), "v");
        await AssertRefusedAsync(new string('k', 101), "101 bytes, but the limit is 100 (firecloud.limits.key)");
        await AssertRefusedAsync("\0firecloud\0mine", "reserved for internal use");
        await AssertRefusedAsync("\0db\01\0mine", "reserved for numbered databases");

        async Task AssertRefusedAsync(string key, string message)
        {
            var refused = Assert.IsType<Refused<EntryVersion>>(await GetClient(remote).PutAsync(key, "v").AsResult());
            Assert.Equal(RefusalReason.InvalidRequest, refused.Reason);
            Assert.Contains(message, refused.Message, StringComparison.Ordinal);
            Assert.IsType<Refused<Entry?>>(await GetClient(remote).GetAsync(key).AsResult());
        }
    }

    [Fact]
    public async Task Client_completes_2000_concurrent_increments_without_losing_an_update()
    {
        var tasks = Enumerable
            .Range(0, 2000)
            .Select(i => (i % 2 == 0 ? fixture.Remote : fixture.Local).IncrementAsync($"{_key}.{i % 7}"))
            .ToArray();
        await Task.WhenAll(tasks);
        var sum = 0L;
        for (var i = 0; i < 7; i++)
            sum += long.Parse((await fixture.Remote.GetAsync($"{_key}.{i}"))!.Text, CultureInfo.InvariantCulture);
        Assert.Equal(2000, sum);
    }

    [Fact]
    public async Task Client_throws_for_a_timeout_that_is_out_of_range()
    {
        foreach (
            var invalidTimeout in new[]
            {
                TimeSpan.Zero,
                TimeSpan.FromMilliseconds(9),
                TimeSpan.FromMinutes(11),
                Timeout.InfiniteTimeSpan,
            }
        )
        {
            Assert.Throws<ArgumentOutOfRangeException>(() => fixture.Remote.WithTimeout(invalidTimeout));
            Assert.Throws<ArgumentOutOfRangeException>(() => new FirecloudClientOptions { OperationTimeout = invalidTimeout });
            Assert.Throws<ArgumentOutOfRangeException>(() => new FirecloudClientOptions { ConnectTimeout = invalidTimeout });
        }
    }

    [Fact]
    public async Task StatusAsync_returns_the_status_of_any_node()
    {
        for (var node = 0; node < 4; node++)
        {
            var status = await fixture.Remote.StatusAsync($"127.0.0.1:{fixture.Cluster.Ports[node]}", Polling.Timeout);
            Assert.Equal(
                (node, "voting", 5, 3, true),
                (status.Node, status.State, status.VotesReachable, status.VotesNeeded, status.Serving)
            );
        }
    }

    [Fact]
    public void GetValueOrThrow_throws_when_the_outcome_is_Refused_or_Unknown()
    {
        FirecloudResult<int> refused = new Refused<int>(RefusalReason.NoQuorum, "No quorum.", 1, 2);
        FirecloudResult<int> unknown = new Unknown<int>("No response.");
        var done = new Done<int>(7);
        Assert.Equal((7, true, false, false), (done.GetValueOrThrow(), done.IsDone, refused.IsDone, unknown.IsDone));
        var refusal = Assert.Throws<FirecloudRefusedException>(() => refused.GetValueOrThrow());
        Assert.Equal(
            (false, RefusalReason.NoQuorum, "No quorum.", 1, 2),
            (refusal.IsOutcomeUnknown, refusal.Reason, refusal.Message, refusal.VotesReachable, refusal.VotesNeeded)
        );
        var e = Assert.Throws<FirecloudOutcomeUnknownException>(() => unknown.GetValueOrThrow());
        Assert.Equal((true, "No response."), (e.IsOutcomeUnknown, e.Message));
    }
}
