namespace Firecloud.Protocol;

/// <summary>
/// Shares prefixes among the users of a server, which the <see cref="WatchHub"/> sees as one client. A prefix counts once for
/// each user who follows it. Not for several threads at a time.
/// </summary>
/// <param name="places">All there are; one user gets half at most.</param>
internal sealed class UserPrefixes(int places)
{
    /// <summary>A prefix counts for so long after it was left, as the hub keeps its channel meanwhile.</summary>
    public const int CountsOnMs = WatchChannels.LeftAfterMs + 1000;

    private readonly Shares _shares = new(places);
    private readonly Dictionary<(Requester User, string Prefix), (int Followers, long LeftMs)> _held = [];

    /// <summary>One connection of a user follows prefixes: all of them, or none.</summary>
    /// <returns>Why it can't, for people; null where it does.</returns>
    public string? Take(Requester user, IReadOnlyCollection<string> prefixes, long nowMs)
    {
        ForgetLeft(nowMs);
        var (wanted, room) = (prefixes.Count(p => !_held.ContainsKey((user, p))), _shares.RoomOf(user));
        if (wanted > room)
        {
            return $"This user may follow {room} more prefixes at this node, not {wanted}. It gets at most half of {places}, and "
                + $"each counts for {CountsOnMs} ms after it was left. Ask another node, or follow a common prefix.";
        }
        foreach (var prefix in prefixes)
        {
            if (!_held.TryGetValue((user, prefix), out var held))
                _shares.Take(user);
            _held[(user, prefix)] = (held.Followers + 1, 0);
        }
        return null;
    }

    /// <summary>It leaves what it has taken.</summary>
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
