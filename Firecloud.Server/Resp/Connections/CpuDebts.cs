namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// The processor time that the closed connections of each user have used without waiting for it in the work queue. The user's
/// next connections take over this debt, so that reconnecting gains nothing. The class is thread-safe.
/// </summary>
internal sealed class CpuDebts
{
    // These limits bound the delay of one new connection, and the total delay that remains after an abuse has ended.
    private static readonly TimeSpan MaxPerConnection = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan MaxPerUser = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();
    private readonly Dictionary<string, TimeSpan> _debts = [];

    public void Add(string user, TimeSpan debt)
    {
        lock (_lock)
        {
            debt += _debts.GetValueOrDefault(user);
            _debts[user] = debt < MaxPerUser ? debt : MaxPerUser;
        }
    }

    /// <summary>Removes and returns the part of a user's debt that one connection takes over.</summary>
    public TimeSpan Take(string user)
    {
        lock (_lock)
        {
            if (!_debts.Remove(user, out var debt) || debt <= MaxPerConnection)
                return debt;
            _debts[user] = debt - MaxPerConnection;
            return MaxPerConnection;
        }
    }
}
