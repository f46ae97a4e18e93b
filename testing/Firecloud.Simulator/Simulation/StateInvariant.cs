namespace Firecloud.Simulator.Simulation;

/// <summary>The names of what is checked.</summary>
internal enum StateInvariant
{
    /// <summary>No record lies above its shard's promise (section 3).</summary>
    RecordsAreBelowPromises,

    /// <summary>A member that has answered a ballot answers no lower one, but in a later life (section 4).</summary>
    PromisesAreKept,

    /// <summary>One version is one record, wherever it is found (section 3).</summary>
    OneRecordPerVersion,

    /// <summary>
    /// A ballot is used by who took it, and its round is little above those of the shard's earlier ones (section 5).
    /// </summary>
    BallotsAreInBounds,

    /// <summary>
    /// A quorum that answers a Lookup knows every chosen version of a lower ballot, also one that is chosen later (section 5).
    /// </summary>
    LookupsMissNothing,

    /// <summary>What an owner or a reader calls chosen is chosen (sections 5 and 6).</summary>
    ChosenIsChosen,

    /// <summary>A request is decided once (section 6): no two chosen records know it by two versions.</summary>
    RequestsAreDecidedOnce,

    /// <summary>Every member has accepted a tombstone that is dropped (section 8).</summary>
    DroppedIsAcceptedByAll,

    /// <summary>Once a key's tombstone is dropped, nobody holds what was before it any more (section 8).</summary>
    NothingDroppedComesBack,

    /// <summary>No quorum of members lacks a chosen version, after crashes and recoveries (section 7).</summary>
    NothingChosenIsLost,

    /// <summary>No owner expires a lease before its duration has elapsed since the call that requested it (section 11).</summary>
    LeasesLastTheirDuration,
}
