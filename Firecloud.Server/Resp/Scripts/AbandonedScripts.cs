using Firecloud.Actors.Settings;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>
/// Limits the processor time of one user's expensive scripts whose clients have closed their connections. The class is
/// thread-safe.
/// </summary>
/// <param name="settings">The limits of a script.</param>
/// <remarks>
/// A client may close its connection as soon as it has sent a write, so such scripts cannot simply be dropped. They share one
/// allowance, which further connections do not increase, and which is renewed after a second without such scripts.
/// </remarks>
internal sealed class AbandonedScripts(ScriptSettings settings)
{
    /// <summary>The reason why a script is stopped.</summary>
    public const string Reason =
        "The script was stopped, because the client closed its side of the connection. Keep the connection open until the "
        + "response arrives.";

    private const int RenewalMs = 1000;
    private const int MaxStoppedScripts = 1024;

    private readonly Lock _lock = new();
    private readonly HashSet<string> _stoppedHashes = [];
    private TimeSpan _used;
    private long _renewAtMs;

    // A script that uses undeclared keys runs twice.
    private bool IsExhausted => _used.TotalMilliseconds > 2 * settings.MaxTimeMs;

    /// <summary>Charges expensive work, and returns false if the allowance is used up.</summary>
    /// <param name="time">The processor time of the work.</param>
    /// <param name="nowMs">The time on a monotonic clock, in milliseconds.</param>
    /// <param name="hash">The script that the caller stops if the result is false, or null.</param>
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

    /// <summary>Returns false for a script that has been stopped since the last renewal.</summary>
    public bool MayStart(string hash, long nowMs)
    {
        lock (_lock)
            return !_stoppedHashes.Contains(hash) || TryCharge(TimeSpan.Zero, nowMs);
    }
}
