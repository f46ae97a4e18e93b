namespace Firecloud.Server.Limits;

/// <summary>The processor time and the memory that all clients of a server share. The class is thread-safe.</summary>
/// <param name="Work">The queue for expensive computation.</param>
/// <param name="Memory">The limit above which clients are evicted.</param>
/// <param name="Pool">The pool from which clients reserve memory before they read values, in bytes.</param>
/// <param name="Timeout">The default time that a request may wait for processor time or memory.</param>
/// <param name="Time">The clock of the server.</param>
internal sealed record ClientBudget(
    FairWorkQueue Work,
    MemoryLimit Memory,
    FairSemaphore Pool,
    TimeSpan Timeout,
    TimeProvider Time
)
{
    // These limits cap the throttling that one new connection inherits, and the total that a user can accumulate.
    private static readonly TimeSpan MaxDebtPerConnection = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan MaxDebtPerUser = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, TimeSpan> _debts = [];

    /// <summary>
    /// Records processor time that a connection has used but has not been throttled for. The user's next connections are
    /// throttled instead, so that a client cannot avoid throttling by reconnecting.
    /// </summary>
    public void AddDebt(string user, TimeSpan debt)
    {
        lock (_lock)
        {
            debt += _debts.GetValueOrDefault(user);
            _debts[user] = debt < MaxDebtPerUser ? debt : MaxDebtPerUser;
        }
    }

    /// <summary>Removes and returns the share of a user's outstanding throttling time that a new connection inherits.</summary>
    public TimeSpan TakeDebt(string user)
    {
        lock (_lock)
        {
            if (!_debts.Remove(user, out var debt) || debt <= MaxDebtPerConnection)
                return debt;
            _debts[user] = debt - MaxDebtPerConnection;
            return MaxDebtPerConnection;
        }
    }
}
