using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>The state that all shard owners of one coordinator share during one epoch, such as its quorum calls.</summary>
internal sealed class ProposerContext
{
    private readonly ShardOwner?[] _shards;

    public ProposerContext(
        Configuration configuration,
        int self,
        ulong boot,
        ProposerLimits limits,
        Rules rules,
        ProposerNode node
    )
    {
        Node = node;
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
        Calls = new QuorumCallTable(configuration, self, limits, Outbox, node);
        Reachability = new Reachability(configuration, self);
        LockWaits = new LockWaitTable(limits);
        DistributedLocks = new DistributedLockQueues(Outbox);
        Reserve = new ReserveGuard(this);
        _shards = new ShardOwner?[configuration.Shards];
        Log = new CommitLog(this);
        Cell = new CellOwner(this, Log);
        Marks = new RangeMarks(this);
        Deleter = new RangeDeleter(this);
        DeferredReplies = new DeferredReplyQueue(this);
        Agreement = new AgreementCheck(this);
        HandOvers = new HandOverTracker(this);
        ContendedKeys = new ContendedKeys(limits.MaxDedupEntries);
    }

    /// <summary>Gets the state that outlives this epoch.</summary>
    public ProposerNode Node { get; }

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

    /// <inheritdoc cref="ProposerNode.NowMs"/>
    public long NowMs => Node.NowMs;

    public BulkWritePacer BulkWrites { get; } = new();

    /// <summary>
    /// Gets or sets the total size of all expired values, in the units of <see cref="WriteThrottle.CountItems"/>.
    /// </summary>
    public long ExpiredValueItems { get; set; }

    public DeferredReplyQueue DeferredReplies { get; }

    public AgreementCheck Agreement { get; }

    public LockWaitTable LockWaits { get; }

    public DistributedLockQueues DistributedLocks { get; }

    public ReserveGuard Reserve { get; }

    public HandOverTracker HandOvers { get; }

    public ContendedKeys ContendedKeys { get; }

    public CommitLog Log { get; }

    public CellOwner Cell { get; }

    public RangeMarks Marks { get; }

    public RangeDeleter Deleter { get; }

    public IEnumerable<ShardOwner> OwnedShards => _shards.OfType<ShardOwner>().Where(shard => shard.IsOwner);

    /// <summary>Returns this node's state for a shard, which the node need not own.</summary>
    public ShardOwner GetOwner(int shard) => _shards[shard] ??= new ShardOwner(this, shard);

    /// <summary>
    /// Accounts for the background work that a write will cause, such as expiration or tombstone purging, and returns how long to
    /// delay the write's result, in milliseconds.
    /// </summary>
    public int Throttle(Request request, Record? previous, Record record) =>
        Math.Max(
            Node.Throttles.Charge(request, previous, record, NowMs, Node.WallMs),
            BulkWrites.GetDelayMs(request.Operation, NowMs)
        );

    /// <summary>Returns the delta of a value, or null if it has none or no member would receive it.</summary>
    /// <inheritdoc cref="DeltaCodec.Encode" path="/param[@name='value' or @name='parts']"/>
    public byte[]? CreateDelta(byte[] value, params ReadOnlySpan<(ArraySegment<byte> Part, DeltaBase Base)> parts) =>
        DeltaRecipients.Members.IsEmpty ? null : DeltaCodec.Encode(value, Limits.MinDeltaCopyBytes, parts);
}
