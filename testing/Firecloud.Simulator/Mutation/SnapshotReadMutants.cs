using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>Defines the mutants that inject bugs into snapshot reads for mutation testing.</summary>
internal static class SnapshotReadMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create(
            "SnapshotWithoutConfirm",
            "An owner serves a snapshot read without confirming the log ballot.",
            new Patch("records), confirmed: [|false|]", "true")
        ),
        Create(
            "SnapshotOfUndecidedWrite",
            "A snapshot read returns a record that is neither chosen nor logged.",
            new Patch("[|IsChosen(lastSent, decidedUpTo)|]", "true")
        ),
        Create(
            "SnapshotIgnoresSentCommit",
            "A snapshot read does not wait for a commit that has been sent.",
            new Patch("?? ([|isCommitting|] ? null", "false")
        ) with
        {
            UnitTest = "Snapshot_read_waits_for_a_commit_that_has_been_sent",
        },
        Create(
            "SnapshotIgnoresSentWrite",
            "A snapshot read returns the record that precedes a write in flight.",
            new Patch("EndDeferral(); [|OnWritesSent();|]", ""),
            new Patch("[||]var decided = 0;", "context.Outbox.OnWritesSent();"),
            new Patch("[||]slot.Commits.ForEach(commit => commit.Complete());", "context.Outbox.OnWritesSent();")
        ),
        Create(
            "SnapshotOfLockedKey",
            "A snapshot read returns a record that has a replicated lock.",
            new Patch("[|visible?.Lock is null|]", "true")
        ),
        Create(
            "SnapshotOfExpiredValue",
            "A snapshot read returns a value that has expired.",
            new Patch("return [|mayHaveExpired|] ? null", "false")
        ),
        Create(
            "SnapshotOfMovedShard",
            "A snapshot read includes a key that another cell serves.",
            new Patch("=> [|logsCommits|] &&", "true")
        ) with
        {
            PreferredSwarm = GroupSwarms.MovingSnapshotReads,
        },
    ];

    private static Mutant Create(string name, string description, params Patch[] patches) =>
        PatchedMutants.Create(name, description, GroupSwarms.SnapshotReads, patches);
}
