using System.Reflection;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed class WatchDictionaryTests(ClientFixture fixture) : IClassFixture<ClientFixture>
{
    private readonly FirecloudClient _client = fixture.Remote;

    [Fact]
    public async Task WatchDictionary_returns_a_new_dictionary_for_a_change_and_leaves_the_earlier_ones_unchanged()
    {
        using var stop = new CancellationTokenSource(Polling.Timeout);
        await using var watch = _client.WatchDictionaryAsync("basic/", stop.Token).GetAsyncEnumerator();
        var empty = await NextAsync(watch);

        await _client.PutAsync("basic/a", "1");
        var filled = await NextAsync(watch);
        await _client.DeleteAsync("basic/a");

        Assert.Empty(await NextAsync(watch));
        Assert.Equal((0, "1"), (empty.Count, filled["basic/a"].Text));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => NextAsync(watch));
    }

    [Theory, InlineData(true), InlineData(false), Trait("Category", "Extended")]
    public async Task WatchDictionary_never_shows_half_of_a_transaction(bool hasSnapshots)
    {
        const int Transactions = 100;
        var prefix = $"atomic-{hasSnapshots}/";
        var client = hasSnapshots ? _client : RefusingClient.Create(_client, RefusalReason.InvalidRequest, int.MaxValue);
        await WriteAsync(0);
        using var stop = new CancellationTokenSource(Polling.Timeout);
        Task? writing = null;

        await foreach (var keys in client.WatchDictionaryAsync(prefix, stop.Token))
        {
            writing ??= WriteAllAsync();
            Assert.Equal(20, keys.Count);
            if (Assert.Single(keys.Values.Select(entry => entry.Text).Distinct()) == $"{Transactions}")
                break;
        }
        await writing!;

        async Task WriteAllAsync()
        {
            for (var number = 1; number <= Transactions; number++)
                await WriteAsync(number);
        }

        // Each transaction replaces all keys by new ones.
        Task WriteAsync(int number) =>
            _client.TransactAsync(transaction =>
            {
                for (var i = 0; i < 20; i++)
                {
                    transaction.Delete($"{prefix}{i}/{number - 1}");
                    transaction.Put($"{prefix}{i}/{number}", $"{number}");
                }
                return Task.CompletedTask;
            });
    }

    [Fact, Trait("Category", "Extended")]
    public async Task WatchDictionary_returns_nothing_for_a_restart_that_changes_no_key()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], onDisk: true);
        await using var client = FirecloudClient.Create($"{cluster.GetEndpoint(0)},operationTimeout=30s");
        await client.PutManyAsync([new("a", "1"), new("b", "1")]);
        using var stop = new CancellationTokenSource(Polling.Timeout);
        await using var watch = client.WatchDictionaryAsync("", stop.Token).GetAsyncEnumerator();
        Assert.Equal(2, (await NextAsync(watch)).Count);
        await using var events = new Cells.RecordedWatch(client.WatchAsync(""));
        await events.UntilCaughtUpAsync();
        var next = NextAsync(watch);

        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        await events.UntilAsync(
            () => events.Events.Count(e => e.Kind == WatchEventKind.CaughtUp) > 1,
            "the listing after the gap"
        );
        await client.PutAsync("c", "1");

        Assert.Equal(["a", "b", "c"], (await next).Keys.Select(key => key.Text));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task WatchDictionary_retries_a_read_that_was_refused_for_a_temporary_reason()
    {
        await _client.PutAsync("retried/a", "1");
        var client = RefusingClient.Create(_client, RefusalReason.NoQuorum, count: 1);

        Assert.Single(await client.WatchDictionaryAsync("retried/").FirstAsync().AsTask().WaitAsync(Polling.Timeout));
    }

    [Fact]
    public async Task WatchDictionary_throws_when_the_prefix_is_invalid_or_the_read_is_denied()
    {
        var denied = RefusingClient.Create(_client, RefusalReason.PermissionDenied, count: 1);

        await Assert.ThrowsAsync<FirecloudRefusedException>(() => denied.WatchDictionaryAsync("a").FirstAsync().AsTask());
        await Assert.ThrowsAsync<ArgumentException>(() => _client.WatchDictionaryAsync(new('x', 101)).FirstAsync().AsTask());
        Assert.Throws<ArgumentNullException>(() => _client.WatchDictionaryAsync(null!));
    }

    private static async Task<T> NextAsync<T>(IAsyncEnumerator<T> watch)
    {
        Assert.True(await watch.MoveNextAsync());
        return watch.Current;
    }

    /// <summary>Decorates a client, and refuses its first snapshots.</summary>
    public class RefusingClient : DispatchProxy
    {
        private IFirecloudClient? _inner;
        private RefusalReason _reason;
        private int _remaining;

        public static IFirecloudClient Create(IFirecloudClient inner, RefusalReason reason, int count)
        {
            var client = Create<IFirecloudClient, RefusingClient>();
            var proxy = (RefusingClient)client;
            (proxy._inner, proxy._reason, proxy._remaining) = (inner, reason, count);
            return client;
        }

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == nameof(IFirecloudClient.SnapshotAsync) && _remaining-- > 0
                ? throw new FirecloudRefusedException(_reason, "The test refuses this snapshot.")
                : targetMethod.Invoke(_inner, args);
    }
}
