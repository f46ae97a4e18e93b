using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>The gateway's part of the rule under "Overtaken writes" in docs/internals/protocol.md.</summary>
internal static class DepartedWrites
{
    // The monotonic clocks of the gateway and the owner advance in steps of a few milliseconds.
    private const int ClockToleranceMs = 10;

    /// <summary>Returns the time after which an arrival overtakes a write, and which writes count, or null if none do.</summary>
    public static (long DepartureUs, OvertakenBy By)? GetCheck(PendingRequest pending, long nowMs)
    {
        if (GetDeparture(pending, nowMs) is not { } departure)
            return null;
        if (departure.HasCertainlyGivenUp)
            return (departure.Us, OvertakenBy.AnyWrite);
        if (departure.HasGivenUp || IsOverdue(departure, nowMs))
            return (departure.Us, OvertakenBy.Conflict);
        // A short delay is normal for a busy key. It stops a write only if that is certain to lose nothing.
        return pending.Scope.IsJoint ? null : (departure.Us + (ClockToleranceMs * 1000), OvertakenBy.Replacement);
    }

    /// <summary>Returns true if the client of a write left so long ago that the write must not run without a check.</summary>
    public static bool IsOverdue(PendingRequest pending, long nowMs) =>
        GetDeparture(pending, nowMs) is { } departure && IsOverdue(departure, nowMs);

    /// <summary>
    /// Returns true if an overdue write was given up by a client that was waiting at the given time. Reads leave no trace, so no
    /// owner can tell whether that client has since found the write absent.
    /// </summary>
    public static bool WasGivenUp(PendingRequest pending, long bypassedUntilMs, long nowMs) =>
        GetDeparture(pending, nowMs) is { HasCertainlyGivenUp: true } departure
        && departure.Us / 1000 < bypassedUntilMs
        && IsOverdue(departure, nowMs);

    /// <summary>Returns the arrival of a request that writes or settles a key, or null if it does neither.</summary>
    public static WriteArrival? CreateArrival(PendingRequest pending, long nowMs)
    {
        var mayWrite = !pending.Operation.IsRead || pending.Operation is CheckOperation { SettlesKey: true };
        if (!mayWrite || pending.Flow.Client is not { ArrivedUs: > 0 and var arrivedUs })
            return null;
        var (departureUs, by) = GetCheck(pending, nowMs) ?? (0, OvertakenBy.AnyWrite);
        return new WriteArrival(arrivedUs, (int)Math.Clamp(nowMs - (arrivedUs / 1000), 0, int.MaxValue))
        {
            Scope = pending.IsFenced ? WriteScope.Adds : pending.Scope, // A fence undoes no other write.
            DepartureUs = departureUs,
            OvertakenBy = by,
            ClearedToken = pending.ClearedToken,
        };
    }

    /// <summary>Returns true unless the writes that an owner has reported arrived before the client left.</summary>
    public static bool IsOvertaken(PendingRequest pending, LaterWrite other, RecentArrivals arrivals, long nowMs)
    {
        if (GetCheck(pending, nowMs) is not var (departureUs, _))
            return false;
        var minAgeMs = nowMs - (departureUs / 1000) + ClockToleranceMs;
        if (other.Token == 0 || other.AgeMs < minAgeMs)
            return true;
        return other.EarlierAgeMs < minAgeMs && !arrivals.HasArrivedBy(other.EarlierRequest, departureUs);
    }

    /// <summary>Sorts requests for their retries by arrival, so that they do not overtake each other.</summary>
    public static PendingRequest[] Order(IEnumerable<PendingRequest> requests) =>
        [.. requests.OrderBy(pending => pending.Flow.Client?.ArrivedUs ?? 0)];

    /// <summary>
    /// Adds an attempt to an outbox. Retries can start in any order, so the write of a client that has left moves ahead of the
    /// writes that would overtake it.
    /// </summary>
    public static void Enqueue(List<Request> outbox, Request request)
    {
        var index = outbox.Count;
        if (request is { Arrival: { DepartureUs: > 0 } arrival, Operation.Step: null })
        {
            for (var i = outbox.Count - 1; i >= 0 && outbox[i].Id != request.Id; i--)
            {
                if (outbox[i].Arrival?.ArrivedUs > arrival.ArrivedUs && outbox[i].Key == request.Key)
                    index = i;
            }
        }
        outbox.Insert(index, request);
    }

    private static ClientDeparture? GetDeparture(PendingRequest pending, long nowMs)
    {
        // A transaction is checked when it locks or claims its keys. From then on, no write can overtake it.
        var isChecked =
            pending is { IsFenced: false, Operation: { IsRead: false, IsFence: false, Kind: not OperationKind.Finish } }
            && pending.Flow.Client is not null
            && (!TransactionKeys.IsSlot(pending.Key.Span) || pending.Operation is BlindCommitOperation);
        return isChecked ? pending.Flow.Client!.GetDeparture(nowMs) : null;
    }

    private static bool IsOverdue(ClientDeparture departure, long nowMs) =>
        nowMs - (departure.Us / 1000) >= Interruptions.ThresholdMs;
}
