using Akka.Event;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Actors.Master;

/// <summary>Logs when a cell becomes unavailable or available again.</summary>
/// <param name="log">The log of the node.</param>
internal sealed class CellHealthLog(ILoggingAdapter log)
{
    private const int IntervalMs = 2000;

    private readonly Dictionary<int, (string? Seen, string? Logged)> _problems = [];
    private long _nextCheckMs = long.MinValue;

    /// <summary>
    /// Checks the health of all cells if a check is due. A change is logged only if two consecutive checks observe it, so that a
    /// brief failover is not reported.
    /// </summary>
    public void OnTick(long nowMs, Func<ScaleOutStatus> getStatus)
    {
        if (nowMs < _nextCheckMs)
            return;
        _nextCheckMs = nowMs + IntervalMs;
        foreach (var cell in getStatus().Cells)
        {
            var isDown = !cell.QuorumReachable && cell.Shards + cell.Exporting > 0;
            var problem = cell.Fault ?? (isDown ? "This node reaches no quorum of its members. Run 'firecloud doctor'." : null);
            var (seen, logged) = _problems.GetValueOrDefault(cell.Id);
            _problems[cell.Id] = (problem, problem == seen ? problem : logged);
            if (problem != seen || problem == logged)
                continue;
            if (problem is null)
                log.Info("F271 Cell {Cell} is available again.", cell.Id);
            else
                log.Warning("F270 Cell {Cell} is unavailable. {Reason}", cell.Id, problem);
        }
    }
}
