using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>Defines the mutants of the rules under "Deleting a range" in docs/internals/protocol.md.</summary>
internal static class DeletionMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        PatchedMutants.Create(
            "ReplicaReturnsDeletedRecord",
            "A replica returns a record of a deleted range that it has not erased yet.",
            DeletionSwarms.SingleKeys,
            new Patch("return [|DeletedRanges.Covers(item.Key, stored.Record.Version)|] ?", "false")
        ),
        PatchedMutants.Create(
            "DeletionHidesItsVersion",
            "A key of a deleted range looks as if it had never been written.",
            DeletionSwarms.Transactions,
            new Patch("[|DeletedRanges.GetVersion(item.Key)|]", "RecordVersion.None")
        ),
        PatchedMutants.Create(
            "SliceListsDeletedRecord",
            "A slice lists a record of a deleted range.",
            DeletionSwarms.SingleKeys,
            new Patch("lastSkipped = [|deleted.Covers(key, stored.Record.Version)|] ?", "false")
        ),
        PatchedMutants.Create(
            "OwnerServesDuringDeletion",
            "An owner keeps serving its epoch after it has written the deletion of a range.",
            DeletionSwarms.SingleKeys,
            new Patch(
                "if ([|context.Deleter.Delays(request)|])",
                "context.Deleter.Delays(request) && request.Key == ConfigurationRecord.Key"
            )
        ),
        PatchedMutants.Create(
            "TakeoverIgnoresDeletion",
            "A new owner serves an epoch that an earlier owner has ended with a deletion.",
            DeletionSwarms.SingleKeys,
            new Patch("[|range.Epoch > context.Configuration.Epoch|]", "false")
        ),
        PatchedMutants.Create(
            "TakeoverKeepsInterruptedDeletion",
            "A new owner does not supersede a deletion that its quorum has missed.",
            DeletionSwarms.SingleKeys,
            new Patch("[|Owner.Rewrite(_state, _state.Latest);|]", "")
        ) with
        {
            UnitTest = "New_owner_either_supersedes_an_interrupted_deletion_forever_or_serves_no_request",
        },
        PatchedMutants.Create(
            "DeletionLeavesLog",
            "An owner deletes a range while the commit log has writes.",
            DeletionSwarms.Transactions,
            new Patch("if ([|context.Log is { IsEmpty: true, HasUndecidedWrites: false }|] &&", "true")
        ) with
        {
            UnitTest = "Deletion_of_a_range_is_written_only_when_the_log_is_empty",
        },
        PatchedMutants.Create(
            "DeletionIsNotDeduplicated",
            "An extended deduplication list omits a deletion, whose retry then reports that nothing was deleted.",
            DeletionSwarms.SingleKeys,
            new Patch(
                "[|Owner.AcceptWithoutReply(_state!, record, deletion.Pending.Request);|]",
                "Owner.Accept(_state!, record, null, default);"
            )
        ) with
        {
            UnitTest = "Extended_deduplication_list_has_the_deletion_of_a_range",
        },
        PatchedMutants.Create(
            "RangeIsForgottenEarly",
            "The configuration forgets a deleted range before every member has erased it.",
            DeletionSwarms.SingleKeys,
            new Patch("[|_finished == configuration.Votes.AllMembers|]", "!_finished.IsEmpty")
        ),
        PatchedMutants.Create(
            "DeletionKeepsChangeLog",
            "A replica does not tell the watchers that a range has been deleted.",
            DeletionSwarms.SingleKeys,
            new Patch("[|_changeLog.Interrupt();|]", "")
        ),
        PatchedMutants.Create(
            "InterruptedLogKeepsItsAge",
            "A change log seems to reach back before the deletion that has interrupted it.",
            DeletionSwarms.SingleKeys,
            new Patch("LogId = 0; [|_startedMs = -1;|]", "")
        ),
    ];
}
