using Firecloud.Actors.Settings;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Limits the processor time of one user's expensive scripts whose clients have closed their connections. The class is
/// thread-safe.
/// </summary>
/// <param name="settings">The limits of a script.</param>
/// <remarks>
/// These scripts cannot simply be dropped, because a client may close its connection right after sending a write. Instead, they
/// share one time budget per user, regardless of the number of connections. The budget is reset after one idle second.
/// </remarks>
internal sealed class AbandonedScripts(ScriptSettings settings)
{
    /// <summary>The error message for a script that is stopped because its client has disconnected.</summary>
    public const string Reason =
        "The script was stopped, because the client closed its side of the connection. Keep the connection open until the "
        + "response arrives.";

    private const int RenewalMs = 1000;
    private const int MaxStoppedScripts = 1024;

    private readonly Lock _lock = new();
    private readonly HashSet<string> _stoppedHashes = [];
    private TimeSpan _used;
    private long _renewAtMs;

    // The budget is twice the time limit of a script, because a script that uses undeclared keys runs twice.
    private bool IsExhausted => _used.TotalMilliseconds > 2 * settings.MaxTimeMs;

    /// <summary>Charges processor time to the user's budget, and returns false if the budget is used up.</summary>
    /// <param name="time">The processor time of the work.</param>
    /// <param name="nowMs">The time on a monotonic clock, in milliseconds.</param>
    /// <param name="hash">The hash of the script that the caller will stop if this method returns false, or null.</param>
    public bool TryCharge(TimeSpan time, long nowMs, string? hash = null)
    {
        lock (_lock)
        {
            if (nowMs - (long)time.TotalMilliseconds >= _renewAtMs)
            {
                _used = TimeSpan.Zero;
                _stoppedHashes.Clear();
            }
            _renewAtMs = nowMs + RenewalMs;
            _used += time;
            if (IsExhausted && hash is not null && _stoppedHashes.Count < MaxStoppedScripts)
                _stoppedHashes.Add(hash);
            return !IsExhausted;
        }
    }

    /// <summary>
    /// Returns true if a script may start. A script that was stopped stays blocked until the time budget is reset.
    /// </summary>
    public bool MayStart(string hash, long nowMs)
    {
        lock (_lock)
            return !_stoppedHashes.Contains(hash) || TryCharge(TimeSpan.Zero, nowMs);
    }
}
