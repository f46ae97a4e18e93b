// Verifies that the background scrub detects corruption in data that no client reads, and that the scrub respects its rate limit.
using System.Diagnostics;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksScrubTests : IDisposable
{
    private const int KeyCount = 3000;
    private static readonly TimeSpan WaitTimeout = TimeSpan.FromMinutes(1);
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public async Task Scrub_reads_an_intact_store_repeatedly_without_reporting_errors()
    {
        await FillAsync();
        var store = _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30 });
        var scrub = store.StartScrub(e => Assert.Fail(e.ToString()), TimeSpan.Zero)!;
        await WaitUntilAsync(() => scrub.CompletedPasses >= 3);
        Assert.True(
            scrub.BytesRead > 3L * KeyCount * 500,
            $"The scrub read only {scrub.BytesRead} bytes in {scrub.CompletedPasses} passes."
        );
        store.Dispose(); // Dispose the store in the middle of a scrub pass.
    }

    // Only records and tombstones are tested here, because the store verifies the other tables when it opens.
    [Theory, InlineData('R'), InlineData('T')]
    public async Task Scrub_detects_a_corrupt_record_or_tombstone(char table)
    {
        await FillAsync();
        _fixture.ModifyDatabase(db =>
        {
            using var iterator = db.NewIterator();
            iterator.SeekForPrev([(byte)(table + 1)]); // Seek to the last row of the table.
            var (key, value) = (iterator.Key(), iterator.Value());
            Assert.Equal((byte)table, key[0]);
            value[^1] ^= 1;
            db.Put(key, value);
        });
        await AssertScrubDetectsCorruptionAsync(
            _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1L << 30 }),
            $"{(RocksTable)table} of shard"
        );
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

    [Fact]
    public async Task Scrub_does_not_exceed_its_rate_limit()
    {
        await FillAsync();
        var store = _fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 1 << 20 });
        var stopwatch = Stopwatch.StartNew();
        var scrub = store.StartScrub(e => Assert.Fail(e.ToString()), passInterval: null)!;
        await WaitUntilAsync(() => scrub.CompletedPasses == 1);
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
    public void Scrub_is_disabled_when_the_rate_limit_is_zero() =>
        Assert.Null(_fixture.Open(_fixture.Options with { ScrubBytesPerSecond = 0 }).StartScrub(_ => { }, passInterval: null));

    private static async Task WaitUntilAsync(Func<bool> condition)
    {
        for (var stopwatch = Stopwatch.StartNew(); !condition(); await Task.Delay(10))
            Assert.True(stopwatch.Elapsed < WaitTimeout, "The condition was not met before the timeout.");
    }

    private static async Task AssertScrubDetectsCorruptionAsync(RocksRecordStore store, string expectedFragment)
    {
        var found = new TaskCompletionSource<Exception>(TaskCreationOptions.RunContinuationsAsynchronously);
        store.StartScrub(found.SetResult);
        var corruption = Assert.IsType<StoreCorruptedException>(await found.Task.WaitAsync(WaitTimeout));
        Assert.Contains(expectedFragment, corruption.Message, StringComparison.Ordinal);
    }

    private async Task FillAsync()
    {
        using var store = _fixture.Open();
        for (var i = 0; i < KeyCount; i++)
        {
            StoreFixture.Put(
                store,
                StoreFixture.KeyOf(i),
                StoreFixture.Value((ulong)i + 1, i % 100 == 0 ? null : new string((char)('a' + i % 26), 500))
            );
        }
        store.SetPromised(0, Make.Ballot(1));
        await store.SyncAsync();
    }
}
