using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;

namespace Firecloud.Extensions;

/// <summary>
/// Wraps the standard <see cref="HybridCache"/>, backed by <see cref="HybridCacheStorage"/>, and invalidates local copies when
/// other application instances change entries.
/// </summary>
internal sealed class FirecloudHybridCache : HybridCache
{
    // The inner HybridCache keeps every removed tag in memory forever, so it is recreated after this many tag notifications.
    private const int MaxTagNotifications = 10_000;

    // Microsoft's HybridCache implementation is internal, so it can be created only through its service descriptor.
    private static readonly ServiceDescriptor Standard = new DescriptorList()
        .AddHybridCache()
        .Services.Single(descriptor => descriptor.ServiceType == typeof(HybridCache));

    private readonly IServiceProvider _services;
    private readonly FirecloudCache _distributed;
    private readonly HybridCacheEntryFlags _defaultFlags;
    private volatile Generation _current;

    public FirecloudHybridCache(IServiceProvider services, FirecloudCache distributed)
    {
        _services = services;
        _distributed = distributed;
        _defaultFlags = services.GetRequiredService<IOptions<HybridCacheOptions>>().Value.DefaultEntryOptions?.Flags ?? default;
        _current = new Generation(services, distributed);
        _current.Storage.CheckTagRemoval(_current.Cache);
    }

    public override ValueTask<T> GetOrCreateAsync<TState, T>(
        string key,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default
    )
    {
        var current = _current;
        tags = tags?.ToArray(); // Copy the tags, because the factory may start after this caller has cancelled.
        // The factory's result is written conditionally, so the key's version must be read even if distributed cache reads are
        // disabled.
        var disabled = (options?.Flags ?? _defaultFlags) & HybridCacheEntryFlags.DisableDistributedCache;
        var readVersion = disabled == HybridCacheEntryFlags.DisableDistributedCacheRead;
        // The type of the inner state must not contain TState. To the Native AOT compiler, this virtual method would call itself
        // with ever deeper type arguments, and the compiler then rejects all generic code of the assembly.
        return current.Cache.GetOrCreateAsync(
            key,
            (current.Storage, key, tags, readVersion, state: (object?)state, factory: (object)factory),
            static (call, token) =>
            {
                var versionRead = call.Storage.BeginFactory(call.key, call.tags, call.readVersion, token);
                var typedFactory = (Func<TState, CancellationToken, ValueTask<T>>)call.factory;
                return CallFactoryAsync(versionRead, (TState)call.state!, typedFactory, token);
            },
            options,
            tags,
            cancellationToken
        );
    }

    public override async ValueTask SetAsync<T>(
        string key,
        T value,
        HybridCacheEntryOptions? options = null,
        IEnumerable<string>? tags = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(key);
        var current = _current;
        current.Storage.BeginOverwrite(key);
        await current.Cache.SetAsync(key, value, options, tags, cancellationToken).ConfigureAwait(false);
    }

    public override ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default) =>
        _current.Cache.RemoveAsync(key, cancellationToken);

    public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) =>
        _current.RemoveByTagAsync(tag, cancellationToken);

    /// <summary>Invalidates the affected local copies after a key has changed in the distributed cache.</summary>
    public void Invalidate(string key)
    {
        if (key.StartsWith(HybridCacheStorage.TagKeyPrefix, StringComparison.Ordinal))
        {
            var tag = key[HybridCacheStorage.TagKeyPrefix.Length..];
            var current = _current;
            _ = current.RemoveByTagAsync(tag, HybridCacheStorage.LocalOnly).AsTask(); // This completes synchronously.
            if (++current.TagNotifications >= MaxTagNotifications)
                Reset();
        }
        else
        {
            _current.Storage.Invalidate(key);
        }
    }

    /// <summary>
    /// Discards all local state by recreating the inner HybridCache. An existing instance cannot be reused, because it reads each
    /// tag's removal time only once.
    /// </summary>
    public void Reset() => Interlocked.Exchange(ref _current, new Generation(_services, _distributed)).Storage.Retire();

    private static async ValueTask<T> CallFactoryAsync<TState, T>(
        Task versionRead,
        TState state,
        Func<TState, CancellationToken, ValueTask<T>> factory,
        CancellationToken token
    )
    {
        // A failure of the cache must not fail the caller.
        await versionRead.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return await factory(state, token).ConfigureAwait(false);
    }

    // A substitute for ServiceCollection. That type name is ambiguous here, because an old transitive dependency also defines it.
    private sealed class DescriptorList : List<ServiceDescriptor>, IServiceCollection;

    // Holds one inner HybridCache, and acts as the service provider that supplies its in-memory and distributed caches.
    private sealed class Generation : IServiceProvider
    {
        private readonly IServiceProvider _services;

        public Generation(IServiceProvider services, FirecloudCache distributed)
        {
            _services = services;
            Storage = new HybridCacheStorage(distributed, services.GetRequiredService<IOptions<MemoryCacheOptions>>());
            Cache = (HybridCache)(
                Standard.ImplementationFactory?.Invoke(this)
                ?? ActivatorUtilities.CreateInstance(this, Standard.ImplementationType!)
            );
        }

        public HybridCacheStorage Storage { get; }

        public HybridCache Cache { get; }

        public int TagNotifications { get; set; }

        public ValueTask RemoveByTagAsync(string tag, CancellationToken token)
        {
            // Invalidate the storage first. Otherwise, a factory that ends between the two steps would store a stale result.
            Storage.Invalidate(HybridCacheStorage.TagKeyPrefix + tag);
            return Cache.RemoveByTagAsync(tag, token);
        }

        public object? GetService(Type serviceType) =>
            serviceType == typeof(IMemoryCache) || serviceType == typeof(IDistributedCache) ? Storage
            : serviceType == typeof(IServiceProvider) ? this
            : _services.GetService(serviceType);
    }
}
