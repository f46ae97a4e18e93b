using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>Creates the results of failed requests, which tell the caller whether the request may have been applied.</summary>
internal static class FailureResults
{
    /// <summary>The result of a request that was cancelled before it started.</summary>
    public static readonly OperationResult Cancelled = OperationResult.Refused(
        RefusalCode.Cancelled,
        "The request was cancelled. Nothing was written."
    );

    /// <summary>Returns a refusal that names the cell whose keys could not be listed.</summary>
    public static OperationResult InCell(int cell, in OperationResult refusal) =>
        refusal with
        {
            Message = $"The keys of cell {cell} could not be listed. {refusal.Message}",
        };

    /// <summary>Returns a result that refuses a range read because no member of a required cell responds.</summary>
    public static OperationResult NoResponsiveMember(Cell cell) =>
        OperationResult.Refused(RefusalCode.NoQuorum, "None of its members responds. It is safe to retry.") with
        {
            VotesNeeded = cell.Configuration.Votes.Quorum,
        };

    /// <summary>Returns an unknown outcome if an earlier attempt may have been applied, and a refusal otherwise.</summary>
    public static OperationResult Create(PendingRequest pending, RefusalCode reason, string message) =>
        pending.MayHaveRun
            ? OperationResult.Unknown(
                $"{message} An earlier attempt may have been applied or may still be applied. {HowToSettle}"
            )
            : OperationResult.Refused(reason, $"{message} Nothing was written, so it is safe to retry.");

    public static OperationResult Busy(string reason) =>
        OperationResult.Refused(RefusalCode.Busy, $"{reason} Nothing was written. Retry with fewer concurrent requests.");

    public static OperationResult Denied(PendingRequest pending, string reason) =>
        pending.MayHaveRun
            ? Create(pending, RefusalCode.PermissionDenied, reason)
            : OperationResult.Refused(RefusalCode.PermissionDenied, $"{reason} Nothing was written.");

    private const string HowToSettle = "The next completed write of the key settles the outcome, even if it changes nothing.";

    /// <summary>The reason for which the gateway stops the writes of a client that may have left.</summary>
    public const string InterruptionReason = "No quorum: the command was stopped, because the node was cut off while it waited.";

    /// <summary>The result of a command that was stopped before it took effect, because its client may have left.</summary>
    public static OperationResult Interrupted { get; } =
        OperationResult.Refused(RefusalCode.NoQuorum, $"{InterruptionReason} Nothing was written, so it is safe to retry.");

    private const string OvertakenReason = "The client has closed its connection, and a later write of the key ran first.";

    /// <summary>The result of a write that was stopped before it could undo a later write.</summary>
    public static OperationResult Overtaken { get; } =
        OperationResult.Refused(RefusalCode.Cancelled, $"{OvertakenReason} Nothing was written.");

    /// <summary>Returns the result of a write whose last attempt was a fence.</summary>
    public static OperationResult Fenced(PendingRequest pending) =>
        OperationResult.Unknown(
            $"{(pending.IsOvertaken ? OvertakenReason : InterruptionReason)} An earlier attempt may have been applied. {HowToSettle}"
        );

    public static OperationResult AlreadyInProgress() =>
        OperationResult.Unknown(
            "A request with the same ID is already in progress on this node. The result of that request determines the outcome."
        );

    public static OperationResult DedupEntryEvicted() =>
        OperationResult.Unknown(
            "The outcome is unknown, because an earlier attempt may have been applied and later writes to the key have evicted its deduplication entry. "
                + HowToSettle
        );

    public static OperationResult NoQuorum(PendingRequest pending, CellRouter router, int from, int votes, int requiredVotes)
    {
        var cell = router.DescribeCell("in", pending.Route);
        var coordinator = pending.Route.GetMemberName(from);
        var message = $"No quorum{cell}: {coordinator} can reach only {votes} of the {requiredVotes} required votes.";
        return Create(pending, RefusalCode.NoQuorum, message) with { VotesReachable = votes, VotesNeeded = requiredVotes };
    }

    public static OperationResult CellUnreachable(PendingRequest pending, CellRouter router)
    {
        var members = string.Join(", ", pending.Route.Configuration.Members.Where(member => member != Member.Vacant));
        return Unavailable(pending, $"No quorum{router.DescribeCell("in", pending.Route)}: no member responds ({members}).");
    }

    public static OperationResult Unavailable(PendingRequest pending, string message) =>
        Create(pending, RefusalCode.NoQuorum, message) with
        {
            VotesNeeded = pending.Route.Configuration.Votes.Quorum,
        };

    public static string DescribeTimeout(PendingRequest pending, CellRouter router) =>
        $"No response arrived{router.DescribeCell("from", pending.Route)} within {pending.TimeoutMs} ms.";

    // The result reports the quorum size of the cell from which the key is moving. If the cluster map does not show the move, it
    // reports that of the key's current cell.
    public static OperationResult SourceUnavailable(PendingRequest pending, ClusterMap map)
    {
        var source = map.Shards[pending.Shard].Source is { } location ? map.FindCell(location.Cell) : null;
        var result = Create(
            pending,
            RefusalCode.NoQuorum,
            source is null
                ? "The key is moving, and its previous cell is unavailable. Run 'firecloud cell list' to find that cell."
                : $"The key is moving from cell {source.Id}, which is unavailable."
        );
        return result with { VotesNeeded = (source?.Configuration ?? pending.Route.Configuration).Votes.Quorum };
    }

    /// <summary>Returns a result that refuses a range read if the cell has suspended service, or null otherwise.</summary>
    public static OperationResult? IfSuspended(Configuration cell) =>
        cell.Placement.SuspensionReason is { } reason
            ? OperationResult.Refused(RefusalCode.NoQuorum, reason) with
            {
                VotesNeeded = cell.Votes.Quorum,
            }
            : null;

    /// <summary>Returns the action that an operator should take if an unreachable member keeps space from being freed.</summary>
    public static string DescribePurgeRemedy(string member) =>
        $"Deleted keys occupy space until {member} returns. If it is lost, run 'firecloud member remove {member}'.";

    public static OperationResult DiskFull(PendingRequest pending, int votes, CellRoute route)
    {
        var requiredVotes = route.Configuration.Votes.Quorum;
        var unreachable = route.Configuration.Votes.AllMembers - route.Reachable;
        var cause =
            votes >= requiredVotes
                ? "The caches (firecloud.storage.caches) have used up their space. "
                    + "Only entries that expire are evicted, unless the cache has the suffix /all-keys. Retry later. "
                : $"Storage is full: the members with free space have only {votes} of the {requiredVotes} required votes. "
                    + DescribeFullStorage(pending.Operation);
        var message =
            cause
            + string.Concat(unreachable.Select(i => DescribePurgeRemedy($"{route.Configuration.Members[i]}") + " "))
            + "Run 'firecloud status' to find the full disks or in-memory stores, and delete keys or add capacity. "
            + "Space from deleted keys becomes available after a few seconds, or once any running backup has finished.";
        return Create(pending, RefusalCode.DiskFull, message) with { VotesReachable = votes, VotesNeeded = requiredVotes };
    }

    private static string DescribeFullStorage(Operation operation) =>
        operation switch
        {
            { IsRead: true } => "The key is moving to these members and cannot be read yet. ",
            { DeletesKey: true } => "The reserve has no space for this delete. Gets still work. ",
            { RequiresDiskSpace: false } => "The reserve has no space for this change. Gets and deletes still work. ",
            _ => "Gets and deletes still work. ",
        };
}
