using Firecloud.Protocol.Fairness;

namespace Firecloud.Protocol.Watch;

/// <summary>
/// Limits the number of key prefixes that each user of a server can watch. The <see cref="WatchHub"/> cannot enforce this limit,
/// because it sees the whole server as one client. A prefix counts once for each user that subscribes to it. This class is not
/// thread-safe.
/// </summary>
/// <param name="capacity">The total number of prefixes. One user gets at most half of them.</param>
internal sealed class UserPrefixQuota(int capacity)
{
    /// <summary>
    /// How long a released prefix still counts against the quota, in milliseconds. The <see cref="WatchHub"/> cannot free the
    /// prefix's resources immediately.
    /// </summary>
    public const int ReleaseDelayMs = WatchChannels.EvictableAfterMs + 1000;

    private readonly FairQuota _quota = new(capacity);
    private readonly Dictionary<(Requester User, string Prefix), (int Subscribers, long ReleasedMs)> _subscriptions = [];

    /// <summary>
    /// Acquires quota for the prefixes that one connection of a user subscribes to. Either all prefixes are acquired or none.
    /// </summary>
    /// <returns>Null on success, otherwise an error message.</returns>
    public string? Acquire(Requester user, IReadOnlyCollection<string> prefixes, long nowMs)
    {
        RemoveReleased(nowMs);
        var requested = prefixes.Count(p => !_subscriptions.ContainsKey((user, p)));
        var remaining = _quota.RemainingFor(user);
        if (requested > remaining)
        {
            return $"This user can subscribe to {remaining} more prefixes on this node, but requested {requested}. One user may use at most half of the node's {capacity} prefixes, and "
                + $"a prefix still counts for {ReleaseDelayMs} ms after it is released. Use another node, or subscribe to a common prefix.";
        }
        foreach (var prefix in prefixes)
        {
            if (!_subscriptions.TryGetValue((user, prefix), out var subscription))
                _quota.Acquire(user);
            _subscriptions[(user, prefix)] = (subscription.Subscribers + 1, 0);
        }
        return null;
    }

    /// <summary>Releases the prefixes that one connection of a user has acquired.</summary>
    public void Release(Requester user, IEnumerable<string> prefixes, long nowMs)
    {
        foreach (var prefix in prefixes)
            _subscriptions[(user, prefix)] = (_subscriptions[(user, prefix)].Subscribers - 1, nowMs);
    }

    private void RemoveReleased(long nowMs)
    {
        foreach (var (key, subscription) in _subscriptions)
        {
            if (subscription.Subscribers > 0 || nowMs - subscription.ReleasedMs < ReleaseDelayMs)
                continue;
            _subscriptions.Remove(key);
            _quota.Release(key.User);
        }
    }
}
