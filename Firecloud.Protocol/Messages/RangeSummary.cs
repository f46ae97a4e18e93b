using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Messages;

/// <summary>Describes the records of some intervals, so that two replicas can be compared without listing them.</summary>
/// <param name="Records">The number of records, including tombstones.</param>
/// <param name="Keys">The number of records that are not tombstones.</param>
/// <param name="Undecided">The number of records that prove nothing, because they are locked or have only been copied.</param>
/// <param name="Digest">A hash of the keys and versions, which does not depend on their order.</param>
/// <param name="FirstExpiry">The earliest expiration time in Unix milliseconds, or 0 if no value expires.</param>
internal readonly record struct RangeSummary(long Records, long Keys, long Undecided, ulong Digest, long FirstExpiry)
{
    /// <summary>Gets the summary of intervals that a replica cannot describe.</summary>
    public static RangeSummary Unknown { get; } = default(RangeSummary) with { Undecided = 1 };

    /// <summary>Returns the summary of one record. The expiration of a tombstone or an undecided record is ignored.</summary>
    public static RangeSummary Of(Key key, RecordVersion version, bool isTombstone, bool isUndecided, long expiresAt) =>
        new(
            Records: 1,
            Keys: isTombstone ? 0 : 1,
            Undecided: isUndecided ? 1 : 0,
            MerkleTree.ComputeDigest(key, version, valueHash: 0, expiresAt: 0),
            FirstExpiry: isTombstone || isUndecided ? 0 : expiresAt
        );

    public static RangeSummary Of(IEnumerable<SliceEntry> entries) =>
        entries.Aggregate(default(RangeSummary), (total, entry) =>
            total.Add(Of(entry.Key, entry.Version, entry.IsTombstone, entry.IsUnaccepted, entry.ExpiresAt))
        );

    public RangeSummary Add(in RangeSummary other) =>
        new(
            Records + other.Records,
            Keys + other.Keys,
            Undecided + other.Undecided,
            Digest ^ other.Digest,
            FirstExpiry == 0 || (other.FirstExpiry != 0 && other.FirstExpiry < FirstExpiry) ? other.FirstExpiry : FirstExpiry
        );

    /// <summary>Returns the summary without some of its records, or null if it cannot tell the next expiration.</summary>
    public RangeSummary? Remove(in RangeSummary part) =>
        part.FirstExpiry != 0 && part.FirstExpiry == FirstExpiry
            ? null
            : new(Records - part.Records, Keys - part.Keys, Undecided - part.Undecided, Digest ^ part.Digest, FirstExpiry);
}
