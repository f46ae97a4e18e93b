using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>
/// Paces the retransmission of chosen writes to the members that have missed them. No client waits for these writes, so they are
/// sent in rounds, as bulk work.
/// </summary>
/// <param name="minTimeoutMs">The shortest time after which a round without a response ends.</param>
internal sealed class CatchUpWindow(int minTimeoutMs)
{
    private const int MaxCallsPerRound = 100;
    private const int MaxBytesPerRound = 1 << 20;

    private readonly BulkWindow _window = new();
    private BulkAllowance _allowance;
    private int _calls;
    private long _bytes;
    private ulong _lastCallId;

    /// <summary>Starts a round, unless the previous one is still in flight.</summary>
    public bool TryStartRound(long nowMs)
    {
        if (_calls > 0)
        {
            var elapsedMs = nowMs - _allowance.StartedMs;
            if (elapsedMs < _window.GetTimeoutMs(minTimeoutMs))
                return false;
            _window.OnWaited(elapsedMs);
        }
        _allowance = _window.GetAllowance(nowMs);
        _calls = 0;
        _bytes = 0;
        return true;
    }

    /// <summary>Adds a call to the round that has just started, unless the round is full.</summary>
    public bool TryAdd(ulong callId, long bytes)
    {
        if (_calls == MaxCallsPerRound || _bytes >= Math.Min(_allowance.Bytes, MaxBytesPerRound))
            return false;
        _calls++;
        _bytes += bytes;
        _lastCallId = callId;
        return true;
    }

    /// <summary>Records the response to any call. The response to the last call of a round ends that round.</summary>
    public void OnResponse(ulong callId, long nowMs)
    {
        if (_calls == 0 || callId != _lastCallId)
            return;
        _window.OnResponse(_allowance, _bytes, nowMs);
        _calls = 0;
    }
}
