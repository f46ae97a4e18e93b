namespace Firecloud.Protocol.Replicas;

/// <summary>Estimates how much bulk work delays client requests. This one signal paces all bulk work.</summary>
/// <remarks>
/// A request that arrives during a step of bulk work waits for half of the step on average. By Little's law, the number of
/// waiting requests is that delay times their rate. Short steps and light loads therefore need no pauses.
/// </remarks>
internal sealed class ClientDelay
{
    /// <summary>The share of the time that bulk work gets under any load, so that it always ends.</summary>
    public const double MinShare = 0.1;

    // The average number of requests that may be waiting for bulk work.
    private const double MaxWaitingRequests = 2;
    private const long WindowMicros = 250_000;

    private long _windowEndMicros = long.MinValue / 2;
    private long _previousRequests;
    private long _requests;

    public void OnRequests(int count, long nowMicros)
    {
        AdvanceWindow(nowMicros);
        _requests += count;
    }

    /// <summary>Returns the share of the time that steps of the given duration may use, up to 1.</summary>
    public double GetShare(long stepMicros, long nowMicros)
    {
        AdvanceWindow(nowMicros);
        var requestsPerMicro = (double)Math.Max(_previousRequests, _requests) / WindowMicros;
        var waitingRequests = requestsPerMicro * stepMicros / 2;
        return Math.Clamp(MaxWaitingRequests / waitingRequests, MinShare, 1);
    }

    private void AdvanceWindow(long nowMicros)
    {
        if (nowMicros < _windowEndMicros)
            return;
        _previousRequests = nowMicros - _windowEndMicros < WindowMicros ? _requests : 0;
        _requests = 0;
        _windowEndMicros = nowMicros + WindowMicros;
    }
}
