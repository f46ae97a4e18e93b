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
/// Limits all bulk work of a replica to a share of the time while clients are active. A share of the time, unlike a rate in
/// bytes, suits any machine and any record size without a setting.
/// </summary>
/// <remarks>All members are thread-safe.</remarks>
/// <param name="nowMicros">A monotonic clock, in microseconds.</param>
internal sealed class Pacer(Func<long> nowMicros)
{
    /// <summary>The share of the time that bulk work may use under full client load.</summary>
    public const double ShareUnderLoad = 0.15;

    /// <summary>
    /// The request rate that counts as full load. Below it, the pauses shrink in proportion, so that a health check does not
    /// slow down a recovery.
    /// </summary>
    public const int FullLoadRequestsPerSecond = 100;

    private const double MicrosPerSecond = 1e6;

    // Time that was not used carries over for one tick of the replica, because a waiting step may start only at a tick.
    private const long MaxCreditMicros = 20_000;

    // A longer step was probably interrupted by a pause of the whole process.
    private const long MaxChargedStepMicros = 50_000;

    private readonly Lock _lock = new();
    private long _newRequests;
    private double _requestsPerSecond;
    private long _lastStepMicros = nowMicros();
    private long _nextStepMicros;

    /// <summary>Gets the time until the next step may start, in microseconds, or 0 if it may start now.</summary>
    public long DelayMicros => Math.Max(0, Volatile.Read(ref _nextStepMicros) - nowMicros());

    /// <summary>Counts a message with the requests of clients.</summary>
    public void OnClientRequest() => Interlocked.Increment(ref _newRequests);

    /// <summary>Starts to measure a step. Disposing of the result charges the elapsed time.</summary>
    public Measurement Measure() => new(this, nowMicros());

    private void Charge(long startedMicros)
    {
        lock (_lock)
        {
            var now = nowMicros();
            // A moving average over one second. It is capped, so that the limit is lifted soon after heavy load has ended.
            var seconds = (now - _lastStepMicros) / MicrosPerSecond;
            var added = Interlocked.Exchange(ref _newRequests, 0) / Math.Max(1, seconds);
            _requestsPerSecond = Math.Min(FullLoadRequestsPerSecond, _requestsPerSecond * Math.Max(0, 1 - seconds) + added);
            _lastStepMicros = now;

            var elapsed = now - startedMicros;
            var pauseFactor = _requestsPerSecond / FullLoadRequestsPerSecond * (1 / ShareUnderLoad - 1);
            var pause = (long)(Math.Min(elapsed, MaxChargedStepMicros) * pauseFactor);
            Volatile.Write(ref _nextStepMicros, Math.Max(_nextStepMicros, startedMicros - MaxCreditMicros) + elapsed + pause);
        }
    }

    /// <summary>A step of bulk work that is being measured.</summary>
    internal readonly struct Measurement(Pacer pacer, long startedMicros) : IDisposable
    {
        public void Dispose() => pacer.Charge(startedMicros);
    }
}
