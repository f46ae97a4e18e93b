// Acknowledgements are generated as described in RFC 9000, section 13.2. The lock of the owning link protects this class.
using Firecloud.Transport.Datagrams;

namespace Firecloud.Transport.Sessions;

/// <summary>Tracks received packets to detect duplicates and to schedule acknowledgements.</summary>
/// <param name="ackDelayUs">The maximum acknowledgement delay in microseconds.</param>
internal sealed class ReceivedPackets(long ackDelayUs)
{
    /// <summary>
    /// The number of ack-eliciting packets after which an acknowledgement is sent immediately (RFC 9000, section 13.2.2).
    /// </summary>
    private const int PacketsPerAck = 2;

    private readonly AckRanges _numbers = new();
    private bool _ackImmediately;
    private int _elicitingSinceAck;
    private long _largestAtUs;

    /// <summary>Gets whether an immediate or delayed acknowledgement is pending.</summary>
    public bool IsAckPending { get; private set; }

    /// <summary>
    /// Gets the time by which a delayed acknowledgement must be sent, in microseconds, or long.MaxValue if there is none.
    /// </summary>
    public long DeadlineUs { get; private set; } = long.MaxValue;

    public bool HasReceivedAny => _numbers.Largest >= 0;

    /// <summary>Records a received packet.</summary>
    /// <param name="number">The packet number.</param>
    /// <param name="arrivedUs">The time at which the packet reached this machine, in microseconds.</param>
    /// <param name="inOrder">True if the packet number directly follows the largest number received so far.</param>
    /// <returns>False if the packet is a duplicate.</returns>
    public bool Add(long number, long arrivedUs, out bool inOrder)
    {
        inOrder = number == _numbers.Largest + 1;
        if (!_numbers.Add(number))
        {
            // A duplicate suggests that the previous acknowledgement was lost, so schedule a delayed acknowledgement.
            ScheduleAck(arrivedUs, immediately: false);
            return false;
        }
        if (number == _numbers.Largest)
            _largestAtUs = arrivedUs;
        return true;
    }

    /// <summary>Schedules an acknowledgement for an ack-eliciting packet.</summary>
    public void OnAckEliciting(bool inOrder, long nowUs)
    {
        _elicitingSinceAck++;
        ScheduleAck(nowUs, !inOrder || _elicitingSinceAck >= PacketsPerAck);
    }

    /// <summary>Makes the pending acknowledgement, if any, due immediately, so that it needs no timer.</summary>
    public void SkipAckDelay()
    {
        _ackImmediately = IsAckPending;
        DeadlineUs = long.MaxValue;
    }

    public bool IsAckDue(long nowUs) => IsAckPending && (_ackImmediately || nowUs >= DeadlineUs);

    /// <summary>Writes an ACK frame for the received packets and clears the pending acknowledgement.</summary>
    public void WriteAck(ref FrameWriter writer, long nowUs)
    {
        writer.WriteAck(_numbers, nowUs - _largestAtUs);
        IsAckPending = false;
        _ackImmediately = false;
        _elicitingSinceAck = 0;
        DeadlineUs = long.MaxValue;
    }

    private void ScheduleAck(long nowUs, bool immediately)
    {
        if (!IsAckPending)
            DeadlineUs = nowUs + ackDelayUs;
        IsAckPending = true;
        _ackImmediately |= immediately;
    }
}
