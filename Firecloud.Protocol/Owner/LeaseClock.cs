namespace Firecloud.Protocol;

/// <summary>
/// Records approximately when a coordinator assigned each version. When a leased record is evicted from the cache and read again,
/// the owner measures the lease from that time, so that the lease still expires.
/// </summary>
internal sealed class LeaseClock
{
    private const int MostMarks = 64;
    private const int EveryMs = 1000;

    // Each checkpoint states that all sequence numbers up to Sequence were assigned by the time Ms. Older checkpoints are thinned
    // out, which can only lengthen a lease.
    private readonly List<(ulong Sequence, long Ms)> _marks = [];

    /// <summary>Adds a checkpoint if new versions have been assigned and the previous checkpoint is old enough.</summary>
    /// <param name="sequence">The latest sequence number that the coordinator has assigned.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void Note(ulong sequence, long nowMs)
    {
        if (_marks is [.., var last] && (last.Sequence == sequence || nowMs - last.Ms < EveryMs))
            return;
        _marks.Add((sequence, nowMs));
        if (_marks.Count <= MostMarks)
            return;
        for (var i = MostMarks / 2; i > 0; i -= 2)
            _marks.RemoveAt(i);
    }

    /// <summary>Returns a close upper bound on the time at which the given sequence number was assigned.</summary>
    public long After(ulong sequence, long nowMs)
    {
        foreach (var mark in _marks)
        {
            if (mark.Sequence >= sequence)
                return mark.Ms;
        }
        return nowMs;
    }
}
