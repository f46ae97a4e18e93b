using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Transactions;

/// <summary>Consecutive commands of one connection, which take effect in their order.</summary>
/// <param name="commands">The commands. The list must not change until the pipeline has completed.</param>
/// <param name="priority">The result of <see cref="TransactionContext.CreatePriority"/>.</param>
internal abstract class Pipeline(IReadOnlyList<AtomicCommand> commands, long priority)
{
    private volatile IReadOnlyList<AtomicCommand> _commands = commands;

    /// <summary>Gets the commands, or an empty list if the pipeline has been canceled.</summary>
    public IReadOnlyList<AtomicCommand> Commands => _commands;

    public long Priority => priority;

    public bool MayWrite => Commands.Any(command => command.MayUseAnyKey || command.Keys.Exists(key => key.MayWrite));

    /// <summary>Gets a value indicating whether the user may lock keys, which needs write rights.</summary>
    public bool MayLock { get; init; } = true;

    /// <summary>Gets the number of commands at the start of the pipeline that have a result.</summary>
    public int CompletedCount { get; internal set; }

    /// <summary>
    /// Gets a write with an unknown outcome, or null. Before its next command, the connection must fence this write so that it
    /// cannot take effect later.
    /// </summary>
    public UnknownWrite? WriteToFence { get; internal set; }

    /// <summary>
    /// Gets a value indicating whether the connection must run the remaining commands one after another, until one of them fails.
    /// </summary>
    public bool IsSplit { get; internal set; }

    /// <summary>Gets a value indicating whether the pipeline leaves its group if the group's keys are contended.</summary>
    internal bool MaySplit => SpansCells && Commands.Count > 1;

    /// <summary>Gets or sets the time of the submission, on the monotonic clock in milliseconds.</summary>
    internal long SubmittedMs { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether the commands' declared keys spanned several cells when the pipeline was submitted.
    /// </summary>
    internal bool SpansCells { get; set; }

    /// <summary>Gets or sets a value indicating whether a command of the current evaluation was deferred.</summary>
    internal bool IsDeferred { get; set; }

    /// <summary>Cancels the commands that have not started. Any thread may call this method.</summary>
    public void Cancel() => _commands = [];

    /// <summary>
    /// Counts the values that a command group has read against the memory limit. Any thread may call this method.
    /// </summary>
    /// <param name="bytes">The total size of the values in bytes, which replaces the previous total.</param>
    /// <returns>The refusal if the values do not fit, or null.</returns>
    public virtual OperationResult? ChargeReads(long bytes) => null;

    /// <summary>
    /// Notifies the connection that the pipeline has ended. The connection must resubmit any commands beyond the first
    /// <see cref="CompletedCount"/>.
    /// </summary>
    public abstract void Complete();
}
