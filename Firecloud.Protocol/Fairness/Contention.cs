namespace Firecloud.Protocol.Fairness;

/// <summary>
/// Decides whether the heavy work of a principal delays another user or the node itself. Every throttle that pauses such work
/// uses this signal. Any thread may call the methods, because a race only starts or ends a pause early.
/// </summary>
/// <remarks>
/// Each request protects its user for a short time, during which other users' heavy work pauses. The time spent in pauses is thus
/// proportional to the protected user's request rate. All times are on the node's monotonic clock, in milliseconds.
/// </remarks>
internal sealed class Contention
{
    /// <summary>The interval at which a node reports its busy users to the other members.</summary>
    public const int ReportIntervalMs = 250;

    // A user who sends 50 requests per second is always protected.
    private const int ProtectedMsPerRequest = 20;
    private const int MaxProtectedMs = 4 * ReportIntervalMs;
    private const int MinReportedMs = 3 * ProtectedMsPerRequest;

    // If the node's timer is later than MaxLateMs, the node is short of processor time, and heavy work pauses for StarvedMs.
    private const int MaxLateMs = 20;
    private const int StarvedMs = 5000;

    private readonly RecentUsers _local = new();
    private readonly RecentUsers _remote = new();
    private long _reportedMs;
    private long _starvedUntilMs = long.MinValue;
    private bool _wasLate;

    /// <summary>Returns true if the heavy work of a flow must pause.</summary>
    /// <param name="flow">The flow that is charged for the work.</param>
    /// <param name="nowMs">The current time.</param>
    /// <param name="extensionMs">The time by which the protection of other users is extended.</param>
    /// <param name="isIgnored">An optional predicate that selects the principals for which the flow need not pause.</param>
    public bool MustYield(Flow flow, long nowMs, int extensionMs = 0, Predicate<ulong>? isIgnored = null) =>
        _local.HasOtherThan(flow.PrincipalId, nowMs - extensionMs, isIgnored)
        || _remote.HasOtherThan(flow.PrincipalId, nowMs, isIgnored)
        || nowMs < _starvedUntilMs;

    public void OnRequest(Flow flow, long nowMs)
    {
        if (flow.IsUser)
            _local.Protect(flow.PrincipalId, nowMs, ProtectedMsPerRequest);
    }

    /// <summary>
    /// Protects the user of a slow request for twice the request's duration. A delayed user sends fewer requests, and would
    /// otherwise lose the protection when it is needed most.
    /// </summary>
    public void OnCompleted(Flow flow, long durationMs, long nowMs)
    {
        if (durationMs > ProtectedMsPerRequest && flow.IsUser)
            _local.Protect(flow.PrincipalId, nowMs, (int)Math.Min(2 * durationMs, MaxProtectedMs));
    }

    /// <summary>
    /// Records the longest lateness of the node's timer since the previous call. One late sample has no effect.
    /// </summary>
    public void OnTimerSample(long lateMs, long nowMs)
    {
        var isLate = lateMs > MaxLateMs;
        if (isLate && _wasLate)
            _starvedUntilMs = nowMs + StarvedMs;
        _wasLate = isLate;
    }

    /// <summary>Returns the IDs of the principals to report to the other members now, or null if no report is due.</summary>
    public ulong[]? TakeReport(long nowMs)
    {
        if (nowMs - _reportedMs < ReportIntervalMs)
            return null;
        _reportedMs = nowMs;
        var ids = _local.GetProtected(nowMs + MinReportedMs);
        return ids.Length > 0 ? ids : null;
    }

    /// <summary>Handles the result of <see cref="TakeReport"/> from another member.</summary>
    public void OnReport(IReadOnlyList<ulong> ids, long nowMs)
    {
        foreach (var id in ids)
            _remote.Protect(id, nowMs, MaxProtectedMs);
    }

    // Tracks the recently active users, and how long each is protected from other users' heavy work. When the table is full, it
    // keeps the users whose protection ends last.
    private sealed class RecentUsers
    {
        private const int Capacity = 8;

        private readonly User[] _users = [.. Enumerable.Repeat(new User(0, long.MinValue, long.MinValue), Capacity)];
        private long _displacedUntilMs = long.MinValue; // The latest protection deadline of any user evicted from the table.

        // Calls within the same millisecond count once, because a single command can consist of many requests.
        public void Protect(ulong id, long nowMs, int durationMs)
        {
            ref var user = ref _users[FindSlot(id)];
            if (user.Id != id)
            {
                _displacedUntilMs = Math.Max(_displacedUntilMs, user.UntilMs);
                user = new User(id, long.MinValue, nowMs);
            }
            if (user.LastMs != nowMs)
                user = new User(id, nowMs, Math.Min(Math.Max(user.UntilMs, nowMs) + durationMs, nowMs + MaxProtectedMs));
        }

        public bool HasOtherThan(ulong id, long atMs, Predicate<ulong>? isIgnored)
        {
            foreach (var user in _users)
            {
                if (user.Id != id && user.UntilMs > atMs && isIgnored?.Invoke(user.Id) != true)
                    return true;
            }
            return _displacedUntilMs > atMs;
        }

        public ulong[] GetProtected(long atMs)
        {
            List<ulong> ids = [];
            foreach (var user in _users)
            {
                if (user.UntilMs > atMs)
                    ids.Add(user.Id);
            }
            return [.. ids];
        }

        // Returns the index of the user's entry. If there is none, returns the index of the entry that expires first.
        private int FindSlot(ulong id)
        {
            var first = 0;
            for (var i = 0; i < _users.Length; i++)
            {
                if (_users[i].Id == id)
                    return i;
                if (_users[i].UntilMs < _users[first].UntilMs)
                    first = i;
            }
            return first;
        }
    }

    private readonly record struct User(ulong Id, long LastMs, long UntilMs);
}
