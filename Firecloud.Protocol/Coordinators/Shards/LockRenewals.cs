using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Tracks the transaction attempts that have recently checked one of their locks. Such an attempt is still running, so all its
/// locks at this coordinator outlast their timeouts.
/// </summary>
internal sealed class LockRenewals
{
    // A renewal lasts for this multiple of the lock's age, so a fast transaction keeps its short timeout.
    private const int RenewalFactor = 3;
    private const int MaxRenewalMs = 3000;

    /// <summary>
    /// The maximum age to which a lock can be extended beyond its timeout. It matches the default time that a competing script
    /// waits for the lock.
    /// </summary>
    public const int MaxLockAgeMs = 30_000;

    private readonly Dictionary<TransactionId, long> _untilMs = [];

    /// <summary>Renews the locks of the attempt that has locked a key.</summary>
    public void Renew(KeyState state, long nowMs)
    {
        var held = state.Lock!;
        var untilMs = nowMs + Math.Min(RenewalFactor * (nowMs - state.LockedSinceMs), MaxRenewalMs);
        if (untilMs > state.LockedSinceMs + held.TimeoutMs)
            _untilMs[held.Id] = Math.Max(untilMs, _untilMs.GetValueOrDefault(held.Id, untilMs));
    }

    /// <summary>Returns true if the lock of a key has outlasted its timeout and its renewals.</summary>
    public bool IsOverdue(KeyState state, long nowMs)
    {
        var held = state.Lock!;
        var ageMs = nowMs - state.LockedSinceMs;
        var isRenewed = ageMs < MaxLockAgeMs && _untilMs.TryGetValue(held.Id, out var untilMs) && nowMs < untilMs;
        return ageMs >= held.TimeoutMs && !isRenewed;
    }

    public void RemoveExpired(long nowMs)
    {
        foreach (var (id, untilMs) in _untilMs)
        {
            if (nowMs >= untilMs)
                _untilMs.Remove(id);
        }
    }
}
