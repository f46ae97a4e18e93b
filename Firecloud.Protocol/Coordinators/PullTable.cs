using Firecloud.Protocol.Coordinators.Shards;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators;

/// <summary>
/// Runs a coordinator's pulls, which fetch the records of a moving shard from its source cell. Requests that wait for a pull
/// count towards the in-flight limits, which bounds the load on the source. If the source stalls, they stop counting, so that
/// requests for other keys can run.
/// </summary>
/// <param name="gateway">The gateway that sends the pulls.</param>
/// <param name="maxPending">The gateway's limit of pending requests, of which pulls may use only a part.</param>
internal sealed class PullTable(Gateway gateway, int maxPending)
{
    private const int StalledAfterMs = 200;

    private readonly int _maxPulls = Math.Max(64, maxPending / 8);
    private readonly HashSet<PendingPull> _pulls = [];
    private long? _silentSinceMs; // The start of the current period in which no request to the source cell has succeeded.

    public void Start(PendingPull pull, long nowMs)
    {
        var isStalled = IsStalled(nowMs);
        if (_pulls.Count >= _maxPulls)
        {
            pull.Refuse(isStalled ? ReplyStatus.SourceUnavailable : ReplyStatus.Busy);
            return;
        }
        _pulls.Add(pull);
        pull.Ended = OnEnded;
        pull.OnTick(nowMs, isStalled);
        gateway.Submit(pull);
    }

    public void OnTick(long nowMs)
    {
        if (_pulls.Count == 0)
            return;
        var isStalled = IsStalled(nowMs);
        foreach (var pull in _pulls.ToArray())
        {
            if (pull.IsObsolete)
                gateway.Cancel(pull);
            else
                pull.OnTick(nowMs, isStalled);
        }
    }

    /// <summary>Resets stall detection, because shards may be imported from a different cell in the new epoch.</summary>
    public void OnEpochChanged() => _silentSinceMs = null;

    private bool IsStalled(long nowMs)
    {
        _silentSinceMs ??= nowMs;
        return nowMs - _silentSinceMs.Value >= StalledAfterMs * gateway.TimeoutMultiplier;
    }

    private void OnEnded(PendingPull pull, bool hasSucceeded)
    {
        _pulls.Remove(pull);
        if (hasSucceeded)
            _silentSinceMs = null;
    }
}
