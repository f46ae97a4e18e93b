using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Space;

/// <summary>
/// Combines the members' <see cref="CacheSpace"/> reports. It decides whether cache writes wait or are refused.
/// See "Eviction" in docs/internals/protocol.md.
/// </summary>
/// <param name="caches">The keys that hold caches.</param>
internal sealed class CacheAdmission(CacheKeys caches)
{
    // A member repeats its report at a shorter interval than this.
    private const int ReportLifetimeMs = 600;

    // Waiting writes delay their connections' other commands, so they are refused early if eviction finds nothing to delete.
    private const int MaxEvictionWaitMs = 3000;
    private const int MaxCompactionWaitMs = 30_000;

    // A library stores an entry and then adds it to a tag, which has no expiration. Refusing only the second write would make
    // the entry survive the tag's invalidation, so such writes may take this part of the cache margin.
    private const long TagAllowanceBytes = 2 << 20;

    private readonly (CacheSpace? Report, long ExpiresMs)[] _reports = new (CacheSpace?, long)[Votes.MaxMembers];
    private long? _fullSinceMs;
    private long _tagBytes;

    /// <summary>Gets the space for caches that every member of some quorum has, or null if a quorum has plenty.</summary>
    public long? FreeBytes { get; private set; }

    /// <summary>Gets a value indicating whether the members outside their cache margin form no quorum.</summary>
    public bool IsFull => _fullSinceMs is not null;

    /// <summary>Gets a value indicating whether cache writes are refused without waiting.</summary>
    public bool RefusesWrites { get; private set; }

    /// <summary>Gets the usable members that have reported a shortage.</summary>
    public MemberSet ShortMembers { get; private set; }

    public void OnReport(CacheSpace report, long nowMs) => _reports[report.From] = (report, nowMs + ReportLifetimeMs);

    public void Update(Votes votes, MemberSet usable, long nowMs)
    {
        if (caches.IsEmpty)
            return;
        ShortMembers = [];
        var withSpace = usable;
        foreach (var member in usable)
        {
            if (_reports[member] is not ({ } report, var expiresMs) || nowMs >= expiresMs)
                continue;
            ShortMembers = ShortMembers.With(member);
            withSpace = report.IsFull ? withSpace.Without(member) : withSpace;
        }
        FreeBytes = GetQuorumFreeBytes(votes, usable);
        var isFull = withSpace != usable && !votes.IsQuorum(withSpace);
        _fullSinceMs = isFull ? _fullSinceMs ?? nowMs : null;
        _tagBytes = isFull ? _tagBytes : 0;
        RefusesWrites = nowMs - _fullSinceMs >= (FreeBytes > 0 ? MaxCompactionWaitMs : MaxEvictionWaitMs);
    }

    /// <summary>Returns the status with which to reject a request that adds data, or null to admit it.</summary>
    public ReplyStatus? Admit(Request request)
    {
        if (!IsFull || !WritesCache(request.Key, request.Operation, request.DecodeCommit(), out var expires))
            return null;
        if (RefusesWrites)
            return ReplyStatus.DiskFull;
        if (expires || _tagBytes >= TagAllowanceBytes)
            return ReplyStatus.Busy; // The gateway retries the request until its timeout.
        _tagBytes += request.Operation.SizeInBytes;
        return null;
    }

    /// <summary>Returns true if the owner probably makes a write wait.</summary>
    public bool Delays(Key key, Operation operation) =>
        IsFull
        && WritesCache(key, operation, TransactionKeys.IsSlot(key.Span) ? CommitRecord.Decode(operation.Value) : null, out _);

    private bool WritesCache(Key key, Operation operation, CommitRecord? commit, out bool expires)
    {
        expires = operation.ExpiresAt != 0;
        if (commit is null)
            return caches.Contains(PageKeys.GetCollectionKey(key.Span));
        var writes = commit.Writes.Where(write => write.Value is not null && caches.Contains(write.Key.Span)).ToList();
        expires = writes.Exists(write => write.ExpiresAt != 0);
        return writes.Count > 0;
    }

    // Adds the members in descending order of their space until they form a quorum.
    private long? GetQuorumFreeBytes(Votes votes, MemberSet usable)
    {
        long? freeBytes = null;
        var members = usable - ShortMembers;
        while (!votes.IsQuorum(members))
        {
            CacheSpace? best = null;
            foreach (var member in usable - members)
                best = best?.FreeBytes >= _reports[member].Report!.FreeBytes ? best : _reports[member].Report;
            if (best is null)
                return null;
            members = members.With(best.From);
            freeBytes = best.FreeBytes;
        }
        return freeBytes;
    }
}
