using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Cells;

/// <summary>
/// Remembers what the balancer has observed and done in earlier rounds. A new balancer starts with an empty history, so the delay
/// before it replaces a missing member starts over. The class performs no I/O and reads no clock.
/// </summary>
/// <param name="replaceAfterMs">The time for which a member must be missing before it is replaced, in milliseconds.</param>
/// <param name="moveIntervalMs">
/// The time to wait after a cell's shard move or refused command before sending it another command, in milliseconds.
/// </param>
internal sealed class BalancerHistory(long replaceAfterMs, long moveIntervalMs)
{
    // How long a spare stays reserved after a replace command. After this time, the command has either failed or become visible
    // in the cell's status.
    private const int PromiseMs = 60_000;

    private readonly Dictionary<string, long> _promisedMs = new(StringComparer.Ordinal);
    private readonly Dictionary<int, (long TimeMs, Obstacle? Refusal)> _lastActivity = [];
    private Dictionary<(int Cell, Member Member), long> _missingSinceMs = [];
    private long _nowMs;

    /// <summary>Starts a balancer round by recording which members are missing and which cells are moving shards.</summary>
    /// <param name="survey">The state of the cluster.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Observe(BalancerSurvey survey, long nowMs)
    {
        _nowMs = nowMs;
        _missingSinceMs = survey
            .Map.LiveCells.SelectMany(cell => survey.GetMissingMembers(cell).Select(member => (cell.Id, member)))
            .ToDictionary(key => key, key => _missingSinceMs.GetValueOrDefault(key, nowMs));
        foreach (var shard in survey.Map.Shards.Where(shard => shard.Source is not null))
        {
            _lastActivity[shard.Source!.Cell] = (nowMs, null);
            _lastActivity[shard.Cell] = (nowMs, null);
        }
        foreach (var (spare, _) in _promisedMs.Where(promise => nowMs - promise.Value >= PromiseMs).ToArray())
            _promisedMs.Remove(spare);
    }

    /// <summary>Records the outcome of a command.</summary>
    /// <param name="action">The command that was sent.</param>
    /// <param name="reply">The reply, or null if there was none.</param>
    public void OnCompleted(BalancerAction action, AdminReply? reply)
    {
        var isRefused = reply is { Done: false, IsUnknown: false };
        if (!isRefused && action.Command is MemberRequest { Command: MembershipCommand.Replace } request)
            _promisedMs[request.Address] = _nowMs;
        var refusal = new Obstacle(ObstacleKind.CommandFailed, action.Cell, BalancerReport.DescribeFailure(action, reply));
        _lastActivity[action.Cell] = (_nowMs, reply is { Done: true } ? null : refusal);
    }

    /// <summary>Returns true if a member has been missing in every round for long enough to be replaced.</summary>
    public bool HasFailed(int cell, Member member) =>
        _missingSinceMs.TryGetValue((cell, member), out var sinceMs) && _nowMs - sinceMs >= replaceAfterMs;

    /// <summary>
    /// Returns true if a spare was recently assigned to a cell, even if the cluster map and the node statuses do not show it yet.
    /// </summary>
    public bool IsPromised(string spare) => _promisedMs.ContainsKey(spare);

    /// <summary>Returns true if a cell has recently taken part in a shard move or received a balancer command.</summary>
    public bool IsResting(int cell) => _lastActivity.TryGetValue(cell, out var last) && _nowMs - last.TimeMs < moveIntervalMs;

    /// <summary>Returns why a recent command to a cell has failed, or null if the next command may be sent.</summary>
    public Obstacle? GetRefusal(int cell) => IsResting(cell) ? _lastActivity[cell].Refusal : null;
}
