using Firecloud.Protocol.Messages;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Lists what an owner has written since it replaced another member. When that member takes the shards back, it can then tell a
/// settled key from one that the takeover has only written again, and an increment from a write that replaced the value.
/// </summary>
internal sealed class InterimWrites
{
    // Beyond this number of entries, only settled keys are added, because no record shows them.
    private const int MaxWrittenEntries = 2048;
    private const int MaxEntries = 2 * MaxWrittenEntries;

    private Dictionary<ulong, Entry>? _entries;
    private int _predecessor;

    public void Start(int predecessor)
    {
        _predecessor = predecessor;
        _entries = [];
    }

    /// <summary>Returns true if the entry of a key or a part can be kept up to date.</summary>
    public bool Accepts(ulong hash) => _entries is not null && (_entries.Count < MaxWrittenEntries || _entries.ContainsKey(hash));

    /// <summary>Adds or updates an entry.</summary>
    /// <param name="hash">The hash of the key or the part.</param>
    /// <param name="latest">The arrivals of its writes.</param>
    /// <param name="isExact">False if the list lacks a part of the key, so that any of its writes may be a conflict.</param>
    public void Set(ulong hash, in LatestArrivals latest, bool isExact)
    {
        if (_entries is null)
            return;
        var unknownMs = Math.Max(_entries.GetValueOrDefault(hash)?.UnknownMs ?? 0, latest[isExact ? 1 : 0].Ms);
        _entries[hash] = new Entry(latest[0].Ms, unknownMs, latest[2].Ms);
        if (_entries.Count > MaxEntries)
            _entries = null;
    }

    /// <summary>Returns the value of <see cref="HandOverBatch.Written"/> for a member.</summary>
    public List<InterimWrite>? List(int member, long nowMs)
    {
        if (member != _predecessor || _entries is null)
            return null;
        List<InterimWrite> written = [];
        foreach (var (hash, (anyMs, unknownMs, replacedMs)) in _entries)
            written.Add(new InterimWrite(hash, GetAgeMs(anyMs), GetAgeMs(unknownMs), GetAgeMs(replacedMs)));
        return written;

        int GetAgeMs(long ms) => LatestArrival.ToAgeMs(ms, nowMs);
    }

    // A dictionary of a struct would have to be compiled during the first failover.
    private sealed record Entry(long AnyMs, long UnknownMs, long ReplacedMs);
}
