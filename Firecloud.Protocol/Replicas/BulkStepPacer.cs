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
/// Limits a replica's bulk work, such as recovery and repair, to the share of its time that <see cref="ClientDelay"/> allows.
/// Unlike a limit in bytes per second, this needs no tuning for the machine or the record size.
/// </summary>
/// <param name="nowMicros">A monotonic clock, in microseconds.</param>
internal sealed class BulkStepPacer(Func<long> nowMicros)
{
    // The maximum unused time that bulk work can carry over. It is one replica tick, because a delayed step starts only on a
    // tick.
    private const long MaxCreditMicros = 20_000;

    // The maximum time charged for one step. A longer step was probably interrupted by a process pause.
    private const long MaxChargedStepMicros = 50_000;

    private readonly ClientDelay _clients = new();
    private long _nextStepMicros;

    /// <summary>Gets the time until the next step may start, in microseconds, or 0 if it may start now.</summary>
    public long DelayMicros => Math.Max(0, _nextStepMicros - nowMicros());

    /// <summary>Counts client requests towards the measured load.</summary>
    public void OnClientRequests(int count) => _clients.OnRequests(count, nowMicros());

    /// <summary>Starts timing a step of bulk work. Disposing of the result records the elapsed time.</summary>
    public Measurement Measure() => new(this, nowMicros, nowMicros());

    /// <summary>Records the duration of a completed step of bulk work, and delays the next step accordingly.</summary>
    public void Charge(long elapsedMicros)
    {
        var now = nowMicros();
        var stepMicros = Math.Min(elapsedMicros, MaxChargedStepMicros);
        var pauseMicros = (long)(stepMicros / _clients.GetShare(stepMicros, now)) - stepMicros;
        var startMicros = Math.Max(_nextStepMicros, now - elapsedMicros - MaxCreditMicros);
        _nextStepMicros = startMicros + elapsedMicros + pauseMicros;
    }

    /// <summary>A step of bulk work that is being measured.</summary>
    internal readonly struct Measurement(BulkStepPacer pacer, Func<long> nowMicros, long startedMicros) : IDisposable
    {
        public void Dispose() => pacer.Charge(Math.Max(0, nowMicros() - startedMicros));
    }
}
