using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>Defines the mutants of the rules under "Blind commits" in docs/internals/commit-log.md.</summary>
internal static class BlindCommitMutants
{
    public static IReadOnlyList<Mutant> All { get; } =
    [
        PatchedMutants.Create(
            "ClaimPassesEarlierRequests",
            "A blind commit claims a key that is locked or being loaded.",
            GroupSwarms.BlindCommits,
            new Patch("if ([|hasEarlierRequests|] || (state.Latest is null", "false")
        ),
        PatchedMutants.Create(
            "ClaimSkipsItsTurn",
            "A blind commit does not wait for the earlier commits of its keys.",
            GroupSwarms.BlindCommits,
            new Patch("if ([|_claim?.CheckTurn() == false|] ||", "false")
        ),
        PatchedMutants.Create(
            "WritePassesClaim",
            "A request for an uncached key does not wait for the blind commit that has claimed the key.",
            GroupSwarms.BlindCommits,
            new Patch("else if ([|state.Claim is not null|]) Transactions.Enqueue", "false")
        ),
        PatchedMutants.Create(
            "ClaimOutlastsBallot",
            "A blind commit is logged although one of its shards has changed its ballot since the claim.",
            GroupSwarms.BlindCommits,
            new Patch("if ([|_claim is not { IsLost: false }|])", "_claim is null")
        ) with
        {
            UnitTest = "Blind_commit_fails_if_a_shard_has_changed_its_ballot_since_the_claim",
        },
        PatchedMutants.Create(
            "BlindCommitWritesPages",
            "A collection is stored without the lock that protects its new pages.",
            TreeSwarms.Races,
            new Patch("if ([|attempt.IsBlind|]) { attempt.Fail();", "false")
        ),
        PatchedMutants.Create(
            "ClaimOfDepartedClient",
            "A blind commit whose client has left skips the check for later writes.",
            GroupSwarms.BlindCommits,
            new Patch("[|pending.Request.Arrival is { DepartureUs: > 0 }|] || context.Reserve.IsActive", "false")
        ) with
        {
            UnitTest = "Blind_commit_of_a_client_that_has_left_must_lock_its_keys",
        },
    ];
}
