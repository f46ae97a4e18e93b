// Tests that the RocksDB store lists keys correctly, in byte order and in Merkle leaf order, whether their write batch is
// pending, being synced or already synced.
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksKeyOrderTests : IDisposable
{
    private const int Batches = 3;
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    // Each key is created and removed alternately, 0 to 3 times per batch. The 64 keys cover every combination.
    [Theory, InlineData(false), InlineData(true)]
    public async Task GetRange_is_correct_for_every_sequence_of_creations_and_removals_in_three_batches(bool discards)
    {
        var (store, model) = (_fixture.Open(), new MemoryRecordStore(StoreFixture.Shards, StoreFixture.Members));
        using var disk = new SemaphoreSlim(0);
        store.BeforeWrite = () => disk.Wait(TimeSpan.FromMinutes(1));
        var (sync, version) = (Task.CompletedTask, 0UL);
        for (var batch = 0; batch < Batches; batch++)
        {
            for (var number = 0; number < 1 << (2 * Batches); number++)
            {
                for (var changes = number >> (2 * batch) & 3; changes > 0; changes--)
                {
                    Toggle(model, StoreFixture.KeyOf(number), ++version, discards);
                    Toggle(store, StoreFixture.KeyOf(number), version, discards);
                }
            }
            StoreFixture.AssertSame(model, store); // The previous batch is still being synced.
            if (batch > 0)
                disk.Release();
            await sync;
            StoreFixture.AssertSame(model, store);
            sync = store.SyncAsync().AsTask();
        }
        disk.Release();
        await sync;
        _fixture.Crash();
        StoreFixture.AssertSame(model, _fixture.Open());
    }

    [Fact]
    public void GetRange_throws_StoreCorruptedException_when_a_record_is_corrupt()
    {
        _fixture.Open().Dispose();
        _fixture.ModifyDatabase(db => db.Put(RocksLayout.RecordKey("damaged"u8), new byte[20]));
        var error = Assert.Throws<StoreCorruptedException>(() => _fixture.Open().GetRange(KeyInterval.All, false, 9).ToList());
        Assert.Contains("key \"damaged\"", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task GetRange_reads_sequentially_and_only_within_the_interval()
    {
        using (var store = _fixture.Open())
        {
            for (var i = 0; i < 1000; i++)
                StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value(1, "v"));
            await store.SyncAsync();
        }
        // Corrupt the records just outside the key interval, so that a read beyond its bounds would throw.
        _fixture.ModifyDatabase(db => db.Put(RocksLayout.RecordKey("key-54z"u8), new byte[20]));
        _fixture.ModifyDatabase(db => db.Put(RocksLayout.RecordKey("key-56"u8), new byte[20]));
        var reopened = _fixture.Open();
        Assert.Equal(11, reopened.GetRange(KeyInterval.ForPrefix(Make.Bytes("key-55")), false, 99).Count());
        Assert.Equal(11, reopened.GetRange(KeyInterval.ForPrefix(Make.Bytes("key-55")), true, 99).Count());
        Assert.Equal(0, reopened.RecordsRead);
    }

    private static void Toggle(IOpenStore store, Key key, ulong version, bool discards)
    {
        var shard = StoreFixture.ShardOf(key);
        if (!store.Get(shard, key).Record.Exists)
            StoreFixture.Put(store, key, StoreFixture.Value(version, discards ? "v" : null));
        else if (discards)
            store.DiscardRecord(shard, key);
        else
            store.RemoveTombstone(shard, key);
    }
}
