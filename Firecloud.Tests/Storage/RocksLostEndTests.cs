// Verifies that the store reports corruption when the write-ahead log has lost synced batches. RocksDB alone would open such a
// log without an error.
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksLostEndTests : IDisposable
{
    private const int Batches = 20;
    private readonly StoreFixture _bench = new();
    private readonly List<long> _ends = []; // The length of the write-ahead log after each batch, in bytes.

    public void Dispose() => _bench.Dispose();

    private string Mark => Path.Combine(_bench.Folder, SyncedMark.Name);

    [Fact]
    public async Task A_log_that_lost_synced_batches_is_damage()
    {
        await FillAsync();
        for (var kept = 0; kept < Batches - 1; kept++)
        {
            _bench.Crash();
            Cut(_ends[kept]);
            var damage = Assert.Throws<DamagedStoreException>(() => _bench.Open());
            Assert.Contains(
                $"ends with batch {kept + 2}, but batch {Batches + 1} was synced",
                damage.Message,
                StringComparison.Ordinal
            );
            _bench.Back();
        }
    }

    [Fact]
    public async Task A_log_that_lost_everything_is_damage()
    {
        await FillAsync();
        _bench.Crash();
        Cut(0);
        Assert.Throws<DamagedStoreException>(() => _bench.Open());
    }

    [Fact]
    public async Task A_log_file_that_is_missing_is_damage()
    {
        await FillAsync();
        _bench.Crash();
        File.Delete(Log());
        Assert.Throws<DamagedStoreException>(() => _bench.Open());
    }

    // A recycled log file does not end after its last batch, because stale batches from its previous use follow.
    [Fact]
    public async Task A_log_written_over_an_old_one_that_lost_synced_batches_is_damage()
    {
        var (store, written) = await WriteOverOldLogAsync();
        var states = new List<byte[]>();
        for (var i = 0; i < 5; i++)
        {
            states.Add(File.ReadAllBytes(Log()));
            await WriteAsync(store, written++);
        }
        foreach (var state in states)
        {
            _bench.Crash();
            File.WriteAllBytes(Log(), state);
            Assert.Contains(
                "is truncated",
                Assert.Throws<DamagedStoreException>(() => _bench.Open()).Message,
                StringComparison.Ordinal
            );
            _bench.Back();
        }
        _bench.Crash();
        Assert.Equal((written, Make.Ballot((ulong)written)), StateOf(_bench.Open()));
    }

    [Fact]
    public async Task A_last_batch_cut_short_over_an_old_log_is_gone_whole()
    {
        var (store, written) = await WriteOverOldLogAsync();
        await WriteAsync(store, written++);
        var (before, unanswered) = (File.ReadAllBytes(Log()), File.ReadAllBytes(Mark));
        await WriteAsync(store, written);
        var after = File.ReadAllBytes(Log());
        Assert.Equal(before.Length, after.Length);
        var from = before.AsSpan().CommonPrefixLength(after);
        for (var cut = from; !before.AsSpan(cut).SequenceEqual(after.AsSpan(cut)); cut += 5)
        {
            _bench.Crash();
            File.WriteAllBytes(Log(), [.. after[..cut], .. before[cut..]]);
            File.WriteAllBytes(Mark, unanswered);
            using (var torn = _bench.Open())
                Assert.Equal((written, Make.Ballot((ulong)written)), StateOf(torn));
            _bench.Back();
        }
    }

    // RocksDB alone treats many of these corruptions as a torn write and silently discards the affected batch and all later
    // batches.
    [Fact]
    public Task Any_flipped_byte_of_the_logs_end_is_damage_or_changes_nothing() => FlipLogBytesAsync(positions: 80);

    [Fact, Trait("Category", "Soak")]
    public Task Store_detects_a_flipped_log_byte_at_400_positions() => FlipLogBytesAsync(positions: 400);

    private async Task FlipLogBytesAsync(int positions)
    {
        await FillAsync();
        _bench.Crash();
        var (file, length) = (Log(), new FileInfo(Log()).Length);
        var bytes = File.ReadAllBytes(file);
        var (found, step) = (0, (int)length / positions);
        for (var at = 0; at < length; at += step)
        {
            _bench.Back();
            _bench.Crash();
            bytes[at] ^= 0x40;
            File.WriteAllBytes(Log(), bytes);
            bytes[at] ^= 0x40;
            try
            {
                using var store = _bench.Open();
                Assert.Equal((Batches, Make.Ballot(Batches)), (store.Count, store.GetPromised(0)));
            }
            catch (DamagedStoreException)
            {
                found++;
            }
        }
        Assert.True(found > positions * 7 / 8, $"Only {found} of {positions} flipped bytes were detected.");
    }

    [Fact]
    public async Task One_damaged_slot_leaves_the_other()
    {
        await FillAsync();
        foreach (var slot in new[] { 0, 4096 })
        {
            for (var i = 0; i < 16; i += 5)
            {
                _bench.Crash();
                Flip(slot + i);
                _bench.Open().Dispose();
                _bench.Back();
            }
            _bench.Crash();
            Flip(slot);
            Cut(_ends[^3]); // The truncation is still detected, because the other slot is at most one batch behind.
            Assert.Throws<DamagedStoreException>(() => _bench.Open());
            _bench.Back();
        }
    }

    [Fact]
    public async Task Two_damaged_slots_are_damage()
    {
        await FillAsync();
        _bench.Crash();
        Flip(3);
        Flip(4096 + 12);
        Assert.Contains(
            "Both slots",
            Assert.Throws<DamagedStoreException>(() => _bench.Open()).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task A_short_file_is_damage()
    {
        await FillAsync();
        _bench.Crash();
        File.WriteAllBytes(Mark, []);
        Assert.Throws<DamagedStoreException>(() => _bench.Open());
    }

    [Fact]
    public async Task Without_the_file_a_store_is_damaged()
    {
        await FillAsync();
        _bench.Crash();
        File.Delete(Mark);
        Assert.Contains(
            "The file synced is missing",
            Assert.Throws<DamagedStoreException>(() => _bench.Open()).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task A_file_left_behind_by_a_loss_of_power_is_brought_up_to_date()
    {
        var store = _bench.Open();
        await WriteAsync(store, 0);
        var behind = File.ReadAllBytes(Mark);
        for (var i = 1; i < 4; i++)
            await WriteAsync(store, i);
        _bench.Crash();
        File.WriteAllBytes(Mark, behind);
        _bench.Open().Dispose();
        using var mark = SyncedMark.Open(_bench.Folder);
        Assert.Equal(5UL, mark!.Number);
    }

    [Fact]
    public async Task What_was_in_the_log_of_a_killed_process_is_in_a_synced_table_when_it_is_open_again()
    {
        await FillAsync();
        _bench.Crash();
        Assert.Empty(_bench.Files("*.sst"));
        _bench.Open();
        Assert.NotEmpty(_bench.Files("*.sst"));
        Assert.All(_bench.Files("*.log"), log => Assert.Equal(0, new FileInfo(log).Length));
    }

    [Fact]
    public async Task The_number_is_noted_after_the_sync_only()
    {
        var store = _bench.Open();
        await WriteAsync(store, 0);
        store.BeforeWrite = () => throw new IOException("simulated disk failure");
        store.SetPromised(1, Make.Ballot(1));
        await Assert.ThrowsAsync<StoreFailedException>(async () => await store.SyncAsync());
        using var mark = SyncedMark.Open(_bench.Folder);
        Assert.Equal(2UL, mark!.Number);
    }

    private static (long Count, Ballot Promised) StateOf(RocksRecordStore store) => (store.Count, store.GetPromised(0));

    private static async Task WriteAsync(RocksRecordStore store, int i, int bytes = 1)
    {
        StoreFixture.Put(store, StoreFixture.KeyOf(i), StoreFixture.Value((ulong)i + 1, new string('x', bytes)));
        store.SetPromised(0, Make.Ballot((ulong)i + 1));
        await store.SyncAsync();
    }

    // Writes and flushes until RocksDB recycles an old log file. RocksDB can recycle a log file after its contents have been
    // flushed to an SST file.
    private async Task<(RocksRecordStore Store, int Written)> WriteOverOldLogAsync()
    {
        var (store, written) = (_bench.Open(), 0);
        string before;
        do
        {
            await WriteAsync(store, written++, bytes: 10_000);
            before = Log();
            store.Flush(); // Flush has no effect while the previous memtable is still being flushed.
        } while (Log() == before || new FileInfo(Log()).Length == 0);
        return (store, written);
    }

    private async Task FillAsync()
    {
        var store = _bench.Open();
        for (var i = 0; i < Batches; i++)
        {
            await WriteAsync(store, i);
            _ends.Add(new FileInfo(Log()).Length);
        }
    }

    private string Log() => _bench.Files("*.log").Max(StringComparer.Ordinal)!;

    private void Cut(long length)
    {
        using var log = File.OpenWrite(Log());
        log.SetLength(length);
    }

    private void Flip(int at)
    {
        var bytes = File.ReadAllBytes(Mark);
        bytes[at] ^= 0x10;
        File.WriteAllBytes(Mark, bytes);
    }
}
