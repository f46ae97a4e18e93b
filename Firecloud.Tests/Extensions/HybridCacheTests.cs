// Tests AddFirecloudHybridCache with several application instances. Each test decides when an instance receives its watch events.
using System.Runtime.CompilerServices;
using System.Threading.Channels;
using Firecloud.Client;
using Firecloud.Tests.Client;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class HybridCacheTests(ClientFixture fixture) : IClassFixture<ClientFixture>, IAsyncLifetime
{
    private const string TagKey = "__MSFT_HCT__";
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);

    private readonly string _prefix = $"{Guid.NewGuid()}:";
    private Instance _first = null!;
    private Instance _second = null!;

    public async Task InitializeAsync()
    {
        (_first, _second) = (new Instance(fixture.Remote, _prefix), new Instance(fixture.Remote, _prefix));
        await _second.StartAsync();
    }

    public async Task DisposeAsync()
    {
        await _first.DisposeAsync();
        await _second.DisposeAsync();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task HybridCache_evicts_its_local_copy_when_another_instance_removes_the_entry(bool startWatchFirst)
    {
        await using var instance = new Instance(fixture.Remote, _prefix);
        if (startWatchFirst)
            await instance.StartAsync();
        await ShareOldValueAsync(instance);
        await _first.Cache.RemoveAsync("k");
        Assert.Equal("old", await instance.GetAsync("never"));
        await (startWatchFirst ? instance.DeliverAsync("k") : instance.StartAsync());
        Assert.Equal("new", await instance.GetAsync("new"));
    }

    [Theory]
    [InlineData("tag")]
    [InlineData("*")]
    public async Task RemoveByTagAsync_invalidates_the_entries_of_another_instance(string tag)
    {
        await ShareOldValueAsync(_second);
        await _second.Cache.SetAsync("untagged", "kept");
        await _first.Cache.RemoveByTagAsync(tag);
        var writes = _second.Writes;
        await _second.DeliverAsync(TagKey + tag);
        // Writing the tag again would notify all instances again, without end.
        Assert.Equal(writes, _second.Writes);
        Assert.Equal("new", await _second.GetAsync("new"));
        Assert.Equal(tag == "*" ? "new" : "kept", await _second.GetAsync("new", "untagged"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Read_in_flight_does_not_cache_a_value_that_was_invalidated_meanwhile(bool canBeCancelled)
    {
        await _first.Cache.SetAsync("k", "old");
        using var cancellation = new CancellationTokenSource();
        var hold = _second.HoldRead("k");
        var read = _second.GetAsync("never", token: canBeCancelled ? cancellation.Token : default);
        await hold.Reached.Task.WaitAsync(Timeout);
        await _first.Cache.SetAsync("k", "new");
        await _second.DeliverAsync("k");
        hold.Released.SetResult();
        Assert.Equal("old", await read);
        Assert.Equal("new", await _second.GetAsync("never"));
    }

    [Fact]
    public async Task Factory_in_flight_does_not_store_its_value_after_the_absent_entry_was_removed()
    {
        var hold = new Hold();
        var read = _second.Cache.GetOrCreateAsync("k", async _ => await hold.PassAsync(Task.FromResult("old")));
        await hold.Reached.Task.WaitAsync(Timeout);
        await _first.Cache.RemoveAsync("k");
        await _second.DeliverAsync("k");
        hold.Released.SetResult();
        Assert.Equal("old", await read);
        Assert.False((await await _second.ConditionalWrite.Task.WaitAsync(Timeout)).Swapped);
        Assert.Equal("new", await _first.GetAsync("new"));
        Assert.True((await await _first.ConditionalWrite.Task.WaitAsync(Timeout)).Swapped);
        Assert.Equal("new", await _second.GetAsync("never"));
    }

    [Theory]
    [InlineData("tag")]
    [InlineData("*")]
    public async Task Gap_discards_local_copies_and_tags_but_keeps_the_entries_of_the_application(string tag)
    {
        await ShareOldValueAsync(_second);
        _second.Memory.Set("k", "own");
        await _first.Cache.RemoveByTagAsync(tag);
        // Delay the response for the tag, so that the entry arrives before its removal time is known.
        var hold = _second.HoldRead(TagKey + tag);
        await _second.DeliverAsync(new WatchEvent(WatchEventKind.Gap, default, null));
        await _second.DeliverAsync(new WatchEvent(WatchEventKind.CaughtUp, default, null));
        var read = _second.GetAsync("new");
        await hold.Reached.Task.WaitAsync(Timeout);
        await fixture.Remote.GetAndRenewAsync(_prefix + "k"); // This round trip gives the earlier read time to complete.
        hold.Released.SetResult();
        Assert.Equal("new", await read);
        await _second.DeliverAsync("k");
        Assert.Equal("own", _second.Memory.Get("k"));
    }

    [Fact]
    public async Task HybridCache_receives_removals_of_keys_and_tags_through_a_real_watch()
    {
        await using var instance = new Instance(fixture.Remote, _prefix) { UsesRealWatch = true };
        await instance.StartAsync();
        Func<ValueTask>[] removals = [() => _first.Cache.RemoveAsync("k"), () => _first.Cache.RemoveByTagAsync("tag")];
        foreach (var remove in removals)
        {
            await _first.Cache.SetAsync("k", "old", tags: ["tag"]);
            await WaitForValueAsync("old", "other");
            await remove();
            await WaitForValueAsync("new", "new");
        }

        async Task WaitForValueAsync(string expected, string computed)
        {
            using var timeout = new CancellationTokenSource(Timeout);
            while (await instance.GetAsync(computed) != expected)
                await Task.Delay(5, timeout.Token);
        }
    }

    private async Task ShareOldValueAsync(Instance instance)
    {
        await _first.Cache.SetAsync("k", "old", tags: ["tag"]);
        Assert.Equal("old", await instance.GetAsync("never"));
    }

    // Suspends an operation until the test releases it.
    private sealed class Hold
    {
        public TaskCompletionSource Reached { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Released { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public async Task<T> PassAsync<T>(Task<T> operation)
        {
            var result = await operation;
            Reached.TrySetResult();
            await Released.Task;
            return result;
        }
    }

    private sealed class Instance : IAsyncDisposable
    {
        private readonly Channel<(WatchEvent, TaskCompletionSource)> _events = Channel.CreateUnbounded<(
            WatchEvent,
            TaskCompletionSource
        )>();
        private readonly ServiceProvider _services;
        private readonly string _prefix;
        private (string Key, Hold Hold) _heldRead;

        public Instance(IFirecloudClient client, string prefix)
        {
            var services = new ServiceCollection().AddSingleton(InterceptedClient.Wrap(client, Intercept));
            services.AddFirecloudHybridCache(prefix);
            services.AddHybridCache();
            (_prefix, _services) = (prefix, services.BuildServiceProvider());
        }

        public bool UsesRealWatch { get; init; }

        public int Writes { get; private set; }

        public TaskCompletionSource<Task<CompareAndSetResult>> ConditionalWrite { get; } =
            new(TaskCreationOptions.RunContinuationsAsynchronously);

        public HybridCache Cache => _services.GetRequiredService<HybridCache>();

        public IMemoryCache Memory => _services.GetRequiredService<IMemoryCache>();

        public Task<string> GetAsync(string computed, string key = "k", CancellationToken token = default) =>
            Cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(computed), null, key == "k" ? ["tag"] : null, token).AsTask();

        public Hold HoldRead(string key) => (_heldRead = (_prefix + key, new Hold())).Item2;

        public async Task StartAsync()
        {
            await _services.GetRequiredService<IHostedService>().StartAsync(default);
            if (!UsesRealWatch)
                await DeliverAsync(new WatchEvent(WatchEventKind.CaughtUp, default, null));
        }

        public Task DeliverAsync(string key) => DeliverAsync(new WatchEvent(WatchEventKind.Set, _prefix + key, null));

        /// <summary>Delivers a watch event and waits until the instance has processed it.</summary>
        public Task DeliverAsync(WatchEvent watchEvent)
        {
            var processed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            _events.Writer.TryWrite((watchEvent, processed));
            return processed.Task.WaitAsync(Timeout);
        }

        public ValueTask DisposeAsync() => _services.DisposeAsync();

        private object? Intercept(string method, object?[] arguments, object? result)
        {
            if (method == nameof(IFirecloudClient.PutAsync))
                Writes++;
            if (result is Task<CompareAndSetResult> write)
                ConditionalWrite.TrySetResult(write);
            if (result is Task<Entry?> read && $"{arguments[0]}" == _heldRead.Key)
                return _heldRead.Hold.PassAsync(read);
            return result is IAsyncEnumerable<WatchEvent> && !UsesRealWatch
                ? WatchAsync((CancellationToken)arguments[2]!)
                : result;
        }

        private async IAsyncEnumerable<WatchEvent> WatchAsync([EnumeratorCancellation] CancellationToken stop)
        {
            await foreach (var (watchEvent, processed) in _events.Reader.ReadAllAsync(stop))
            {
                yield return watchEvent;
                processed.SetResult();
            }
        }
    }
}
