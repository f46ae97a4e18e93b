using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class RecordCacheTests
{
    [Theory]
    [InlineData(1, 4096, 20)]
    [InlineData(2, 4096, 200)]
    [InlineData(3, 65536, 200)]
    public void RecordCache_never_returns_a_stale_record_after_overwrites(int seed, int bytes, int keys)
    {
        var (random, cache, newest) = (new Random(seed), new RecordCache(bytes), new Dictionary<Key, StoredRecord>());
        var hits = 0;
        for (var i = 1ul; i <= 30_000; i++)
        {
            var key = StoreFixture.KeyOf(random.Next(keys));
            if (cache.TryGetMetadata(key, out var metadata))
                Assert.Equal(RecordMetadata.From(key, newest[key]), metadata);
            if (cache.TryGet(key, out var cached))
            {
                StoreFixture.AssertSame(newest[key], cached);
                Assert.Equal(RecordMetadata.From(key, cached), metadata);
                hits++;
            }
            var version = Make.Version(1, i);
            newest[key] = random.Next(8) switch
            {
                0 => StoredRecord.None,
                // Some of these records are so large that only their metadata is cached.
                1 => new StoredRecord(Record.ForBlindPut(version, Make.Id(i), new byte[random.Next(2000)]), false),
                _ => StoreFixture.RandomRecord(random, version),
            };
            cache.Set(key, newest[key]);
        }
        Assert.InRange(hits, 1000, 29_000);
    }

    [Fact]
    public void RecordCache_keeps_only_the_metadata_of_large_records()
    {
        var (cache, keys) = (new RecordCache(1 << 20), Enumerable.Range(0, 1000).Select(StoreFixture.KeyOf).ToList());
        var stored = new StoredRecord(Record.ForBlindPut(Make.Version(1, 1), Make.Id(1), new byte[10_000]), false);
        keys.ForEach(key => cache.Set(key, stored));
        Assert.All(keys, key =>
        {
            Assert.False(cache.TryGet(key, out _));
            Assert.True(cache.TryGetMetadata(key, out var metadata));
            Assert.Equal(RecordMetadata.From(key, stored), metadata);
        });
    }
}
