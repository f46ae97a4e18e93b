using System.Text;
using Firecloud.Client;
using Firecloud.Extensions;
using Firecloud.Protocol.Model;
using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using NSubstitute;
using Xunit;

namespace Firecloud.Tests.Extensions;

public sealed class HybridCacheCheckTests
{
    [Fact]
    public void Check_accepts_the_referenced_HybridCache_and_writes_nothing_to_the_store()
    {
        var client = Substitute.For<IFirecloudClient>();
        var services = new ServiceCollection().AddSingleton(client);
        services.AddFirecloudHybridCache();
        using var provider = services.BuildServiceProvider();

        Assert.IsType<FirecloudHybridCache>(provider.GetRequiredService<HybridCache>());
        Assert.DoesNotContain(client.ReceivedCalls(), call => call.GetMethodInfo().Name == nameof(IFirecloudClient.PutAsync));
    }

    [Theory]
    [InlineData("tag:", true)]
    [InlineData(HybridCacheStorage.TagKeyPrefix, false)]
    public void Check_rejects_a_HybridCache_that_removes_tags_differently(string prefix, bool forwardsToken)
    {
        var distributed = new FirecloudCache(Substitute.For<IFirecloudClient>(), "cache:", TimeProvider.System);
        using var storage = new HybridCacheStorage(distributed, Options.Create(new MemoryCacheOptions()));

        var error = Assert.Throws<NotSupportedException>(() =>
            storage.CheckTagRemoval(new ChangedCache(storage, prefix, forwardsToken))
        );

        Assert.Contains("did not write the key __MSFT_HCT__", error.Message, StringComparison.Ordinal);
        Assert.Contains("upgrade Firecloud", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Eviction_exempts_the_keys_with_the_checked_prefix()
    {
        var record = new Firecloud.Protocol.Model.Record { Value = new byte[9], ExpiresAt = 1 };

        Assert.True(CacheKeys.IsEvictable(new Key("cache:tag"u8.ToArray()), record));
        Assert.False(
            CacheKeys.IsEvictable(new Key(Encoding.UTF8.GetBytes($"cache:{HybridCacheStorage.TagKeyPrefix}tag")), record)
        );
    }

    private sealed class ChangedCache(IDistributedCache backend, string prefix, bool forwardsToken) : HybridCache
    {
        public override ValueTask RemoveByTagAsync(string tag, CancellationToken cancellationToken = default) =>
            new(backend.SetAsync(prefix + tag, [], forwardsToken ? cancellationToken : CancellationToken.None));

        public override ValueTask RemoveAsync(string key, CancellationToken cancellationToken = default) =>
            throw new NotImplementedException();

        public override ValueTask SetAsync<T>(
            string key,
            T value,
            HybridCacheEntryOptions? options = null,
            IEnumerable<string>? tags = null,
            CancellationToken cancellationToken = default
        ) => throw new NotImplementedException();

        public override ValueTask<T> GetOrCreateAsync<TState, T>(
            string key,
            TState state,
            Func<TState, CancellationToken, ValueTask<T>> factory,
            HybridCacheEntryOptions? options = null,
            IEnumerable<string>? tags = null,
            CancellationToken cancellationToken = default
        ) => throw new NotImplementedException();
    }
}
