using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>A key that a command declares in advance, and how the command accesses it.</summary>
/// <param name="Key">The key.</param>
/// <param name="MayWrite">True if the command may write the key.</param>
/// <param name="NeedsValue">False if the command depends at most on whether the key exists.</param>
internal readonly record struct KeyUse(Key Key, bool MayWrite, bool NeedsValue)
{
    /// <summary>Gets the scope of the write, or null if it is unknown.</summary>
    public WriteScope? Scope { get; init; }
}

/// <summary>
/// A unit of work that a <see cref="CommandGroup"/> applies atomically, such as a single command, a script or a MULTI/EXEC block.
/// </summary>
internal class AtomicCommand
{
    /// <summary>Gets the keys to read or lock before the command is evaluated. A key can appear more than once.</summary>
    public List<KeyUse> Keys { get; } = [];

    /// <summary>
    /// Gets or sets a placeholder for the keys that the command uses without declaring them, or null if none are expected. The
    /// <see cref="GroupQueue"/> treats commands with the same placeholder as conflicting, which affects only performance.
    /// </summary>
    public Key? UndeclaredKeys { get; set; }

    /// <summary>Gets or sets a value indicating whether the evaluation can use keys that the command has not declared.</summary>
    public bool MayUseAnyKey { get; set; }

    /// <summary>
    /// Gets the operations whose B-tree pages may be prefetched. Prefetching runs the operations early and in any order, so they
    /// must not depend on each other.
    /// </summary>
    public virtual IEnumerable<(Key Key, Operation Operation)> Operations => [];

    /// <summary>
    /// Gets or sets a value indicating whether the command only runs a <see cref="Operation.IsPlainPut"/> on each of its keys,
    /// and needs no versions for them.
    /// </summary>
    public bool IsBlind { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the command must lock its keys instead of committing with a compare-and-set.
    /// </summary>
    public bool NeedsLock { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the command is one operation that its key's owner can execute directly.
    /// </summary>
    public bool IsDirect { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the command may declare and write up to <see cref="CommitRecord.MaxWideKeys"/>
    /// keys instead of <see cref="Transaction.MaxKeys"/>.
    /// </summary>
    public bool IsWide { get; set; }

    /// <summary>Gets or sets the estimated size of the values that the command reads or writes, in bytes.</summary>
    public long Bytes { get; set; }

    /// <summary>Gets or sets a value indicating whether the latest evaluation has published a message.</summary>
    public bool Publishes { get; set; }

    /// <summary>Gets or sets the result with which the latest evaluation aborted the command, or null.</summary>
    public OperationResult? Abort { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the latest evaluation could not complete. The command and the rest of its pipeline
    /// are then returned without a result.
    /// </summary>
    public bool IsDeferred { get; set; }

    /// <summary>Gets or sets the final result, or null if the command has not run.</summary>
    public OperationResult? Result { get; set; }

    /// <summary>Gets or sets a value indicating whether the latest evaluation has changed a key.</summary>
    internal bool HasWrites { get; set; }

    /// <summary>
    /// Gets or sets the <see cref="TransactionPart.Id"/> of the transaction part that contains the command's keys.
    /// </summary>
    internal int Part { get; set; }
}
