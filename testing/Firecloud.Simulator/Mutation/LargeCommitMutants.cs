using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>
/// The faulty variants of wide commits and of rewrites. A unit test detects each, because a simulation has too little data.
/// </summary>
internal static class LargeCommitMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create(
            "WideCommitDuringUpgrade",
            "A transaction sends a wide commit although an older member has appeared since its start.",
            new Patch("[|attempt.CheckWriteCount(writes.Length);|]", ""),
            "Wide_commit_is_not_sent_if_an_older_member_appears_during_the_attempt"
        ),
        Create(
            "WideCommitInOlderBackup",
            "A replica sends a wide commit to a backup that cannot decode it.",
            new Patch("[|Records.Any(HasWideCommit)|]", "false"),
            "Snapshot_with_a_wide_commit_is_withheld_from_an_older_backup"
        ),
        Create(
            "CopyOmitsLowerPages",
            "A copy of a tree stores only the pages to which its root refers.",
            new Patch("[|Array.ForEach(node!.Children, uncopied.Push);|]", ""),
            "Copy_has_its_own_pages_and_the_edits_before_and_after_it"
        ),
        Create(
            "CopySkipsCollectedPage",
            "A copy commits although a page of its source has been collected.",
            new Patch("[|attempt.OnRewriteFailed(e);|]", ""),
            "Copy_restarts_if_a_page_of_its_source_has_been_collected"
        ),
        Create(
            "LookupFindsStaleName",
            "A transaction finds a member that it has removed only from the index by score.",
            new Patch("is { } entry && [|!IsStale(names[i])|]", "true"),
            "Trimmed_members_are_absent_for_the_rest_of_the_transaction"
        ),
    ];

    private static Mutant Create(string name, string description, Patch patch, string unitTest) =>
        PatchedMutants.Create(name, description, TreeSwarms.Races, patch) with
        {
            UnitTest = unitTest,
        };
}
