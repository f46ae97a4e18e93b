// Tests "Deltas" in docs/internals/protocol.md in virtual time. Member 0 owns the key, and forms a quorum with any other member.
using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

public sealed class DeltaTests
{
    private const int ValueBytes = 10_000;
    private const int DelayMs = 5;

    private static readonly Key Key = new("session");

    private readonly VirtualTimeCluster _nodes = new(
        new CoordinatorLimits(new GatewayLimits(16384, 1500, 20, 300), OwnerHarness.ProductionLimits, 100, 48 << 10),
        shards: 1
    )
    {
        DelayMs = DelayMs,
    };

    private readonly byte[] _value = new byte[ValueBytes];
    private readonly Random _random = new(1);

    public DeltaTests()
    {
        _random.NextBytes(_value);
        _nodes.RunUntil(1000);
        Write();
        RunFor(3000);
        Array.Clear(_nodes.AcceptedValueBytes);
    }

    [Fact]
    public void Small_change_of_a_large_value_sends_few_bytes_to_each_replica()
    {
        Write();
        RunFor(100);

        Assert.All(_nodes.AcceptedValueBytes[1..4], bytes => Assert.InRange(bytes, 1, 200));
        AssertAllStoreTheValue();
    }

    [Fact]
    public void Replica_that_misses_a_write_to_a_hot_key_returns_to_deltas()
    {
        WriteContinuously(durationMs: 20);
        _nodes.LosesNextAccept[3] = true;
        WriteContinuously(durationMs: 100);
        Assert.InRange(_nodes.AcceptedValueBytes[3], ValueBytes, long.MaxValue);
        Assert.InRange(_nodes.AcceptedValueBytes[1], 1, 120 * 100);
        Array.Clear(_nodes.AcceptedValueBytes);

        WriteContinuously(durationMs: 100);
        RunFor(50);

        Assert.InRange(_nodes.AcceptedValueBytes[3], 1, 150 * 100);
        AssertAllStoreTheValue();
    }

    [Fact]
    public void Missing_base_delays_a_quorum_by_one_round_trip()
    {
        Array.Fill(_nodes.LosesNextAccept, true, 2, 2);
        Write();
        RunFor(50);
        _nodes.FailMember(1);

        var call = Write();
        RunFor(100);

        Assert.Equal((ResultKind.Done, 4 * DelayMs), (call.Result.Kind, call.CompletedAtMs - call.CalledAtMs));
    }

    [Fact]
    public void New_owner_sends_a_delta_from_the_value_that_it_has_read()
    {
        _nodes.FailMember(0);

        var call = _nodes.Call(1, Key, Operation.FromUpdate(new Update { Change = UpdateChange.Append }, [1], 0));
        RunFor(3000);

        Assert.Equal(ResultKind.Done, call.Result.Kind);
        Assert.All(_nodes.AcceptedValueBytes[2..4], bytes => Assert.InRange(bytes, 1, 200));
        Assert.Equal([.. _value, 1], _nodes.Stores[3].Get(0, Key).Record.Value!);
    }

    [Fact]
    public void Replica_spends_about_a_quarter_of_its_time_on_slow_reads_of_bases()
    {
        const int ReadMicros = 2000;
        var request = new ReplicaRequest(0, 1, 0, [CreateAcceptWithDelta()]).ToDeltas()!;
        var clockReads = 0L;
        var resolver = new DeltaResolver(_nodes.Stores[1], shards: 1, () => ++clockReads * ReadMicros);

        var items = Enumerable.Range(0, 1000).Select(_ => resolver.Resolve(request).Items[0]).ToList();

        Assert.InRange(items.Count(item => item.Operation == ReplicaOperation.Accept), clockReads / 5, clockReads / 3);
    }

    [Fact]
    public void Replica_reads_a_base_once_for_all_deltas_of_a_request()
    {
        var accept = CreateAcceptWithDelta();
        var request = new ReplicaRequest(0, 1, 0, [accept with { Key = new([1]) }, accept with { Key = new([2]) }]).ToDeltas()!;
        var clockReads = 0;

        var resolved = new DeltaResolver(_nodes.Stores[1], shards: 1, () => ++clockReads).Resolve(request);

        Assert.All(resolved.Items, item => Assert.Equal(ReplicaOperation.Accept, item.Operation));
        Assert.Equal(2, clockReads); // One read of the store is timed.
    }

    private ReplicaItem CreateAcceptWithDelta()
    {
        var stored = _nodes.Stores[1].Get(0, Key).Record;
        var delta = DeltaCodec.Encode(_value, 1, (_value, new DeltaBase(Key, stored.Version, _value)));
        return new ReplicaItem(ReplicaOperation.Accept, 2, 0, stored.Version.Ballot, Key, stored) { Delta = delta };
    }

    private TimedCall Write()
    {
        _value[_random.Next(ValueBytes)]++;
        return _nodes.Call(0, Key, Operation.Put([.. _value]));
    }

    private void WriteContinuously(int durationMs)
    {
        for (var i = 0; i < durationMs; i++)
        {
            Write();
            RunFor(1);
        }
    }

    private void RunFor(int durationMs) => _nodes.RunUntil(_nodes.NowMs + durationMs);

    private void AssertAllStoreTheValue() =>
        Assert.All(_nodes.Stores, store => Assert.Equal(_value, store.Get(0, Key).Record.Value));
}
