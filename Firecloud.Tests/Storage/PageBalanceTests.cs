using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class PageBalanceTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Theory, InlineData("memory"), InlineData("disk")]
    public async Task Store_counts_the_unreferenced_B_tree_pages_of_each_key_across_writes_and_restarts(string kind)
    {
        var (random, store) = (new Random(1), _fixture.Open(kind));
        Key[] keys = [.. Enumerable.Range(0, 4).Select(StoreFixture.KeyOf)];
        for (var step = 1UL; step <= 600; step++)
        {
            var (key, isPage) = (keys[random.Next(keys.Length)], random.Next(3) > 0);
            Change(store, isPage ? PageKeys.Create(key, 1, (ulong)random.Next(6)) : key, Make.Version(1, step), random);
            if (step % 10 != 0)
                continue;
            await store.SyncAsync();
            if (kind == "disk" && step % 200 == 0)
            {
                store.Dispose();
                store = _fixture.Open(kind);
            }
            var expected = keys.Select(each => (Key: each, Pages: CountGarbage(store, each))).Where(e => e.Pages > 0).ToList();
            Assert.Equal(expected, store.GetGarbage([]));
            Assert.Equal(expected.Where(e => e.Key != keys[0]), store.GetGarbage(keys[1].Bytes));
            Assert.Equal(new(store.GetRange(PageKeys.Interval, false, 100).Count(), expected.Sum(e => e.Pages)), store.Pages);
        }
    }

    [Fact]
    public void RecordCache_keeps_only_the_metadata_of_a_B_tree_page()
    {
        var (cache, page) = (new RecordCache(4096), PageKeys.Create(Make.Key, 1, 1));
        cache.Set(page, new StoredRecord(StoreFixture.Value(1, "v"), false));

        Assert.Equal((false, true), (cache.TryGet(page, out _), cache.TryGetMetadata(page, out _)));
    }

    private static void Change(IOpenStore store, Key key, RecordVersion version, Random random)
    {
        var value = new byte[random.Next(5) == 0 ? 64 << 10 : 16]; // The cache keeps only the metadata of a large record.
        value[sizeof(long)] = (byte)random.Next(7);
        var record = new Record
        {
            Version = version,
            Value = value,
            ValueKind = random.Next(4) > 0 ? ValueKind.List : default,
        };
        if (random.Next(6) == 0)
            store.DiscardRecord(StoreFixture.ShardOf(key), key);
        else
            StoreFixture.Put(store, key, random.Next(5) == 0 ? new Record { Version = version } : record);
    }

    private static long CountGarbage(IOpenStore store, Key key) =>
        store.GetRange(PageKeys.GetInterval(key), false, 100).Count(page => page.Stored.Record.Value is not null)
        - (
            store.Get(StoreFixture.ShardOf(key), key).Record is { ValueKind: ValueKind.List } root ? root.Value![sizeof(long)] : 0
        );
}
