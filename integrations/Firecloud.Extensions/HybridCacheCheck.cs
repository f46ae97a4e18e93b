using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;

namespace Firecloud.Extensions;

/// <summary>Records how Microsoft's HybridCache removes a tag, because any release may change these private details.</summary>
internal sealed class HybridCacheCheck : IDistributedCache
{
    private const string Tag = "self-check";
    private const string TagKey = HybridCacheStorage.TagKeyPrefix + Tag;

    private readonly Dictionary<string, CancellationToken> _writes = [];

    /// <summary>Throws unless removing a tag synchronously writes the expected key with the caller's token.</summary>
    public static void Run(Func<IDistributedCache, HybridCache> createCache)
    {
        var recorder = new HybridCacheCheck();
        _ = createCache(recorder).RemoveByTagAsync(Tag, HybridCacheStorage.LocalOnly).AsTask();
        if (!recorder._writes.TryGetValue(TagKey, out var token))
            throw CreateError($"wrote the keys [{string.Join(", ", recorder._writes.Keys)}] instead of {TagKey}");
        if (token != HybridCacheStorage.LocalOnly)
            throw CreateError("did not pass its cancellation token to the distributed cache");
    }

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) { }

    public Task SetAsync(string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default) =>
        Task.FromResult(_writes.TryAdd(key, token));

    public byte[]? Get(string key) => null;

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default) => Task.FromResult<byte[]?>(null);

    public void Refresh(string key) { }

    public Task RefreshAsync(string key, CancellationToken token = default) => Task.CompletedTask;

    public void Remove(string key) { }

    public Task RemoveAsync(string key, CancellationToken token = default) => Task.CompletedTask;

    private static NotSupportedException CreateError(string mismatch) =>
        new(
            "AddFirecloudHybridCache cannot invalidate tags with Microsoft.Extensions.Caching.Hybrid "
                + $"{typeof(HybridCacheOptions).Assembly.GetName().Version}, because RemoveByTagAsync {mismatch}. Use the lowest "
                + "version of that package that Firecloud.Extensions accepts, or upgrade Firecloud."
        );
}
