// Tests which responses a replica sends immediately and which wait for a disk sync. Also tests how a replica behaves when its
// disk is full. The tests use the simulator's store, so writes stay unsynced until the test completes the sync.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Simulator.Engine;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Replicas;

public class ReplicaTests
{
    private const int Self = 2;
    private const ulong Boot = 7;
    private static readonly MemberSet AllMembers = [0, 1, 2, 3];
    private static readonly DiskSpaceStatus Full = new(IsFull: true, IsExhausted: false, 0);
    private static readonly DiskSpaceStatus ReadOnly = new(IsFull: true, IsExhausted: true, 0)
    {
        Budget = ReserveBudget.ReadOnly,
    };

    private readonly SimStore _store = new(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
    private readonly Replica _replica;
    private ulong _callId;

    public ReplicaTests()
    {
        _replica = CreateReplica(_store);
        SetView(NodeState.Voting);
        Assert.IsType<PromisedBallots>(Assert.Single(_replica.Flush().Immediate).Message);
    }

    [Fact]
    public void Replica_defers_requests_that_arrive_during_a_disk_sync_to_the_next_sync()
    {
        Send(0, ReplicaOperation.Accept);
        var output = _replica.Flush();
        Assert.True(output.MustSync);
        Assert.Empty(output.Immediate);
        Assert.Equal([1ul], CallIds(output.AfterSync));
        Send(0, ReplicaOperation.Confirm);
        Assert.False(_replica.HasOutput);
        Assert.False(_replica.Flush().MustSync, "Only one sync may be in flight at a time.");
        Sync();
        Assert.Equal([2ul], CallIds(_replica.Flush().AfterSync));
    }

    [Fact]
    public void Replica_keeps_no_requests_while_its_sync_is_stalled_and_votes_again_afterwards()
    {
        Send(0, ReplicaOperation.Accept);
        _replica.Flush();
        Send(0, ReplicaOperation.Accept);
        _replica.IsSyncStalled = true;
        _replica.OnTick(nowMs: 1, wallMs: 1);
        var written = _store.WrittenCount;

        Send(0, ReplicaOperation.Accept);
        Assert.Equal(written, _store.WrittenCount);

        Sync();
        Send(0, ReplicaOperation.Accept);
        Assert.Equal([4ul], CallIds(_replica.Flush().AfterSync.Where(m => m.Message is ReplicaResponse)));
    }

    // The sync thread notifies the membership actor directly, so the voting state can reach the replica before OnSynced does.
    [Fact]
    public void Replica_with_a_new_store_does_not_vote_before_it_has_installed_the_suspension_of_its_cell()
    {
        var replica = CreateReplica(new SimStore(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) });
        var view = new ReplicaView(NodeState.Joining, AllMembers, AllMembers, []) { ClusterId = 1, DeclaredClusterId = 1 };
        replica.SetView(view, 0);
        Assert.True(replica.Flush().MustSync);

        replica.SetView(view with { State = NodeState.Voting }, 0);
        Assert.False(replica.CanVote);

        replica.OnSynced();
        Assert.True(replica.CanVote);
    }

    [Fact]
    public void Read_waits_for_a_pending_sync_only_if_its_own_key_is_unsynced()
    {
        Send(0, ReplicaOperation.Accept);
        _replica.Flush();
        Send(1, ReplicaOperation.Read, new Key("other"));
        Send(1, ReplicaOperation.Read);
        var output = _replica.Flush();
        Assert.Equal([2ul], CallIds(output.Immediate));
        Assert.Empty(output.AfterSync);
        Sync();
        Assert.Equal([3ul], CallIds(_replica.Flush().AfterSync));
    }

    [Fact]
    public void ReReplication_page_request_waits_for_a_disk_sync_and_is_not_displaced_by_client_range_reads()
    {
        for (var nonce = 0ul; nonce < 10; nonce++)
            _replica.OnRangeSliceRequest(
                SliceRequest(nonce, KeyInterval.All) with
                {
                    Reader = nonce == 0 ? SliceReader.Reconfigurator : SliceReader.Client,
                }
            );
        var sent = Assert.Single(_replica.Flush().AfterSync);
        Assert.Equal((ReplicaReceiver.Reconfigurator, 0ul), (sent.To, Assert.IsType<RangeSlice>(sent.Message).Nonce));
    }

    [Fact]
    public void Recovery_pages_get_three_of_four_bulk_steps()
    {
        for (var nonce = 0ul; nonce < 7; nonce++)
        {
            var reader = nonce < 3 ? SliceReader.Reconfigurator : SliceReader.Replica;
            _replica.OnRangeSliceRequest(SliceRequest(nonce, KeyInterval.All) with { Reader = reader });
        }

        var served = new List<ulong>();
        while (_replica.HasOutput)
        {
            served.AddRange(_replica.Flush().AfterSync.Select(sent => Assert.IsType<RangeSlice>(sent.Message).Nonce));
            Sync();
        }

        Assert.Equal([3ul, 4, 5, 0, 6, 1, 2], served);
    }

    [Fact]
    public void Range_page_waits_for_a_pending_sync_only_if_one_of_its_records_is_unsynced()
    {
        Send(0, ReplicaOperation.Accept);
        _replica.Flush();
        Assert.True(_replica.TryHandle(SliceRequest(1, KeyInterval.ForPrefix(Make.Bytes("other")))));
        Assert.True(_replica.TryHandle(SliceRequest(2, KeyInterval.All)));
        var output = _replica.Flush();
        Assert.Equal(1ul, Assert.IsType<RangeSlice>(Assert.Single(output.Immediate).Message).Nonce);
        Assert.Empty(output.AfterSync);
        Assert.Empty(_replica.Flush().Immediate); // This flush reads the second page.
        Sync();
        var sent = Assert.Single(_replica.Flush().AfterSync);
        Assert.Equal((ReplicaReceiver.RangeReader, 1), (sent.To, sent.Member));
        Assert.Equal(Make.Key, Assert.Single(Assert.IsType<RangeSlice>(sent.Message).Entries).Key);
    }

    // A response that depends on a promise must not be sent before the promise is durable. Mutation tests cover this rule with
    // the mutant ConfirmUnsyncedPromise.
    [Fact]
    public void Confirm_and_Prepare_do_not_wait_for_a_disk_sync_if_their_promise_is_already_durable()
    {
        Send(0, ReplicaOperation.Confirm);
        var first = _replica.Flush();
        Assert.Equal([1ul], CallIds(first.AfterSync));
        Send(0, ReplicaOperation.Confirm); // The ballot is promised, but the promise is not synced yet.
        Assert.False(_replica.HasOutput);
        Sync();
        Assert.Equal([2ul], CallIds(_replica.Flush().AfterSync));
        Sync();
        Send(0, ReplicaOperation.Accept);
        Assert.Equal([3ul], CallIds(_replica.Flush().AfterSync));
        Send(0, ReplicaOperation.Confirm);
        Send(0, ReplicaOperation.Prepare, new Key("other"));
        Send(0, ReplicaOperation.Prepare); // This Prepare reads the record that is being synced, so its response must wait.
        Assert.Equal([4ul, 5ul], CallIds(_replica.Flush().Immediate));
        Sync();
        Assert.Equal([6ul], CallIds(_replica.Flush().AfterSync));
    }

    [Fact]
    public void Replica_batches_its_responses_into_one_message_per_coordinator()
    {
        foreach (var from in (int[])[0, 1, 0])
            Send(from, ReplicaOperation.Confirm);
        var output = _replica.Flush();
        Assert.Equal([0, 1], output.AfterSync.Select(m => m.Member));
        Assert.Equal([1ul, 3ul, 2ul], CallIds(output.AfterSync));
    }

    [Fact]
    public void Replica_restricts_writes_as_its_disk_fills_up()
    {
        _replica.DiskSpace = Full;
        Send(0, ReplicaOperation.Accept);
        Assert.False(
            _replica.HasOutput,
            "A replica with a full disk must ignore the Accept while the other members form a quorum."
        );
        Send(0, ReplicaOperation.Confirm);
        Assert.Equal([2ul], CallIds(_replica.Flush().AfterSync));
        Sync();
        SetView(NodeState.Voting, reachable: [0, 2]);
        Send(0, ReplicaOperation.Accept);
        Assert.Equal([3ul], CallIds(_replica.Flush().AfterSync));
        Sync();
        _replica.DiskSpace = ReadOnly;
        Send(0, ReplicaOperation.Accept);
        Assert.False(_replica.HasOutput);
        Send(0, ReplicaOperation.Read);
        Assert.Equal([5ul], CallIds(_replica.Flush().Immediate));
    }

    [Fact]
    public void Joining_replica_persists_the_cluster_identity_before_it_can_vote()
    {
        var store = new SimStore(1, 4, Rules.Protocol);
        var replica = CreateReplica(store);
        replica.SetView(
            new ReplicaView(NodeState.Joining, AllMembers, AllMembers, []) { ClusterId = 9, InitialStoreIds = [1, 2, 3, 4] },
            0
        );
        var output = replica.Flush();
        Assert.Empty(output.Immediate);
        Assert.IsType<ClusterIdentitySynced>(Assert.Single(output.AfterSync).Message);
        var identity = store.Identity;
        Assert.Equal((9ul, 4, true), (identity.ClusterId, identity.InitialStoreIds.Count, identity.IsComplete));
        Assert.False(replica.CanVote);
    }

    [Fact]
    public void Recovering_replica_ignores_reads_and_page_requests()
    {
        var store = new SimStore(1, 4, Rules.Protocol);
        var replica = CreateReplica(store);
        replica.SetView(new ReplicaView(NodeState.Recovering, AllMembers, AllMembers, []) { ClusterId = 9 }, 0);
        Assert.All(replica.Flush().AfterSync, m => Assert.IsType<IncarnationRequest>(m.Message));
        replica.OnSynced();
        replica.OnRequest(new ReplicaRequest(0, 1, Boot, [new(ReplicaOperation.Read, 1, 0, Ballot.None, Make.Key, null)]));
        Assert.True(replica.TryHandle(SliceRequest(1, KeyInterval.All) with { Reader = SliceReader.Replica }));
        Assert.True(replica.TryHandle(SliceRequest(1, KeyInterval.All)));
        Assert.True(replica.Flush() is { Immediate: [], AfterSync: [] });
        Assert.False(replica.HasOutput);
        Assert.True(store.Identity.IsRecovering);
    }

    [Fact]
    public void Replica_with_a_new_store_ignores_a_configuration_from_an_earlier_epoch()
    {
        var record = new ConfigurationRecord(Make.Configuration());
        var (third, fourth) = (record.WithEpoch(3), record.WithEpoch(4));
        var store = new SimStore(1, 4, Rules.Protocol) { Identity = new StoreIdentity(1) { ClusterId = 1 } };
        var replica = CreateReplica(store, fourth.Configuration);
        replica.OnConfigurationCommitted(third);
        Assert.False(replica.HasOutput);
        replica.OnConfigurationCommitted(fourth);
        replica.Flush();
        replica.OnSynced();
        Assert.Equal(4u, replica.Epoch);
        Assert.Equal(4u, store.Configuration!.Configuration.Epoch);
    }

    private static Replica CreateReplica(IRecordStore store, Configuration? configuration = null) =>
        new(
            configuration ?? Make.Configuration(),
            Self,
            store,
            new ReplicaLimits(1000, new AntiEntropyLimits(100, 10, 1000)),
            new Random(7)
        );

    private static RangeSliceRequest SliceRequest(ulong nonce, KeyInterval interval) =>
        new(1, nonce, interval, false, 9, RangeSliceContent.Values);

    private static IEnumerable<ulong> CallIds(IEnumerable<ReplicaMessage> messages) =>
        messages.SelectMany(m => ((ReplicaResponse)m.Message).Items).Select(i => i.CallId);

    private void SetView(NodeState state, MemberSet? reachable = null) =>
        _replica.SetView(new ReplicaView(state, reachable ?? AllMembers, AllMembers, []) { ClusterId = 1 }, 0);

    private void Send(int from, ReplicaOperation operation, Key? key = null)
    {
        var ballot = operation == ReplicaOperation.Read ? Ballot.None : Make.Ballot(1);
        var record = operation == ReplicaOperation.Accept ? Make.BlindWriteRecord(Make.Version(1, _callId + 1), "v") : null;
        _replica.OnRequest(new ReplicaRequest(from, 1, Boot, [new(operation, ++_callId, 0, ballot, key ?? Make.Key, record)]));
    }

    private void Sync()
    {
        _store.MarkSynced(_store.WrittenCount);
        _replica.OnSynced();
    }
}
