namespace Firecloud.Simulator.Engine;

/// <summary>The cluster-wide invariants that the simulator checks during a run.</summary>
internal enum StateInvariant
{
    /// <summary>No replica stores a record whose ballot is higher than the replica's promised ballot for the shard.</summary>
    RecordsAreBelowPromises,

    /// <summary>Within one incarnation, a member that has acknowledged a ballot never acknowledges a lower ballot.</summary>
    PromisesAreKept,

    /// <summary>All records that have the same version are identical, on every replica and in every message.</summary>
    OneRecordPerVersion,

    /// <summary>
    /// A coordinator uses only its own ballots, and the round number of a new ballot exceeds the highest round used in the shard
    /// by only a small amount.
    /// </summary>
    BallotsAreInBounds,

    /// <summary>
    /// For each chosen version, every quorum of responses to a Prepare with a higher ballot includes that version or a newer one.
    /// This holds even if the version is chosen after the Prepare.
    /// </summary>
    PrepareFindsChosenVersions,

    /// <summary>Every version that a coordinator reports as chosen has actually been chosen.</summary>
    ReportedVersionsAreChosen,

    /// <summary>
    /// Each request takes effect at most once, so no two chosen records list the same request ID with different versions.
    /// Fences are exempt.
    /// </summary>
    RequestsAreDecidedOnce,

    /// <summary>A tombstone is purged only after every member has accepted it.</summary>
    PurgedTombstonesAreAcceptedByAll,

    /// <summary>After a key's tombstone has been purged, no member returns an older version of that key.</summary>
    PurgedKeysStayDeleted,

    /// <summary>Every quorum retains every chosen version or a newer one, even after crashes and recoveries.</summary>
    ChosenVersionsAreDurable,

    /// <summary>No owner expires a lease before the lease's duration has elapsed since the client requested it.</summary>
    LeasesLastTheirDuration,

    /// <summary>The key index of every store lists exactly the keys of the store's records, in ascending order.</summary>
    IndexListsAllRecords,

    /// <summary>A node that has lost its store, or runs on an old copy of it, does not vote until it has recovered.</summary>
    OnlyCompleteStoresVote,

    /// <summary>A node never mistakes a complete store for an old copy, or for one that a second process uses.</summary>
    CompleteStoresAreUsed,
}
