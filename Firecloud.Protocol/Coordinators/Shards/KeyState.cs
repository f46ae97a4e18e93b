using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>A transaction lock that no replica stores.</summary>
/// <param name="Lock">The lock.</param>
/// <param name="Request">The Lock request, which receives the deduplication entry of the transaction's write.</param>
internal sealed record MemoryLock(TransactionLock Lock, Request Request);

/// <summary>The cached record and the in-flight work that a shard owner tracks for one key under its current ballot.</summary>
/// <param name="key">The key that this state belongs to.</param>
/// <param name="cache">The cache that accounts for the size of the key's record.</param>
internal sealed class KeyState(Key key, KeyCache cache)
{
    public Key Key { get; } = key;

    /// <summary>
    /// Gets or sets the latest record, which may still be in flight. Null until the record has been read or written under the
    /// current ballot.
    /// </summary>
    public Record? Latest
    {
        get;
        set
        {
            cache.OnRecordReplaced(field, value);
            field = value;
            BeforeSettlement = null;
            if (value is null)
                History = null;
        }
    }

    /// <summary>
    /// Gets or sets the key's record as it was before the writes that are queued but not yet sent. The value is null if there are
    /// no such writes or the record is unknown.
    /// </summary>
    public Record? BeforeUnsentWrites { get; set; }

    /// <summary>Gets or sets the record that <see cref="Latest"/> repeats in order to settle the key, or null.</summary>
    public Record? BeforeSettlement { get; set; }

    /// <summary>Gets the record against which reads are validated, so that settling a key does not fail its readers.</summary>
    public Record LastChange => BeforeSettlement ?? Latest!;

    /// <summary>Gets or sets the members that have promised the current ballot, and have no newer record of the key.</summary>
    public MemberSet Examined { get; set; }

    /// <summary>Gets or sets the call that has asked the remaining members for their records, or null if none has.</summary>
    public ExaminationCall? Examination { get; set; }

    /// <summary>Gets the latest value as the next write's delta base, which is empty if the value is absent or unknown.</summary>
    public DeltaBase DeltaBase => Latest is { Value: { } value } ? new(Key, Latest.Version, value) : default;

    /// <summary>Gets or sets the requests that were executed around a takeover, or null if they are not tracked.</summary>
    public RetryHistory? History
    {
        get;
        set
        {
            cache.AddBytes((value?.SizeInBytes ?? 0) - (field?.SizeInBytes ?? 0));
            field = value;
        }
    }

    /// <summary>Gets or sets the time at which the shard owner considers the value's lease to start, in monotonic ms.</summary>
    public long KnownSinceMs { get; set; }

    /// <summary>
    /// Gets or sets the key's latest chosen (committed) version. Earlier versions with the current ballot also count as chosen.
    /// </summary>
    public RecordVersion ChosenUpTo { get; set; }

    // Allocated lazily, because the cache can hold 100,000 keys and few of them have waiting requests.
    private List<PendingOperation>? _waiting;

    public RecordCall? PendingPrepare { get; set; }

    /// <summary>Gets the requests that are waiting for the Prepare call, in arrival order.</summary>
    public List<PendingOperation> Waiting => _waiting ??= [];

    /// <summary>Gets or sets the requests that are waiting for a transaction's lock, or null if there are none.</summary>
    public LockQueue? LockQueue { get; set; }

    /// <summary>
    /// Gets or sets the monotonic time from which the age of the record's transaction lock is measured, in milliseconds. The
    /// lock's own timestamp is unsuitable, because it may come from another node's clock.
    /// </summary>
    public long LockedSinceMs { get; set; }

    /// <summary>Gets or sets the transaction lock that exists only in this cache, or null. An eviction drops it.</summary>
    public MemoryLock? MemoryLock { get; set; }

    /// <summary>Gets the key's transaction lock of either kind, or null.</summary>
    public TransactionLock? Lock => MemoryLock?.Lock ?? Latest?.Lock;

    /// <summary>Gets or sets a value indicating whether a commit that writes the key is being logged.</summary>
    public bool IsCommitting { get; set; }

    /// <summary>Gets or sets the claim of the last blind commit that will write the key, or null if there is none.</summary>
    public KeyClaim? Claim { get; set; }

    /// <summary>Gets or sets the number of commits that have read the key and are being logged.</summary>
    public int CommittingReaders { get; set; }

    /// <summary>
    /// Gets or sets the key's latest record in the commit log, until a quorum has accepted it. While the key is being loaded,
    /// this is the record to replay.
    /// </summary>
    public Record? Logged { get; set; }

    /// <summary>Gets the latest version that can no longer be lost, because it is chosen or logged.</summary>
    public RecordVersion DecidedUpTo => Logged is null ? ChosenUpTo : RecordVersion.Max(ChosenUpTo, Logged.Version);

    /// <summary>The key's writes (Accept calls) whose outcome is not known yet, in version order.</summary>
    public SmallList<AcceptCall> InFlight;

    /// <summary>
    /// Gets or sets the latest Accept call under the current ballot. The property is reset to null when the call finishes. A
    /// call that writes a tombstone is kept until the tombstone is purged.
    /// </summary>
    public AcceptCall? LastAccept { get; set; }

    /// <summary>The replies that are waiting for a Confirm call or for their version to be chosen.</summary>
    public SmallList<DeferredReply> DeferredReplies;

    /// <summary>
    /// Gets or sets a value indicating whether the owner must rewrite the record under a new version after reading it. This is
    /// needed when a replica rejects the current version because it is older than a tombstone that the replica has purged.
    /// </summary>
    public bool NeedsRewrite { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether a replica has reported the value as expired. The owner checks the expiration after
    /// it has read the record.
    /// </summary>
    public bool NeedsExpiryCheck { get; set; }

    /// <summary>Gets or sets the number of accesses since the last eviction pass, capped at 2.</summary>
    public int AccessCount { get; set; }

    /// <summary>
    /// Gets a value indicating whether the key has no pending work and can be evicted from the cache. Pending work includes
    /// calls, replies and a tombstone that is waiting to be purged.
    /// </summary>
    public bool IsIdle => !HasWaitingRequests && !HasUnfinishedWrites;

    /// <summary>Gets a value indicating whether a Prepare call, a request, a commit or a reply is pending for the key.</summary>
    public bool HasWaitingRequests =>
        PendingPrepare is not null
        || Examination is { IsDone: false }
        || _waiting is { Count: > 0 }
        || DeferredReplies.Count > 0
        || LockQueue is not null
        || AwaitsCommit;

    /// <summary>Gets a value indicating whether a commit that reads or writes the key keeps other writes from it.</summary>
    public bool AwaitsCommit => IsCommitting || CommittingReaders > 0 || Claim is not null;

    /// <summary>Gets a value indicating whether a write is in flight or a tombstone is awaiting its purge.</summary>
    public bool HasUnfinishedWrites => InFlight.Count > 0 || LastAccept is { Record.IsTombstone: true };

    public void CountAccess() => AccessCount = Math.Min(AccessCount + 1, 2);

    /// <summary>Adds an executed retry to <see cref="History"/>, and discards the history if it is full.</summary>
    public void AddToHistory(DedupEntry retry)
    {
        var history = History;
        History = null; // The cache accounts for the size that the history has when it is assigned.
        History = history?.TryAdd(retry) == true ? history : null;
    }

    /// <summary>Removes and returns the requests that were waiting for the Prepare call.</summary>
    public List<PendingOperation> TakeWaiting()
    {
        var waiting = Waiting;
        _waiting = null;
        return waiting;
    }

    /// <summary>Returns the undecided Accept call of the given request, or null if there is none.</summary>
    public AcceptCall? FindInFlight(RequestId request)
    {
        for (var i = 0; i < InFlight.Count; i++)
        {
            if (InFlight[i].PendingOperation?.Request.Id == request)
                return InFlight[i];
        }
        return null;
    }

    /// <summary>
    /// Drops the reference to a finished Accept call, so that the call can be garbage-collected. The reference is kept if the
    /// call wrote a tombstone that has not been purged yet.
    /// </summary>
    public void Release(AcceptCall call)
    {
        if (LastAccept == call && !call.AwaitsPurge)
            LastAccept = null;
    }
}
