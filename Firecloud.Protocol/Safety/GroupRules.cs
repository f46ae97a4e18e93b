using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for committing commands in groups. See docs/internals/command-groups.md.</summary>
internal class GroupRules
{
    // The maximum difference between the time that a speculative evaluation assumed and the shard owner's time. The limit is
    // needed because relative expirations are computed from the assumed time.
    private const int MaxGuessAgeMs = 250;

    /// <summary>
    /// Returns true if the state that a speculative evaluation assumed for a key matches the state that was then read. Mutation
    /// tests cover this rule with the mutant KeepWrongGuess.
    /// </summary>
    public virtual bool IsGuessRight(in OperationResult guess, in OperationResult read) =>
        guess.Version == read.Version
        && (guess.ExpiresAt, guess.LeaseMs, guess.ValueKind) == (read.ExpiresAt, read.LeaseMs, read.ValueKind)
        && guess.Value.AsSpan().SequenceEqual(read.Value)
        && (guess.Chosen.IsNone || read.LastDeletion <= guess.Chosen)
        && Math.Abs(guess.OwnerWallMs - read.OwnerWallMs) <= MaxGuessAgeMs;

    /// <summary>
    /// Returns true if a watched key has changed. Mutation tests cover this rule with the mutants WatchIgnoresGroup and
    /// WatchIgnoresDeletion.
    /// </summary>
    /// <param name="watched">The result of the Peek that started the watch.</param>
    /// <param name="read">The state of the key before the group.</param>
    /// <param name="isChangedInGroup">True if an earlier command of the group has written the key.</param>
    public virtual bool HasChanged(in OperationResult watched, in OperationResult read, bool isChangedInGroup) =>
        isChangedInGroup || watched.Version != read.Version || read.LastDeletion > watched.Chosen;

    /// <summary>
    /// Removes the writes of an aborted command from a key. Mutation tests cover this rule with the mutant KeepAbortedWrites.
    /// </summary>
    public virtual void Undo(KeyTransaction changes, KeyTransaction savepoint) => changes.Restore(savepoint);
}
