using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class BacklogIndexTests : IDisposable
{
    private readonly StoreFixture _fixture = new();
    private ulong _sequence;

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public async Task Background_scanner_does_not_read_the_disk_while_tombstones_are_purged_on_time()
    {
        var store = _fixture.Open();
        var (scanner, scans) = (new ScannerHarness(store, Make.Configuration(store.Tombstones.Shards)), store.TombstoneScans);
        for (var i = 0; i < 5; i++)
        {
            var key = Put(store, i, expiresAt: 0);
            await store.SyncAsync();
            Assert.Empty(scanner.Tick(1000));
            store.RemoveTombstone(StoreFixture.ShardOf(key), key);
        }
        Assert.Equal(scans, store.TombstoneScans);
    }

    [Fact]
    public async Task Store_does_not_rescan_the_expiry_index_while_an_expired_key_remains_undeleted()
    {
        var store = _fixture.Open();
        var blocked = Put(store, 0, expiresAt: 1);
        Put(store, 1, expiresAt: 2);
        await store.SyncAsync();
        Assert.Equal(2, store.GetDueKeys(10, 9).Count);
        Put(store, 1, expiresAt: 0);

        Assert.Equal([blocked], store.GetExpiredKeys(10, 9));
        Assert.Equal(1, store.ExpiryScans);
    }

    [Theory, InlineData(0), InlineData(3), InlineData(100)]
    public async Task Paged_listing_returns_every_expired_key_and_tombstone_once(int maxCachedRows)
    {
        var random = new Random(maxCachedRows);
        IOpenStore[] stores =
        [
            _fixture.Open(_fixture.Options with { MaxCachedDueKeys = maxCachedRows }),
            _fixture.Open("memory"),
        ];
        foreach (var store in stores)
        {
            var expected = new Dictionary<Key, long>();
            for (var step = 0; step < 200; step++)
            {
                var (at, untilMs, size) = (random.Next(2) * random.Next(9), random.Next(9), random.Next(1, 5));
                expected[Put(store, random.Next(50), at)] = at;
                if (random.Next(10) == 0)
                    await store.SyncAsync();
                var due = ReadPages<(long At, Key Key)>(last => store.GetDueKeys(untilMs, size, last));
                var tombstones = Enumerable
                    .Range(0, store.Tombstones.Shards)
                    .SelectMany(shard =>
                        ReadPages<(Key Key, RecordVersion)>(last => store.GetTombstones(shard, last?.Key, size))
                    );
                Assert.Equal(
                    expected.Where(e => e.Value <= untilMs).Select(e => $"{e.Value} {e.Key}").Order(),
                    due.Select(d => $"{d.At} {d.Key}").Concat(tombstones.Select(t => $"0 {t.Key}")).Order()
                );
            }
        }
    }

    private static List<T> ReadPages<T>(Func<T?, IReadOnlyList<T>> readAfter)
        where T : struct
    {
        List<T> rows = [];
        while (readAfter(rows.Count == 0 ? null : rows[^1]) is { Count: > 0 } page)
            rows.AddRange(page);
        return rows;
    }

    // Stores a value that expires at the given time, or a tombstone if expiresAt is 0.
    private Key Put(IRecordStore store, int number, long expiresAt)
    {
        var record = new Record
        {
            Version = Make.Version(1, ++_sequence),
            Value = expiresAt == 0 ? null : [1],
            ExpiresAt = expiresAt,
        };
        StoreFixture.Put(store, StoreFixture.KeyOf(number), record);
        return StoreFixture.KeyOf(number);
    }
}
