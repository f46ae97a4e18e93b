using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>Defines the mutants that inject bugs into atomic reads for mutation testing.</summary>
internal static class AtomicReadMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create(
            "AtomicReadWithoutConfirm",
            "An owner serves an atomic read without confirming the log ballot.",
            new Patch("records), confirmed: [|false|]", "true")
        ),
        Create(
            "AtomicReadOfUndecidedWrite",
            "An atomic read returns a record that is neither chosen nor logged.",
            new Patch("[|IsChosen(lastSent, decidedUpTo)|]", "true")
        ),
        Create(
            "AtomicReadIgnoresSentCommit",
            "An atomic read does not wait for a commit that has been sent.",
            new Patch("?? ([|isCommitting|] ? null", "false")
        ) with
        {
            UnitTest = "Atomic_read_waits_for_a_commit_that_has_been_sent",
        },
        Create(
            "AtomicReadIgnoresSentWrite",
            "An atomic read returns the record that precedes a write in flight.",
            new Patch("EndDeferral(); [|OnWritesSent();|]", ""),
            new Patch("[||]var decided = 0;", "context.Outbox.OnWritesSent();"),
            new Patch("[||]slot.Commits.ForEach(commit => commit.Complete());", "context.Outbox.OnWritesSent();")
        ),
        Create(
            "AtomicReadOfLockedKey",
            "An atomic read returns a record that has a replicated lock.",
            new Patch("[|visible?.Lock is null|]", "true")
        ),
        Create(
            "AtomicReadOfExpiredValue",
            "An atomic read returns a value that has expired.",
            new Patch("return [|mayHaveExpired|] ? null", "false")
        ),
        Create(
            "AtomicReadOfMovedShard",
            "An atomic read includes a key that another cell serves.",
            new Patch("=> [|logsCommits|] &&", "true")
        ) with
        {
            PreferredSwarm = GroupSwarms.MovingAtomicReads,
        },
    ];

    private static Mutant Create(string name, string description, params Patch[] patches) =>
        PatchedMutants.Create(name, description, GroupSwarms.AtomicReads, patches);
}
