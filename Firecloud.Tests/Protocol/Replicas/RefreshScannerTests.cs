using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Replicas;

public class RefreshScannerTests
{
    private const int DueAt = 10_000;

    private readonly MemoryRecordStore _store = new(1, 4);
    private readonly ScannerHarness _scanner;
    private ulong _sequence;

    public RefreshScannerTests() => _scanner = new(_store, Make.Configuration()) { WallMs = DueAt + RefreshScanner.GraceMs };

    [Fact]
    public void Scanner_sends_the_next_batch_only_after_a_response_or_a_timeout()
    {
        Store("k", 100, [1], DueAt);
        var first = Assert.Single(_scanner.Tick());
        Assert.Empty(_scanner.Tick());

        var second = Assert.Single(_scanner.Respond(first, batchFactor: 2));

        Assert.Equal(30, first.Expired.Union(second.Expired).Count());
        Assert.Empty(_scanner.Respond(first));
        Assert.Single(_scanner.Tick(RefreshScanner.ResponseTimeoutMs));
    }

    [Fact]
    public void Scanner_reports_undeleted_expired_keys_at_a_low_rate_and_still_finds_newly_expired_keys()
    {
        Store("blocked", 500, [1], 1);
        _scanner.TickAndRespond();
        Store("new", 50, [1], DueAt);

        var requests = _scanner.TickAndRespond();

        Assert.Equal(50, requests.Where(r => r.Scan == RefreshScan.NewlyDue).Sum(r => r.Expired.Count));
        Assert.Single(requests, r => r.Scan == RefreshScan.StillDue);
        Assert.Equal(DueAt - 1, RefreshScanner.GetLagMs(_store, _scanner.WallMs));
    }

    [Fact]
    public void Scanner_finds_new_keys_after_the_clock_was_set_back()
    {
        Store("late", 1, [1], DueAt);
        _scanner.TickAndRespond();
        _scanner.WallMs -= 5000;
        Store("early", 1, [1], DueAt - 5000);
        Assert.Equal([new Key("early0")], Assert.Single(_scanner.Tick()).Expired);
    }

    [Theory, InlineData(RefreshScanner.MaxKeyBytes / 4, 1), InlineData(1, RefreshScanner.MaxValueBytes / 4)]
    public void Scanner_limits_a_batch_by_the_size_of_its_keys_and_values(int keyBytes, int valueBytes)
    {
        Store(new string('k', keyBytes), 6, new byte[valueBytes], DueAt);
        Assert.Equal([4, 2], _scanner.TickAndRespond().Select(request => request.Expired.Count));
    }

    [Fact]
    public void Scanner_reports_only_the_tombstones_that_have_stayed_unchanged_for_a_period()
    {
        Store("k", 2, null);
        Assert.Empty(_scanner.Tick());
        Store("k", 1, null);
        Assert.Empty(_scanner.Tick(999));
        Assert.Equal([new Key("k1")], Assert.Single(_scanner.TickAndRespond(1)).Tombstones);
        Assert.Equal(2, Assert.Single(_scanner.Tick(1000)).Tombstones.Count);
    }

    [Theory, InlineData(true, 1), InlineData(false, 0)]
    public void Tombstone_scan_continues_without_a_pause_only_if_the_last_batch_caused_a_write(
        bool hasWritten,
        int expectedBatches
    )
    {
        Store("k", 100, null);
        _scanner.Tick();
        Assert.Equal(expectedBatches, _scanner.Respond(Assert.Single(_scanner.Tick(1000)), hasWritten).Count);
    }

    [Theory, InlineData(RefreshScanner.MaxKeyBytes / 4, 1), InlineData(1, RefreshScanner.MaxValueBytes / 4)]
    public void Scanner_reports_keys_older_than_the_purge_watermark_in_one_limited_batch_at_a_time(int keyBytes, int valueBytes)
    {
        for (var i = 0; i < 6; i++)
            _scanner.TooOldKeys.Enqueue((new Key(new string('k', keyBytes)), valueBytes));
        var first = Assert.Single(_scanner.Tick());
        Assert.Empty(_scanner.Tick());
        var second = Assert.Single(_scanner.Respond(first, hasWritten: true));
        Assert.Equal((4, 2), (first.TooOld.Count, second.TooOld.Count));
    }

    private void Store(string prefix, int count, byte[]? value, long expiresAt = 0)
    {
        for (var i = 0; i < count; i++)
        {
            var record = new Record
            {
                Version = Make.Version(1, ++_sequence),
                Value = value,
                ExpiresAt = expiresAt,
            };
            _store.StoreRecord(0, new Key($"{prefix}{i}"), new StoredRecord(record, IsUnaccepted: false));
        }
    }
}
