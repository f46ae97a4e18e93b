// A request's flags and attempt number select only the part of the reserve that it may use. The cost is computed from the record
// that the owner would write, so no client can exceed the budget. See "Full stores" in docs/internals/protocol.md.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Space;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Limits the writes of a coordinator while the members with free space do not form a quorum.</summary>
internal sealed class ReserveGuard(ProposerContext context)
{
    // A commit slot of this size holds an outcome, but no writes.
    private const int MaxEmptySlotBytes = 16;

    // The size limit for an invalidation, and for the holder's name in a renewal that counts as a removal.
    private const int MaxSmallValueBytes = 256;

    // The time until a write shows in the budgets, which is the interval of the space checks plus that of the heartbeats.
    private const double ReportDelayMs = 500;

    // Unreported bytes of named locks and invalidations are counted separately, so that a burst of removals cannot delay them.
    private UnreportedBytes _unreportedSmall;
    private UnreportedBytes _unreported;

    /// <summary>Gets or sets the budget that each member last reported.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; set; } = ReserveBudget.AllUnlimited;

    /// <summary>Gets a value indicating whether writes need the reserve.</summary>
    public bool IsActive => !context.Reachability.DiskFullMembers.IsEmpty && !context.Reachability.HasDiskSpace;

    /// <summary>Gets a value indicating whether a quorum has a budget for values.</summary>
    public bool HasValueBudget => GetBudgetBytes(ReserveTier.Removal) > 0;

    /// <summary>Gets the budget for <see cref="ReserveTier.Growth"/>, which is unlimited while a quorum has space.</summary>
    public long GrowthBudgetBytes => IsActive ? GetBudgetBytes(ReserveTier.Growth) : long.MaxValue;

    /// <summary>
    /// Returns the rejection status if there is not enough space for a request, or null to admit it. A retry is never rejected,
    /// because an earlier attempt may have been applied and the client needs that result.
    /// </summary>
    public ReplyStatus? GetRejectionReason(Request request)
    {
        var isLimited = (IsActive || context.Node.Caches.IsFull) && request.Attempt == 1 && AddsData(request);
        return !isLimited ? null
            : IsActive ? ReplyStatus.DiskFull
            : context.Node.Caches.Admit(request);
    }

    /// <summary>Charges the write of a request to the budget.</summary>
    /// <param name="pending">The request.</param>
    /// <param name="previous">The record that the write replaces.</param>
    /// <param name="decision">The change. A decision that changes nothing still stores the record again.</param>
    /// <returns>The status with which to reject the request, or null if it may write.</returns>
    public ReplyStatus? Admit(in PendingOperation pending, Record previous, in Decision decision)
    {
        if (!IsActive)
            return null;
        var key = pending.Request.Key;
        var operation = pending.Request.Operation;
        var value = decision.Writes ? decision.Value : previous.Value;
        if (IsEssential(pending, value))
            return Charge(0, ReserveTier.Bookkeeping);
        var retained = decision.KeepsPrevious ? decision.Removed ?? previous.Value : null;
        // A lock also pays for its removal, which stores the value once more.
        var bytes =
            operation.Kind == OperationKind.Lock
                ? 2 * GetRecordBytes(key, value)
                : GetCostBytes(key, previous, value) + (retained?.Length ?? 0);
        if (!decision.Writes || !IsData(key, value))
            return Charge(bytes, ReserveTier.Bookkeeping);
        // These writes are parts of a transaction, and only the gateway knows whether the whole transaction adds data.
        if (operation.Kind == OperationKind.Finish || TransactionKeys.IsSlot(key.Span) || PageKeys.Contains(key.Span))
            return Charge(bytes, AddsData(pending.Request) ? ReserveTier.Growth : ReserveTier.Removal);
        var growthBytes = GetGrowthBytes(key, previous, decision.ValueKind, value);
        return Charge(bytes, SelectTier(pending.Request, value!, growthBytes), growthBytes);
    }

    /// <summary>Charges the writes of a commit, which are stored in the log and under their keys.</summary>
    /// <returns>The status with which to reject the commit, or null if it may write.</returns>
    public ReplyStatus? Admit(List<LoggedWrite> writes)
    {
        if (!IsActive)
            return null;
        var bytes = 0L;
        var growthBytes = 0L;
        var storesValue = false;
        foreach (var (owner, key, record) in writes)
        {
            var previous = owner.FindLoaded(key)?.Latest ?? Record.None;
            bytes += 2 * GetCostBytes(key, previous, record.Value);
            storesValue |= IsData(key, record.Value);
            if (!TransactionKeys.IsSlot(key.Span))
                growthBytes += GetGrowthBytes(key, previous, record.ValueKind, record.Value);
        }
        if (!storesValue)
            return Charge(bytes, ReserveTier.Bookkeeping);
        return Charge(bytes, growthBytes < 0 ? ReserveTier.Removal : ReserveTier.Growth, growthBytes);
    }

    /// <summary>Charges the rewrite that settles a key.</summary>
    /// <returns>The status with which to reject the request that needs the rewrite, or null if the owner may write.</returns>
    public ReplyStatus? AdmitRewrite(Key key, Record record)
    {
        if (!IsActive)
            return null;
        // Resolving a lock and changing the configuration must remain possible, because they can free space.
        var isEssential = key == ConfigurationRecord.Key || (record.Exists && TransactionKeys.IsSlot(key.Span));
        return Charge(isEssential ? 0 : GetCostBytes(key, record, record.Value), ReserveTier.Bookkeeping);
    }

    // Lock renewals and repeated invalidations count as removals, so that a flood of new locks cannot make held locks expire.
    private static ReserveTier SelectTier(Request request, byte[] value, long growthBytes)
    {
        var isSmall = value.Length <= MaxSmallValueBytes;
        var tier =
            LockNames.IsLockKey(request.Key.Span) ? ReserveTier.NamedLock
            : isSmall && request.Operation is { Kind: OperationKind.Put, FreesSpace: true } ? ReserveTier.Invalidation
            : ReserveTier.Growth;
        var isRenewal = growthBytes == 0 && isSmall && tier != ReserveTier.Growth;
        return growthBytes < 0 || isRenewal ? ReserveTier.Removal : tier;
    }

    private static bool AddsData(Request request) =>
        TransactionKeys.IsSlot(request.Key.Span)
            ? !request.Operation.FreesSpace && CommitRecord.StoresValues(request.Operation.Value)
            : request.Operation.RequiresDiskSpace && !IsClusterMetadata(request.Key) && !LockNames.IsLockKey(request.Key.Span);

    private static bool IsData(Key key, byte[]? value) =>
        TransactionKeys.IsSlot(key.Span) ? CommitRecord.StoresValues(value) : value is not null && !IsClusterMetadata(key);

    private static bool IsClusterMetadata(Key key) =>
        TransactionKeys.IsBackupList(key) || key == LastBackup.Key || key == ConfigurationRecord.Key;

    // Configuration changes replace full members and move shards away. A member's own gateway reuses its commit slots, and
    // finishes only the transactions whose commits were admitted. It thereby removes the lock of a refused Finish operation.
    private static bool IsEssential(in PendingOperation pending, byte[]? value)
    {
        var request = pending.Request;
        var isFromMember = pending.Origin is LocalOrigin or RemoteRequest { IsCreatedByMember: true };
        if (request.Operation.Kind == OperationKind.Finish)
            return isFromMember || request.Operation.Value is null;
        return request.Key == ConfigurationRecord.Key || (isFromMember && IsEmptySlot(request.Key, value));
    }

    private static bool IsEmptySlot(Key key, byte[]? value) =>
        value?.Length <= MaxEmptySlotBytes && TransactionKeys.IsSlot(key.Span);

    // Even a value that shrinks has a cost, because a disk keeps the previous one until a compaction.
    private static long GetCostBytes(Key key, Record previous, byte[]? value)
    {
        var clearsRecord = previous.Exists && (value is null || IsEmptySlot(key, value));
        return clearsRecord ? 0 : GetRecordBytes(key, value);
    }

    private static long GetRecordBytes(Key key, byte[]? value) => SpacePolicy.GetOverheadBytes(key) + (value?.Length ?? 0);

    private static long GetGrowthBytes(Key key, Record previous, ValueKind kind, byte[]? value) =>
        TreeRoot.GetDataBytes(kind, value)
        - TreeRoot.GetDataBytes(previous.ValueKind, previous.Value)
        + SpacePolicy.GetAddedOverheadBytes(key, previous.Value, value);

    private ReplyStatus? Charge(long bytes, ReserveTier tier, long growthBytes = 0)
    {
        // The last write may exceed the budget, so that many small writes cannot starve a large one. The live data that it adds
        // must still fit, because garbage collection cannot return that space to the higher tiers.
        var budgetBytes = GetBudgetBytes(tier);
        if (budgetBytes < Math.Min(bytes, Math.Max(1, growthBytes)))
            return ReplyStatus.DiskFull;
        if (bytes == 0)
            return null;
        ref var unreported = ref tier is ReserveTier.Invalidation or ReserveTier.NamedLock
            ? ref _unreportedSmall
            : ref _unreported;
        unreported = unreported.At(context.NowMs);
        // A burst takes at most half of the budget, which leaves the other half for the writes until the next report.
        if (budgetBytes < 2 * (long)unreported.Bytes)
            return ReplyStatus.Busy;
        unreported = unreported with { Bytes = unreported.Bytes + bytes };
        return null;
    }

    // Returns the largest budget that every member of some quorum has, or -1 if no quorum can write.
    private long GetBudgetBytes(ReserveTier tier)
    {
        var quorumBytes = -1L;
        foreach (var member in context.Reachability.Members)
        {
            var bytes = Budgets[member].GetBytes(tier);
            if (bytes > quorumBytes && HasQuorumWith(bytes, tier))
                quorumBytes = bytes;
        }
        return quorumBytes;
    }

    private bool HasQuorumWith(long minBytes, ReserveTier tier)
    {
        var members = MemberSet.Empty;
        foreach (var member in context.Reachability.Members)
        {
            var budget = Budgets[member];
            if (!budget.IsReadOnly && budget.GetBytes(tier) >= minBytes)
                members = members.With(member);
        }
        return context.Configuration.Votes.IsQuorum(members);
    }

    // The admitted bytes that the members have not reported yet. The estimate decays over time.
    private readonly record struct UnreportedBytes(double Bytes, long TimeMs)
    {
        public UnreportedBytes At(long nowMs) => new(Bytes / (1 + (Math.Max(0, nowMs - TimeMs) / ReportDelayMs)), nowMs);
    }
}
