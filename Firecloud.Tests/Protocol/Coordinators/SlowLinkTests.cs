using Firecloud.Protocol.Coordinators;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Protocol.Coordinators;

/// <summary>Tests writers that fill the uplinks of the members, in virtual time and with the default limits.</summary>
public sealed class SlowLinkTests
{
    private const int BytesPerMsPerMbit = 125;

    private static readonly GatewayLimits Limits = new(MaxPending: 16_384, AttemptTimeoutMs: 1500, BackoffMs: 20, 300)
    {
        WindowBytes = GatewayLimits.DefaultWindowBytes,
    };

    private readonly VirtualTimeCluster _cluster = new(
        new CoordinatorLimits(Limits, OwnerHarness.ProductionLimits, MaxGateways: 16, FrameSize: 256 << 10),
        shards: 1
    );
    private readonly List<TimedCall> _calls = [];

    public SlowLinkTests()
    {
        _cluster.Call(0, Make.Key, Make.Put("The master takes over."));
        _cluster.RunUntil(10_000);
        _cluster.Call(0, Make.Key, Make.Put("A quorum responds."));
        _cluster.RunUntil(11_000);
        Array.Clear(_cluster.AcceptedValueBytes);
    }

    [Theory]
    [InlineData(2, 1_000, 1_000, new[] { 0 })]
    [InlineData(2, 10_000, 300, new[] { 0, 1 })]
    [InlineData(10, 100_000, 60, new[] { 1, 2, 3 })]
    [InlineData(10, 1_000_000, 4, new[] { 0 })]
    [InlineData(20, 1_000_000, 4, new[] { 1 })]
    [InlineData(100, 8_000_000, 3, new[] { 0, 1, 2 })]
    [InlineData(100, 15_000_000, 3, new[] { 0 })]
    [InlineData(100, 15_000_000, 3, new[] { 1, 2, 3 })]
    public void Writes_to_a_full_link_are_done_or_refused_and_are_sent_once(int mbit, int bytes, int writers, int[] gateways)
    {
        const int DurationMs = 20_000;
        _cluster.UplinkBytesPerMs = mbit * BytesPerMsPerMbit;
        var value = new byte[bytes];
        var endMs = _cluster.NowMs + DurationMs;
        for (var writer = 0; writer < writers; writer++)
            WriteUntil(endMs, gateways[writer % gateways.Length], value);
        _cluster.RunUntil(endMs + 10_000);

        Assert.Equal(0, _calls.Count(call => call.CompletedAtMs < 0 || call.Result.Kind == ResultKind.Unknown));
        var doneBytes = (long)bytes * _calls.Count(call => call.Result.Kind == ResultKind.Done);
        Assert.Equal([doneBytes, doneBytes, doneBytes], _cluster.AcceptedValueBytes[1..4]);
        Assert.InRange(3 * doneBytes, 0.6 * _cluster.UplinkBytesPerMs * DurationMs, double.MaxValue);
        Assert.True(_cluster.Nodes[0].Proposer.Owns(0));
    }

    [Theory, InlineData(true), InlineData(false)]
    public void Writes_wait_for_a_lagging_member_only_if_it_shares_a_full_uplink(bool wasUplinkFull)
    {
        _cluster.Links = new(wasUplinkFull ? [1, 2, 3] : [3], DelaysMs: [0, 0, 0, 0]);
        _cluster.RunUntil(_cluster.NowMs + 100);
        _cluster.Links = new(Congested: [3], DelaysMs: [0, 0, 0, 1000]);
        _cluster.RunUntil(_cluster.NowMs + 100);

        var call = _cluster.Call(0, new Key("held"), Make.Put("v"));
        _cluster.RunUntil(_cluster.NowMs + 1700);
        Assert.Equal(wasUplinkFull, call.CompletedAtMs < 0);

        _cluster.Links = null;
        _cluster.RunUntil(_cluster.NowMs + 100);
        Assert.True(call.CompletedAtMs > 0);
        Assert.Equal([1, 1, 1], _cluster.AcceptedValueBytes[1..4]);
    }

    [Fact]
    public void Window_of_a_fast_link_grows_to_its_limit()
    {
        _cluster.DelayMs = 25;
        var value = new byte[100_000];
        for (var writer = 0; writer < 16; writer++)
            WriteUntil(_cluster.NowMs + 2000, gateway: 0, value);
        _cluster.RunUntil(_cluster.NowMs + 3000);

        // The initial window admits one write per round trip, and there is time for 40 round trips.
        Assert.InRange(_calls.Count, 16 * 25, 16 * 40);
    }

    [Fact]
    public void Large_record_is_sent_to_a_quorum_first_and_to_the_other_members_afterwards()
    {
        _cluster.UplinkBytesPerMs = 100 * BytesPerMsPerMbit;
        _cluster.ExtraResponseDelayMs[1] = _cluster.ExtraResponseDelayMs[2] = 5;
        _cluster.Call(0, Make.Key, Make.Put("Member 3 responds first."));
        _cluster.RunUntil(_cluster.NowMs + 100);

        var call = _cluster.Call(0, Make.Key, Operation.Put(new byte[10_000_000]));
        _cluster.RunUntil(_cluster.NowMs + 900);
        Assert.Equal(ResultKind.Done, call.Result.Kind);
        Assert.Equal([0, 0, 1], _cluster.AcceptedValueBytes[1..4].Select(bytes => bytes / 10_000_000));
        _cluster.RunUntil(_cluster.NowMs + 2000);
        Assert.Equal([1, 1, 1], _cluster.AcceptedValueBytes[1..4].Select(bytes => bytes / 10_000_000));
    }

    [Theory, InlineData(true, 100), InlineData(false, 700)]
    public void Large_record_goes_to_the_other_members_if_the_first_one_fails(bool isDetected, int maxMs)
    {
        _cluster.LosesNextAccept[1] = true;
        var call = _cluster.Call(0, Make.Key, Operation.Put(new byte[SizeLimits.LargeWriteBytes]));
        _cluster.RunUntil(_cluster.NowMs + 50);
        Assert.Equal(-1, call.CompletedAtMs);
        if (isDetected)
            _cluster.FailMember(1);
        _cluster.RunUntil(call.CalledAtMs + maxMs);

        Assert.True(call.CompletedAtMs > 0);
        Assert.Equal(ResultKind.Done, call.Result.Kind);
    }

    private void WriteUntil(long endMs, int gateway, byte[] value)
    {
        if (_cluster.NowMs >= endMs)
            return;
        var call = new TimedCall(_cluster, new Key($"key{_calls.Count}"), Operation.Put(value), timeoutMs: 5000)
        {
            CalledAtMs = _cluster.NowMs,
            OnCompleted = () => _cluster.Schedule(1, () => WriteUntil(endMs, gateway, value)),
        };
        _calls.Add(call);
        _cluster.Submit(gateway, call);
    }
}
