using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>Defines the mutants that inject bugs into the snapshots of ranges.</summary>
internal static class SnapshotMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        PatchedMutants.Create(
            "QuietReadIgnoresPartner",
            "A quiet read returns the local records although its partner has others.",
            SnapshotSwarms.Races,
            new Patch("[|slice.Summary == _summary|] ? Ask", "true")
        ),
        PatchedMutants.Create(
            "QuietReadIgnoresChange",
            "A quiet read combines two replicas that had its records at different instants.",
            SnapshotSwarms.Races,
            new Patch("End([|slice.IsSame|] && IsProven", "true")
        ) with
        {
            UnitTest = "Read_is_not_quiet_if_the_local_replica_changes_before_the_partner_responds",
        },
        PatchedMutants.Create(
            "QuietReadReturnsUndecidedKey",
            "A quiet read returns a record that is locked or has only been copied.",
            SnapshotSwarms.Races,
            new Patch("[|_summary.Undecided > 0|]", "false")
        ),
        PatchedMutants.Create(
            "ReadAheadWithoutPartner",
            "A node that is a quorum by itself returns a page that it has listed before the request.",
            SnapshotSwarms.Races,
            new Patch("var early = [|partner == self|] ?", "false")
        ) with
        {
            UnitTest = "Page_that_was_listed_ahead_never_hides_a_later_write",
        },
        PatchedMutants.Create(
            "SummaryIgnoresLog",
            "A summary omits a write that its replica has only in the commit log.",
            SnapshotSwarms.Races,
            new Patch("var hasLoggedWrite = [|marks.Count > 0|]", "false")
        ) with
        {
            UnitTest = "Write_that_is_only_in_the_log_spoils_a_summary_and_an_observation",
        },
        PatchedMutants.Create(
            "BlockMissesWrite",
            "A block keeps its summary when one of its records changes.",
            SnapshotSwarms.Races,
            new Patch("[|block.Summary = summary;|]", "")
        ) with
        {
            UnitTest = "Count_transfers_no_key_and_covers_only_the_scope",
        },
        PatchedMutants.Create(
            "MarkOmitsWritesInFlight",
            "A mark does not note the writes that are in flight when it opens.",
            SnapshotSwarms.Races,
            new Patch("foreach (var call in [|context.Calls.UndecidedWrites|])", "context.Calls.UndecidedWrites.Take(0)")
        ),
        PatchedMutants.Create(
            "MarkOmitsNewWrites",
            "A mark does not note the writes that start after it has opened.",
            SnapshotSwarms.Races,
            new Patch("[|context.Marks.Note(state, record);|]", "")
        ),
        PatchedMutants.Create(
            "CheckReturnsUndecidedWrite",
            "A check returns a write that is not chosen.",
            SnapshotSwarms.Races,
            new Patch("if ([|state.DecidedUpTo < write.Version|])", "false")
        ),
        PatchedMutants.Create(
            "CheckIgnoresLock",
            "A check does not wait for the outcome of a replicated lock.",
            SnapshotSwarms.Races,
            new Patch("if ([|mark.IsOwnLock(held.Id)|]) return true;", "true")
        ),
        PatchedMutants.Create(
            "CheckWithoutConfirm",
            "An owner responds to a check without confirming the log ballot.",
            SnapshotSwarms.Races,
            new Patch("confirmed: [|status != MarkStatus.Done|]", "true")
        ) with
        {
            UnitTest = "Deposed_owner_cannot_complete_the_check_of_a_mark",
        },
        PatchedMutants.Create(
            "MarkOutlastsBallot",
            "An owner keeps its marks while another one writes.",
            SnapshotSwarms.Races,
            new Patch("[|context.Marks.Clear();|]", "")
        ),
        PatchedMutants.Create(
            "CheckCellsOnce",
            "A snapshot combines checks that its cells have completed at different instants.",
            SnapshotSwarms.Cells,
            new Patch("(_marks.Count == 1 || [|!hasChanges|])", "true")
        ),
        PatchedMutants.Create(
            "RangeWithLocksInMemory",
            "A transaction that reads a range commits through the log, which does not validate the range.",
            SnapshotSwarms.Races,
            new Patch(
                "[|transaction is { PreferredMode: CommitMode.Log, Ranges.Count: 0 }|]",
                "transaction.PreferredMode == CommitMode.Log"
            )
        ),
        PatchedMutants.Create(
            "RangeAfterUncheckedKey",
            "A transaction does not check its only key after it has read a range.",
            SnapshotSwarms.Races,
            new Patch("([|readsRanges|] || all is not", "false")
        ),
        PatchedMutants.Create(
            "ListingHidesLock",
            "A listing reads beneath a lock without making the check wait for it.",
            SnapshotSwarms.Races,
            new Patch("[|context.Marks.Note(state, state.Latest!);|]", "")
        ),
        PatchedMutants.Create(
            "ListingIgnoresPromises",
            "A snapshot uses the slice of a replica that has not promised the ballots of the owner.",
            SnapshotSwarms.Races,
            new Patch("_hasEnded |= [|page.HasUnequalPromises|];", "false")
        ) with
        {
            UnitTest = "Snapshot_is_retried_if_the_replicas_have_promised_different_ballots",
        },
        PatchedMutants.Create(
            "PassHeldWrite",
            "A transaction passes an earlier write that waits for a hold.",
            SnapshotSwarms.AllFaults,
            new Patch("&& [|Passes(state, operation)|]", "false")
        ) with
        {
            UnitTest = "Write_that_waits_for_a_held_range_runs_before_a_later_lock",
        },
    ];
}
