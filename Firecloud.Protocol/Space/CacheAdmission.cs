using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Space;

/// <summary>
/// Decides whether cache writes are admitted, delayed or refused, based on the members' <see cref="CacheSpace"/> reports. See
/// "Eviction" in docs/internals/protocol.md.
/// </summary>
/// <param name="caches">The keys that are treated as cache entries.</param>
internal sealed class CacheAdmission(CacheKeys caches)
{
    // How long a free-space report stays valid. Members resend their reports at a shorter interval.
    private const int ReportLifetimeMs = 600;

    // How long cache writes wait for eviction before they are refused. The timeout is short because a waiting write blocks the
    // later commands on its connection.
    private const int MaxEvictionWaitMs = 3000;
    private const int MaxCompactionWaitMs = 30_000;

    // The number of bytes of non-expiring writes that are still admitted when the cache is full. Caching libraries store an entry
    // and then add it to a non-expiring tag set. If only the second write were refused, invalidating the tag would miss the
    // entry.
    private const long TagAllowanceBytes = 2 << 20;

    private readonly (CacheSpace? Report, long ExpiresMs)[] _reports = new (CacheSpace?, long)[Votes.MaxMembers];
    private long? _fullSinceMs;
    private long _tagBytes;

    /// <summary>
    /// Gets the number of bytes of cache data that a quorum can still store, or null if the members with ample space form a
    /// quorum.
    /// </summary>
    public long? FreeBytes { get; private set; }

    /// <summary>Gets a value indicating whether too few members have free cache space to form a quorum.</summary>
    public bool IsFull => _fullSinceMs is not null;

    /// <summary>Gets a value indicating whether cache writes are refused without waiting.</summary>
    public bool RefusesWrites { get; private set; }

    /// <summary>Gets the reachable voting members that have reported being low on cache space.</summary>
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
            if (report.IsFull)
                withSpace = withSpace.Without(member);
        }
        FreeBytes = GetQuorumFreeBytes(votes, usable);
        var isFull = withSpace != usable && !votes.IsQuorum(withSpace);
        if (isFull)
        {
            _fullSinceMs ??= nowMs;
        }
        else
        {
            _fullSinceMs = null;
            _tagBytes = 0;
        }
        RefusesWrites = nowMs - _fullSinceMs >= (FreeBytes > 0 ? MaxCompactionWaitMs : MaxEvictionWaitMs);
    }

    /// <summary>Returns the rejection status for a write that adds data, or null if the write is admitted.</summary>
    public ReplyStatus? Admit(Request request)
    {
        if (!IsFull || !WritesCache(request.Key, request.Operation, request.DecodeCommit(), out var isEvictable))
            return null;
        if (RefusesWrites)
            return ReplyStatus.DiskFull;
        if (isEvictable || _tagBytes >= TagAllowanceBytes)
            return ReplyStatus.Busy; // The gateway retries the request until its timeout.
        _tagBytes += request.Operation.SizeInBytes;
        return null;
    }

    /// <summary>Returns true if the key's owner is likely to delay the write because the cache is full.</summary>
    public bool Delays(Key key, Operation operation) =>
        IsFull
        && WritesCache(key, operation, TransactionKeys.IsSlot(key.Span) ? CommitRecord.Decode(operation.Value) : null, out _);

    private bool WritesCache(Key key, Operation operation, CommitRecord? commit, out bool isEvictable)
    {
        if (commit is null)
        {
            var name = PageKeys.GetCollectionKey(key.Span);
            isEvictable = operation.ExpiresAt != 0 || caches.NeedsNoExpiration(name);
            return caches.Contains(name);
        }
        var writes = commit.Writes.Where(write => write.Value is not null && caches.Contains(write.Key.Span)).ToList();
        isEvictable = writes.Exists(write => write.ExpiresAt != 0 || caches.NeedsNoExpiration(write.Key.Span));
        return writes.Count > 0;
    }

    // Builds a quorum from the members with the most free cache space, and returns the smallest free space in that quorum.
    private long? GetQuorumFreeBytes(Votes votes, MemberSet usable)
    {
        long? freeBytes = null;
        var members = usable - ShortMembers;
        while (!votes.IsQuorum(members))
        {
            CacheSpace? best = null;
            foreach (var member in usable - members)
            {
                var report = _reports[member].Report!;
                if (best is null || report.FreeBytes > best.FreeBytes)
                    best = report;
            }
            if (best is null)
                return null;
            members = members.With(best.From);
            freeBytes = best.FreeBytes;
        }
        return freeBytes;
    }
}
