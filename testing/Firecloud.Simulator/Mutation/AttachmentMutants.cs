using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>The faulty variants of the rules for keys that are attached to a lock.</summary>
internal static class AttachmentMutants
{
    private const string StalledCleanupTest = "Stalled_cleanup_harms_neither_the_keys_nor_the_index_of_the_next_holder";

    public static IReadOnlyList<Mutant> All { get; } =
    [
        Create(
            "AttachAfterLockEnded",
            "A holder attaches a key after its lock has ended.",
            new Patch("[|return LockLost;|]", ""),
            "Holder_whose_lock_has_ended_attaches_no_key"
        ),
        Create(
            "RemoveKeysOfHeldLock",
            "A cleanup removes the keys of a holder that still has the lock.",
            new Patch("[|currentHolder.SequenceEqual(holder)|]", "false"),
            "Cleanup_keeps_the_keys_of_a_holder_that_still_has_the_lock"
        ),
        Create(
            "RemoveKeyWithoutMark",
            "A cleanup removes a listed key that is no longer attached to the ended holder.",
            new Patch("[|key.Read.ExpiresAt == mark|]", "true"),
            StalledCleanupTest
        ),
        Create(
            "RemoveIndexOfNextHolder",
            "A stalled cleanup deletes the list of the next holder's keys.",
            new Patch("Concat([|ownsIndex|] ?", "true"),
            StalledCleanupTest
        ),
        Create(
            "PruneAttachedKey",
            "Pruning drops a key from its bucket although the key is still attached.",
            new Patch("[|key.Read.ExpiresAt != mark|]", "true"),
            "Pruning_drops_only_the_keys_that_are_no_longer_attached"
        ),
    ];

    private static Mutant Create(string name, string description, Patch patch, string unitTest) =>
        PatchedMutants.Create(name, description, TransactionSwarms.AllFaults, patch) with
        {
            UnitTest = unitTest,
        };
}
