using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Safety;

/// <summary>The safety rules for committing commands in groups. See docs/internals/command-groups.md.</summary>
internal class GroupRules
{
    // Relative expirations count from the time of the guess, so it must be close to the owner's time.
    private const int MaxGuessAgeMs = 250;

    /// <summary>
    /// Returns true if an evaluation that guessed the state of a key may stand. Mutation tests cover this rule with the mutant
    /// KeepWrongGuess.
    /// </summary>
    public virtual bool IsGuessRight(in OperationResult guess, in OperationResult read) =>
        guess.Version == read.Version
        && (guess.Chosen.IsNone || read.LastDeletion <= guess.Chosen)
        && Math.Abs(guess.Number - read.Number) <= MaxGuessAgeMs;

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
