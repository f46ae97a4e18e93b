// A request's flags and attempt number decide only whether it may ask for the reserve. Its cost follows from the record that the
// owner would write, so no client can exceed the budget. See "Full stores" in docs/internals/protocol.md.
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Limits the writes of a coordinator while the members with free space do not form a quorum.</summary>
internal sealed class ReserveGuard(ProposerContext context)
{
    // An estimate of the size of a record and its index entries, without the key and the values.
    private const int RecordOverheadBytes = 256;

    // A key is stored in its record and in up to three indexes.
    private const int KeyCopies = 4;

    // A commit slot of this size holds an outcome, but no writes.
    private const int MaxEmptySlotBytes = 16;

    // The time until a write shows in the budgets, which is the interval of the space checks plus that of the heartbeats.
    private const double ReportDelayMs = 500;

    private double _unreportedBytes; // The admitted bytes, which decay as the members' reports come to include them.
    private long _lastChargeMs;

    /// <summary>Gets or sets the budget that each member last reported.</summary>
    public IReadOnlyList<ReserveBudget> Budgets { get; set; } = ReserveBudget.AllUnlimited;

    /// <summary>Gets a value indicating whether writes need the reserve.</summary>
    public bool IsActive => !context.Reachability.DiskFullMembers.IsEmpty && !context.Reachability.HasDiskSpace;

    /// <summary>Gets a value indicating whether a quorum has a budget for values.</summary>
    public bool HasValueBudget => HasQuorumWith(1, storesValue: true);

    /// <summary>
    /// Returns true if a request is refused without reading its key. A retry never is, because an earlier attempt may have been
    /// applied and the client needs that result.
    /// </summary>
    public bool Excludes(Request request) => IsActive && request.Attempt == 1 && AddsData(request);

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
            return Charge(0, storesValue: false);
        var retained = decision.KeepsPrevious ? decision.Removed ?? previous.Value : null;
        // A lock also pays for its removal, which stores the value once more.
        var bytes =
            operation.Kind == OperationKind.Lock
                ? 2 * GetRecordBytes(key, value)
                : GetCostBytes(key, previous, value) + (retained?.Length ?? 0);
        return Charge(bytes, decision.Writes && IsData(key, value));
    }

    /// <summary>Charges the writes of a commit, which are stored in the log and under their keys.</summary>
    /// <returns>The status with which to reject the commit, or null if it may write.</returns>
    public ReplyStatus? Admit(List<LoggedWrite> writes)
    {
        if (!IsActive)
            return null;
        var bytes = 0L;
        var storesValue = false;
        foreach (var (owner, key, record) in writes)
        {
            bytes += 2 * GetCostBytes(key, owner.FindLoaded(key)?.Latest ?? Record.None, record.Value);
            storesValue |= IsData(key, record.Value);
        }
        return Charge(bytes, storesValue);
    }

    private static bool AddsData(Request request) =>
        TransactionKeys.IsSlot(request.Key.Span)
            ? !request.Operation.FreesSpace && CommitRecord.StoresValues(request.Operation.Value)
            : request.Operation.RequiresDiskSpace && !IsClusterMetadata(request.Key);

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

    private static long GetRecordBytes(Key key, byte[]? value) =>
        RecordOverheadBytes + (KeyCopies * key.Length) + (value?.Length ?? 0);

    // The last write may exceed the budget, so that a stream of small writes cannot starve a large one.
    private ReplyStatus? Charge(long bytes, bool storesValue)
    {
        if (!HasQuorumWith(Math.Min(bytes, 1), storesValue))
            return ReplyStatus.DiskFull;
        if (bytes == 0)
            return null;
        _unreportedBytes /= 1 + (Math.Max(0, context.NowMs - _lastChargeMs) / ReportDelayMs);
        _lastChargeMs = context.NowMs;
        // A burst takes at most half of the budget, which leaves the other half for the writes until the next report.
        if (!HasQuorumWith(2 * (long)_unreportedBytes, storesValue))
            return ReplyStatus.Busy;
        _unreportedBytes += bytes;
        return null;
    }

    private bool HasQuorumWith(long minBytes, bool storesValue)
    {
        var members = MemberSet.Empty;
        foreach (var member in context.Reachability.Members)
        {
            var budget = Budgets[member];
            if (!budget.IsReadOnly && (storesValue ? budget.ValueBytes : budget.TotalBytes) >= minBytes)
                members = members.With(member);
        }
        return context.Configuration.Votes.IsQuorum(members);
    }
}
