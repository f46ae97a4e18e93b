// Tests the RocksDB store on a disk that fills up. Deletes must keep working while the disk is full. When space is
// freed, the store must resume normal operation without a restart.
using System.Security.Cryptography;
using Firecloud.Storage;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.IntegrationTests.Storage;

// All stores of a process share RocksDB's flush thread, so a throttled flush would stall the writes of other tests.
[Collection("Exclusive"), Trait("Category", "Extended")]
public sealed class RocksFullDiskTests : IDisposable
{
    private const long ReserveBytes = 12 << 20;
    private static readonly string LargeValue = new('v', 20_000);
    private readonly SmallDisk _disk = new(64);
    private readonly StoreFixture _fixture = new();
    private ulong _sequence;

    public void Dispose()
    {
        _fixture.Dispose();
        _disk.Dispose();
    }

    [ConditionalFact(Needs.Mount)]
    public void Store_allocates_its_disk_space_reserve_when_it_opens()
    {
        var store = Open();
        Assert.False(store.IsFull);
        // RocksDB uses up to 8 MiB for its log and manifest.
        Assert.InRange(_disk.FreeBytes, (64 << 20) - ReserveBytes - (8 << 20), (64 << 20) - ReserveBytes);
    }

    [ConditionalFact(Needs.Mount)]
    public async Task Store_uses_reserved_space_to_process_deletes_on_a_full_disk()
    {
        var store = Open();
        await PutAsync(store, 400, LargeValue);
        _disk.FillAllBut(1 << 20);
        store.Poll(); // The store detects the full disk even without a write.
        Assert.Equal((true, false), (store.IsFull, store.IsExhausted));
        Assert.InRange(store.FreeBytes, 10 << 20, 15 << 20);
        await PutAsync(store, 400, null);
        foreach (var key in Enumerable.Range(0, 200).Select(StoreFixture.KeyOf))
            store.RemoveTombstone(StoreFixture.ShardOf(key), key);
        await store.SyncAsync();
        Assert.True(store.IsFull);
        _disk.FillAllBut(-1);
        store.Poll();
        Assert.Equal((false, false), (store.IsFull, store.IsExhausted));
        Assert.True(File.Exists(Path.Combine(_disk.DataDirectory, DiskSpace.ReserveFileName)));
        await PutAsync(store, 300, LargeValue);
        Assert.Equal(400, store.Count);
    }

    [ConditionalFact(Needs.Mount)]
    public async Task Store_retries_a_flush_that_failed_on_a_full_disk_and_loses_no_data()
    {
        var store = Open();
        _disk.FillAllBut(1 << 20);
        await PutAsync(store, 40, LargeValue);
        _disk.FillAllBut(0); // The store has released its reserved disk space. Fill that space as well.
        store.Poll();
        Assert.True(store.IsExhausted);
        store.Flush();
        await Polling.UntilAsync(() => store.BackgroundErrors > 0);
        store.Poll();
        Assert.True(store.IsExhausted);
        _disk.FillAllBut(-1);
        store.Poll();
        // The disk has free space again, but the store still reports IsExhausted because RocksDB has not retried the failed flush
        // yet.
        Assert.Equal((false, true), (store.IsFull, store.IsExhausted));
        await Polling.UntilAsync(() =>
        {
            store.Poll();
            return !store.IsExhausted;
        });
        await PutAsync(store, 100, LargeValue);
        store.Dispose();
        Assert.Equal(100, Open().Count);
    }

    [ConditionalFact(Needs.Mount)]
    public async Task Store_can_be_closed_while_a_full_disk_blocks_a_write()
    {
        // Limit the write rate, so that the first flush fails only after both write buffers are full.
        var store = _fixture.Open(
            _fixture.Options with
            {
                DataDirectory = _disk.DataDirectory,
                CompactionBytesPerSecond = 1 << 20,
            }
        );
        _disk.FillAllBut(10 << 20);
        await WriteAsync(store, Enumerable.Range(0, 80), valueBytes: 100_000);
        await WriteAsync(store, Enumerable.Range(80, 10), valueBytes: 100_000);
        var blocked = WriteAsync(store, [90], valueBytes: 100);
        await Polling.UntilAsync(() => blocked.IsCompleted || store.BackgroundErrors > 0);

        await Task.Run(store.Dispose).WaitAsync(Polling.Timeout);

        await Assert.ThrowsAsync<StoreFailedException>(() => blocked);
        _disk.FillAllBut(-1);
        Assert.Equal(90, Open().Count);
    }

    [ConditionalTheory(Needs.Mount), InlineData(1000), InlineData(20_000)]
    public async Task Store_that_has_filled_its_disk_has_space_again_after_a_third_of_its_keys_are_deleted(int valueBytes)
    {
        var store = OpenWithSmallReserve();
        var keys = 0;
        while (!store.Poll().IsFull)
        {
            var first = keys;
            keys += (256 << 10) / valueBytes;
            await WriteAsync(store, Enumerable.Range(first, keys - first), valueBytes);
        }

        foreach (var batch in Enumerable.Range(0, keys).Where(key => key % 3 == 0).Chunk(500))
        {
            await Polling.UntilAsync(() => !store.Poll().IsExhausted);
            await WriteAsync(store, batch, valueBytes: 0);
        }

        await Polling.UntilAsync(() => !store.Poll().IsFull);
        Assert.Equal((keys * 2 / 3, 0), (store.Totals.Keys, store.BackgroundErrors));
    }

    [ConditionalFact(Needs.Mount)]
    public async Task Store_discards_a_snapshot_before_it_fills_the_disk()
    {
        const int Keys = 30_000;
        var store = OpenWithSmallReserve();
        foreach (var batch in Enumerable.Range(0, Keys).Chunk(200))
        {
            await WriteAsync(store, batch, valueBytes: 1000);
            await Polling.UntilAsync(() => !store.Poll().IsFull && IsIdle());
        }
        using var snapshot = store.CreateSnapshot();

        var overwritten = 0;
        for (; !snapshot.IsDisposed; overwritten += 200)
        {
            await WriteAsync(store, Enumerable.Range(overwritten, 200), valueBytes: 1000);
            await Polling.UntilAsync(IsIdle);
            Assert.False(store.Poll().IsFull && !snapshot.IsDisposed);
        }

        Assert.InRange(overwritten, Keys / 10, Keys);

        // A running compaction occupies space for a moment.
        bool IsIdle() => store.GetProperty("rocksdb.num-running-compactions") == "0";
    }

    private RocksRecordStore OpenWithSmallReserve() =>
        _fixture.Open(_fixture.Options with { DataDirectory = _disk.DataDirectory, ReserveBytes = 4 << 20 });

    // Writes values that do not compress, or tombstones if the size is 0. The keys are scattered, as in a real store.
    private async Task WriteAsync(RocksRecordStore store, IEnumerable<int> keys, int valueBytes)
    {
        foreach (var key in keys)
        {
            var value = valueBytes == 0 ? null : Convert.ToBase64String(RandomNumberGenerator.GetBytes(valueBytes * 3 / 4));
            StoreFixture.Put(store, StoreFixture.KeyOf(key * 1_327_217_885), StoreFixture.Value(++_sequence, value));
        }
        await store.SyncAsync();
    }

    private RocksRecordStore Open() =>
        _fixture.Open(_fixture.Options with { DataDirectory = _disk.DataDirectory, ReserveBytes = ReserveBytes });

    private async Task PutAsync(RocksRecordStore store, int keys, string? value)
    {
        for (var i = 0; i < keys; i++)
        {
            StoreFixture.Put(
                store,
                StoreFixture.KeyOf(i),
                StoreFixture.Value(++_sequence, value is null ? null : $"{Random.Shared.NextInt64()}{value}")
            );
            if (i % 20 == 19)
                await store.SyncAsync();
        }
        await store.SyncAsync();
    }
}
