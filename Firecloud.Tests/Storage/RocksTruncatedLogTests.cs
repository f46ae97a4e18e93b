// Verifies that the store reports corruption when the write-ahead log has lost synced batches. RocksDB alone would open such a
// log without an error.
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksTruncatedLogTests : IDisposable
{
    private const int Batches = 20;
    private readonly StoreFixture _fixture = new();
    private readonly List<long> _logLengths = []; // The length of the write-ahead log after each batch, in bytes.

    public void Dispose() => _fixture.Dispose();

    private string MarkerPath => Path.Combine(_fixture.DataDirectory, SyncMarker.FileName);

    [Fact]
    public async Task Store_reports_corruption_when_the_log_has_lost_synced_batches()
    {
        await FillAsync();
        for (var kept = 0; kept < Batches - 1; kept++)
        {
            _fixture.Crash();
            TruncateLog(_logLengths[kept]);
            var corruption = Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
            Assert.Contains(
                $"ends with batch {kept + 2}, but batch {Batches + 1} was synced",
                corruption.Message,
                StringComparison.Ordinal
            );
            _fixture.UseOriginalDirectory();
        }
    }

    [Fact]
    public async Task Store_reports_corruption_when_the_log_is_truncated_to_zero_bytes()
    {
        await FillAsync();
        _fixture.Crash();
        TruncateLog(0);
        Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
    }

    [Fact]
    public async Task Store_reports_corruption_when_the_log_file_is_missing()
    {
        await FillAsync();
        _fixture.Crash();
        File.Delete(GetLogPath());
        Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
    }

    // RocksDB reuses old log files without truncating them, so the file length does not reveal that batches were lost.
    [Fact]
    public async Task Store_reports_corruption_when_a_recycled_log_has_lost_synced_batches()
    {
        var (store, written) = await WriteUntilLogIsRecycledAsync();
        var states = new List<byte[]>();
        for (var i = 0; i < 5; i++)
        {
            states.Add(File.ReadAllBytes(GetLogPath()));
            await WriteAsync(store, written++);
        }
        foreach (var state in states)
        {
            _fixture.Crash();
            File.WriteAllBytes(GetLogPath(), state);
            Assert.Contains(
                "is truncated",
                Assert.Throws<StoreCorruptedException>(() => _fixture.Open()).Message,
                StringComparison.Ordinal
            );
            _fixture.UseOriginalDirectory();
        }
        _fixture.Crash();
        Assert.Equal((written, Make.Ballot((ulong)written)), GetState(_fixture.Open()));
    }

    [Fact]
    public async Task Store_discards_a_partially_written_batch_in_a_recycled_log()
    {
        var (store, written) = await WriteUntilLogIsRecycledAsync();
        await WriteAsync(store, written++);
        var (before, markerBeforeSync) = (File.ReadAllBytes(GetLogPath()), File.ReadAllBytes(MarkerPath));
        await WriteAsync(store, written);
        var after = File.ReadAllBytes(GetLogPath());
        Assert.Equal(before.Length, after.Length);
        var from = before.AsSpan().CommonPrefixLength(after);
        for (var tearOffset = from; !before.AsSpan(tearOffset).SequenceEqual(after.AsSpan(tearOffset)); tearOffset += 5)
        {
            _fixture.Crash();
            File.WriteAllBytes(GetLogPath(), [.. after[..tearOffset], .. before[tearOffset..]]);
            File.WriteAllBytes(MarkerPath, markerBeforeSync);
            using (var torn = _fixture.Open())
                Assert.Equal((written, Make.Ballot((ulong)written)), GetState(torn));
            _fixture.UseOriginalDirectory();
        }
    }

    // RocksDB often mistakes a flipped byte in the log for a torn write, and then silently discards the rest of the log. The
    // store must detect that loss.
    [Fact, Trait("Category", "Extended")]
    public Task Store_never_loses_data_silently_when_a_log_byte_is_corrupted() => FlipLogBytesAsync(positions: 80);

    [Fact, Trait("Category", "Soak")]
    public Task Store_never_loses_data_silently_when_its_log_is_corrupted_at_any_of_400_positions() =>
        FlipLogBytesAsync(positions: 400);

    private async Task FlipLogBytesAsync(int positions)
    {
        await FillAsync();
        _fixture.Crash();
        var (file, length) = (GetLogPath(), new FileInfo(GetLogPath()).Length);
        var bytes = File.ReadAllBytes(file);
        var (detected, step) = (0, (int)length / positions);
        for (var offset = 0; offset < length; offset += step)
        {
            _fixture.UseOriginalDirectory();
            _fixture.Crash();
            bytes[offset] ^= 0x40;
            File.WriteAllBytes(GetLogPath(), bytes);
            bytes[offset] ^= 0x40;
            try
            {
                using var store = _fixture.Open();
                Assert.Equal((Batches, Make.Ballot(Batches)), (store.Count, store.GetPromised(0)));
            }
            catch (StoreCorruptedException)
            {
                detected++;
            }
        }
        Assert.True(detected > positions * 7 / 8, $"Only {detected} of {positions} flipped bytes were detected.");
    }

    [Fact]
    public async Task SyncMarker_uses_its_intact_copy_when_the_other_copy_is_corrupt()
    {
        await FillAsync();
        foreach (var slot in new[] { 0, 4096 })
        {
            for (var i = 0; i < 16; i += 5)
            {
                _fixture.Crash();
                FlipMarkerBit(slot + i);
                _fixture.Open().Dispose();
                _fixture.UseOriginalDirectory();
            }
            _fixture.Crash();
            FlipMarkerBit(slot);
            // The sync marker file holds two copies of the last synced batch number, which differ by at most one. Only one copy
            // is corrupt, so the store must still detect that the log was truncated.
            TruncateLog(_logLengths[^3]);
            Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
            _fixture.UseOriginalDirectory();
        }
    }

    [Fact]
    public async Task Store_reports_corruption_when_both_copies_of_the_sync_marker_are_corrupt()
    {
        await FillAsync();
        _fixture.Crash();
        FlipMarkerBit(3);
        FlipMarkerBit(4096 + 12);
        Assert.Contains(
            "Both slots",
            Assert.Throws<StoreCorruptedException>(() => _fixture.Open()).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task Store_reports_corruption_when_the_sync_marker_file_is_empty()
    {
        await FillAsync();
        _fixture.Crash();
        File.WriteAllBytes(MarkerPath, []);
        Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
    }

    [Fact]
    public async Task Store_reports_corruption_when_the_sync_marker_file_is_missing()
    {
        await FillAsync();
        _fixture.Crash();
        File.Delete(MarkerPath);
        Assert.Contains(
            "The file synced is missing",
            Assert.Throws<StoreCorruptedException>(() => _fixture.Open()).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task Store_repairs_an_outdated_last_sync_marker_file_when_it_reopens_after_a_power_loss()
    {
        var store = _fixture.Open();
        await WriteAsync(store, 0);
        var staleMarker = File.ReadAllBytes(MarkerPath);
        for (var i = 1; i < 4; i++)
            await WriteAsync(store, i);
        _fixture.Crash();
        File.WriteAllBytes(MarkerPath, staleMarker);
        _fixture.Open().Dispose();
        using var marker = SyncMarker.Open(_fixture.DataDirectory);
        Assert.Equal(5UL, marker!.Number);
    }

    [Fact]
    public async Task Store_flushes_the_log_to_an_SST_file_when_it_reopens_after_a_crash()
    {
        await FillAsync();
        _fixture.Crash();
        Assert.Empty(_fixture.Files("*.sst"));
        _fixture.Open();
        Assert.NotEmpty(_fixture.Files("*.sst"));
        Assert.All(_fixture.Files("*.log"), log => Assert.Equal(0, new FileInfo(log).Length));
    }

    [Fact]
    public async Task SyncMarker_does_not_advance_when_a_sync_fails()
    {
        var store = _fixture.Open();
        await WriteAsync(store, 0);
        store.BeforeWrite = () => throw new IOException("simulated disk failure");
        store.SetPromised(1, Make.Ballot(1));
        await Assert.ThrowsAsync<StoreFailedException>(async () => await store.SyncAsync());
        using var marker = SyncMarker.Open(_fixture.DataDirectory);
        Assert.Equal(2UL, marker!.Number);
    }

    private static (long Count, Ballot Promised) GetState(RocksRecordStore store) => (store.Count, store.GetPromised(0));

    private static async Task WriteAsync(RocksRecordStore store, int i, int bytes = 1)
    {
        StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value((ulong)i + 1, new string('x', bytes)));
        store.SetPromised(0, Make.Ballot((ulong)i + 1));
        await store.SyncAsync();
    }

    // Writes and flushes until RocksDB recycles an old log file. RocksDB can recycle a log file after its contents have been
    // flushed to an SST file.
    private async Task<(RocksRecordStore Store, int Written)> WriteUntilLogIsRecycledAsync()
    {
        var (store, written) = (_fixture.Open(), 0);
        string before;
        do
        {
            await WriteAsync(store, written++, bytes: 10_000);
            before = GetLogPath();
            store.Flush(); // Flush has no effect while the previous memtable is still being flushed.
        } while (GetLogPath() == before || new FileInfo(GetLogPath()).Length == 0);
        return (store, written);
    }

    private async Task FillAsync()
    {
        var store = _fixture.Open();
        for (var i = 0; i < Batches; i++)
        {
            await WriteAsync(store, i);
            _logLengths.Add(new FileInfo(GetLogPath()).Length);
        }
    }

    private string GetLogPath() => _fixture.Files("*.log").Max(StringComparer.Ordinal)!;

    private void TruncateLog(long length)
    {
        using var log = File.OpenWrite(GetLogPath());
        log.SetLength(length);
    }

    private void FlipMarkerBit(int offset)
    {
        var bytes = File.ReadAllBytes(MarkerPath);
        bytes[offset] ^= 0x10;
        File.WriteAllBytes(MarkerPath, bytes);
    }
}
