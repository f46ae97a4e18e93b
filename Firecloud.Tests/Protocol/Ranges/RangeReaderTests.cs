// Tests how the range reader handles lost, duplicate or invalid replica responses, quorum loss, deadlines, invalid requests and
// competing clients.
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.Tests.Protocol.RangeHarness;

namespace Firecloud.Tests.Protocol.Ranges;

public class RangeReaderTests
{
    private const string AllKeys = "k1=v k2=v";
    private readonly RangeHarness _harness = new();

    public RangeReaderTests()
    {
        _harness.Store("k1", "v");
        _harness.Store("k2", "v");
    }

    [Fact]
    public void Reader_repeats_a_round_when_a_member_reports_a_new_gap_number()
    {
        _harness.Start(Request());
        _harness.Deliver(_harness.TakeSlices().Select(page => page with { GapNumber = (ulong)page.From }));
        Assert.Empty(_harness.Reader.Responses);

        _harness.Deliver(_harness.TakeSlices().Select(page => page with { GapNumber = (ulong)page.From }));

        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));
    }

    [Fact]
    public void Reader_queries_the_other_members_when_a_page_is_lost()
    {
        _harness.Start(Request());
        _harness.Deliver(_harness.TakeSlices().Where(page => page.From == Self));
        _harness.Advance(49);
        Assert.Empty(_harness.TakeSlices());
        _harness.Advance(1);
        Assert.Equal([0, 2, 3], _harness.TakeSlices().Select(page => page.From));
        _harness.Advance(399);
        Assert.Empty(_harness.TakeSlices());
        _harness.Advance(1);
        _harness.Deliver(_harness.TakeSlices().Where(page => page.From != 0));
        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));
    }

    [Theory]
    [InlineData(true, 0)]
    [InlineData(false, 5)]
    public void Reader_queries_the_remaining_members_before_falling_back_to_many_single_key_reads(
        bool othersRespond,
        int expectedGets
    )
    {
        for (var i = 3; i < 8; i++)
            _harness.Store($"k{i}", "v", 1, 0, 2, 3);
        _harness.Start(Request());
        _harness.Deliver(_harness.TakeSlices());
        Assert.Empty(_harness.Reader.Gets);
        if (othersRespond)
            _harness.Deliver(_harness.TakeSlices());
        else
            _harness.Advance(50);
        Assert.Equal(expectedGets, _harness.Reader.Gets.Count);
        Assert.Equal(othersRespond ? 7 : 0, _harness.Reader.Responses.Sum(r => r.Response.Entries.Count));
    }

    [Fact]
    public void Reader_avoids_a_suspected_member()
    {
        _harness.Reader.SetView(AllMembers, [0], 0);
        _harness.Start(Request());
        Assert.Equal([1, 2, 3], _harness.TakeSlices().Select(page => page.From));
    }

    [Fact]
    public void Reader_requests_values_from_other_members_when_the_local_replica_cannot_vote()
    {
        _harness.Reader.SetView([0, 2], [], 0);
        Assert.Equal(AllKeys, _harness.ReadText(Request()));
        Assert.Empty(_harness.KeysOfGets);
    }

    [Fact]
    public void Reader_counts_a_duplicated_page_once_and_ignores_the_pages_of_earlier_reads()
    {
        _harness.Start(Request());
        var pages = _harness.TakeSlices();
        _harness.Deliver(pages[0], pages[0], pages[0]);
        Assert.Empty(_harness.Reader.Responses);
        _harness.Deliver(pages[1], pages[1]);
        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));

        _harness.Store("k1", "new", 2);
        _harness.Start(Request());
        _harness.Deliver(pages);
        Assert.Equal("k1=new k2=v", Describe(_harness.Finish().Entries));
    }

    [Theory]
    [InlineData("other epoch")]
    [InlineData("unknown member")]
    [InlineData("unordered")]
    [InlineData("repeated key")]
    [InlineData("outside the interval")]
    [InlineData("empty but continued")]
    public void Reader_ignores_an_invalid_page(string fault)
    {
        _harness.Start(Request());
        var pages = _harness.TakeSlices();
        var (first, second) = (pages[0].Entries[0], pages[0].Entries[1]);
        var invalid = fault switch
        {
            "other epoch" => pages[0] with { Epoch = 2 },
            "unknown member" => pages[0] with { From = 4 },
            "unordered" => pages[0] with { Entries = [second, first] },
            "repeated key" => pages[0] with { Entries = [first, first] },
            "outside the interval" => pages[0] with { Entries = [first, second with { Key = new Key("l") }] },
            _ => pages[0] with { Entries = [], HasMore = true },
        };
        _harness.Deliver(invalid, pages[1]);
        Assert.Equal((0, 0), (_harness.Reader.Responses.Count, _harness.Reader.Gets.Count));
        _harness.Deliver(pages[0]);
        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));
    }

    [Fact]
    public void Reader_does_not_count_the_page_of_a_member_that_has_since_lost_its_state()
    {
        _harness.Store("k3", "lost", 1, 0);
        _harness.Stores[Self].CrashVector = new CrashVector([1, 0, 0, 0]);
        _harness.Start(Request());
        _harness.Deliver(_harness.TakeSlices());
        Assert.Empty(_harness.Reader.Responses);
        _harness.Advance(50);
        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));
        Assert.Empty(_harness.KeysOfGets);
    }

    [Fact]
    public void Reader_restarts_a_round_when_the_epoch_changes()
    {
        _harness.Start(Request());
        var oldPages = _harness.TakeSlices();
        _harness.Deliver(oldPages[0]);
        _harness.Configuration = new ConfigurationRecord(_harness.Configuration).WithEpoch(2).Configuration;
        _harness.Reader.SetConfiguration(_harness.Configuration, 0);
        _harness.Deliver(oldPages);
        Assert.Equal((0, 0), (_harness.Reader.Responses.Count, _harness.Reader.SliceRequests.Count));
        _harness.Reader.SetView(AllMembers, [], 0);
        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));
    }

    [Fact]
    public void Read_is_refused_when_no_quorum_returns_within_the_grace_period()
    {
        _harness.Start(Request());
        _harness.TakeSlices();
        _harness.Advance(2000);
        _harness.TakeSlices();
        _harness.Reader.SetView([1, 2], [], _harness.NowMs);
        _harness.Advance(QuorumGraceMs - 1);
        _harness.TakeSlices();
        Assert.Empty(_harness.Reader.Responses);
        _harness.Advance(1);
        var refusal = _harness.Finish().Refusal!.Value;
        Assert.Equal((RefusalCode.NoQuorum, 2, 3), (refusal.Reason, refusal.VotesReachable, refusal.VotesNeeded));
    }

    [Fact]
    public void Read_starts_when_a_quorum_returns_within_the_grace_period()
    {
        _harness.Reader.SetView([], [], 0);
        _harness.Start(Request());
        _harness.Advance(QuorumGraceMs - 1);
        Assert.Empty(_harness.TakeSlices());
        _harness.Reader.SetView(AllMembers, [], _harness.NowMs);
        Assert.Equal(AllKeys, Describe(_harness.Finish().Entries));
    }

    [Fact]
    public void Range_read_is_refused_when_the_member_slot_of_the_node_has_been_removed()
    {
        _harness.Start(Request());
        _harness.Reader.SetConfiguration(new Configuration([new Member("node", 1)], new Votes([1]), 1, 2), 0);
        _harness.Advance(QuorumGraceMs);
        Assert.Equal(RefusalCode.NoQuorum, _harness.Finish().Refusal?.Reason);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Read_is_refused_at_its_deadline_when_no_round_has_completed(bool waitsForGet)
    {
        _harness.Store("k1", "unchosen", 2, 0);
        _harness.Start(Request());
        if (waitsForGet)
            _harness.Deliver(_harness.TakeSlices());
        _harness.Advance(TimeoutMs - 1);
        Assert.Empty(_harness.Reader.Responses);
        _harness.Advance(1);
        Assert.Equal(RefusalCode.TimedOut, _harness.Finish().Refusal?.Reason); // The late pages and gets have no effect.
    }

    [Fact]
    public void Range_read_is_refused_as_busy_when_it_times_out_while_queued_behind_other_reads()
    {
        for (var i = 0; i < 3; i++)
            _harness.Start(Request());
        _harness.Start(Request() with { TimeoutMs = 10 });
        _harness.Advance(10);
        Assert.Equal(RefusalCode.Busy, Assert.Single(_harness.Reader.Responses).Response.Refusal?.Reason);
    }

    [Fact]
    public void Reader_runs_only_one_round_at_a_time_for_reads_in_Merkle_leaf_order()
    {
        for (var i = 0; i < 3; i++)
            _harness.Start(Request() with { Interval = LeafOrder.GetInterval(0, 1), InLeafOrder = true });
        Assert.Single(_harness.Reader.SliceRequests.DistinctBy(r => r.Request.Nonce));
        _harness.DeliverAll();
        Assert.Equal(3, _harness.Reader.Responses.Count(r => r.Response.Refusal is null));
    }

    [Fact]
    public void Reader_resumes_an_unfinished_scan_before_it_starts_new_scans()
    {
        var scan = Request() with { Interval = LeafOrder.GetInterval(0, MerkleTree.LeafCount), InLeafOrder = true };
        var rest = new RangeOrder(false, true, 1).After(scan.Interval, Make.Key)!;
        _harness.Start(scan);
        _harness.Start(scan);
        _harness.Start(scan with { Interval = rest });
        _harness.Deliver(_harness.TakeSlices());
        Assert.Equal(rest, _harness.Reader.SliceRequests[0].Request.Interval);
    }

    [Fact]
    public void Range_read_returns_its_partial_results_at_the_deadline()
    {
        for (var i = 0; i < 1100; i++)
            _harness.Store($"k0{i:D4}", "v");
        _harness.Start(Request());
        _harness.Deliver(_harness.TakeSlices());
        _harness.Advance(TimeoutMs);
        var response = _harness.Finish();
        Assert.Equal((1024, Prefix.After("k01023"u8, false)), (response.Entries.Count, response.Remaining));
    }

    [Fact]
    public void Read_is_refused_instead_of_omitting_a_key_whose_get_was_refused()
    {
        _harness.Store("k2", "unchosen", 2, 0);
        _harness.Start(Request());
        _harness.Deliver(_harness.TakeSlices());
        _harness.Reader.OnGetCompleted(Assert.Single(_harness.Reader.Gets), OperationResult.Refused(RefusalCode.Busy, "busy"), 0);
        Assert.Equal(RefusalCode.Busy, _harness.Finish().Refusal?.Reason);
    }

    [Theory]
    [InlineData("a", "b", 0, "The limit is 0, but it must be at least 1")]
    [InlineData("b", "a", 1, "precedes its start")]
    [InlineData("a", null, 1, "has 102 bytes, but keys have at most 100")]
    public void Reader_refuses_an_invalid_request_without_reading(string start, string? end, int limit, string message)
    {
        _harness.Start(Request(limit) with { Interval = new(Make.Bytes(start), Make.Bytes(end ?? new string('z', 102))) });
        var refusal = _harness.Finish().Refusal!.Value;
        Assert.Equal((RefusalCode.BadRequest, 0), (refusal.Reason, _harness.RecordsRead));
        Assert.Contains(message, refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Reader_completes_an_empty_interval_without_querying_the_replicas()
    {
        _harness.Start(Request() with { Interval = new([0x6B], [0x6B]) });
        Assert.Empty(_harness.TakeSlices());
        Assert.True(_harness.Finish() is { Entries: [], Remaining: null, Refusal: null });
    }

    [Fact]
    public void Client_with_many_reads_neither_blocks_nor_starves_another_client()
    {
        for (var i = 0; i < 4096; i++)
            _harness.Start(Request(), "greedy");
        Assert.Equal(2048, _harness.Reader.Responses.Count);
        Assert.All(_harness.Reader.Responses, r => Assert.Equal(RefusalCode.Busy, r.Response.Refusal?.Reason));
        Assert.Equal(3, _harness.Reader.SliceRequests.DistinctBy(r => r.Request.Nonce).Count());
        _harness.Reader.Responses.Clear();

        _harness.Start(Request(), "modest");
        _harness.DeliverAll();

        Assert.InRange(_harness.Reader.Responses.FindIndex(r => r.ReplyTo.GetAddress<string>() == "modest"), 0, 4);
        Assert.Equal(2049, _harness.Reader.Responses.Count(r => Describe(r.Response.Entries) == AllKeys));
        Assert.True(_harness.Reader.IsIdle);
    }

    [Fact]
    public void Reader_drops_the_waiting_reads_of_a_closed_flow()
    {
        var flow = new Flow("gone");
        for (var i = 0; i < 10; i++)
            _harness.Reader.OnRequest(Request(), RangeScope.Unrestricted, new ReplyTarget("gone"), flow, 0);
        flow.Close();
        _harness.DeliverAll();
        Assert.Equal(7, _harness.Reader.Responses.Count(r => r.Response.Refusal?.Reason == RefusalCode.Cancelled));
        Assert.True(_harness.Reader.IsIdle);
    }

    [Fact]
    public void Reader_serves_new_reads_after_queued_reads_have_timed_out()
    {
        for (var i = 0; i < 10; i++)
            _harness.Start(Request(), $"client {i % 3}");
        _harness.Advance(TimeoutMs);
        Assert.Equal(10, _harness.Reader.Responses.Count);
        _harness.Reader.Responses.Clear();
        Assert.Equal(AllKeys, _harness.ReadText(Request()));
    }
}
