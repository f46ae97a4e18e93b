// Tests AddFirecloudHybridCache with several application instances. Each test decides when an instance receives its watch events.
using System.Runtime.CompilerServices;
using System.Threading.Channels;
using Firecloud.Client;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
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
        // The notified instance must not write the tag, or the instances would notify each other endlessly.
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

    [Theory]
    [InlineData(HybridCacheEntryFlags.None)]
    [InlineData(HybridCacheEntryFlags.DisableDistributedCacheRead)]
    public async Task Factory_in_flight_does_not_store_its_value_after_the_absent_entry_was_removed(HybridCacheEntryFlags flags)
    {
        // The watch event arrives only after the factory's write, so the marker that RemoveAsync stored must make the write fail.
        await _second.RunFactoryAsync(() => _first.Cache.RemoveAsync("k").AsTask(), flags);
        Assert.False((await await _second.ConditionalWrite.Task.WaitAsync(Timeout)).Swapped);
        await _second.DeliverAsync("k");
        Assert.Equal("new", await _first.GetAsync("new"));
        Assert.True((await await _first.ConditionalWrite.Task.WaitAsync(Timeout)).Swapped);
        Assert.Equal("new", await _second.GetAsync("never"));
    }

    [Theory]
    [InlineData("tag", true)]
    [InlineData("tag", false)]
    [InlineData("*", true)]
    [InlineData("*", false)]
    public async Task Factory_in_flight_does_not_store_its_value_after_its_tag_was_removed(string tag, bool isLocal)
    {
        await _second.RunFactoryAsync(async () =>
        {
            await (isLocal ? _second : _first).Cache.RemoveByTagAsync(tag);
            if (!isLocal)
                await _second.DeliverAsync(TagKey + tag);
        });
        await AssertNothingStoredAsync();
    }

    [Theory]
    [InlineData(HybridCacheEntryFlags.DisableDistributedCacheRead)]
    [InlineData(HybridCacheEntryFlags.DisableDistributedCache)]
    public async Task Factory_in_flight_respects_a_removal_when_distributed_reads_are_disabled(HybridCacheEntryFlags flags)
    {
        await _second.RunFactoryAsync(() => _second.Cache.RemoveAsync("k").AsTask(), flags);
        await AssertNothingStoredAsync();
    }

    [Fact]
    public async Task Factory_replaces_an_existing_entry_when_distributed_reads_are_disabled()
    {
        await _first.Cache.SetAsync("k", "older");
        await _second.RunFactoryAsync(() => Task.CompletedTask, HybridCacheEntryFlags.DisableDistributedCacheRead);
        Assert.True((await await _second.ConditionalWrite.Task.WaitAsync(Timeout)).Swapped);
    }

    [Fact]
    public async Task Factory_in_flight_does_not_store_its_value_after_a_newer_value_has_expired()
    {
        await _second.RunFactoryAsync(async () =>
        {
            await _first.Cache.SetAsync("k", "newer", new() { Expiration = TimeSpan.FromMilliseconds(50) });
            await _second.DeliverAsync("k");
            await Polling.UntilAsync(async () => await fixture.Remote.GetAsync(_prefix + "k") is null);
        });
        await AssertNothingStoredAsync();
    }

    [Fact]
    public async Task Factory_in_flight_does_not_store_its_value_after_the_local_state_was_discarded()
    {
        await _second.RunFactoryAsync(() => _second.DeliverAsync(new WatchEvent(WatchEventKind.CaughtUp, default, null)));
        await AssertNothingStoredAsync();
    }

    [Fact]
    public async Task Factory_in_flight_stores_its_value_after_an_unrelated_tag_was_removed()
    {
        // A hash collision can suppress the write, so a second attempt uses another tag.
        foreach (var tag in new[] { "other", "another" })
        {
            await _second.RunFactoryAsync(() => _second.Cache.RemoveByTagAsync(tag).AsTask());
            if (await _second.GetAsync("never", flags: HybridCacheEntryFlags.DisableUnderlyingData) == "old")
                break;
        }
        Assert.True((await await _second.ConditionalWrite.Task.WaitAsync(Timeout)).Swapped);
    }

    [Fact]
    public async Task HybridCache_discards_its_local_state_after_every_10000_tag_notifications()
    {
        for (var round = 0; round < 2; round++)
        {
            await _second.Cache.SetAsync("local", "kept", new() { Flags = HybridCacheEntryFlags.DisableDistributedCache });
            await Task.WhenAll(Enumerable.Range(1, 9_999).Select(i => _second.DeliverAsync(TagKey + i)));
            Assert.Equal("kept", await _second.GetAsync("never", "local"));
            await _second.DeliverAsync(TagKey + "last");
            Assert.Null(await _second.GetAsync("never", "local", HybridCacheEntryFlags.DisableUnderlyingData));
        }
    }

    [Theory]
    [InlineData("tag")]
    [InlineData("*")]
    public async Task Watch_gap_discards_local_copies_and_tags_but_keeps_unrelated_memory_cache_entries(string tag)
    {
        await ShareOldValueAsync(_second);
        _second.Memory.Set("k", "own");
        await _first.Cache.RemoveByTagAsync(tag);
        // Delay the read of the tag's removal time, so that the cache entry arrives first.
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

        Task WaitForValueAsync(string expected, string computed) =>
            Polling.UntilAsync(async () => await instance.GetAsync(computed) == expected);
    }

    private async Task AssertNothingStoredAsync()
    {
        Assert.False(_second.ConditionalWrite.Task.IsCompleted);
        Assert.Equal("new", await _second.GetAsync("new"));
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

        public async Task<string> GetAsync(
            string computed,
            string key = "k",
            HybridCacheEntryFlags? flags = null,
            CancellationToken token = default
        )
        {
            var options = new HybridCacheEntryOptions { Flags = flags };
            string[]? tags = key == "k" ? ["tag"] : null;
            return await Cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(computed), options, tags, token);
        }

        /// <summary>Performs an action while a factory that returns "old" for the key "k" is in flight.</summary>
        public async Task RunFactoryAsync(Func<Task> action, HybridCacheEntryFlags? flags = null)
        {
            var started = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            var result = new TaskCompletionSource<string>();
            var read = Cache.GetOrCreateAsync(
                "k",
                _ =>
                {
                    started.SetResult();
                    return new ValueTask<string>(result.Task);
                },
                new() { Flags = flags },
                ["tag"]
            );
            await started.Task.WaitAsync(Timeout);
            await action();
            // Without a synchronization context, the continuations run inline, so any write has started when SetResult returns.
            await Task.Run(() => result.SetResult("old"));
            Assert.Equal("old", await read);
        }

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
