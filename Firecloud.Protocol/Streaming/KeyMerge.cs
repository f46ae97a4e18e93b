using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Streaming;

/// <summary>
/// Merges the entries that several replicas returned for one key, and determines whether a quorum has accepted the newest one.
/// </summary>
/// <remarks>
/// A key is decided if the slices show that a quorum has accepted its newest version. That version is chosen, and no write that
/// completed before the round can be newer, because any two quorums intersect. Any other key is undecided, for example because a
/// write is in flight, a member is behind, or only some members have purged a tombstone. The caller must read such a key with a
/// get, because the union of the slices could resurrect a deleted value.
/// </remarks>
/// <param name="rules">The protocol rules.</param>
internal struct KeyMerge(Rules rules)
{
    private SliceEntry? _newest;
    private MemberSet _acceptedBy;
    private byte[]? _value;

    /// <param name="entry">A record of the key.</param>
    /// <param name="counted">The members whose slices contain the record and count towards a quorum.</param>
    public void Add(SliceEntry entry, MemberSet counted)
    {
        if (_newest is null || entry.Version > _newest.Version)
        {
            _newest = entry;
            _acceptedBy = MemberSet.Empty;
            _value = null;
        }
        if (entry.Version != _newest.Version)
            return;
        // An unaccepted entry may be the placeholder of a marked key, which has only the version of the logged record.
        if (!entry.IsUnaccepted)
        {
            if (_newest.IsUnaccepted)
                _newest = entry;
            _value ??= entry.Value;
        }
        if (rules.Quorums.CountsAsAccepted(new StoredRecord(Record.None, entry.IsUnaccepted)))
            _acceptedBy |= counted;
    }

    /// <summary>Returns the newest record of the key. The slices must contain whole records.</summary>
    public readonly StreamedRecord GetRecord(Key key, Votes votes) =>
        new(key, _newest!.Record!, rules.Quorums.ScanProvesChosen(votes, _acceptedBy));

    /// <summary>Returns the newest state of the key, or null if the key is known to be deleted.</summary>
    public readonly MergedKey? GetResult(Key key, Votes votes)
    {
        var isDecided = rules.Quorums.ScanProvesChosen(votes, _acceptedBy);
        return _newest!.IsTombstone && isDecided
            ? null
            : new MergedKey(key, _newest.Modified, _newest.ExpiresAt, _value, isDecided)
            {
                LeaseMs = _newest.LeaseMs,
                ValueKind = _newest.ValueKind,
            };
    }
}
