using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Ranges;

/// <summary>Tests the snapshots that the replicas prove without the owner.</summary>
public sealed class QuietReadTests
{
    private static readonly RangeRequest Listing = RangeHarness.Request() with { IsQuiet = true };
    private static readonly RangeRequest Count = Listing with { IsCount = true, WithValues = false, Extent = RangeExtent.Large };

    private readonly RangeHarness _range = new();

    [Fact]
    public void Read_of_equal_replicas_is_a_snapshot_after_one_request_to_another_member()
    {
        _range.Store("k1", "a");
        _range.Store("k2", null);
        _range.Store("k3", "c");
        _range.Start(Listing);
        List<int> asked = [];
        while (_range.Reader.SliceRequests is [var (member, _)])
        {
            asked.Add(member);
            // A write outside the range must not disturb the read.
            _range.Store("other", "x", sequence: (ulong)asked.Count);
            _range.Deliver(_range.TakeSlices());
        }
        var response = _range.Finish();
        Assert.Equal([RangeHarness.Self, 0, RangeHarness.Self], asked);
        Assert.Equal(
            (true, "k1=a k3=c", null),
            (response.IsSnapshot, RangeHarness.Describe(response.Entries), response.Remaining)
        );
    }

    [Fact]
    public void Read_is_not_quiet_if_the_local_replica_changes_before_the_partner_responds()
    {
        // Both replicas show only k1, but never at the same instant. Members 1, 2 and 3 choose k2 before any quorum has k1.
        _range.Store("k1", "a", members: RangeHarness.Self);
        _range.Start(Listing);
        _range.Deliver(_range.TakeSlices());
        _range.Store("k2", "b", sequence: 2, RangeHarness.Self, 2, 3);
        _range.Store("k1", "a", members: 0);
        AssertNotQuiet();
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(RangeHarness.Self, false)]
    [InlineData(RangeHarness.Self, true)]
    public void Read_is_not_quiet_if_a_replica_has_another_version_or_only_a_copy(int member, bool isCopy)
    {
        _range.Store("k1", "a");
        _range.Store("k1", Make.BlindWriteRecord(Make.Version(1, isCopy ? 1UL : 2), "a"), isCopy, member);
        foreach (var request in new[] { Listing, Count })
        {
            _range.Start(request);
            AssertNotQuiet();
        }
    }

    [Theory]
    [InlineData(RangeHarness.WallMs, false)]
    [InlineData(RangeHarness.WallMs + 1, true)]
    public void Read_is_quiet_only_until_a_value_may_have_expired(long expiresAt, bool isQuiet)
    {
        var record = new Record
        {
            Version = Make.Version(1, 1),
            Value = [1],
            ExpiresAt = expiresAt,
        };
        _range.Store("k1", record, isUnaccepted: false);
        foreach (var request in new[] { Listing, Count })
        {
            _range.Start(request);
            Assert.Equal(isQuiet, _range.Finish().IsSnapshot);
        }
    }

    [Fact]
    public void Read_ends_without_a_refusal_if_the_partner_does_not_respond_or_does_not_exist()
    {
        _range.Start(Listing);
        _range.Deliver(_range.TakeSlices());
        Assert.Single(_range.TakeSlices());
        _range.Advance(100);
        AssertNotQuiet();

        _range.Reader.SetView([1, 2, 3], [], _range.NowMs);
        _range.Start(Listing);
        AssertNotQuiet();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Pages_of_a_long_range_continue_each_other_but_a_whole_snapshot_needs_a_mark(bool isReverse)
    {
        string[] keys = [.. Enumerable.Range(0, 9000).Select(i => $"k{i:0000}")];
        Array.ForEach(keys, key => _range.Store(key, "v"));
        var pages = _range.ReadAll(Listing with { IsReverse = isReverse });
        Assert.All(pages, page => Assert.True(page.IsSnapshot));
        Assert.Equal([RangeRead.MaxRecords, RangeRead.MaxRecords, 808], pages.Select(page => page.Entries.Count));
        var listed = pages.SelectMany(page => page.Entries).Select(entry => entry.Key.ToString());
        Assert.Equal(isReverse ? keys.Reverse() : keys, listed);

        _range.Start(Listing with { IsReverse = isReverse, Extent = RangeExtent.Whole });
        AssertNotQuiet();
    }

    [Fact]
    public void Third_page_of_a_scan_is_listed_before_its_request_unless_that_is_late()
    {
        var request = ReadTwoPages();
        _range.Start(request);
        Assert.Equal([0], _range.Reader.SliceRequests.Select(sent => sent.Member));
        var third = _range.Finish();
        Assert.Equal((true, "k3=old"), (third.IsSnapshot, RangeHarness.Describe(third.Entries)));

        _range.Advance(100);
        _range.Store("k4", "new", sequence: 2);
        _range.Start(request with { Interval = third.Remaining! });
        Assert.Equal("k4=new", RangeHarness.Describe(_range.Finish().Entries));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Page_that_was_listed_ahead_never_hides_a_later_write(bool isQuorumAlone)
    {
        if (isQuorumAlone)
        {
            _range.Configuration = new Configuration(_range.Configuration.Members, new Votes([1, 5, 1, 1]), shards: 1, epoch: 2);
            _range.Reader.SetConfiguration(_range.Configuration, _range.NowMs);
            _range.Reader.SetView(RangeHarness.AllMembers, [], _range.NowMs);
        }
        var request = ReadTwoPages();
        _range.Store("k3", "new", sequence: 2, RangeHarness.Self, 2, 3);
        _range.Start(request);
        if (isQuorumAlone)
            Assert.Equal("k3=new", RangeHarness.Describe(_range.Finish().Entries));
        else
            AssertNotQuiet();
    }

    [Fact]
    public void Count_transfers_no_key_and_covers_only_the_scope()
    {
        for (var i = 0; i < 9000; i++)
            _range.Store($"k{i:0000}", i % 10 == 0 ? null : "v");
        _range.Start(Count, scope: new RangeScope([Make.Bytes("k1"), Make.Bytes("k3"), Make.Bytes("k4"), Make.Bytes("k85")]));
        Assert.Equal(2790, _range.Finish().Count);
        _range.Store("k3500", "back", sequence: 2);
        _range.Start(Count);
        Assert.Equal(8101, _range.Finish().Count);
        Assert.Equal(0, _range.RecordsRead);
    }

    // Returns the request for the third page.
    private RangeRequest ReadTwoPages()
    {
        for (var i = 1; i <= 5; i++)
            _range.Store($"k{i}", "old");
        var request = Listing with { Limit = 1 };
        for (var page = 0; page < 2; page++)
        {
            _range.Start(request);
            request = request with { Interval = _range.Finish().Remaining! };
        }
        return request;
    }

    private void AssertNotQuiet() => Assert.Same(QuietRound.NotQuiet, _range.Finish());
}
