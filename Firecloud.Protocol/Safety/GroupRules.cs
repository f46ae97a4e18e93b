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

    /// <summary>
    /// Returns the result of a command that wrote nothing in a group with an unknown outcome. The command may have read
    /// writes that never take effect. Mutation tests cover this rule with the mutant ReturnUncommittedReads.
    /// </summary>
    public virtual OperationResult GetResultWithoutWrites() =>
        OperationResult.Refused(
            RefusalCode.TimedOut,
            "The command was executed together with a write whose outcome is unknown. It had no effect, so it is safe to retry."
        );

    /// <summary>
    /// Returns the write that a connection must fence before its next command, or null. Mutation tests cover this rule with the
    /// mutant ContinueAfterUnknown.
    /// </summary>
    public virtual UnknownWrite? GetWriteToFence(in OperationResult result) => result.UnknownWrite;

    /// <summary>
    /// Gets a value indicating whether the commands of different cells use separate slots, so that the failure of a cell leaves
    /// no unrelated key locked. Mutation tests cover this rule with the mutant OneSlotPerGroup.
    /// </summary>
    public virtual bool SeparatesCells => true;
}
