namespace Firecloud.Protocol.Replicas;

/// <summary>Work that touches a large part of the store, and that a replica runs in steps between its requests.</summary>
internal interface IBulkTask
{
    /// <summary>Gets a value indicating whether <see cref="Step"/> can make progress now.</summary>
    bool HasWork { get; }

    /// <summary>Does the next part of the work, which should take no more than a few milliseconds.</summary>
    void Step();
}

/// <summary>
/// Limits a replica's bulk work, such as recovery and repair, to a fraction of its time while clients are active. Unlike a limit
/// in bytes per second, this needs no tuning for the machine or the record size.
/// </summary>
/// <param name="nowMicros">A monotonic clock, in microseconds.</param>
internal sealed class Pacer(Func<long> nowMicros)
{
    /// <summary>The share of the time that bulk work may use under full client load.</summary>
    public const double ShareUnderLoad = 0.1;

    /// <summary>
    /// The client request rate that counts as full load. At lower rates, bulk work is throttled proportionally less, so that
    /// light traffic such as health checks does not slow down a recovery.
    /// </summary>
    public const int FullLoadRequestsPerSecond = 100;

    private const double MicrosPerSecond = 1e6;

    // The maximum unused time that bulk work can carry over. It is one replica tick, because a delayed step starts only on a
    // tick.
    private const long MaxCreditMicros = 20_000;

    // The maximum time charged for one step. A longer step was probably interrupted by a process pause.
    private const long MaxChargedStepMicros = 50_000;

    private long _newRequests;
    private double _requestsPerSecond;
    private long _lastStepMicros = nowMicros();
    private long _nextStepMicros;

    /// <summary>Gets the time until the next step may start, in microseconds, or 0 if it may start now.</summary>
    public long DelayMicros => Math.Max(0, _nextStepMicros - nowMicros());

    /// <summary>Counts one batch of client requests towards the measured load.</summary>
    public void OnClientRequest() => _newRequests++;

    /// <summary>Starts timing a step of bulk work. Disposing of the result records the elapsed time.</summary>
    public Measurement Measure() => new(this, nowMicros, nowMicros());

    /// <summary>Records the duration of a completed step of bulk work, and delays the next step accordingly.</summary>
    public void Charge(long elapsedMicros)
    {
        var now = nowMicros();
        // A moving average over one second. It is capped, so that the limit is lifted soon after heavy load has ended.
        var seconds = (now - _lastStepMicros) / MicrosPerSecond;
        var average = _requestsPerSecond * Math.Max(0, 1 - seconds) + _newRequests / Math.Max(1, seconds);
        _requestsPerSecond = Math.Min(average, FullLoadRequestsPerSecond);
        _newRequests = 0;
        _lastStepMicros = now;

        var pauseFactor = _requestsPerSecond / FullLoadRequestsPerSecond * (1 / ShareUnderLoad - 1);
        var pauseMicros = (long)(Math.Min(elapsedMicros, MaxChargedStepMicros) * pauseFactor);
        var startMicros = Math.Max(_nextStepMicros, now - elapsedMicros - MaxCreditMicros);
        _nextStepMicros = startMicros + elapsedMicros + pauseMicros;
    }

    /// <summary>A step of bulk work that is being measured.</summary>
    internal readonly struct Measurement(Pacer pacer, Func<long> nowMicros, long startedMicros) : IDisposable
    {
        public void Dispose() => pacer.Charge(Math.Max(0, nowMicros() - startedMicros));
    }
}
