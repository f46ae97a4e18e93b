// Tests when the failure detector suspects an unresponsive peer and when it declares the peer unreachable. All times are in
// microseconds.
using Firecloud.Transport.Congestion;
using Firecloud.Transport.Sessions;
using Xunit;

namespace Firecloud.Tests.Transport.Sessions;

public class LivenessTests
{
    private const long Start = 10_000_000;

    private readonly Owner _owner = new();
    private readonly Liveness _liveness;

    public LivenessTests() => _liveness = new Liveness(Settings, _owner, Start);

    private static SessionSettings Settings =>
        new()
        {
            MaxDatagramBytes = PathMtu.Base,
            InitialWindowBytes = 1,
            SendWindowBytes = 1,
            ReceiveWindowBytes = 1,
            QueueCapBytes = 1,
            MaxMessageBytes = 1,
            MaxAssociations = 1,
            AckDelayUs = 1,
            InitialProbeUs = 1,
            MinProbeUs = 1,
            MaxProbeUs = 1,
            KeepaliveUs = 100_000,
            SuspectAfterUs = 50_000,
            UnreachableAfterUs = 350_000,
            LingerUs = 1,
            Kept = true,
        };

    [Fact]
    public void A_peer_that_was_asked_nothing_is_not_suspected()
    {
        Assert.Equal(Start + 350_000, _liveness.DeadlineUs);
        Assert.False(_liveness.HasDied(probeTimeouts: 2, Start + 300_000));
        Assert.False(_liveness.Suspected);
    }

    [Fact]
    public void A_peer_that_owes_an_answer_is_suspected_after_the_least_patience_and_two_probes_in_vain()
    {
        var asked = Start + 200_000;
        _liveness.OnAsked(asked);
        // The timeout runs from the first unacknowledged packet, so this second packet does not extend it.
        _liveness.OnAsked(asked + 30_000);
        Assert.Equal(asked + 50_000, _liveness.DeadlineUs);
        Assert.False(_liveness.HasDied(2, asked + 49_000));
        Assert.False(_liveness.HasDied(1, asked + 50_000));
        Assert.False(_liveness.Suspected);
        _owner.Hears = true;
        Assert.False(_liveness.HasDied(2, asked + 55_000));
        Assert.False(_liveness.Suspected);
        Assert.Equal(asked + 5_000, _owner.HeardSinceUs);
        _owner.Hears = false;
        Assert.False(_liveness.HasDied(2, asked + 60_000));
        Assert.True(_liveness.Suspected);
        Assert.False(_liveness.HasDied(9, Start + 349_000));
        Assert.True(_liveness.HasDied(9, Start + 350_000));
        Assert.Equal((false, false), (_liveness.Reachable, _liveness.Suspected));
    }

    [Theory]
    [InlineData(10_000, 50_000)]
    [InlineData(40_000, 80_000)]
    [InlineData(49_000, 98_000)]
    public void Where_answers_took_long_lately_the_next_may_take_twice_as_long(long answeredAfter, long patience)
    {
        _liveness.OnAsked(Start);
        _liveness.OnRoundTrip(owesMore: false, Start + answeredAfter);
        _liveness.OnAsked(Start + 100_000);
        Assert.Equal(Start + 100_000 + patience, _liveness.DeadlineUs);
    }

    [Fact]
    public void One_long_wait_does_not_make_it_slow_unless_a_suspicion_was_wrong()
    {
        _liveness.OnAsked(Start);
        // The detector did not run during this delay, so the peer was never suspected.
        _liveness.OnRoundTrip(owesMore: true, Start + 200_000);
        Assert.Equal(Start + 200_000 + 100_000, _liveness.DeadlineUs);
        _liveness.HasDied(2, Start + 300_000);
        Assert.True(_liveness.Suspected);
        _liveness.OnRoundTrip(owesMore: true, Start + 320_000);
        Assert.False(_liveness.Suspected);
        Assert.Equal(Start + 320_000 + 240_000, _liveness.DeadlineUs);
        // After a false suspicion, the timeout stays extended as long as similar delays keep occurring.
        _liveness.OnRoundTrip(owesMore: true, Start + 440_000);
        Assert.Equal(Start + 440_000 + 240_000, _liveness.DeadlineUs);
        _liveness.OnRoundTrip(owesMore: false, Start + 441_000);
        _liveness.OnAsked(Start + 20_439_000);
        _liveness.OnRoundTrip(owesMore: true, Start + 20_440_000);
        Assert.Equal(Start + 20_440_000 + 240_000, _liveness.DeadlineUs);
        _liveness.OnRoundTrip(owesMore: true, Start + 20_441_000);
        Assert.Equal(Start + 20_441_000 + 120_000, _liveness.DeadlineUs);
    }

    [Fact]
    public void A_closed_port_is_a_suspicion_at_once_where_an_answer_is_owed()
    {
        _liveness.OnRefused();
        Assert.False(_liveness.Suspected);
        _liveness.OnAsked(Start);
        _liveness.OnRefused();
        Assert.Equal((true, true), (_liveness.Suspected, _liveness.Reachable));
        _liveness.OnRoundTrip(owesMore: false, Start + 1_000); // An acknowledgement shows that the peer is running.
        Assert.False(_liveness.Suspected);
        _liveness.OnAsked(Start + 2_000);
        _liveness.OnRefused(); // The previous port-unreachable error was false, so the detector ignores this error.
        Assert.False(_liveness.Suspected);
    }

    [Fact]
    public void Answered_probes_keep_a_peer_alive_only_while_its_session_answers_too()
    {
        Assert.True(_liveness.OnProbeAnswered(Start + 900_000));
        Assert.Equal(Start + 900_000, _liveness.LastRoundTripUs);
        Assert.False(_liveness.OnProbeAnswered(Start + 1_100_000));
        Assert.Equal(Start + 900_000, _liveness.LastRoundTripUs);
        Assert.True(_liveness.HasDied(0, Start + 1_250_000));
        Assert.False(_liveness.OnProbeAnswered(Start + 1_260_000));
        Assert.False(_liveness.Reachable);
    }

    private sealed class Owner : ISessionOwner
    {
        public bool Hears { get; set; }

        public long HeardSinceUs { get; private set; }

        public IAssociationSink? OnAccepted(Association association) => null;

        public void OnReachability(bool reachable, TimeSpan silentFor) { }

        public void OnSuspicion(bool suspected) { }

        public void OnNoAnswer() { }

        public void OnBlackHole() { }

        public bool MaySuspect(long sinceUs)
        {
            HeardSinceUs = sinceUs;
            return !Hears;
        }

        public bool MayDeclareUnreachable(long silentUs) => true;
    }
}
