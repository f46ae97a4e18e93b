namespace Firecloud.Protocol;

/// <summary>
/// Divides a quota of watched prefixes among the users of a server, because the <see cref="WatchHub"/> sees the whole server as
/// one client. A prefix counts once for each user that subscribes to it. This class is not thread-safe.
/// </summary>
/// <param name="places">The total number of prefixes. One user gets at most half of them.</param>
internal sealed class UserPrefixes(int places)
{
    /// <summary>
    /// The time for which a prefix still counts after it was released, in milliseconds, because the hub keeps its channel for
    /// that long.
    /// </summary>
    public const int CountsOnMs = WatchChannels.LeftAfterMs + 1000;

    private readonly Shares _shares = new(places);
    private readonly Dictionary<(Requester User, string Prefix), (int Followers, long LeftMs)> _held = [];

    /// <summary>
    /// Acquires quota for the prefixes that one connection of a user subscribes to. Either all prefixes are acquired or none.
    /// </summary>
    /// <returns>Null on success, otherwise an error message.</returns>
    public string? Take(Requester user, IReadOnlyCollection<string> prefixes, long nowMs)
    {
        ForgetLeft(nowMs);
        var (wanted, room) = (prefixes.Count(p => !_held.ContainsKey((user, p))), _shares.RoomOf(user));
        if (wanted > room)
        {
            return $"This user can subscribe to {room} more prefixes on this node, but requested {wanted}. A user gets at most half of {places}, and "
                + $"a prefix still counts for {CountsOnMs} ms after it is released. Use another node, or subscribe to a common prefix.";
        }
        foreach (var prefix in prefixes)
        {
            if (!_held.TryGetValue((user, prefix), out var held))
                _shares.Take(user);
            _held[(user, prefix)] = (held.Followers + 1, 0);
        }
        return null;
    }

    /// <summary>Releases the prefixes that one connection of a user has acquired.</summary>
    public void Give(Requester user, IEnumerable<string> prefixes, long nowMs)
    {
        foreach (var prefix in prefixes)
            _held[(user, prefix)] = (_held[(user, prefix)].Followers - 1, nowMs);
    }

    private void ForgetLeft(long nowMs)
    {
        foreach (var (whose, held) in _held)
        {
            if (held.Followers > 0 || nowMs - held.LeftMs < CountsOnMs)
                continue;
            _held.Remove(whose);
            _shares.Give(whose.User);
        }
    }
}
