// The in-memory cache and the distributed cache of one HybridCache instance.
//
// After a local miss, HybridCache performs a "fill": it reads the distributed cache, calls the factory if necessary, and writes
// the value to both caches. An invalidation during a fill makes that value stale, so both writes require that neither the key nor
// one of its tags was invalidated since the fill began. A notification can be late, so the distributed write also requires that
// the key still has the version that was read. All steps of a fill run in one asynchronous flow, so an AsyncLocal connects them.
using System.Buffers;
using Firecloud.Client;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.Options;
using Microsoft.Extensions.Primitives;

namespace Firecloud.Extensions;

internal sealed class HybridCacheStorage(FirecloudCache distributed, IOptions<MemoryCacheOptions> memoryOptions)
    : IMemoryCache,
        IDistributedCache
{
    /// <summary>The prefix of the keys in which HybridCache stores the time at which a tag was removed.</summary>
    public const string TagKeyPrefix = "__MSFT_HCT__";

    private const string WildcardTagKey = TagKeyPrefix + "*";

    private static readonly AsyncLocal<Fill?> CurrentFill = new();
    private static readonly CancellationTokenSource LocalOnlySource = new();

    private readonly MemoryCache _memory = new(memoryOptions);
    private readonly Lock _lock = new();

    // The sequence number of the latest invalidation, indexed by the hash of the cache key or tag key. A hash collision is
    // harmless, because it only prevents a value from being cached.
    private readonly long[] _lastInvalidations = new long[16384];
    private long _sequence;
    private volatile bool _isRetired;
    private string? _lastLocalOnlyKey;

    // Completes when HybridCache has received the removal time of the wildcard tag, which it requests in its constructor. Until
    // then, HybridCache would treat removed entries as valid, so the other reads wait for this task.
    private Task _wildcardDelivered = Task.CompletedTask;

    /// <summary>
    /// Gets a sentinel token that makes this class skip the distributed cache write. HybridCache has no other way to remove a tag
    /// only locally.
    /// </summary>
    public static CancellationToken LocalOnly => LocalOnlySource.Token;

    /// <summary>Checks how a cache that uses this storage removes a tag, because any release may change these details.</summary>
    /// <exception cref="NotSupportedException">It does not synchronously write the tag's key with the caller's token.</exception>
    public void CheckTagRemoval(HybridCache cache)
    {
        const string Tag = "firecloud-self-check";
        _ = cache.RemoveByTagAsync(Tag, LocalOnly).AsTask();
        if (_lastLocalOnlyKey != TagKeyPrefix + Tag)
            throw new NotSupportedException(
                "AddFirecloudHybridCache cannot invalidate tags with Microsoft.Extensions.Caching.Hybrid "
                    + $"{typeof(HybridCacheOptions).Assembly.GetName().Version}, because RemoveByTagAsync did not write the key "
                    + $"{TagKeyPrefix}{Tag} with the caller's cancellation token. Use the lowest version of that package that "
                    + "Firecloud.Extensions accepts, or upgrade Firecloud."
            );
    }

    /// <summary>
    /// Evicts the local copy of a key, and prevents in-flight cache fills for that key or tag from storing their values.
    /// </summary>
    public void Invalidate(string key)
    {
        lock (_lock)
        {
            GetLastInvalidation(key) = Interlocked.Increment(ref _sequence);
            _memory.Remove(key);
        }
    }

    /// <summary>Stops all cache fills from storing values, because this instance will receive no more invalidations.</summary>
    public void Retire() => _isRetired = true;

    /// <summary>
    /// Records the entry's tags in the current cache fill before the value factory runs. Begins a new fill if HybridCache skipped
    /// the distributed read. This method must not be async, because the caller would then not see the new value of the
    /// AsyncLocal.
    /// </summary>
    /// <returns>
    /// A task that reads the key's version if <paramref name="readVersion"/> is true; otherwise, a completed task.
    /// </returns>
    public Task BeginFactory(string key, IEnumerable<string>? tags, bool readVersion, CancellationToken token)
    {
        // If the current cache fill already has tags, this call is nested in another value factory and needs its own fill.
        var fill = FindFill(key) is { TagKeys: null } current ? current : BeginFill(key);
        fill.TagKeys = [WildcardTagKey, .. (tags ?? []).Select(tag => TagKeyPrefix + tag)];
        return readVersion ? ReadAsync(fill, token) : Task.CompletedTask;
    }

    /// <summary>
    /// Makes cache writes in the current async flow unconditional, even when called from inside a value factory.
    /// </summary>
    public void BeginOverwrite(string key)
    {
        CurrentFill.Value = null;
        Invalidate(key);
    }

    public bool TryGetValue(object key, out object? value) => _memory.TryGetValue(key, out value);

    public ICacheEntry CreateEntry(object key) =>
        FindFill(key) is { } fill ? new ConditionalEntry(this, fill, _memory.CreateEntry(key)) : _memory.CreateEntry(key);

    public void Remove(object key) => _memory.Remove(key);

    public void Dispose() => _memory.Dispose();

    // This method must not be async, because the caller would then not see the new value of the AsyncLocal.
    public Task<byte[]?> GetAsync(string key, CancellationToken token = default)
    {
        var read = ReadAsync(BeginFill(key), token);
        if (key != WildcardTagKey)
            return read;
        // Continuations of this task run synchronously, so HybridCache has the result before _wildcardDelivered completes.
        var response = new TaskCompletionSource<byte[]?>();
        _wildcardDelivered = read.ContinueWith(response.SetFromTask, TaskScheduler.Default);
        return response.Task;
    }

    public async Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default)
    {
        if (token == LocalOnly)
        {
            _lastLocalOnlyKey = key;
            return;
        }
        var fill = FindFill(key);
        if (fill is not null && IsStale(fill))
            return;
        var write = distributed.WriteAsync(key, new ReadOnlySequence<byte>(value), options, fill?.Version, token);
        if (!await write.ConfigureAwait(false))
            Invalidate(key);
    }

    public async Task RemoveAsync(string key, CancellationToken token = default)
    {
        try
        {
            await distributed.MarkRemovedAsync(key, token).ConfigureAwait(false);
        }
        finally
        {
            Invalidate(key);
        }
    }

    public Task RefreshAsync(string key, CancellationToken token = default) => distributed.RefreshAsync(key, token);

    // HybridCache calls only the asynchronous methods of the distributed cache.
    byte[]? IDistributedCache.Get(string key) => throw new NotSupportedException();

    void IDistributedCache.Set(string key, byte[] value, DistributedCacheEntryOptions options) =>
        throw new NotSupportedException();

    void IDistributedCache.Refresh(string key) => throw new NotSupportedException();

    void IDistributedCache.Remove(string key) => throw new NotSupportedException();

    private async Task<byte[]?> ReadAsync(Fill fill, CancellationToken token)
    {
        await _wildcardDelivered.WaitAsync(token).ConfigureAwait(false);
        (var value, fill.Version) = await distributed.ReadAsync(fill.Key, token).ConfigureAwait(false);
        return value?.ToArray();
    }

    private Fill BeginFill(string key) => CurrentFill.Value = new Fill(this, key, Volatile.Read(ref _sequence));

    private Fill? FindFill(object key) =>
        CurrentFill.Value is { } fill && fill.Owner == this && Equals(key, fill.Key) ? fill : null;

    private ref long GetLastInvalidation(string key) =>
        ref _lastInvalidations[(uint)key.GetHashCode(StringComparison.Ordinal) % _lastInvalidations.Length];

    private bool IsStale(Fill fill)
    {
        return _isRetired || WasInvalidated(fill.Key) || (fill.TagKeys ?? []).Any(WasInvalidated);

        bool WasInvalidated(string key) => Volatile.Read(ref GetLastInvalidation(key)) > fill.StartSequence;
    }

    private void Commit(Fill fill, ICacheEntry entry)
    {
        lock (_lock)
        {
            // MemoryCache does not store an expired entry, but runs its eviction callbacks, which release HybridCache's buffers.
            if (IsStale(fill))
                entry.AbsoluteExpiration = DateTimeOffset.UnixEpoch;
            entry.Dispose();
        }
    }

    private sealed record Fill(HybridCacheStorage Owner, string Key, long StartSequence)
    {
        /// <summary>
        /// Gets or sets the key's version as read from the distributed cache. If the read failed, the version stays None, so the
        /// value is written only if the key does not exist.
        /// </summary>
        public EntryVersion Version { get; set; } = EntryVersion.None;

        /// <summary>
        /// Gets or sets the entry's tag keys, or null until the value factory is called. They are used to detect a tag removal
        /// while the factory runs, because HybridCache checks tags only for values that it reads from a cache.
        /// </summary>
        public string[]? TagKeys { get; set; }
    }

    // Disposing an ICacheEntry adds it to the cache. This wrapper intercepts that step.
    private sealed class ConditionalEntry(HybridCacheStorage storage, Fill fill, ICacheEntry entry) : ICacheEntry
    {
        public object Key => entry.Key;

        public IList<IChangeToken> ExpirationTokens => entry.ExpirationTokens;

        public IList<PostEvictionCallbackRegistration> PostEvictionCallbacks => entry.PostEvictionCallbacks;

        public object? Value
        {
            get => entry.Value;
            set => entry.Value = value;
        }

        public DateTimeOffset? AbsoluteExpiration
        {
            get => entry.AbsoluteExpiration;
            set => entry.AbsoluteExpiration = value;
        }

        public TimeSpan? AbsoluteExpirationRelativeToNow
        {
            get => entry.AbsoluteExpirationRelativeToNow;
            set => entry.AbsoluteExpirationRelativeToNow = value;
        }

        public TimeSpan? SlidingExpiration
        {
            get => entry.SlidingExpiration;
            set => entry.SlidingExpiration = value;
        }

        public CacheItemPriority Priority
        {
            get => entry.Priority;
            set => entry.Priority = value;
        }

        public long? Size
        {
            get => entry.Size;
            set => entry.Size = value;
        }

        public void Dispose() => storage.Commit(fill, entry);
    }
}
