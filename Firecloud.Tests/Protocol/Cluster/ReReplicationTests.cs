using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Cluster;

/// <summary>
/// Tests re-replication, which ensures that a quorum of the new configuration stores every key after a membership change. See the
/// reconfiguration section of docs/internals/protocol.md.
/// </summary>
public class ReReplicationTests
{
    private const uint Epoch = 2;

    private static readonly Configuration ThreeMembers = new(
        [new Member("a", 1), new Member("b", 1), new Member("c", 1)],
        new Votes([1, 1, 1]),
        shards: 1,
        Epoch
    );

    private static readonly ConfigurationRecord Changed = new(ThreeMembers) { Unsettled = [new Votes([2, 1, 1])] };
    private static readonly StoredRecord Accepted = new(Make.BlindWriteRecord(Make.Version(1, 1), "v"), IsUnaccepted: false);

    private readonly MemoryRecordStore[] _stores = [new(1, 3), new(1, 3), new(1, 3)];
    private readonly List<Key> _keys = [];
    private readonly Random _random = new(1);

    [Theory]
    [InlineData("vv-", false)]
    [InlineData("-vv", false)]
    [InlineData("vhv", false)]
    [InlineData("v--", true)]
    [InlineData("vhh", true)] // Records that were copied by repair do not count towards a quorum.
    [InlineData("t--", true)] // The key is deleted on one member, but another member may still have the value.
    [InlineData("tt-", false)]
    public void ReReplication_reads_only_keys_whose_latest_version_lacks_a_quorum(string memberStates, bool expectsGet)
    {
        var reReplication = CreateWithSlices(memberStates, Epoch);
        Assert.Equal(expectsGet ? 1 : 0, reReplication.Gets.Count);
        Assert.Equal(!expectsGet, reReplication.IsDone);
        foreach (var get in reReplication.Gets.ToArray())
            get.Complete(new OperationResult(ResultKind.Done));
        Assert.True(reReplication.IsDone);
    }

    // A member that has not yet entered the current epoch can still accept writes under the old configuration, so its scan
    // results may be incomplete.
    [Fact]
    public void ReReplication_ignores_a_page_from_an_earlier_epoch() => Assert.False(CreateWithSlices("vv-", Epoch - 1).IsDone);

    [Fact]
    public void ReReplication_retries_reading_a_key_when_the_read_is_refused()
    {
        var reReplication = CreateWithSlices("v--", Epoch);
        var get = Assert.Single(reReplication.Gets);
        reReplication.Gets.Clear();
        get.Complete(OperationResult.Refused(RefusalCode.NoQuorum, "none"));
        reReplication.OnTick(100, activeMembers: [0, 1, 2]);
        Assert.Single(reReplication.Gets);
        Assert.False(reReplication.IsDone);
    }

    [Fact]
    public void ReReplication_reads_further_keys_without_waiting_for_a_tick()
    {
        var (reported, completed) = (0, 0);
        Store(1000, 0);
        var reReplication = new ReReplication(Changed, 0, new(), _random, Rules.Protocol) { GetsAdded = _ => reported++ };
        reReplication.OnTick(0, activeMembers: [0, 1, 2]);
        Serve(reReplication);

        while (completed < reReplication.Gets.Count)
        {
            reReplication.Gets[completed++].Complete(new OperationResult(ResultKind.Done));
            Serve(reReplication);
        }

        Assert.Equal((1000, true), (completed, reReplication.IsDone));
        Assert.InRange(reported, 1, 20);
    }

    [Fact]
    public void ReReplication_uses_a_page_that_arrives_after_its_request_was_repeated()
    {
        var reReplication = Start();
        for (var now = 0; now <= 3000; now += 50)
            reReplication.OnTick(now, activeMembers: [0, 1, 2]);
        Assert.InRange(reReplication.SliceRequests.Count, 2, 9);

        reReplication.SliceRequests.RemoveRange(1, reReplication.SliceRequests.Count - 1);
        Serve(reReplication);

        Assert.True(reReplication.IsDone);
    }

    [Fact]
    public void ReReplication_ignores_stale_pages_from_an_earlier_run_or_an_earlier_round()
    {
        Store(3, 0);
        var (earlier, reReplication) = (Start(), Start());
        foreach (var (member, request) in earlier.SliceRequests)
            reReplication.OnSlice(new(member, Epoch, request.Nonce, new(3), [], false) { Hash = 0 });
        var firstRound = reReplication.SliceRequests.ToArray();
        Serve(reReplication, rounds: 1);
        foreach (var (member, request) in firstRound)
            reReplication.OnSlice(new(member, Epoch, request.Nonce, new(3), [], false) { Hash = 0 });
        Serve(reReplication);
        Assert.Equal(_keys, reReplication.Gets.Select(get => get.Key));
    }

    [Fact]
    public void ReReplication_reports_its_progress()
    {
        Store(100, 0, 1, 2);
        var reReplication = Start();
        Serve(reReplication, rounds: 1); // Serves only the initial page request.
        foreach (var expected in new[] { 0.25, 0.5, 0.75 })
        {
            Serve(reReplication, rounds: 25);
            Assert.Equal(expected, reReplication.Progress);
        }
        Serve(reReplication);
        Assert.Equal(1, reReplication.Progress);
    }

    [Fact]
    public void Progress_neither_decreases_nor_reaches_100_percent_early_when_the_key_count_is_inaccurate()
    {
        for (var member = 0; member < 3; member++)
            Store(10, member);
        var reReplication = Start();
        Serve(reReplication, rounds: 20);
        Assert.Equal(0.99, reReplication.Progress);
        Store(100, 0, 1, 2);
        Serve(reReplication, rounds: 4);
        Assert.Equal(0.99, reReplication.Progress);
    }

    [Fact]
    public void ReReplication_requests_a_page_again_if_its_sender_has_since_lost_its_state()
    {
        var reReplication = Start();
        reReplication.OnTick(0, [0, 1]);
        _stores[1].CrashVector = new CrashVector([1, 0, 0]);
        Serve(reReplication);
        Assert.False(reReplication.IsDone);

        _stores[0].CrashVector = _stores[1].CrashVector;
        reReplication.OnTick(500, [0, 1]);
        Assert.Equal(0, Assert.Single(reReplication.SliceRequests).Member);
        Serve(reReplication);
        Assert.True(reReplication.IsDone);
    }

    [Fact]
    public void ReReplication_pauses_without_a_quorum_and_then_reads_each_key_once_including_reserved_keys()
    {
        _keys.Add(ReservedKeys.Create("lock"));
        _stores[0].StoreRecord(0, _keys[0], Accepted);
        Store(20, 0);
        var reReplication = Start();
        reReplication.OnTick(0, [0]);
        Serve(reReplication);
        Assert.Empty(reReplication.Gets);

        reReplication.OnTick(0, [0, 2]);
        Serve(reReplication);
        Assert.Equal(_keys, reReplication.Gets.Select(get => get.Key));
    }

    [Fact]
    public void Reconfigurator_keeps_its_progress_while_a_higher_priority_member_temporarily_takes_over()
    {
        var preferred = ThreeMembers.GetPreferredOwner([0, 1, 2]);
        var others = MemberSet.Of(0, 1, 2).Without(preferred);
        var reconfigurator = new Reconfigurator(ThreeMembers.GetPreferredOwner(others), Changed, _random);
        reconfigurator.OnTick(0, others);
        reconfigurator.Requests.Single().Complete(new OperationResult(ResultKind.Done));
        var started = Assert.IsType<ReReplication>(reconfigurator.ReReplication);

        reconfigurator.OnTick(1, [0, 1, 2]);
        Assert.Empty(reconfigurator.SliceRequests);
        reconfigurator.OnTick(2, others);

        Assert.Same(started, reconfigurator.ReReplication);
    }

    // The vote assignments of previous configurations must be kept until re-replication completes. Otherwise, the next
    // configuration change could lose a value that only an old quorum stores.
    [Fact]
    public void Reconfigurator_remembers_the_old_quorums_until_all_data_is_replicated_again()
    {
        var reconfigurator = new Reconfigurator(self: 0, Changed, _random) { PollIntervalMs = 1 };
        for (var now = 0; now < 10; now++)
        {
            reconfigurator.OnTick(now, activeMembers: [0, 1, 2]);
            Assert.All(reconfigurator.Requests, r => Assert.True(r.Operation.IsGet));
            foreach (var request in reconfigurator.Requests.ToArray())
            {
                reconfigurator.Requests.Remove(request);
                request.Complete(new OperationResult(ResultKind.Done));
            }
        }
        Serve(reconfigurator.ReReplication!);
        reconfigurator.OnTick(100, activeMembers: [0, 1, 2]);
        reconfigurator.Requests.Single().Complete(new OperationResult(ResultKind.Done));
        // Re-replication is complete, so the reconfigurator writes the updated configuration.
        Assert.Contains(reconfigurator.Requests, r => !r.Operation.IsGet);
    }

    private ReReplication Start()
    {
        var reReplication = new ReReplication(Changed, 0, new StreamLimits(SliceRecords: 1), _random, Rules.Protocol);
        reReplication.OnTick(0, activeMembers: [0, 1, 2]);
        return reReplication;
    }

    private void Store(int keys, params int[] members)
    {
        for (var i = 0; i < keys; i++)
        {
            _keys.Add(new Key($"k{_keys.Count:D3}"));
            foreach (var member in members)
                _stores[member].StoreRecord(0, _keys[^1], Accepted);
        }
    }

    private void Serve(ReReplication reReplication, int rounds = 100, uint epoch = Epoch)
    {
        for (; rounds > 0; rounds--)
        {
            var requests = reReplication.SliceRequests.ToArray();
            reReplication.SliceRequests.Clear();
            foreach (var (member, request) in requests)
                reReplication.OnSlice(Make.Slice(_stores[member], ThreeMembers, member, request, 1 << 20) with { Epoch = epoch });
        }
    }

    // Creates a ReReplication and serves the pages of a single key. memberStates has one character per member: 'v' for a
    // value, 'h' for a value copied by repair, 't' for a tombstone and '-' for no record.
    private ReReplication CreateWithSlices(string memberStates, uint epoch)
    {
        foreach (var (member, state) in memberStates.Index().Where(pair => pair.Item != '-'))
        {
            var record = Make.BlindWriteRecord(Make.Version(1, 1), state == 't' ? null : "v");
            _stores[member].StoreRecord(0, new Key("k"), new StoredRecord(record, IsUnaccepted: state == 'h'));
        }
        var reReplication = Start();
        Serve(reReplication, epoch: epoch);
        return reReplication;
    }
}
