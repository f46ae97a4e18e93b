using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// The state that all shard owners of one coordinator share, including its identity, clocks, in-flight calls and outbox.
/// </summary>
internal sealed class ProposerContext
{
    private readonly ShardOwner?[] _shards;

    public ProposerContext(
        Configuration configuration,
        int self,
        ulong boot,
        ProposerLimits limits,
        Rules rules,
        ProposerContext? previous
    )
    {
        Configuration = configuration;
        Self = self;
        Boot = boot;
        Limits = limits;
        MaxValueBytes = limits.MaxValueBytes;
        Rules = rules;
        Cache = new KeyCache(limits.MaxCachedKeys, limits.MaxMemoryBytes / 4 * limits.CacheScale);
        Outbox = new ProposerOutbox(configuration.Members.Count, limits.MaxBatches);
        DelayedAccepts = new DelayedAccepts(configuration.Votes.AllMembers, self, limits.AcceptDelayMs);
        DeltaRecipients = new DeltaRecipients(configuration.Votes.AllMembers.Without(self));
        Calls = new QuorumCallTable(configuration, self, limits, Outbox, previous?.Calls);
        Reachability = new Reachability(configuration, self);
        LastSequence = previous?.LastSequence ?? 0;
        WallMs = previous?.WallMs ?? 0;
        ClockUncertaintyMs = previous?.ClockUncertaintyMs ?? 0;
        Router = previous?.Router;
        LargeValues = previous?.LargeValues;
        ThrottledWrites = previous?.ThrottledWrites ?? 0;
        Leases = previous?.Leases ?? new LeaseClock();
        History = previous?.History ?? new WriteHistory(boot, limits.MaxCachedKeys, Leases);
        // Release the expiration throttle slowly, because a higher write rate causes more expirations only one TTL later.
        ExpirationThrottle = previous?.ExpirationThrottle ?? new(limits.ThrottleAfterMs, releaseMs: 30_000, maxMsPerItem: 50);
        PurgeThrottle = previous?.PurgeThrottle ?? new(limits.ThrottleAfterMs, releaseMs: 3000, maxMsPerItem: 1);
        // Throttle the creation of transaction commit slots only if their cleanup cannot keep up, which means that one cleanup
        // pass lasts for the entire cleanup interval.
        var passMs = (int)SlotCleaner.Interval.TotalMilliseconds;
        SlotThrottle = previous?.SlotThrottle ?? new(passMs, releaseMs: 2 * passMs, maxMsPerItem: 10);
        Pages = previous?.Pages ?? new PageThrottle();
        LockWaits = new LockWaitTable(limits);
        DistributedLocks = new DistributedLockQueues(Outbox);
        Reserve = new ReserveGuard(this);
        Caches = previous?.Caches ?? new CacheAdmission(limits.Caches);
        _shards = new ShardOwner?[configuration.Shards];
        Log = new CommitLog(this);
        DeferredReplies = new DeferredReplyQueue(this);
        Agreement = new AgreementCheck(this);
        HandOvers = new HandOverTracker(this);
        ContendedKeys = new ContendedKeys(limits.MaxDedupEntries);
        TransactionCounters = previous?.TransactionCounters ?? new TransactionCounters();
    }

    public Configuration Configuration { get; }

    /// <summary>Gets the index of the local member.</summary>
    public int Self { get; }

    public ulong Boot { get; }

    public ProposerLimits Limits { get; }

    /// <summary>Gets or sets the current value of <see cref="ProposerLimits.MaxValueBytes"/>.</summary>
    public int MaxValueBytes { get; set; }

    public Rules Rules { get; }

    public Reachability Reachability { get; }

    /// <summary>Gets or sets the monotonic time at which the responsive members last came to form a quorum, or null.</summary>
    public long? QuorumRegainedMs { get; set; }

    public QuorumCallTable Calls { get; }

    public DeltaRecipients DeltaRecipients { get; }

    public ProposerOutbox Outbox { get; }

    public DelayedAccepts DelayedAccepts { get; }

    public LargeAccepts LargeAccepts => field ??= new LargeAccepts(this);

    /// <summary>Gets the record cache that all shards share.</summary>
    public KeyCache Cache { get; }

    /// <inheritdoc cref="QuorumCallTable.NowMs"/>
    public long NowMs => Calls.NowMs;

    /// <summary>
    /// Gets or sets the time against which expirations are checked, in Unix milliseconds. A value of 0 disables wall-clock
    /// expiration.
    /// </summary>
    public long WallMs { get; set; }

    /// <summary>Gets or sets how far the actual time may be ahead of <see cref="WallMs"/>, in milliseconds.</summary>
    public long ClockUncertaintyMs { get; set; }

    /// <summary>Gets the time from which a time to live is measured, in Unix milliseconds.</summary>
    public long LatestWallMs => WallMs + ClockUncertaintyMs;

    public LeaseClock Leases { get; }

    public WriteHistory History { get; }

    /// <summary>Gets the throttle for the writes that give a key an expiration time.</summary>
    public WriteThrottle ExpirationThrottle { get; }

    /// <summary>Gets the throttle for deletes, which follows the rate at which the slowest member accepts tombstones.</summary>
    public WriteThrottle PurgeThrottle { get; }

    /// <summary>
    /// Gets the throttle for creating commit slots. A transaction creates its commit slot before it locks any key.
    /// </summary>
    public WriteThrottle SlotThrottle { get; }

    public PageThrottle Pages { get; }

    public BulkWritePacer BulkWrites { get; } = new();

    /// <summary>
    /// Gets or sets the total size of all expired values, in the units of <see cref="WriteThrottle.CountItems"/>.
    /// </summary>
    public long ExpiredValueItems { get; set; }

    /// <summary>Gets or sets the number of writes that were throttled by asking the gateway to delay the result.</summary>
    public long ThrottledWrites { get; set; }

    /// <summary>Gets or sets the router of the local gateway, which knows the cells that are unavailable.</summary>
    public CellRouter? Router { get; set; }

    /// <inheritdoc cref="GatewayLimits.LargeValues"/>
    public LargeValueSizes? LargeValues { get; set; }

    public DeferredReplyQueue DeferredReplies { get; }

    public AgreementCheck Agreement { get; }

    public LockWaitTable LockWaits { get; }

    public DistributedLockQueues DistributedLocks { get; }

    public ReserveGuard Reserve { get; }

    public CacheAdmission Caches { get; }

    public HandOverTracker HandOvers { get; }

    public ContendedKeys ContendedKeys { get; }

    public CommitLog Log { get; }

    public IEnumerable<ShardOwner> OwnedShards => _shards.OfType<ShardOwner>().Where(shard => shard.IsOwner);

    public TransactionCounters TransactionCounters { get; }

    /// <summary>
    /// Gets the highest sequence number that this coordinator has assigned to a version in any shard. Every version that it
    /// assigns from now on has a higher number.
    /// </summary>
    public ulong LastSequence { get; private set; }

    /// <summary>Returns this node's state for a shard, which the node need not own.</summary>
    public ShardOwner GetOwner(int shard) => _shards[shard] ??= new ShardOwner(this, shard);

    /// <summary>
    /// Assigns a new version whose sequence number is higher than any that this coordinator has assigned in any shard.
    /// </summary>
    /// <param name="ballot">The current ballot of the shard.</param>
    public RecordVersion NextVersion(Ballot ballot) => new(ballot, ++LastSequence);

    /// <summary>
    /// Accounts for the background work that a write will cause, such as expiration or tombstone purging, and returns how long to
    /// delay the write's result, in milliseconds.
    /// </summary>
    public int Throttle(Request request, Record? previous, Record record)
    {
        var isPage = PageKeys.Contains(request.Key.Span);
        var delayMs =
            ReservedKeys.Contains(request.Key) && !isPage
                ? ThrottleSlot(request, record)
                : ThrottleKey(request, previous, record);
        if (isPage)
            Pages.OnPageWritten(request.Id.Client, record, NowMs);
        else if (request.Operation.Kind == OperationKind.Finish)
            delayMs = Math.Max(delayMs, Pages.GetDelayMs(request, NowMs));
        ThrottledWrites += delayMs > 0 ? 1 : 0;
        return Math.Max(delayMs, BulkWrites.GetDelayMs(request.Operation, NowMs));
    }

    // Commit slots are the only reserved keys throttled here, because delaying a distributed lock would use up its lease.
    private int ThrottleSlot(Request request, Record record)
    {
        if (!TransactionKeys.IsSlot(request.Key.Span))
            return 0;
        if (record.IsTombstone)
            SlotThrottle.OnProgress(1, NowMs);
        var isCreation = request.Operation.IsBlind && record.Value.AsSpan().SequenceEqual(CommitRecord.Empty);
        return isCreation ? SlotThrottle.Charge(request.Id.Client, 1, NowMs) : 0;
    }

    // Throttles deletes and writes that add an expiration. Renewing an expiration is exempt, because it adds no background work.
    private int ThrottleKey(Request request, Record? previous, Record record)
    {
        WriteThrottle? throttle = null;
        if (record.IsTombstone && request.Operation.DeletesKey)
            throttle = PurgeThrottle;
        else if (record.EffectiveExpiresAt != 0 && previous is not { EffectiveExpiresAt: not 0 })
            throttle = ExpirationThrottle;
        var delayMs = throttle?.Charge(request.Id.Client, 1 + WriteThrottle.CountItems(record.Value), NowMs) ?? 0;
        // Do not delay a conditional write with a short TTL, such as SET NX PX. It may acquire an application's lock, which could
        // expire during the delay.
        var expiresSoon = !record.IsTombstone && record.EffectiveExpiresAt - WallMs < WriteThrottle.MinDelayedLockMs;
        return expiresSoon && request.Operation is { IsBlind: false, Step: null } ? 0 : delayMs;
    }

    /// <summary>Returns the delta of a value, or null if it has none or no member would receive it.</summary>
    /// <inheritdoc cref="DeltaCodec.Encode" path="/param[@name='value' or @name='parts']"/>
    public byte[]? CreateDelta(byte[] value, params ReadOnlySpan<(ArraySegment<byte> Part, DeltaBase Base)> parts) =>
        DeltaRecipients.Members.IsEmpty ? null : DeltaCodec.Encode(value, Limits.MinDeltaCopyBytes, parts);
}
