namespace Firecloud.Protocol.Fairness;

/// <summary>A request that a <see cref="TransferWindow"/> counts.</summary>
/// <param name="Bytes">The estimated number of bytes that the request moves.</param>
/// <param name="PriorDoneBytes">The total size of the requests that had completed before it started, modulo 2^32.</param>
/// <param name="StartedMs">The start time of the request.</param>
internal readonly record struct StartedTransfer(int Bytes, uint PriorDoneBytes, long StartedMs);

/// <summary>
/// Limits the bytes of the requests in flight to what the cluster completes within a target time. On a slow link, a fixed window
/// would admit requests that cannot complete before their deadlines.
/// </summary>
/// <remarks>
/// The window starts small and doubles with each round of requests, like TCP's slow start. Each request also measures the
/// throughput as the bytes that complete during its lifetime, like the delivery rate of BBR (Cardwell et al. 2016).
/// </remarks>
/// <param name="minBytes">The initial and minimum size of the window.</param>
/// <param name="targetMs">The time within which a started request should complete.</param>
internal sealed class TransferWindow(long minBytes, int targetMs)
{
    private const int MaxEstimateAgeMs = 10_000;

    // Growing again would take long on a long path, so an idle window keeps what 100 Mbit/s carry during the fastest request.
    private const long RestartBytesPerMs = 12_500;

    private long _fastestMs = int.MaxValue;
    private long _usedBytes;
    private uint _doneBytes;
    private long _lastUsedMs;
    private double _msPerByte; // 0 unless the latest large request was slow.
    private long _measuredMs;

    /// <summary>Gets or sets the current time of a monotonic clock, in milliseconds.</summary>
    public long NowMs { get; set; }

    /// <summary>Gets the number of bytes in flight at which further requests must wait.</summary>
    public long Bytes
    {
        get => Math.Max(field, minBytes);
        private set;
    }

    public bool IsFull => _usedBytes >= Bytes;

    private bool IsHalfFull => _usedBytes >= Bytes / 2;

    /// <summary>Returns the time that a large request needs on a slow link, in milliseconds, or 0 for other requests.</summary>
    /// <param name="bytes">The size of the request.</param>
    /// <param name="isStarted">True if the request shares the link with all others in flight.</param>
    public long EstimateMs(long bytes, bool isStarted)
    {
        if (bytes < minBytes || NowMs - _measuredMs > MaxEstimateAgeMs)
            return 0;
        return (long)((isStarted ? _usedBytes : bytes) * _msPerByte);
    }

    public StartedTransfer Start(int bytes)
    {
        // The capacity may have changed while the window was not in use.
        if (!IsHalfFull && NowMs - _lastUsedMs > targetMs)
            Bytes = Math.Min(Bytes, RestartBytesPerMs * _fastestMs);
        _usedBytes += bytes;
        return new StartedTransfer(bytes, _doneBytes, NowMs);
    }

    /// <summary>Frees the bytes of a request.</summary>
    /// <param name="transfer">The result of <see cref="Start"/>.</param>
    /// <param name="isDone">True if the request has completed. Other requests reveal nothing about the throughput.</param>
    public void End(in StartedTransfer transfer, bool isDone)
    {
        if (isDone && transfer.Bytes > 0)
            Measure(transfer);
        _usedBytes -= transfer.Bytes;
    }

    private void Measure(in StartedTransfer transfer)
    {
        _doneBytes = unchecked(_doneBytes + (uint)transfer.Bytes);
        var elapsedMs = Math.Max(1, NowMs - transfer.StartedMs);
        _fastestMs = Math.Min(_fastestMs, elapsedMs);
        long doneBytes = Math.Max(1, unchecked(_doneBytes - transfer.PriorDoneBytes));
        var targetBytes = doneBytes * targetMs / elapsedMs;
        // A fast request can underestimate the throughput, because too few requests may have been in flight.
        if (elapsedMs > targetMs)
            Bytes = Math.Min(Bytes, targetBytes);
        else if (IsHalfFull && targetBytes > Bytes)
            Bytes = Math.Min(Bytes + transfer.Bytes, targetBytes);
        if (IsHalfFull)
            _lastUsedMs = NowMs;
        if (transfer.Bytes < minBytes)
            return;
        _msPerByte = elapsedMs > targetMs ? (double)elapsedMs / doneBytes : 0;
        _measuredMs = NowMs;
    }
}
