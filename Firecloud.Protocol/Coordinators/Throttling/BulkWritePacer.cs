using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>
/// Delays the writes of a restore, an import or a prefix deletion while clients are active. A replica's <see cref="Pacer"/>
/// cannot delay them, because they share their Accept messages with the writes of clients.
/// </summary>
internal sealed class BulkWritePacer
{
    // The delay is about ten times as long as the smallest batch of bulk writes takes. Bulk writes therefore run about 10% of the
    // time, which is the same share that other bulk work gets.
    private const int DelayUnderLoadMs = 10;
    private const int WindowMs = 1000;

    private long _windowEndMs = long.MinValue;
    private long _loadedUntilMs = long.MinValue;
    private int _requests;

    public void OnRequest(Operation operation, long nowMs)
    {
        if (nowMs >= _windowEndMs)
        {
            _windowEndMs = nowMs + WindowMs;
            _requests = 0;
        }
        if (operation.IsBulk)
            return;
        _requests++;
        if (_requests == Pacer.FullLoadRequestsPerSecond)
            _loadedUntilMs = _windowEndMs + WindowMs;
    }

    public int GetDelayMs(Operation operation, long nowMs) => operation.IsBulk && nowMs < _loadedUntilMs ? DelayUnderLoadMs : 0;
}
