using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// The state of a proposer that lasts as long as its node runs: its clocks, counters and throttles. Everything else belongs to a
/// <see cref="ProposerContext"/>, and ends with its epoch.
/// </summary>
internal sealed class ProposerNode
{
    public ProposerNode(ulong boot, ProposerLimits limits)
    {
        History = new WriteHistory(boot, limits.MaxCachedKeys, Leases);
        Throttles = new WriteThrottles(limits.ThrottleAfterMs);
        Caches = new CacheAdmission(limits.Caches);
    }

    /// <summary>Gets or sets the current monotonic time, in milliseconds.</summary>
    public long NowMs { get; set; }

    /// <summary>
    /// Gets or sets the time against which expirations are checked, in Unix milliseconds. A value of 0 disables wall-clock
    /// expiration.
    /// </summary>
    public long WallMs { get; set; }

    /// <summary>Gets or sets how far the actual time may be ahead of <see cref="WallMs"/>, in milliseconds.</summary>
    public long ClockUncertaintyMs { get; set; }

    /// <summary>Gets the time from which a time to live is measured, in Unix milliseconds.</summary>
    public long LatestWallMs => WallMs + ClockUncertaintyMs;

    /// <summary>Gets or sets a function that returns true if the members are able to delete a range at once.</summary>
    public Func<bool> MayDeleteRanges { get; set; } = () => false;

    /// <summary>Gets or sets the monotonic time at which this node last started to delete a range, in milliseconds.</summary>
    public long LastRangeDeletionMs { get; set; } = long.MinValue;

    public LeaseClock Leases { get; } = new();

    /// <summary>Gets the monotonic times from which this node has measured the leases that other owners wrote.</summary>
    public Dictionary<(Key Key, RecordVersion Modified), long> InheritedLeaseStarts { get; } = [];

    public WriteHistory History { get; }

    public WriteThrottles Throttles { get; }

    public CacheAdmission Caches { get; }

    public TransactionCounters TransactionCounters { get; } = new();

    /// <summary>Gets or sets the router of the local gateway, which knows the cells that are unavailable.</summary>
    public CellRouter? Router { get; set; }

    /// <inheritdoc cref="GatewayLimits.LargeValues"/>
    public LargeValueSizes? LargeValues { get; set; }

    /// <summary>Gets or sets the ID of the latest quorum call. No ID is reused in a later epoch.</summary>
    public ulong LastCallId { get; set; }

    /// <summary>
    /// Gets the highest sequence number that this coordinator has assigned to a version in any shard. Every version that it
    /// assigns from now on has a higher number.
    /// </summary>
    public ulong LastSequence { get; private set; }

    /// <summary>
    /// Assigns a new version whose sequence number is higher than any that this coordinator has assigned in any shard.
    /// </summary>
    /// <param name="ballot">The current ballot of the shard.</param>
    public RecordVersion NextVersion(Ballot ballot) => new(ballot, ++LastSequence);
}
