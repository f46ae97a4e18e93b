using System.Runtime.CompilerServices;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Transport.Remoting;

namespace Firecloud.Actors.Access;

/// <summary>
/// Limits the total size of undecoded client frames, because mailboxes are unbounded. Each client secret has a backlog at each
/// actor, which must call <see cref="Frame.Release"/> when it has processed a frame. This class is not thread-safe.
/// </summary>
/// <param name="limits">The size limits of the node.</param>
/// <param name="maxBytes">The limit for all backlogs. Above it, only a backlog below its equal share may grow.</param>
internal sealed class ClientBacklogs(SizeLimits limits, long maxBytes)
{
    /// <summary>The limit at every actor but the coordinator, in bytes.</summary>
    private const long MaxServiceBytes = 8 << 20;

    // The requests that follow the largest commit must not be dropped.
    private readonly long _maxTotalBytes = maxBytes + ClientFrames.GetMaxBytes(limits, AccessLevel.Write);
    private readonly Dictionary<(string Client, ClientService Service), StrongBox<long>> _backlogs = [];

    /// <summary>Adds a frame to the client's backlog at an actor.</summary>
    /// <returns>False if the backlog is full. The frame must then be dropped, and the client retries.</returns>
    public bool TryAdd(string client, ClientService service, Frame frame)
    {
        if (!_backlogs.TryGetValue((client, service), out var backlog))
        {
            backlog = new StrongBox<long>();
            _backlogs.Add((client, service), backlog);
        }
        var bytes = GetBytes(backlog);
        if (service != ClientService.Coordinator && bytes >= MaxServiceBytes)
            return false;
        if (bytes >= maxBytes / _backlogs.Count && _backlogs.Values.Sum(GetBytes) >= _maxTotalBytes)
            return false;
        frame.AddToBacklog(backlog, ClientFrames.GetCost(frame.Bytes.Span));
        return true;
    }

    private static long GetBytes(StrongBox<long> backlog) => Interlocked.Read(ref backlog.Value);
}
