// Tests the metadata that a record keeps about recent writes so that retries can be deduplicated. See docs/internals/protocol.md.
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Model;

public class RecordTests
{
    [Fact]
    public void Record_keeps_only_the_last_four_request_IDs()
    {
        var record = Record.None;
        for (var i = 1ul; i <= 7; i++)
        {
            record = record.Apply(Make.Version(1, i), Make.Id(i), Make.Put($"v{i}").Decide(record));
            var entryCount = Math.Min(i, 4);
            Assert.Equal(
                Enumerable.Range(0, (int)entryCount).Select(n => Make.Id(i - entryCount + 1 + (ulong)n)),
                record.RecentRequests.Select(w => w.Id)
            );
            Assert.Equal(i <= 4 ? RecordVersion.None : Make.Version(1, i - 4), record.DedupWatermark);
            Assert.Equal(Make.Version(1, i), record.VisibleVersion);
        }
    }

    [Fact]
    public void Write_without_a_prior_read_creates_a_record_that_remembers_only_its_own_request_ID()
    {
        var record = Record.ForBlindWrite(Make.Version(3, 1), Make.Id(1), Make.Put("v").Decide(Record.None));
        Assert.Equal([new DedupEntry(Make.Id(1), Make.Version(3, 1), Outcome.Applied, 0)], record.RecentRequests);
        Assert.Equal(Make.Version(3, 0), record.DedupWatermark);
        Assert.True(record.DedupWatermark > Make.Version(2, ulong.MaxValue));
        Assert.False(record.DedupWatermark.IsNone);
        Assert.Equal((record.Version, record.Version, "v"), (record.Modified, record.VisibleVersion, Make.Text(record.Value)));
    }

    [Fact]
    public void Rewriting_a_record_preserves_all_client_visible_fields()
    {
        var written = Make.BlindWriteRecord(Make.Version(1, 1), "old")
            .Apply(
                Make.Version(1, 2),
                Make.Id(2),
                Operation.Put(Make.Bytes("v"), true).Decide(Make.BlindWriteRecord(Make.Version(1, 1), "old"))
            );
        var rewritten = written.WithVersion(Make.Version(5, 1));
        Assert.Equal(Make.Version(5, 1), rewritten.Version);
        Assert.Equal((Make.Version(1, 2), Make.Version(1, 2)), (rewritten.Modified, rewritten.VisibleVersion));
        Assert.Equal(written.RecentRequests, rewritten.RecentRequests);
        Assert.Equal(
            (written.DedupWatermark, written.KeepsPrevious, "old"),
            (rewritten.DedupWatermark, rewritten.KeepsPrevious, Make.Text(rewritten.Previous))
        );
    }

    [Fact]
    public void Failed_compare_and_set_is_recorded_without_changing_the_value_or_version_that_clients_see()
    {
        var record = Make.BlindWriteRecord(Make.Version(1, 1), "v");
        var failed = record.Apply(Make.Version(1, 2), Make.Id(2), Operation.CompareAndSet(Make.Bytes("x"), null).Decide(record));
        Assert.Equal(
            (Make.Version(1, 2), Make.Version(1, 1), "v"),
            (failed.Version, failed.VisibleVersion, Make.Text(failed.Value))
        );
        Assert.Equal((Make.Id(2), Outcome.NotMatched), (failed.RecentRequests[^1].Id, failed.RecentRequests[^1].Outcome));
    }

    [Fact]
    public void Record_retains_the_previous_value_only_until_the_next_write()
    {
        var first = Make.BlindWriteRecord(Make.Version(1, 1), "a");
        var second = first.Apply(Make.Version(1, 2), Make.Id(2), Operation.Put(Make.Bytes("b"), returnsOld: true).Decide(first));
        Assert.Equal((true, "a"), (second.KeepsPrevious, Make.Text(second.Previous)));
        var third = second.Apply(Make.Version(1, 3), Make.Id(3), Make.Put("c").Decide(second));
        Assert.Equal((false, null), (third.KeepsPrevious, third.Previous));
    }

    [Fact]
    public void Tombstone_exists_as_a_record_but_has_no_client_visible_version()
    {
        var record = Make.BlindWriteRecord(Make.Version(1, 1), null);
        Assert.Equal((true, true, RecordVersion.None), (record.Exists, record.IsTombstone, record.VisibleVersion));
        Assert.Equal((false, false), (Record.None.Exists, Record.None.IsTombstone));
    }

    [Fact]
    public void Absent_record_uses_the_newest_purged_tombstone_version_as_its_deduplication_watermark()
    {
        Assert.Same(Record.None, Record.Absent(RecordVersion.None));
        var absent = Record.Absent(Make.Version(4, 2));
        Assert.Equal((false, Make.Version(4, 2)), (absent.Exists, absent.DedupWatermark));
        var next = absent.Apply(Make.Version(5, 1), Make.Id(1), Make.Put("v").Decide(absent));
        Assert.Equal(Make.Version(4, 2), next.DedupWatermark);
    }

    [Fact]
    public void Record_round_trips_every_combination_of_fields()
    {
        var version = Make.Version(4, 2);
        var other = Make.Version(2, 7);
        var applied = new DedupEntry(Make.Id(1), version, Outcome.Applied, 0);
        DedupEntry[][] lists =
        [
            [],
            [applied],
            [applied with { Version = other }],
            [applied with { Outcome = Outcome.NotMatched }],
            [applied with { Number = 3 }],
            [applied with { Id = default }],
            [applied with { Version = other }, applied],
        ];
        var combinations = 0;
        foreach (var modified in new[] { version, other, RecordVersion.None })
        foreach (var expiresAt in new[] { 0L, 5 })
        foreach (var entries in lists)
        foreach (var watermark in new[] { RecordVersion.None, other, version.Predecessor })
        foreach (var (keeps, previous) in new[] { (false, null), (true, null), (true, Make.Bytes("p")) })
        {
            var record = new Record
            {
                Version = version,
                Modified = modified,
                ExpiresAt = expiresAt,
                RecentRequests = [.. entries],
                DedupWatermark = watermark,
                KeepsPrevious = keeps,
                Previous = previous,
            };
            Assert.Equal(
                (version, modified, expiresAt, watermark, keeps, previous),
                (record.Version, record.Modified, record.ExpiresAt, record.DedupWatermark, record.KeepsPrevious, record.Previous)
            );
            Assert.Equal(entries, record.RecentRequests);
            combinations++;
        }
        Assert.Equal(378, combinations);
    }
}
