namespace Firecloud.Protocol.Transactions;

/// <summary>The counts of the transaction events that a coordinator has seen as a shard owner since it started.</summary>
internal sealed class TransactionCounters
{
    /// <summary>Gets or sets the number of commits that were written to a slot.</summary>
    public long Commits { get; set; }

    /// <summary>Gets or sets the number of steps that met an older transaction's lock or found that a key had changed.</summary>
    public long Conflicts { get; set; }

    /// <summary>Gets or sets the number of requests that had to wait for a lock.</summary>
    public long LockWaits { get; set; }

    /// <summary>Gets or sets the number of transactions whose overdue locks were resolved.</summary>
    public long Resolved { get; set; }
}
