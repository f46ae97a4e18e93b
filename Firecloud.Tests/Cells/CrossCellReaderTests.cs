using System.Runtime.CompilerServices;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>
/// Tests range reads from a node in cell 0 that also need cell 1. Each cell has one store, and both simulated members of cell 1
/// share one reader. One shard moves from cell 0 to cell 1, and the other stays in cell 0.
/// </summary>
public sealed class CrossCellReaderTests
{
    private const int Shards = 2;
    private const int GraceMs = 300;
    private static readonly Member[] Members = [new("b", 1), new("b", 2)];
    private static readonly RangeRequest All = new(KeyInterval.ForPrefix(Make.Bytes("k")), int.MaxValue, 5000);
    private static readonly string[] Keys = [.. Enumerable.Range(0, 200).Select(i => $"k{i:000}")];
    private static readonly ClusterMap Initial = ClusterMap
        .Create(7, 0, Create(0, 1))
        .With(new Cell(1, CellState.Active, Create(1, 1)));
    private static readonly int Moving = 1 - ClusterMap.PinnedShard;
    private static readonly ClusterMap Sealed = Initial.Seal([Moving], 1, 2);

    // The cluster map at each step of a shard move: not started, in progress, finished, and moving back to cell 0.
    private static readonly ClusterMap[] Steps = [Initial, Sealed, Sealed.Release(0), Sealed.Release(0).Seal([Moving], 0, 4)];

    private readonly Configuration[] _configurations = [Create(0, 1), Create(1, 1).WithPlacement(new Placement(1, Initial))];
    private readonly MemoryRecordStore[] _stores = [new(Shards, 1), new(Shards, 1)];
    private readonly BreakableRules _rules = new();
    private readonly RangeReader[] _readers;
    private readonly CrossCellReader _reader;
    private ClusterMap _knownMap = Initial;
    private Member[] _responsive = Members;
    private long _nowMs;

    public CrossCellReaderTests()
    {
        var rules = new Rules { Ranges = _rules };
        _readers = [.. _configurations.Select((c, i) => new RangeReader(c, 0, 100, GraceMs, new Random(i), rules))];
        _readers[0].SetView([0], [], 0);
        _reader = new CrossCellReader(_readers[0], CreateView, GraceMs, new Random(2), rules);
    }

    private List<(ReplyTarget ReplyTo, RangeResponse Response)> Responses => _readers[0].Responses;

    [Fact]
    public void Read_is_hedged_later_after_a_cell_has_responded_slowly()
    {
        Arrange(2, 2);
        Start(All);
        _nowMs += 1000;
        Finish();

        Start(All);
        _reader.OnTick(_nowMs += 1999);
        Assert.Single(_reader.Requests);
        _reader.OnTick(_nowMs += 1);
        Assert.Equal(2, _reader.Requests.Count);
    }

    [Theory, InlineData(1, 7), InlineData(1, 1000), InlineData(2, 7), InlineData(2, 1000)]
    public void Read_in_Merkle_leaf_order_returns_each_key_once_and_contacts_only_cells_with_the_shard(int step, int limit)
    {
        Arrange(step, step);
        var found = new List<string>();
        for (var remaining = KeyInterval.All; remaining is not null; )
        {
            Start(All with { Interval = remaining, Limit = limit, InLeafOrder = true });
            var shard = LeafOrder.GetShard(LeafOrder.GetLeaves(remaining, Shards).First);
            Assert.Equal(shard == Moving ? 1 : 0, _reader.Requests.Count);
            var response = Finish();
            found.AddRange(GetKeys(response));
            remaining = response.Remaining;
        }
        Assert.Equal(Keys.OrderBy(key => LeafOrder.GetLeaf(new Key(key), Shards)), found);
    }

    [Fact]
    public void Read_stays_in_the_local_cell_when_that_cell_serves_every_shard()
    {
        Arrange(0, 0);
        Start(All);

        Assert.True(_reader.IsIdle);
        Assert.Equal(Keys, GetKeys(Finish()));
    }

    [Theory]
    [InlineData(1, 1, false, 1000)]
    [InlineData(1, 1, true, 1000)]
    [InlineData(1, 1, false, 1)]
    [InlineData(1, 1, true, 7)]
    [InlineData(1, 2, false, 60)]
    [InlineData(2, 2, false, 60)]
    [InlineData(2, 2, true, 60)]
    public void Read_returns_every_key_once_when_the_cells_cover_all_shards(int source, int target, bool isReverse, int limit)
    {
        Arrange(source, target);

        var pages = ReadAll(All with { IsReverse = isReverse, Limit = limit });

        Assert.Equal(isReverse ? Keys.AsEnumerable().Reverse() : Keys, pages.SelectMany(GetKeys));
        Assert.All(pages[..^1], page => Assert.Equal(limit, page.Entries.Count));
    }

    [Theory]
    [InlineData(1, 0, 1)] // The target has not imported the shard.
    [InlineData(2, 1, 2)] // The source cell has finished the move, but the target may have listed its keys before that.
    [InlineData(3, 1, 3)] // The two cells are importing the shard in different moves.
    [InlineData(1, 1, 0)] // The reading node's cluster map does not show the shard move.
    public void Read_waits_and_restarts_when_a_shard_is_not_covered(int source, int target, int known)
    {
        Arrange(source, target);
        _knownMap = Steps[known];
        Start(All);
        RunFor(500);
        Assert.Empty(Responses);

        Arrange(Math.Max(source, target), Math.Max(source, target));
        RunFor(500);

        Assert.Equal(Keys, GetKeys(Finish()));
    }

    [Theory]
    [InlineData(1, 0, false)] // Only the source reports the shard.
    [InlineData(1, 0, true)]
    [InlineData(2, 1, false)] // Only the target reports the shard.
    [InlineData(2, 1, true)]
    public void Read_misses_keys_only_if_the_check_that_both_cells_agree_on_a_move_is_disabled(
        int source,
        int target,
        bool isBroken
    )
    {
        _rules.AcceptsAnyRole = isBroken;
        Arrange(source, target);
        Start(All);
        RunFor(100);

        Arrange(source, source);
        RunFor(500);

        Assert.Equal(isBroken, Keys.Except(GetKeys(Finish())).Any());
    }

    [Fact]
    public void Read_misses_no_keys_when_the_import_ends_during_a_response()
    {
        Arrange(2, 1);
        // The prefixes are read one after another, so the target cell lists the first prefix before it has imported all keys.
        Start(All, new RangeScope([Make.Bytes("k0"), Make.Bytes("k1")]));
        DeliverRequests();
        ServeSlices(1);

        Arrange(2, 2);
        RunFor(500);

        Assert.Empty(Keys.Except(GetKeys(Finish())));
    }

    [Theory]
    [InlineData(2u, 2u, true)]
    [InlineData(2u, 4u, false)]
    [InlineData(4u, 2u, false)]
    public void Moving_shard_counts_as_read_only_if_both_cells_report_the_same_move(uint imported, uint exported, bool isCovered)
    {
        ShardClaim[] claims = [new(0, ShardRole.Importing, imported), new(0, ShardRole.Exporting, exported)];

        Assert.Equal(isCovered ? null : 0, ShardCoverage.FindGap(claims, 0, 1, Rules.Protocol));
    }

    [Fact]
    public void Read_includes_the_target_cell_when_the_first_shard_move_starts_during_the_read()
    {
        Start(All);
        _readers[0].SliceRequests.Clear();

        Arrange(1, 1);

        Assert.Equal(Keys, GetKeys(Finish()));
    }

    [Fact]
    public void Cell_returns_a_partial_response_with_its_previous_shard_roles_when_its_epoch_changes()
    {
        Arrange(0, 0);
        KeyInterval[] scope = [KeyInterval.ForPrefix(Make.Bytes("k0")), KeyInterval.ForPrefix(Make.Bytes("k1"))];
        _readers[0].OnCellRequest(new(1, All, scope, "user", int.MaxValue), new ReplyTarget("node"), new Flow("user"), 0);
        ServeSlices(0);

        Arrange(1, 1);

        var response = Assert.Single(_readers[0].CellResponses).Response;
        Assert.Equal(Keys[..100], GetKeys(response.Response));
        Assert.True(response.Response.Remaining!.Contains("k100"u8));
        Assert.Equal([ShardRole.Serving, ShardRole.Serving], response.Claims.Select(claim => claim.Role));
    }

    [Fact]
    public void Read_returns_only_keys_with_the_permitted_prefixes_and_adds_up_the_statistics()
    {
        Arrange(1, 2);
        Start(All with { WithStatistics = true }, new RangeScope([Make.Bytes("k01"), Make.Bytes("k19")]));

        var response = Finish();

        Assert.Equal([.. Keys[10..20], .. Keys[190..]], GetKeys(response));
        Assert.Null(response.Remaining);
        Assert.Equal(
            new RangeStatistics(2, 3, _stores.Sum(store => store.Count), 0, IsCurrent: true) { HasDuplicates = true },
            response.Statistics
        );
    }

    [Fact]
    public void Read_returns_all_keys_in_pages_of_bounded_size_when_the_values_are_large()
    {
        Arrange(2, 2, new string('v', 10_000));

        var pages = ReadAll(All with { WithValues = true });

        Assert.Equal(Keys, pages.SelectMany(GetKeys));
        Assert.All(pages, page => Assert.InRange(page.Entries.Sum(e => RangeRead.GetSize(e)), 0, 2 * RangeRead.MaxResponseBytes));
    }

    [Theory]
    [InlineData(false, 260)]
    [InlineData(true, 20)]
    public void Read_asks_the_next_member_when_the_first_is_slow_or_suspected(bool isSuspected, int delayMs)
    {
        Arrange(2, 2);
        Start(All);
        var first = Assert.Single(_reader.Requests).To;
        _reader.Requests.Clear();
        _responsive = [.. Members.Where(member => !isSuspected || member != first)];

        _reader.OnTick(_nowMs += delayMs);

        Assert.NotEqual(first, Assert.Single(_reader.Requests).To);
        Assert.Equal(Keys, GetKeys(Finish()));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Read_is_refused_with_the_number_of_the_cell_when_that_cell_has_no_quorum(bool responds)
    {
        Arrange(2, 2);
        _readers[1].SetView([], [], 0);
        _responsive = responds ? Members : [];
        Start(All);

        RunFor(1000);

        var refusal = Finish().Refusal!.Value;
        Assert.Equal((RefusalCode.NoQuorum, 0, 1), (refusal.Reason, refusal.VotesReachable, refusal.VotesNeeded));
        Assert.StartsWith("The keys of cell 1 could not be listed.", refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Read_is_refused_at_its_deadline_when_no_cell_accounts_for_a_shard()
    {
        Arrange(1, 0);
        Start(All with { TimeoutMs = 500 });

        RunFor(500);

        Assert.Contains($"shard {Moving} is moving to cell 1", Finish().Refusal!.Value.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Reader_limits_the_running_reads_of_each_principal_and_ends_them_when_their_flow_closes()
    {
        Arrange(2, 2);
        var flow = new Flow("greedy");
        for (var i = 0; i < 40; i++)
            Start(All, flow: flow);
        Start(All);
        Assert.Equal(CrossCellReader.MaxRunningPerPrincipal, _reader.Requests.Count(r => r.Request.Principal == "greedy"));
        Assert.Single(_reader.Requests, sent => sent.Request.Principal == "user");

        flow.Close();
        _reader.OnTick(_nowMs);

        Assert.Equal(40, Responses.RemoveAll(r => r.Response.Refusal?.Reason == RefusalCode.Cancelled));
        Assert.Equal(Keys, GetKeys(Finish()));
    }

    [Fact]
    public void Reader_releases_a_waiting_read_when_it_times_out_behind_the_running_reads()
    {
        Arrange(2, 2);
        for (var i = 0; i < CrossCellReader.MaxRunningPerPrincipal; i++)
            Start(All);
        var request = StartShortRead();

        _reader.OnTick(_nowMs += 20);

        Assert.Equal(RefusalCode.TimedOut, Assert.Single(Responses).Response.Refusal!.Value.Reason);
        GC.Collect();
        Assert.False(request.IsAlive);

        [MethodImpl(MethodImplOptions.NoInlining)]
        WeakReference StartShortRead()
        {
            var shortRead = All with { TimeoutMs = 10 };
            Start(shortRead);
            return new WeakReference(shortRead);
        }
    }

    private static Configuration Create(int cell, uint epoch) =>
        new([new Member($"cell{cell}", 1)], new Votes([1]), Shards, epoch);

    private static string[] GetKeys(RangeResponse response) => [.. response.Entries.Select(entry => entry.Key.ToString())];

    private CellView CreateView() =>
        new(new Placement(0, _knownMap), new Dictionary<int, IReadOnlyList<Member>> { [1] = _responsive });

    // Puts each cell at the given step of the shard move. During a move, a third of the shard's keys are only in the source cell,
    // a third only in the target cell, and a third in both.
    private void Arrange(int source, int target, string value = "v")
    {
        _knownMap = Steps[Math.Max(source, target)];
        foreach (var (cell, step) in new[] { (0, source), (1, target) })
        {
            var configuration = _configurations[cell] = Create(cell, (uint)step + 1)
                .WithPlacement(new Placement(cell, Steps[step]));
            _stores[cell] = new MemoryRecordStore(Shards, 1);
            foreach (var (index, key) in Keys.Select(name => new Key(name)).Index())
            {
                var role = configuration.GetRole(key.Shard(Shards));
                var record = new StoredRecord(Make.BlindWriteRecord(Make.Version(1, 1), value), false);
                if (role == ShardRole.Serving || (role != ShardRole.Absent && index % 3 != (int)role))
                    _stores[cell].StoreRecord(key.Shard(Shards), key, record);
            }
            _readers[cell].SetConfiguration(configuration, _nowMs);
            _readers[cell].SetView([0], [], _nowMs);
        }
    }

    private void Start(RangeRequest request, RangeScope? scope = null, Flow? flow = null)
    {
        _readers[0]
            .OnRequest(request, scope ?? RangeScope.Unrestricted, new ReplyTarget("client"), flow ?? new Flow("user"), _nowMs);
        _reader.Poll(_nowMs);
    }

    private void ServeSlices(int cell)
    {
        var requests = _readers[cell].SliceRequests.ToArray();
        _readers[cell].SliceRequests.Clear();
        foreach (var (_, request) in requests)
            _readers[cell].OnSlice(Make.Slice(_stores[cell], _configurations[cell], 0, request, 48 << 10), _nowMs, 0);
    }

    private void DeliverRequests()
    {
        foreach (var (_, request) in _reader.Requests)
            _readers[1].OnCellRequest(request, new ReplyTarget("node"), new Flow(request.Principal), _nowMs);
        _reader.Requests.Clear();
    }

    private void DeliverAll()
    {
        do
        {
            DeliverRequests();
            foreach (var (cell, reader) in _readers.Index())
            {
                ServeSlices(cell);
                foreach (var get in reader.Gets)
                    reader.OnGetCompleted(get, new(ResultKind.Done) { Value = [1], Version = Make.Version(1, 1) }, _nowMs);
                reader.Gets.Clear();
            }
            _readers[1].CellResponses.ForEach(sent => _reader.OnResponse(sent.Response, _nowMs));
            _readers[1].CellResponses.Clear();
            _reader.Poll(_nowMs);
        } while (_reader.Requests.Count + _readers.Sum(reader => reader.SliceRequests.Count) > 0);
    }

    private void RunFor(int milliseconds)
    {
        for (var end = _nowMs + milliseconds; _nowMs < end; DeliverAll())
        {
            _nowMs += 20;
            Array.ForEach(_readers, reader => reader.OnTick(_nowMs, 0));
            _reader.OnTick(_nowMs);
        }
    }

    private RangeResponse Finish()
    {
        DeliverAll();
        var response = Assert.Single(Responses).Response;
        Responses.Clear();
        Assert.True(_reader.IsIdle);
        return response;
    }

    private List<RangeResponse> ReadAll(RangeRequest request)
    {
        var pages = new List<RangeResponse>();
        for (var remaining = request.Interval; remaining is not null; remaining = pages[^1].Remaining)
        {
            Start(request with { Interval = remaining });
            pages.Add(Finish());
            Assert.Null(pages[^1].Refusal);
        }
        return pages;
    }

    private sealed class BreakableRules : RangeRules
    {
        public bool AcceptsAnyRole { get; set; }

        public override bool CoversShard(bool isServed, uint? imported, uint? exported) =>
            base.CoversShard(isServed, imported, exported) || (AcceptsAnyRole && (imported ?? exported) is not null);
    }
}
