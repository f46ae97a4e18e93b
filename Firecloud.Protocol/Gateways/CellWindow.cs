using Firecloud.Protocol.Fairness;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// The requests that a gateway holds for one cell. Each cell has its own window (limit on bytes in flight), so that a slow or
/// failed cell does not delay the requests for other cells. Only <see cref="GatewayQueue"/> uses the members of this class.
/// </summary>
/// <param name="limits">The limits that determine the size of the window.</param>
internal sealed class CellWindow(GatewayLimits limits)
{
    public RequestScheduler<PendingRequest> Scheduler { get; } = limits.CreateScheduler<PendingRequest>();

    /// <summary>Gets or sets the number of requests that are waiting or in flight.</summary>
    public int Count { get; set; }

    /// <summary>Gets or sets the total size of the requests that are waiting or in flight, in bytes.</summary>
    public long Bytes { get; set; }

    /// <summary>Gets or sets a value indicating whether waiting requests are being started, which prevents reentrancy.</summary>
    public bool IsStarting { get; set; }

    /// <summary>Gets or sets the time at which a long queue is next checked for expired requests, in milliseconds.</summary>
    public long NextSweepMs { get; set; }
}
