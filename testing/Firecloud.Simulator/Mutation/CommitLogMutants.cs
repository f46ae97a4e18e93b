using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>The faulty variants of the commit log. A scripted test detects each, because some need a rare schedule.</summary>
internal static class CommitLogMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create(
            "SpeculativeReadOfUnchosenWrite",
            "A Lock or Peek returns a record that is neither chosen nor logged.",
            new Patch(
                "[|owner.DeferredReplies.Add(state, pending, reply with { IsSpeculative = true }, confirmed: true);|]",
                "context.Outbox.Reply(pending.Origin, reply with { IsSpeculative = true });"
            ),
            "Speculative_read_waits_until_its_record_is_chosen"
        ),
        Create(
            "CommitIgnoresReads",
            "A commit does not validate its read versions.",
            new Patch("[|context.Rules.Transactions.PassesCheck(state.LastChange, readVersion)|]", "true"),
            "Commit_fails_if_a_read_key_has_changed"
        ),
        Create(
            "CommitIgnoresSlot",
            "A commit does not validate the version of its commit slot.",
            new Patch("[|_slotRecord.VisibleVersion != request.Operation.ExpectedVersion|]", "false"),
            "Commit_fails_if_its_slot_has_been_fenced"
        ),
        Create(
            "CommitWithForeignLock",
            "A commit accepts the lock of any attempt.",
            new Patch("[|!HasLock(state, write.Version)|]", "state.MemoryLock is null"),
            "Commit_fails_if_a_lock_has_been_replaced"
        ),
        Create(
            "ReadKeysNotHeld",
            "A key that a commit has read can be written before the commit is chosen.",
            new Patch("([|state.AwaitsCommit|] && (!operation.IsRead", "state.Claim is not null"),
            "Write_to_a_read_key_waits_until_the_commit_is_chosen"
        ),
        Create(
            "CheckIgnoresCommit",
            "A Check passes while a commit to its key is being logged.",
            new Patch("passes = [|!state.IsCommitting|]", "true"),
            "Check_fails_while_a_commit_to_its_key_is_being_logged"
        ),
        Create(
            "CommitBeforeChosen",
            "A commit is applied and acknowledged before its log slot is chosen.",
            new Patch(
                "[|state.ChosenUpTo < _call.Record.Version|]",
                "Commits.Count == 0 && state.ChosenUpTo < _call.Record.Version"
            ),
            "Transaction_takes_one_round_with_one_record"
        ),
        Create(
            "EarlyLogSlotReuse",
            "A log slot is overwritten before its writes are chosen.",
            new Patch("[|_state.ChosenUpTo >= _awaited|]", "true"),
            "Log_slot_keeps_a_write_until_its_key_has_it"
        ),
        Create(
            "PurgeWhileLogged",
            "A tombstone is purged while the log has an earlier write to its key.",
            new Patch("[|context.Log.HasWritesBefore(tombstone)|]", "false"),
            "Tombstone_stays_while_the_log_has_an_earlier_write"
        ),
        Create(
            "KeepChosenLogSlot",
            "A new owner does not rewrite a log slot that is chosen.",
            new Patch("[|Exists && state.InFlight.Count == 0|]", "false"),
            "Commit_that_one_takeover_has_missed_never_takes_effect"
        ),
        Create(
            "CommitToNewLogSlot",
            "The first write of a log slot is a commit.",
            new Patch("[|slot is { IsFree: true, Exists: false }|]", "false"),
            "Log_slot_is_created_before_it_receives_a_commit"
        ),
        Create(
            "OpenWithoutLogConfirm",
            "An owner opens a shard without confirming the log ballot.",
            new Patch("logConfirm ??= context.Calls.StartConfirm([|log.Owner|])", "opening.Owner"),
            "Deposed_holder_of_the_log_cannot_open_a_shard"
        ),
        Create(
            "OpenDuringCommit",
            "An owner opens a shard while a commit is being logged.",
            new Patch("[|log.IsWriting(opening.Confirm)|]", "false"),
            "Shard_stays_closed_until_the_commits_in_flight_are_chosen"
        ),
        Create(
            "BlindWriteBeforeOpen",
            "An owner executes a blind write before it has replayed the log.",
            new Patch(
                "[||]if (IsOpen) Execute(new PendingOperation",
                """
                if (!IsOpen && request.Operation.IsBlind && isFirstAttempt)
                {
                    AcceptBlind(_keys.GetOrAdd(request.Key), new PendingOperation(request, origin, isFirstAttempt));
                    return;
                }
                """
            ),
            "Blind_write_waits_until_its_shard_is_open"
        ),
        Create(
            "NoReplay",
            "A new owner does not apply the writes in the log.",
            new Patch("logged is not null && [|selected.Modified < logged.Version|]", "false"),
            "New_owner_replays_a_commit_and_responds_to_its_retry"
        ),
        Create(
            "ReplayOverLaterWrite",
            "A replay overwrites a later write.",
            new Patch("[|selected.Modified < logged.Version|]) Load(state, logged", "true"),
            "Replay_keeps_a_later_write"
        ),
        Create(
            "ReadIgnoresMark",
            "A replica returns the record of a marked key.",
            new Patch("[|Marks.IsMarked(item.Key, stored.Record)|]", "false"),
            "Quorum_read_of_a_marked_key_is_redirected"
        ),
        Create(
            "ReadIgnoresGap",
            "A quorum read counts a member that has a new gap number.",
            new Patch("[|call.Id <= _gaps[from].LastCallId|]", "false"),
            "Quorum_read_is_redirected_if_a_member_has_dropped_its_mark"
        ),
        Create(
            "SliceIgnoresMarks",
            "A slice omits the marked keys.",
            new Patch("[|marks.AddTo(records, request.Interval, order)|]", "records"),
            "Slice_lists_a_marked_key_that_has_no_record"
        ),
        Create(
            "RangeIgnoresGap",
            "A range read counts a member that has a new gap number.",
            new Patch("[|slice.GapNumber != round.GapNumbers[slice.From]|]", "false"),
            "Reader_repeats_a_round_when_a_member_reports_a_new_gap_number"
        ),
        Create(
            "BackupIgnoresLog",
            "A backup does not replay the log.",
            new Patch("[|log.Add((key, record));|]", ""),
            "Snapshot_replays_the_commit_log"
        ),
    ];

    private static Mutant Create(string name, string description, Patch patch, string unitTest) =>
        PatchedMutants.Create(name, description, TransactionSwarms.InterruptedCommits, patch) with
        {
            UnitTest = unitTest,
        };
}
