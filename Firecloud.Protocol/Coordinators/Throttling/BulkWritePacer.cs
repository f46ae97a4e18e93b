using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>
/// Throttles the writes of a restore, an import or a prefix deletion when they slow down client requests. A replica's
/// <see cref="BulkStepPacer"/> cannot throttle these writes, because they are batched with client writes in the same Accept
/// messages.
/// </summary>
internal sealed class BulkWritePacer
{
    // The delay is about ten times as long as the smallest batch of bulk writes takes. Bulk writes therefore run about 10% of the
    // time, which is the minimum share of other bulk work.
    private const int DelayMs = 10;
    private const long MicrosPerMs = 1000;

    private readonly ClientDelay _clients = new();
    private long _fastestWriteMs = long.MaxValue;
    private long _stepMs = 1;

    public void OnRequest(Operation operation, long nowMs)
    {
        if (!operation.IsBulk)
            _clients.OnRequests(1, nowMs * MicrosPerMs);
    }

    /// <summary>Measures a write that has reached a quorum.</summary>
    public void OnWritten(Operation operation, long durationMs)
    {
        _fastestWriteMs = Math.Min(_fastestWriteMs, durationMs);
        // The fastest write took only the round trip and the sync. Any further time was spent waiting for the rest of the batch.
        if (operation.IsBulk)
            _stepMs = 1 + durationMs - _fastestWriteMs;
    }

    public int GetDelayMs(Operation operation, long nowMs) =>
        operation.IsBulk && _clients.GetShare(_stepMs * MicrosPerMs, nowMs * MicrosPerMs) < 1 ? DelayMs : 0;
}
