namespace Firecloud.Tests.Transport.Congestion;

/// <summary>
/// Models a TCP connection that always has data, with the congestion control of RFC 5681. It shares no code with the transport.
/// </summary>
/// <param name="network">The network whose bottleneck the connection uses.</param>
internal sealed class RenoFlow(BottleneckNetwork network)
{
    private const int SegmentBytes = 1_472;

    private double _windowSegments = 10;
    private double _thresholdSegments = double.MaxValue;
    private int _inFlight;
    private long _recoveryStartUs = -1;
    private long _queueDelayUs;

    public long DeliveredBytes { get; private set; }

    public void Send()
    {
        while (_inFlight < (int)_windowSegments)
        {
            _inFlight++;
            var sentAtUs = network.Now;
            var delayUs = network.Link.Send(SegmentBytes, sentAtUs);
            // A loss becomes known when the acknowledgements of the next segments arrive.
            _queueDelayUs = delayUs ?? _queueDelayUs;
            network.Schedule(_queueDelayUs + network.DrawRoundTripUs(), () => OnFeedback(sentAtUs, isLost: delayUs is null));
        }
    }

    private void OnFeedback(long sentAtUs, bool isLost)
    {
        _inFlight--;
        if (!isLost)
            DeliveredBytes += SegmentBytes;
        if (sentAtUs > _recoveryStartUs && isLost)
        {
            _recoveryStartUs = network.Now;
            _thresholdSegments = Math.Max(2, _windowSegments / 2);
            _windowSegments = _thresholdSegments;
        }
        else if (sentAtUs > _recoveryStartUs)
        {
            _windowSegments += _windowSegments < _thresholdSegments ? 1 : 1 / _windowSegments;
        }
        Send();
    }
}
