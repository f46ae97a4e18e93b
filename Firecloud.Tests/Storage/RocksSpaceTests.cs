// Verifies that the store automatically reclaims the disk space of deleted records, and that deleted records do not slow down
// later operations.
using System.Text;
using Firecloud.Storage;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksSpaceTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public async Task Store_reclaims_the_disk_space_of_deleted_values()
    {
        var store = _fixture.Open(_fixture.Options with { IdleFlushDelay = TimeSpan.FromMilliseconds(1) });
        var random = new Random(1);
        var bytes = new byte[8 << 10];
        await WriteAsync(store, 3000, i =>
        {
            random.NextBytes(bytes);
            return StoreFixture.Value((ulong)i + 1, Convert.ToBase64String(bytes));
        });
        var before = GetSizeOnDisk();
        Assert.True(before > 20 << 20, $"The store has only {before} bytes, but the test requires more than 20 MiB.");
        await WriteAsync(store, 3000, i => StoreFixture.Value((ulong)i + 10_000, null));
        foreach (var (shard, key, _) in store.GetTombstones(10_000))
            store.RemoveTombstone(shard, key);
        await store.SyncAsync();
        Assert.Equal(0, store.Count);
        await UntilShrunkAsync(store, GetSizeOnDisk, before / 4);
    }

    // Every blob file keeps some live values, so the store must copy those values before it can delete any file.
    [Fact, Trait("Category", "Extended")]
    public async Task Store_reclaims_the_disk_space_of_blob_files_that_are_partly_obsolete()
    {
        var store = _fixture.Open(_fixture.Options with { IdleFlushDelay = TimeSpan.FromMilliseconds(1) });
        var (random, bytes, values) = (new Random(1), new byte[12 << 10], new string?[3000]);
        for (var round = 1ul; round <= 2; round++)
        {
            for (var i = 0; i < values.Length; i++)
            {
                if (round == 2 && i % 10 == 0)
                    continue;
                random.NextBytes(bytes);
                values[i] = round == 1 ? Convert.ToBase64String(bytes) : "small";
                StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value(round, values[i]));
                if (i % 50 == 49)
                    await store.SyncAsync();
            }
        }
        await UntilShrunkAsync(store, () => store.GetSize().SizeBytes, 24 << 20);
        Assert.True(store.GetSize().SizeBytes > 300 * (12 << 10), "The size must include the blob files.");
        store.Dispose();
        store = _fixture.Open();
        Assert.All(values, (value, i) =>
        {
            var key = StoreFixture.KeyOf(i);
            Assert.Equal(value, Encoding.ASCII.GetString(store.Get(StoreFixture.ShardOf(key), key).Record.Value!));
        });
    }

    // The tombstones are too few and too small to trigger a RocksDB compaction. If keepsSome is true, every tenth value stays
    // live, and the store must copy those values out of its blob files even though it has fewer than four such files.
    [Theory, InlineData(false), InlineData(true)]
    public async Task Store_reclaims_the_disk_space_of_a_few_large_values_without_further_writes(bool keepsSome)
    {
        var options = _fixture.Options with { WriteBufferBytes = 64 << 20, ReserveBytes = 192 << 20 };
        var (store, random, bytes) = (_fixture.Open(options), new Random(1), new byte[384 << 10]);
        await WriteAsync(store, 50, _ =>
        {
            random.NextBytes(bytes);
            return StoreFixture.Value(1, Convert.ToBase64String(bytes));
        });
        store.Dispose();
        store = _fixture.Open(options with { IdleFlushDelay = TimeSpan.Zero }); // Reopening flushes the write-ahead log.
        Assert.True(store.GetSize().SizeBytes > 18 << 20);
        foreach (var i in Enumerable.Range(0, 50).Where(i => !keepsSome || i % 10 != 0))
            StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value(2, null));
        await store.SyncAsync();
        await UntilShrunkAsync(store, () => store.GetSize().SizeBytes, 4 << 20);
    }

    [Fact]
    public async Task Store_reclaims_the_disk_space_of_large_values_that_a_snapshot_had_pinned()
    {
        var options = _fixture.Options with { WriteBufferBytes = 64 << 20, ReserveBytes = 192 << 20 };
        var (store, bytes) = (_fixture.Open(options with { IdleFlushDelay = TimeSpan.Zero }), new byte[384 << 10]);
        new Random(1).NextBytes(bytes);
        await WriteAsync(store, 50, _ => StoreFixture.Value(1, Convert.ToBase64String(bytes)));
        using (store.CreateSnapshot())
        {
            await WriteAsync(store, 50, _ => StoreFixture.Value(2, null));
            await PollUntilAsync(() => store.GetSize().SizeBytes > 18 << 20);
        }
        await PollUntilAsync(() => store.GetSize().SizeBytes < 4 << 20);

        Task PollUntilAsync(Func<bool> condition) =>
            Polling.UntilAsync(
                () =>
                {
                    store.Poll();
                    return condition();
                },
                () => $"The store uses {store.GetSize().SizeBytes} bytes."
            );
    }

    [Fact]
    public async Task Store_can_be_closed_while_it_reclaims_the_disk_space_of_large_values()
    {
        var (store, value) = (_fixture.Open(), new string('v', 1 << 20));
        await WriteAsync(store, 20, _ => StoreFixture.Value(1, value));
        await WriteAsync(store, 20, _ => StoreFixture.Value(2, value));
        store.Poll();
        store.Dispose();
        var key = StoreFixture.KeyOf(7);
        Assert.Equal(Make.Version(1, 2), _fixture.Open().Get(StoreFixture.ShardOf(key), key).Record.Version);
    }

    [Theory]
    [InlineData(64, 1000, 900, 100_000, false, 0)]
    [InlineData(64, 1000, 1100, 100_000, false, 16)]
    [InlineData(64, 1000, 900, 100_000, true, 16)]
    [InlineData(64, 1000, 800, 100_000, true, 0)]
    [InlineData(1, 0, 10, 100_000, false, 0)]
    [InlineData(48, 33, 15, 9, false, 1)] // A small disk cannot spare the usual minimum of garbage.
    [InlineData(330, 10_000, 400, 200, false, 0)]
    [InlineData(330, 10_000, 600, 200, false, 2)]
    [InlineData(330, 10_000, 600, 70, false, 1)] // The disk is almost exhausted.
    [InlineData(3, 10, 80, 100_000, false, 1)] // One file is collected although a quarter of 3 files rounds down to 0.
    [InlineData(128, 30, 130, 64, true, 32, 1)] // Many small files fit at a time.
    [InlineData(128, 30, 130, 10, true, 4, 1)] // On a full disk, only a few of them do.
    // The average file is small, but the oldest files have the maximum size.
    [InlineData(4000, 10_000, 600, 200, false, 3)]
    public void BlobCollector_copies_values_only_if_there_is_much_garbage_and_the_copies_fit_on_the_disk(
        long files,
        long liveMiB,
        long garbageMiB,
        long freeMiB,
        bool isCollecting,
        int expectedFiles,
        int oldestFileMiB = 32
    )
    {
        var cutoff = BlobCollector.GetAgeCutoff(
            files,
            Enumerable.Repeat((long)oldestFileMiB << 20, (int)files),
            (liveMiB + garbageMiB) << 20,
            garbageMiB << 20,
            freeMiB << 20,
            headroomBytes: freeMiB << 20,
            isCollecting
        );
        Assert.Equal(expectedFiles, (int)(cutoff * files));
    }

    [Fact]
    public async Task Store_flushes_deletions_from_the_memtable_without_waiting_for_further_writes()
    {
        var store = _fixture.Open(_fixture.Options with { IdleFlushDelay = TimeSpan.Zero });
        await WriteAsync(store, 100, i => StoreFixture.Value((ulong)i + 1, new string('v', 2_000)));
        // Delete 200 KB of values. This exceeds the threshold for an idle flush, which is one eighth of the write buffer size.
        await WriteAsync(store, 100, i => StoreFixture.Value((ulong)i + 1_000, null));
        Assert.NotEqual("0", store.GetProperty("rocksdb.num-entries-active-mem-table"));
        store.Poll();
        Assert.Equal("0", store.GetProperty("rocksdb.num-entries-active-mem-table"));
    }

    private static Task UntilShrunkAsync(RocksRecordStore store, Func<long> getBytes, long maxBytes) =>
        Polling.UntilAsync(
            () =>
            {
                store.Poll();
                return getBytes() <= maxBytes;
            },
            () => $"The store still uses {getBytes()} bytes, but at most {maxBytes} are expected."
        );

    private static async Task WriteAsync(RocksRecordStore store, int keys, Func<int, Firecloud.Protocol.Model.Record> record)
    {
        for (var i = 0; i < keys; i++)
        {
            StoreFixture.Put(store, StoreFixture.KeyOf(i), record(i));
            if (i % 50 == 49)
                await store.SyncAsync();
        }
        await store.SyncAsync();
    }

    // A compaction can delete a file after it was listed.
    private long GetSizeOnDisk() =>
        _fixture
            .Files("*")
            .Where(f => Path.GetFileName(f) != DiskSpace.ReserveFileName)
            .Sum(f => new FileInfo(f) is { Exists: true } file ? file.Length : 0);
}
