// Verifies that the store detects corrupt bytes on disk. The store must never return a corrupt record or report a corrupt record
// as missing.
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksCorruptionTests : IDisposable
{
    private const int KeyCount = 1000;
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Fact, Trait("Category", "Extended")]
    public async Task Store_detects_a_flipped_bit_in_a_record_and_names_the_key()
    {
        await FillAsync(2);
        var (corruptKey, intactKey) = (StoreFixture.KeyOf(0), StoreFixture.KeyOf(1));
        var rowKey = GetRowKey(corruptKey);
        byte[] value = [];
        _fixture.ModifyDatabase(db => value = db.Get(rowKey));
        for (var bit = 0; bit < value.Length * 8; bit += 7)
        {
            value[bit / 8] ^= (byte)(1 << bit % 8);
            _fixture.ModifyDatabase(db => db.Put(rowKey, value));
            value[bit / 8] ^= (byte)(1 << bit % 8);
            using var store = _fixture.Open();
            var corruption = Assert.Throws<StoreCorruptedException>(() =>
                store.Get(StoreFixture.ShardOf(corruptKey), corruptKey)
            );
            Assert.Contains("key-0", corruption.Message, StringComparison.Ordinal);
            Assert.Throws<StoreCorruptedException>(() => StoreFixture.Put(store, corruptKey, StoreFixture.Value(99, "x")));
            Assert.Equal(2, store.Count);
            Assert.Equal("1", Make.Text(store.Get(StoreFixture.ShardOf(intactKey), intactKey).Record.Value));
        }
    }

    [Fact]
    public async Task Store_detects_a_record_that_is_stored_under_the_wrong_key()
    {
        await FillAsync(2);
        _fixture.ModifyDatabase(db => db.Put(GetRowKey(StoreFixture.KeyOf(0)), db.Get(GetRowKey(StoreFixture.KeyOf(1)))));
        using var store = _fixture.Open();
        Assert.Throws<StoreCorruptedException>(() =>
            store.Get(StoreFixture.ShardOf(StoreFixture.KeyOf(0)), StoreFixture.KeyOf(0))
        );
    }

    [
        Theory,
        InlineData('P', "Promised"),
        InlineData('D', nameof(RocksTable.PurgeWatermark)),
        InlineData('L', nameof(RocksTable.CrashVector)),
        InlineData('J', "Leaves"),
        InlineData('F', "Leaf"),
        InlineData('H', "Header"),
        InlineData('N', "Batch")
    ]
    public async Task Store_detects_corrupt_metadata_rows_when_it_opens(char table, string tableName)
    {
        if (table == 'F')
            (_fixture.LeafRows, _fixture.LeavesPerRow) = (1, 1); // Store all Merkle leaves but the last as separate rows.
        await FillAsync(3);
        FlipBitInFirstRow(table);
        var error = Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
        Assert.Contains(tableName, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Store_detects_a_corrupt_tombstone()
    {
        await FillAsync(3);
        FlipBitInFirstRow('T');
        Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
    }

    [Theory, InlineData(1), InlineData(2), InlineData(3)]
    public async Task Store_never_returns_corrupt_data_from_an_SST_file(int seed)
    {
        await FillAsync(KeyCount);
        _fixture.ModifyDatabase(db => db.CompactRange((byte[]?)null, null));
        var (random, detected) = (new Random(seed), 0);
        for (var i = 0; i < 10; i++)
        {
            _fixture.Crash();
            var file = _fixture.Files("*.sst").MaxBy(f => new FileInfo(f).Length)!;
            var bytes = File.ReadAllBytes(file);
            var at = random.Next(bytes.Length * 3 / 4);
            bytes[at] ^= 0x10;
            File.WriteAllBytes(file, bytes);
            if (!TryReadAll())
                detected++;
            _fixture.UseOriginalDirectory();
        }
        Assert.Equal(10, detected);
    }

    [Theory, InlineData(1), InlineData(2)]
    public async Task Store_reports_a_corrupt_write_ahead_log_instead_of_truncating_it(int seed)
    {
        var store = await FillAsync(KeyCount, close: false);
        Assert.False(store.IsDirty);
        var random = new Random(seed);
        for (var i = 0; i < 10; i++)
        {
            _fixture.Crash();
            var file = _fixture.Files("*.log").MaxBy(f => new FileInfo(f).Length)!;
            var bytes = File.ReadAllBytes(file);
            Assert.True(
                bytes.Length > 65_536,
                $"The log has only {bytes.Length} bytes. The flipped byte could fall into the last 32 KiB block, where a corrupt length is indistinguishable from the end of the log."
            );
            var at = random.Next(bytes.Length / 2);
            bytes[at] ^= 0x10;
            File.WriteAllBytes(file, bytes);
            Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
            _fixture.UseOriginalDirectory();
        }
        _fixture.Crash();
        Assert.True(TryReadAll());
    }

    [Fact]
    public async Task Store_discards_a_torn_final_batch_entirely()
    {
        var store = await FillAsync(10, close: false);
        store.SetPromised(0, Make.Ballot(100));
        StoreFixture.Put(store, StoreFixture.KeyOf(500), StoreFixture.Value(501, "500"));
        var before = new FileInfo(_fixture.Files("*.log").Single()).Length;
        var markerBeforeSync = File.ReadAllBytes(Path.Combine(_fixture.DataDirectory, SyncMarker.FileName));
        await store.SyncAsync();
        var after = new FileInfo(_fixture.Files("*.log").Single()).Length;
        for (var length = before; length < after; length += 5)
        {
            _fixture.Crash();
            using (var log = File.OpenWrite(_fixture.Files("*.log").Single()))
                log.SetLength(length);
            File.WriteAllBytes(Path.Combine(_fixture.DataDirectory, SyncMarker.FileName), markerBeforeSync);
            using var torn = _fixture.Open();
            Assert.Equal((10, Make.Ballot(1)), (torn.Count, torn.GetPromised(0)));
            Assert.False(torn.Get(StoreFixture.ShardOf(StoreFixture.KeyOf(500)), StoreFixture.KeyOf(500)).Record.Exists);
            torn.Dispose();
            _fixture.UseOriginalDirectory();
        }
    }

    private static byte[] GetRowKey(Key key) => RocksLayout.RecordKey(key.Span);

    private async Task<RocksRecordStore> FillAsync(int keys, bool close = true)
    {
        var store = _fixture.Open();
        store.CrashVector = new CrashVector([0, 1, 0, 2]);
        store.SetPromised(0, Make.Ballot(1));
        store.RaisePurgeWatermark(0, Make.Version(1, 1));
        for (var i = 0; i < keys; i++)
        {
            StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value((ulong)i + 1, i == 2 ? null : $"{i}"));
            if (i % 50 == 49)
                await store.SyncAsync();
        }
        await store.SyncAsync();
        if (close)
            store.Dispose();
        return store;
    }

    private void FlipBitInFirstRow(char table) =>
        _fixture.ModifyDatabase(db =>
        {
            using var iterator = db.NewIterator();
            iterator.Seek([(byte)table]);
            var (key, value) = (iterator.Key(), iterator.Value());
            Assert.Equal((byte)table, key[0]);
            value[^1] ^= 1;
            db.Put(key, value);
        });

    // Reads all records and returns false if the store detects corruption. Also asserts that every returned record is correct and
    // that each error for a record names the key.
    private bool TryReadAll()
    {
        try
        {
            using var store = _fixture.Open();
            var isIntact = true;
            for (var i = 0; i < KeyCount; i++)
            {
                var key = StoreFixture.KeyOf(i);
                try
                {
                    var record = store.Get(StoreFixture.ShardOf(key), key).Record;
                    Assert.Equal((true, i == 2 ? null : $"{i}"), (record.Exists, Make.Text(record.Value)));
                }
                catch (StoreCorruptedException e)
                {
                    Assert.Contains($"\"{key}\"", e.Message, StringComparison.Ordinal);
                    isIntact = false;
                }
            }
            try
            {
                Assert.Equal(KeyCount, Enumerable.Range(0, StoreFixture.Shards).Sum(s => store.GetKeys(s).Count));
                Assert.Equal(KeyCount, store.GetRange(KeyInterval.All, isReverse: false, int.MaxValue).Count());
            }
            catch (StoreCorruptedException)
            {
                isIntact = false;
            }
            return isIntact;
        }
        catch (StoreCorruptedException)
        {
            return false;
        }
    }
}
