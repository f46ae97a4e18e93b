using System.Collections.Concurrent;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RecordPrefetcherTests
{
    [Fact]
    public void Prefetcher_loads_each_key_of_a_batch_once_and_in_parallel()
    {
        Key[] keys = [.. Enumerable.Range(0, 4).Select(StoreFixture.KeyOf)];
        var loaded = new ConcurrentBag<Key>();
        using var allLoading = new Barrier(keys.Length);
        using var prefetcher = new RecordPrefetcher(key =>
        {
            if (allLoading.SignalAndWait(TimeSpan.FromSeconds(30)))
                loaded.Add(key);
        });

        prefetcher.Run(keys);
        prefetcher.Run(keys);

        Assert.Equal(keys.Concat(keys).Order(Key.ByBytes), loaded.Order(Key.ByBytes));
    }

    [Theory, InlineData(100, false), InlineData(4, true)]
    public void Prefetcher_is_worthwhile_only_if_many_reads_wait_for_the_disk(int readsPerSlowRead, bool isWorthwhile)
    {
        using var prefetcher = new RecordPrefetcher(_ => { });

        for (var i = 1; i <= 1000; i++)
            prefetcher.OnRead(TimeSpan.FromMicroseconds(i % readsPerSlowRead == 0 ? 5000 : 5));

        Assert.Equal(isWorthwhile, prefetcher.IsWorthwhile);
    }
}
