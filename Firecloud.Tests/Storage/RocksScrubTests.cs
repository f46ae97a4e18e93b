// Verifies that the background scrub detects corruption in data that no client reads, and that the scrub respects its rate limit.
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksScrubTests : IDisposable
{
    private const int KeyCount = 3000;
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromMinutes(1);
    private readonly StoreFixture _fixture = new();

    private static BulkStepPacer IdlePacer => new(() => 0);

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public async Task Scrub_reads_an_intact_store_repeatedly_without_reporting_errors()
    {
        await FillAsync();
        var store = _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30, ScrubInterval = TimeSpan.Zero });
        store.StartScrub(IdlePacer, e => Assert.Fail(e.ToString()));
        var scrub = store.Scrub!;
        await Polling.UntilAsync(() => scrub.CompletedPasses >= 3);
        Assert.True(
            scrub.BytesRead > 3L * KeyCount * 500,
            $"The scrub read only {scrub.BytesRead} bytes in {scrub.CompletedPasses} passes."
        );
        store.Dispose(); // Dispose the store in the middle of a scrub pass.
    }

    // Only records and index rows are tested here, because the store verifies most other tables when it opens.
    [Theory, InlineData('A'), InlineData('K')]
    public async Task Scrub_detects_a_corrupt_record_or_index_row(char table)
    {
        await FillAsync();
        _fixture.ModifyDatabase(db =>
        {
            using var iterator = db.NewIterator();
            iterator.SeekForPrev([(byte)table, .. Enumerable.Repeat(byte.MaxValue, 32)]); // Seek to the last row of the table.
            var (key, value) = (iterator.Key(), iterator.Value());
            Assert.Equal((byte)table, key[0]);
            value[^1] ^= 1;
            db.Put(key, value);
        });
        await AssertScrubDetectsCorruptionAsync(
            _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30 }),
            table == 'A' ? "Record, key" : "Index of shard"
        );
    }

    [Theory, InlineData("key-7", "has a record but no index row"), InlineData("orphan", "has an index row but no record")]
    public async Task Scrub_detects_a_missing_or_orphaned_index_row(string key, string expected)
    {
        await FillAsync(keyCount: 10);
        var indexed = new Key(key);
        var row = RocksLayout.KeyOf(RocksTable.Index, StoreFixture.ShardOf(indexed), indexed.Leaf, indexed.Span);
        _fixture.ModifyDatabase(db =>
        {
            if (db.HasKey(row))
                db.Remove(row);
            else
                db.Put(row, RocksLayout.AddChecksum(row, RocksLayout.EmptyPayload()));
        });
        await AssertScrubDetectsCorruptionAsync(
            _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30 }),
            $"\"{key}\" ({Convert.ToHexString(Make.Bytes(key))}) {expected}"
        );
    }

    [Fact]
    public async Task Scrub_reports_no_error_while_keys_are_created_and_purged()
    {
        var store = _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 40, ScrubInterval = TimeSpan.Zero });
        var failure = new TaskCompletionSource<Exception>();
        store.StartScrub(IdlePacer, failure.SetResult);
        var scrub = store.Scrub!;
        Key[] keys = [.. Enumerable.Range(0, 100).Select(StoreFixture.KeyOf)];
        for (var round = 1UL; (round < 50 || scrub.CompletedPasses < 50) && !failure.Task.IsCompleted; round++)
        {
            Array.ForEach(keys, key => StoreFixture.Put(store, key, StoreFixture.Value(round, null)));
            await store.SyncAsync();
            Array.ForEach(keys, key => store.RemoveTombstone(StoreFixture.ShardOf(key), key));
            await store.SyncAsync();
        }
        Assert.Null(failure.Task.IsCompleted ? await failure.Task : null);
        Assert.Equal(0, scrub.Mismatches);
    }

    // The scrub reads the store in steps. With this many keys, it pauses partway through both the Record and the Index table.
    [Fact]
    public async Task Scrub_finds_no_index_mismatch_when_keys_are_created_and_removed_between_its_steps()
    {
        await FillAsync(keyCount: 8000, valueBytes: 1);
        var (store, random) = (_fixture.Open(), new Random(1));
        var scrub = store.CreateScrub(IdlePacer);
        while (scrub.CompletedPasses < 2)
        {
            scrub.Step();
            for (var i = 0; i < 200; i++)
            {
                var key = StoreFixture.KeyOf(random.Next(16_000));
                var after = i % 2 == 0 ? StoredRecord.None : new StoredRecord(StoreFixture.Value(10_000, "v"), false);
                store.ReplaceUncached(StoreFixture.ShardOf(key), key, store.GetMetadata(StoreFixture.ShardOf(key), key), after);
            }
            await store.SyncAsync();
        }
        Assert.Equal(0, scrub.Mismatches);
    }

    [Fact]
    public async Task Scrub_detects_a_flipped_byte_in_an_SST_file()
    {
        await FillAsync();
        _fixture.ModifyDatabase(db => db.CompactRange((byte[]?)null, null));
        var file = _fixture.Files("*.sst").MaxBy(f => new FileInfo(f).Length)!;
        var bytes = File.ReadAllBytes(file);
        bytes[bytes.Length / 2] ^= 1;
        File.WriteAllBytes(file, bytes);
        await AssertScrubDetectsCorruptionAsync(
            _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30 }),
            "checksum"
        );
    }

    [Theory, InlineData("flip", "Corruption"), InlineData("truncate", "Corruption"), InlineData("delete", "No such file")]
    public async Task Scrub_detects_a_damaged_blob_file(string damage, string expectedFragment)
    {
        await FillAsync(keyCount: 20, valueBytes: 10_000);
        _fixture.Open().Dispose(); // Reopening the store flushes the write-ahead log, which creates the blob file.
        var file = Assert.Single(_fixture.Files("*.blob"));
        var bytes = File.ReadAllBytes(file);
        bytes[bytes.Length / 2] ^= 1;
        if (damage == "delete")
            File.Delete(file);
        else
            File.WriteAllBytes(file, damage == "flip" ? bytes : bytes[..(bytes.Length / 2)]);
        await AssertScrubDetectsCorruptionAsync(
            _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30 }),
            expectedFragment
        );
    }

    [Fact]
    public async Task Scrub_does_not_exceed_its_rate_limit()
    {
        await FillAsync(keyCount: 100, valueBytes: 15_000);
        var store = _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1 << 20 });
        var stopwatch = Stopwatch.StartNew();
        store.StartScrub(IdlePacer, e => Assert.Fail(e.ToString()));
        var scrub = store.Scrub!;
        await Polling.UntilAsync(() => scrub.CompletedPasses == 1);
        // Subtract the last chunk, because the scrub does not pause after reading it.
        var minSeconds = (scrub.BytesRead - (512 << 10)) / (double)(1 << 20);
        Assert.True(
            stopwatch.Elapsed.TotalSeconds > minSeconds,
            $"The scrub exceeded its rate limit by reading {scrub.BytesRead} bytes in {stopwatch.Elapsed}."
        );
        Assert.True(
            minSeconds > 0.5,
            $"The scrub read only {scrub.BytesRead} bytes, which is too little to verify the rate limit."
        );
    }

    [Fact]
    public async Task Scrub_reports_its_work_to_the_background_pacer_and_pauses_as_long_as_the_pacer_requires()
    {
        await FillAsync();
        var (store, pacer) = (_fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 40 }), IdlePacer);
        var scrub = store.CreateScrub(pacer);
        Assert.InRange(scrub.Step().TotalMilliseconds, 0, 1);
        store.Poll();
        Assert.NotEqual(0, pacer.DelayMicros); // The pacer's clock is frozen, so the delay caused by the step never elapses.
        pacer.Charge(1_000_000);
        store.Poll();
        Assert.Equal(pacer.DelayMicros, scrub.Step().TotalMicroseconds, tolerance: 1000);
    }

    [Fact]
    public void Scrub_is_disabled_when_the_rate_limit_is_zero()
    {
        var store = _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 0 });
        store.StartScrub(IdlePacer, _ => { });
        Assert.Null(store.Scrub);
    }

    private static async Task AssertScrubDetectsCorruptionAsync(RocksRecordStore store, string expectedFragment)
    {
        var found = new TaskCompletionSource<Exception>(TaskCreationOptions.RunContinuationsAsynchronously);
        store.StartScrub(IdlePacer, found.SetResult);
        var corruption = Assert.IsType<StoreCorruptedException>(await found.Task.WaitAsync(WaitTimeout));
        Assert.Contains(expectedFragment, corruption.Message, StringComparison.Ordinal);
    }

    private async Task FillAsync(int keyCount = KeyCount, int valueBytes = 500)
    {
        using var store = _fixture.Open();
        for (var i = 0; i < keyCount; i++)
        {
            StoreFixture.Put(
                store,
                StoreFixture.KeyOf(i),
                StoreFixture.Value((ulong)i + 1, i % 100 == 0 ? null : new string((char)('a' + i % 26), valueBytes))
            );
        }
        store.SetPromised(0, Make.Ballot(1));
        await store.SyncAsync();
    }
}
