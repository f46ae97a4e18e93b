using System.Globalization;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol;

public class TombstoneScannerTests
{
    private const int BatchSize = 10;
    private readonly MemoryRecordStore _store = new(1, 4);
    private readonly TombstoneScanner _scanner;
    private long _nowMs;

    public TombstoneScannerTests() => _scanner = new TombstoneScanner(_store, BatchSize);

    [Fact]
    public void Scanner_reports_a_tombstone_only_if_it_still_exists_one_second_later()
    {
        Delete(1);
        Assert.Empty(ScanAfterOneSecond());
        Assert.Empty(_scanner.FindOldTombstones(_nowMs + 999));
        Assert.Single(ScanAfterOneSecond());
    }

    [Fact]
    public void Scanner_restarts_the_waiting_period_of_a_tombstone_when_its_version_changes()
    {
        Delete(1);
        ScanAfterOneSecond();
        Delete(1, sequence: 2);
        Assert.Empty(ScanAfterOneSecond());
        Assert.Single(ScanAfterOneSecond());
    }

    [Fact]
    public void Scanner_grows_its_batch_size_up_to_a_limit_while_reported_tombstones_are_purged()
    {
        Delete(2000);
        ScanAfterOneSecond();
        var sizes = new List<int>();
        for (var i = 0; i < 12; i++)
        {
            var found = ScanAfterOneSecond();
            sizes.Add(found.Count);
            foreach (var key in found)
                _store.RemoveTombstone(0, key);
        }
        Assert.Equal(BatchSize, sizes[0]);
        Assert.Equal(TombstoneScanner.MaxGrowthFactor * BatchSize, sizes.Max());
    }

    [Fact]
    public void Scanner_keeps_its_batch_size_small_if_reported_tombstones_are_not_purged()
    {
        Delete(2000);
        for (var i = 0; i < 12; i++)
            Assert.InRange(ScanAfterOneSecond().Count, 0, BatchSize);
    }

    [Fact]
    public void Scanner_limits_a_batch_by_the_total_size_of_its_keys()
    {
        for (var i = 0; i < BatchSize; i++)
            Delete(new Key(new string((char)('a' + i), TombstoneScanner.MaxKeyBytesPerScan / 3)), sequence: 1);
        ScanAfterOneSecond();
        Assert.Equal(3, ScanAfterOneSecond().Count);
    }

    private IReadOnlyList<Key> ScanAfterOneSecond() => _scanner.FindOldTombstones(_nowMs += 1000);

    private void Delete(int count, ulong sequence = 1)
    {
        for (var i = 0; i < count; i++)
            Delete(new Key(string.Create(CultureInfo.InvariantCulture, $"k{i}")), sequence);
    }

    private void Delete(Key key, ulong sequence) =>
        _store.StoreRecord(
            0,
            key,
            new StoredRecord(new Firecloud.Protocol.Model.Record { Version = Make.Version(1, sequence) }, IsUnaccepted: false)
        );
}
