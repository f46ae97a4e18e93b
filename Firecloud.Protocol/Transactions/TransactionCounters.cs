namespace Firecloud.Protocol.Transactions;

/// <summary>Counts the transaction events in the shards that a coordinator owns, since the coordinator started.</summary>
internal sealed class TransactionCounters
{
    /// <summary>Gets or sets the number of commit records written.</summary>
    public long Commits { get; set; }

    /// <summary>Gets or sets the number of <see cref="Commits"/> that were written to the commit log.</summary>
    public long LoggedCommits { get; set; }

    /// <summary>
    /// Gets or sets the number of requests that conflicted with an older transaction's lock or failed validation.
    /// </summary>
    public long Conflicts { get; set; }

    /// <summary>Gets or sets the number of requests that had to wait for a lock.</summary>
    public long LockWaits { get; set; }

    /// <summary>Gets or sets the number of transactions whose overdue locks were resolved.</summary>
    public long Resolved { get; set; }
}
