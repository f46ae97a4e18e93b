using Firecloud.Transport.Congestion;
using Xunit;

namespace Firecloud.Tests.Transport.Congestion;

/// <summary>Tests the congestion window against RFC 9438.</summary>
public class CubicTests
{
    private const int Segment = PathMtu.BaseSize;
    private const long MaxBytes = 1_000 * Segment;

    private readonly RttEstimator _rtt = new();
    private readonly QueueingDelay _queue = new();
    private readonly Cubic _cubic;
    private long _nowUs = 1_000_000;

    public CubicTests() => _cubic = new Cubic(_rtt, _queue, new PathMtu(Segment), MaxBytes);

    private double Segments => (double)_cubic.WindowBytes / Segment;

    [Fact]
    public void Slow_start_doubles_the_window_until_a_queue_forms()
    {
        RunRoundTrips(3, rttUs: 100);
        Assert.Equal(32, Segments);
        RunRoundTrips(3, rttUs: 5_000);
        Assert.InRange(Segments, 34, 36);
        RunRoundTrips(10, rttUs: 100);
        Assert.Equal(MaxBytes, _cubic.WindowBytes);
    }

    [Fact]
    public void Window_shrinks_once_per_round_trip_and_keeps_one_segment()
    {
        RunRoundTrips(10, rttUs: 100);
        _cubic.OnCongestion(sentAtUs: _nowUs - 50, _nowUs);
        _cubic.OnCongestion(sentAtUs: _nowUs - 10, _nowUs + 40);
        Assert.Equal(700, Segments, tolerance: 0.01);
        for (var i = 1; i <= 20; i++)
            _cubic.OnCongestion(sentAtUs: _nowUs + (100 * i), _nowUs + (100 * i));
        Assert.Equal(1, Segments);
        _cubic.Reset();
        Assert.Equal(4, Segments);
    }

    [Fact]
    public void Window_grows_like_Reno_on_a_short_path()
    {
        RunRoundTrips(10, rttUs: 100);
        _cubic.OnCongestion(_nowUs, _nowUs);
        RunRoundTrips(100, rttUs: 100);
        Assert.Equal(700 + (100 * 0.529), Segments, tolerance: 1);
    }

    [Fact]
    public void Window_follows_the_cubic_curve_on_a_long_path()
    {
        // The curve returns to 1,000 segments after the cube root of 300 / 0.4, which is 9.1 s. Half of the time leaves 1/8.
        RunRoundTrips(10, rttUs: 100_000);
        _cubic.OnCongestion(_nowUs, _nowUs);
        RunRoundTrips(45, rttUs: 100_000);
        Assert.Equal(1_000 - (300 / 8.0), Segments, tolerance: 5);
    }

    [Fact]
    public void Underused_window_does_not_grow_and_decays_to_the_initial_window()
    {
        RunRoundTrips(5, rttUs: 100);
        _cubic.OnAcked(Segment, _nowUs, bytesInFlight: Segment, _nowUs);
        Assert.Equal(128, Segments);
        _cubic.OnSent(Segment, _nowUs + 20_000);
        Assert.Equal(32, Segments);
        _cubic.OnSent(Segment, _nowUs + 1_000_000_000);
        Assert.Equal(4, Segments);
    }

    [Fact]
    public void Loss_counts_as_congestion_only_with_a_lasting_queue_or_at_a_high_rate()
    {
        var classifier = new LossClassifier(_queue);
        for (var i = 0; i < 1_000; i++)
        {
            // A busy processor delays most acknowledgements, and 10 % of the packets are lost.
            _queue.OnSample(i % 4 == 0 ? 100 : 20_000, isBase: false);
            if (i % 10 == 0)
                Assert.False(classifier.OnLost());
            else
                classifier.OnAcked();
        }
        Assert.Contains(true, Enumerable.Range(0, 20).Select(_ => classifier.OnLost()));
        for (var i = 0; i < 8; i++)
            _queue.OnSample(1_100, isBase: false);
        Assert.True(classifier.OnLost());
    }

    private void RunRoundTrips(int count, long rttUs)
    {
        for (var round = 0; round < count; round++)
        {
            var sentAtUs = _nowUs + 1;
            var windowBytes = _cubic.WindowBytes;
            _nowUs += rttUs;
            _rtt.OnSample(rttUs, 0, 0);
            for (var sample = 0; sample < 8; sample++)
                _queue.OnSample(rttUs, isBase: false);
            for (var remaining = windowBytes; remaining > 0; remaining -= Segment)
                _cubic.OnAcked((int)Math.Min(Segment, remaining), sentAtUs, windowBytes, _nowUs);
        }
    }
}
