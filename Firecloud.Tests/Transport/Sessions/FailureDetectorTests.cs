// Tests when the failure detector suspects an unresponsive peer and when it declares the peer unreachable. All times are in
// microseconds.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Sessions;

public class FailureDetectorTests
{
    private const long StartUs = 10_000_000;

    private readonly FakeSessionOwner _owner = new();
    private readonly RttEstimator _rtt = new();
    private readonly FailureDetector _detector;

    public FailureDetectorTests() => _detector = new FailureDetector(Settings, _owner, _rtt, StartUs);

    private static SessionSettings Settings =>
        new()
        {
            MaxDatagramBytes = PathMtu.BaseSize,
            SendWindowBytes = 1,
            ReceiveWindowBytes = 1,
            QueueCapBytes = 1,
            MaxMessageBytes = 1,
            MaxAssociations = 1,
            MaxProbeUs = 1,
            KeepaliveUs = 100_000,
            SuspectAfterUs = 50_000,
            UnreachableAfterUs = 350_000,
            IsPersistent = true,
        };

    [Fact]
    public void FailureDetector_does_not_suspect_a_peer_when_no_acknowledgement_is_pending()
    {
        Assert.Equal(StartUs + 350_000, _detector.DeadlineUs);
        Assert.False(_detector.DetectFailure(failedProbes: 2, StartUs + 300_000));
        Assert.False(_detector.Suspected);
    }

    [Fact]
    public void FailureDetector_in_on_demand_mode_counts_silence_only_while_an_acknowledgement_is_pending()
    {
        const long SentAtUs = StartUs + 1_000_000;
        _detector.IsOnDemand = true;

        Assert.False(_detector.DetectFailure(failedProbes: 0, SentAtUs));
        _detector.OnAckElicitingSent(SentAtUs);
        Assert.False(_detector.DetectFailure(failedProbes: 2, SentAtUs + 50_000));
        Assert.True(_detector.Suspected);
        Assert.True(_detector.DetectFailure(failedProbes: 2, SentAtUs + 350_000));
    }

    [Fact]
    public void FailureDetector_suspects_a_peer_only_after_both_the_suspicion_timeout_and_two_probe_timeouts()
    {
        var sentAtUs = StartUs + 200_000;
        _detector.OnAckElicitingSent(sentAtUs);
        // The timeout runs from the first unacknowledged packet, so this second packet does not extend it.
        _detector.OnAckElicitingSent(sentAtUs + 30_000);
        Assert.Equal(sentAtUs + 50_000, _detector.DeadlineUs);
        Assert.False(_detector.DetectFailure(2, sentAtUs + 49_000));
        Assert.False(_detector.DetectFailure(1, sentAtUs + 50_000));
        Assert.False(_detector.Suspected);
        _owner.HasRecentTraffic = true;
        Assert.False(_detector.DetectFailure(2, sentAtUs + 55_000));
        Assert.False(_detector.Suspected);
        Assert.Equal(sentAtUs + 5_000, _owner.QueriedSinceUs);
        _owner.HasRecentTraffic = false;
        Assert.False(_detector.DetectFailure(2, sentAtUs + 60_000));
        Assert.True(_detector.Suspected);
        Assert.False(_detector.DetectFailure(9, StartUs + 349_000));
        Assert.True(_detector.DetectFailure(9, StartUs + 350_000));
        Assert.Equal((false, false), (_detector.Reachable, _detector.Suspected));
    }

    [Theory]
    [InlineData(10_000, 50_000)]
    [InlineData(40_000, 80_000)]
    [InlineData(49_000, 98_000)]
    public void FailureDetector_extends_its_timeout_to_twice_the_recent_response_time(long responseTimeUs, long expectedTimeoutUs)
    {
        _detector.OnAckElicitingSent(StartUs);
        _detector.OnRoundTrip(hasUnackedPackets: false, StartUs + responseTimeUs);
        _detector.OnAckElicitingSent(StartUs + 100_000);
        Assert.Equal(StartUs + 100_000 + expectedTimeoutUs, _detector.DeadlineUs);
    }

    [Fact]
    public void FailureDetector_raises_its_timeout_limit_only_after_wrongly_suspecting_a_peer()
    {
        _detector.OnAckElicitingSent(StartUs);
        // The acknowledgement arrives after 200 ms. DetectFailure was not called during that time, so the peer was never
        // suspected.
        _detector.OnRoundTrip(hasUnackedPackets: true, StartUs + 200_000);
        Assert.Equal(StartUs + 200_000 + 100_000, _detector.DeadlineUs);
        _detector.DetectFailure(2, StartUs + 300_000);
        Assert.True(_detector.Suspected);
        _detector.OnRoundTrip(hasUnackedPackets: true, StartUs + 320_000);
        Assert.False(_detector.Suspected);
        Assert.Equal(StartUs + 320_000 + 240_000, _detector.DeadlineUs);
        // After a false suspicion, the timeout stays extended as long as similar delays keep occurring.
        _detector.OnRoundTrip(hasUnackedPackets: true, StartUs + 440_000);
        Assert.Equal(StartUs + 440_000 + 240_000, _detector.DeadlineUs);
        _detector.OnRoundTrip(hasUnackedPackets: false, StartUs + 441_000);
        _detector.OnAckElicitingSent(StartUs + 20_439_000);
        _detector.OnRoundTrip(hasUnackedPackets: true, StartUs + 20_440_000);
        Assert.Equal(StartUs + 20_440_000 + 240_000, _detector.DeadlineUs);
        _detector.OnRoundTrip(hasUnackedPackets: true, StartUs + 20_441_000);
        Assert.Equal(StartUs + 20_441_000 + 120_000, _detector.DeadlineUs);
    }

    [Fact]
    public void FailureDetector_suspects_a_peer_immediately_if_its_port_is_closed_while_an_ACK_is_pending()
    {
        _detector.OnPortUnreachable();
        Assert.False(_detector.Suspected);
        _detector.OnAckElicitingSent(StartUs);
        _detector.OnPortUnreachable();
        Assert.Equal((true, true), (_detector.Suspected, _detector.Reachable));
        _detector.OnRoundTrip(hasUnackedPackets: false, StartUs + 1_000); // An acknowledgement shows that the peer is running.
        Assert.False(_detector.Suspected);
        _detector.OnAckElicitingSent(StartUs + 2_000);
        // The previous port-unreachable error was a false alarm, because the peer responded afterwards. The detector therefore
        // ignores this second error.
        _detector.OnPortUnreachable();
        Assert.False(_detector.Suspected);
    }

    [Fact]
    public void FailureDetector_declares_a_silent_session_unreachable_even_if_link_probes_still_arrive()
    {
        Assert.True(_detector.OnLinkProbeConfirmed(StartUs + 900_000));
        Assert.Equal(StartUs + 900_000, _detector.LastRoundTripUs);
        Assert.False(_detector.OnLinkProbeConfirmed(StartUs + 1_100_000));
        Assert.Equal(StartUs + 900_000, _detector.LastRoundTripUs);
        Assert.True(_detector.DetectFailure(0, StartUs + 1_250_000));
        Assert.False(_detector.OnLinkProbeConfirmed(StartUs + 1_260_000));
        Assert.False(_detector.Reachable);
    }

    [Fact]
    public void FailureDetector_does_not_count_a_local_pause_as_the_silence_of_the_peer()
    {
        _detector.OnAckElicitingSent(StartUs);
        _detector.AllowForLateness(pauseUs: 2_000_000, multiplier: 1, StartUs + 2_010_000);
        Assert.Equal(StartUs + 2_050_000, _detector.DeadlineUs);
        // Compensating for a pause shifts the time of the last round trip forward, but never beyond the current time.
        _detector.OnRoundTrip(hasUnackedPackets: false, StartUs + 5_000_000);
        _detector.AllowForLateness(pauseUs: 2_900_000, multiplier: 1, StartUs + 5_000_000);
        Assert.Equal(StartUs + 5_350_000, _detector.DeadlineUs);
    }

    [Fact]
    public void FailureDetector_stretches_the_suspicion_and_unreachable_timeouts_while_a_process_is_starved()
    {
        _detector.OnAckElicitingSent(StartUs);
        _detector.AllowForLateness(pauseUs: 0, multiplier: 10, StartUs);
        _detector.DetectFailure(9, StartUs + 499_000);
        Assert.Equal((true, false), (_detector.Reachable, _detector.Suspected));
        _detector.DetectFailure(9, StartUs + 500_000);
        Assert.True(_detector.Suspected);
        Assert.False(_detector.DetectFailure(9, StartUs + 3_499_000));
        Assert.True(_detector.DetectFailure(9, StartUs + 3_500_000));
    }

    [Fact]
    public void FailureDetector_reports_each_stall_once_even_if_its_timeouts_are_stretched()
    {
        _detector.AllowForLateness(pauseUs: 0, multiplier: 16, StartUs);
        _detector.OnReceiving(StartUs + 499_000);
        Assert.Equal(0, _owner.Stalls);
        _detector.OnReceiving(StartUs + 500_000);
        _detector.OnReceiving(StartUs + 600_000);
        Assert.Equal(1, _owner.Stalls);
        _detector.OnRoundTrip(hasUnackedPackets: false, StartUs + 600_000);
        _detector.OnReceiving(StartUs + 700_000);
        _detector.OnReceiving(StartUs + 1_100_000);
        Assert.Equal((2, true, false), (_owner.Stalls, _detector.Reachable, _detector.Suspected));
    }

    [Fact]
    public void FailureDetector_in_on_demand_mode_reports_no_stall_for_an_idle_peer()
    {
        _detector.IsOnDemand = true;
        _detector.OnReceiving(StartUs + 5_000_000);
        Assert.Equal(0, _owner.Stalls);
    }

    private sealed class FakeSessionOwner : ISessionOwner
    {
        public bool HasRecentTraffic { get; set; }

        public long QueriedSinceUs { get; private set; }

        public int Stalls { get; private set; }

        public IAssociationSink? OnAccepted(Association association) => null;

        public void OnReachability(bool reachable, TimeSpan silentFor) { }

        public void OnSuspicion(bool suspected) { }

        public void OnStall() => Stalls++;

        public void OnProbeTimeout() { }

        public void OnBlackHole() { }

        public bool CanSuspect(long sinceUs)
        {
            QueriedSinceUs = sinceUs;
            return !HasRecentTraffic;
        }

        public bool CanDeclareUnreachable(long silentUs) => true;
    }
}
