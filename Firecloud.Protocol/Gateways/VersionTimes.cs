using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Remembers when a gateway learned of the recent versions. A coordinator numbers the versions of all shards in one sequence, so
/// each reply dates all earlier writes of its owner, more precisely than the next owner can.
/// </summary>
internal sealed class VersionTimes
{
    private const int Capacity = 1024;

    private (ulong Boot, ulong Sequence, long Ms)[]? _marks;
    private int _last;

    public void Add(RecordVersion version, long nowMs)
    {
        _marks ??= new (ulong, ulong, long)[Capacity];
        var last = _marks[_last];
        var isSameOwner = last.Boot == version.Ballot.Boot;
        if (version.IsNone || (isSameOwner && version.Sequence <= last.Sequence))
            return;
        if (!isSameOwner || last.Ms != nowMs)
            _last = (_last + 1) % Capacity;
        _marks[_last] = (version.Ballot.Boot, version.Sequence, nowMs);
    }

    /// <summary>Returns true if a version is known to have been assigned by the given monotonic time.</summary>
    public bool WasAssignedBy(RecordVersion version, long ms)
    {
        foreach (var mark in _marks ?? [])
        {
            if (mark.Boot == version.Ballot.Boot && mark.Sequence >= version.Sequence && mark.Ms <= ms)
                return true;
        }
        return false;
    }
}
