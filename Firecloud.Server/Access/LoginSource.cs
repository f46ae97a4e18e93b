namespace Firecloud.Server.Access;

/// <summary>
/// Tracks the login attempts from one client address or from one logged-in user, for throttling and fair scheduling.
/// </summary>
/// <param name="name">The description of the source in error messages.</param>
internal sealed class LoginSource(string name)
{
    /// <summary>
    /// The number of failed logins that are allowed before throttling starts, so that typing errors cause no delay.
    /// </summary>
    public const int FailuresBeforeThrottling = 8;

    private readonly Backoff _allUsers = new();

    // The users who have logged in from this source. Guesses at other users' passwords do not lock them out.
    private readonly Dictionary<string, Backoff> _knownUsers = [];

    public string Name => name;

    /// <summary>
    /// Gets the semaphore that admits one login attempt at a time. Only its holder may call this class's methods.
    /// </summary>
    public SemaphoreSlim Turn { get; } = new(1);

    /// <summary>
    /// The position of this source in the round-robin order of password checks. The lowest value is served first.
    /// </summary>
    public long ScheduleOrder { get; set; }

    /// <summary>Returns the delay before the user's next password check, in milliseconds. Zero or less means no delay.</summary>
    public long GetRemainingDelayMs(string user, long nowMs) =>
        Math.Max(_allUsers.UntilMs, _knownUsers.GetValueOrDefault(user)?.UntilMs ?? 0) - nowMs;

    /// <summary>
    /// Returns true if throttling currently allows the user's password to be checked against the credential cache.
    /// </summary>
    public bool MayUseCache(string user, long nowMs) => _knownUsers.GetValueOrDefault(user, _allUsers).UntilMs <= nowMs;

    /// <summary>Records a successful login. Earlier failures still count, because they may be another client's.</summary>
    public void RecordSuccess(string user)
    {
        if (!_knownUsers.ContainsKey(user))
            _knownUsers.Add(user, new Backoff());
    }

    /// <summary>Records an attempt that has revealed, or may have revealed, that a password for the user is wrong.</summary>
    public void RecordFailure(string user, long nowMs)
    {
        _allUsers.RecordFailure(nowMs);
        _knownUsers.GetValueOrDefault(user)?.RecordFailure(nowMs);
    }

    // After FailuresBeforeThrottling failures, each further failure doubles the delay, up to 5 seconds.
    private sealed class Backoff
    {
        private const int InitialDelayMs = 200;
        private const int MaxDelayMs = 5_000;
        private const long FailureResetMs = 600_000;

        private int _failures;
        private long _lastFailureMs;

        public long UntilMs { get; private set; }

        public void RecordFailure(long nowMs)
        {
            if (nowMs - _lastFailureMs > FailureResetMs)
                _failures = 0;
            _lastFailureMs = nowMs;
            var excessFailures = ++_failures - FailuresBeforeThrottling;
            if (excessFailures > 0)
                UntilMs = nowMs + Math.Min(MaxDelayMs, InitialDelayMs << Math.Min(excessFailures - 1, 10));
        }
    }
}
