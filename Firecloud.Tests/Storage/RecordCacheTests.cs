using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;
using Record = Firecloud.Protocol.Record;

namespace Firecloud.Tests.Storage;

public sealed class RecordCacheTests
{
    [Theory]
    [InlineData(1, 4096, 20)]
    [InlineData(2, 4096, 200)]
    [InlineData(3, 65536, 200)]
    public void It_tells_the_newest_record_or_nothing_however_often_it_is_written_over(int seed, int bytes, int keys)
    {
        var (random, cache, newest) = (new Random(seed), new RecordCache(bytes), new Dictionary<Key, StoredRecord>());
        var found = 0;
        for (var i = 1ul; i <= 30_000; i++)
        {
            var key = StoreFixture.KeyOf(random.Next(keys));
            Assert.Equal(cache.TryGet(key, out _), cache.TryGetFacts(key, out var facts));
            if (cache.TryGet(key, out var told))
            {
                StoreFixture.AssertSame(newest[key], told);
                Assert.Equal(RecordFacts.Of(key, told), facts);
                found++;
            }
            var version = Make.Version(1, i);
            newest[key] = random.Next(8) switch
            {
                0 => StoredRecord.None,
                // Some of these records are too large to be cached.
                1 => new StoredRecord(Record.OfBlindPut(version, Make.Id(i), new byte[random.Next(2000)]), false),
                _ => StoreFixture.Any(random, version),
            };
            cache.Set(key, newest[key]);
        }
        Assert.InRange(found, 1000, 29_000);
    }
}
