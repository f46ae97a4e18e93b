using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Watch;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Watch;

/// <summary>Tests that a read without a value is reported if the key was deleted, but not if it is being created.</summary>
public sealed class WatchDeletionTests
{
    private const long OverdueMs = 6000;
    private static readonly Change Put = new(Make.Key, Make.Version(1, 5)) { HasValue = true };
    private static readonly Change Delete = new(Make.Key, Make.Version(1, 6));
    private static readonly OperationResult NoRecord = OperationResult.Applied;
    private static readonly OperationResult OldTombstone = NoRecord with { Chosen = Make.Version(1, 2) };
    private static readonly OperationResult Value = NoRecord with { Value = [1], Version = Put.Version, Chosen = Put.Version };

    private readonly ChangedKeyReader _reader = new(new WatchLimits(1 << 20), Rules.Protocol.Watches);

    [Theory, InlineData(true), InlineData(false)]
    public void Reader_reports_only_the_value_of_a_key_that_it_first_reads_before_its_creation(bool hasTombstone)
    {
        _reader.OnLogEntry(Put, 0);

        Assert.Null(Read(hasTombstone ? OldTombstone : NoRecord, 0));
        Assert.True(Read(Value, 1000)?.Exists);
    }

    [Fact]
    public void Reader_reports_no_deletion_when_it_stops_waiting_for_a_first_write()
    {
        _reader.OnLogEntry(Put, 0);

        Assert.Null(Read(NoRecord, OverdueMs));
        Assert.Empty(_reader.PendingKeys);
        _reader.OnLogEntry(Put, OverdueMs);
        Assert.True(Read(Value, OverdueMs)?.Exists);
    }

    [Theory, InlineData(0), InlineData(OverdueMs)]
    public void Reader_reports_a_deletion_whose_tombstone_was_purged_before_its_entry_arrived(long firstReadMs)
    {
        _reader.OnLogEntry(Put, 0);
        Assert.Null(Read(NoRecord, firstReadMs));

        _reader.OnLogEntry(Delete, firstReadMs);

        Assert.False((Read(NoRecord, firstReadMs) ?? Read(NoRecord, firstReadMs + OverdueMs))?.Exists);
    }

    [Fact]
    public void Reader_reports_the_absence_of_a_reported_value_without_a_logged_deletion()
    {
        _reader.OnLogEntry(Put, 0);
        Assert.True(Read(Value, 0)?.Exists);

        _reader.OnLogEntry(Put with { Version = Make.Version(1, 7) }, 0);

        Assert.False(Read(NoRecord, 0)?.Exists);
    }

    [Fact]
    public void Reader_reports_a_tombstone_that_no_member_has_logged_if_the_next_write_is_never_chosen()
    {
        _reader.OnLogEntry(Put, 0);

        Assert.False(Read(OldTombstone, OverdueMs)?.Exists);
    }

    [Fact]
    public void Resumed_watcher_reports_a_missed_key_without_a_record_only_if_its_deletion_was_logged()
    {
        var (bench, created) = (new WatchHubHarness(Rules.Protocol), new Key("created"));
        var resume = new WatchRequest([], 0, 0, bench.StartWatch().Token);
        bench.RespondWithChanges(1, log: 11, after: 0, ageMs: 6000, Put, Delete, Put with { Key = created });
        Assert.Null(bench.Send(resume));
        bench.NowMs += 1000;
        var watcher = new WatchReader(resume);

        Assert.Equal([created, Make.Key], watcher.ProcessResponse(bench.TakeResponse()!, 0).KeysToRead);
        Assert.True(watcher.IsBeingCreated(created, NoRecord));
        Assert.False(watcher.IsBeingCreated(created, Value));
        Assert.False(watcher.IsBeingCreated(Make.Key, NoRecord));
    }

    private WatchedState? Read(OperationResult result, long nowMs)
    {
        _reader.RetryDueReads(nowMs);
        _reader.StartReads(nowMs);
        Assert.Equal([Make.Key], _reader.KeysToRead);
        _reader.KeysToRead.Clear();
        return _reader.OnReadCompleted(Make.Key, result, nowMs);
    }
}
