using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>The gateway's part of the rule under "Overtaken writes" in docs/internals/protocol.md.</summary>
internal static class DepartedWrites
{
    // The monotonic clocks of the gateway and the owner advance in steps of a few milliseconds.
    private const int ClockToleranceMs = 10;

    /// <summary>Returns the time at which the client of a write was last waiting, or 0 if the write needs no check.</summary>
    public static long GetDepartureUs(PendingRequest pending, long nowMs)
    {
        // A transaction is checked when it locks its keys. From then on, no write can overtake it.
        var isChecked =
            pending is { IsFenced: false, Operation: { IsRead: false, IsFence: false, Kind: not OperationKind.Finish } }
            && pending.Flow.Client is not null
            && !TransactionKeys.IsSlot(pending.Key.Span);
        return isChecked ? pending.Flow.Client!.GetDepartureUs(nowMs) : 0;
    }

    /// <summary>Returns true if the client of a write left so long ago that the write must not run without a check.</summary>
    public static bool IsOverdue(PendingRequest pending, long nowMs) =>
        GetDepartureUs(pending, nowMs) is > 0 and var departureUs && nowMs - (departureUs / 1000) >= Interruptions.ThresholdMs;

    /// <summary>Returns the arrival of a request that writes or settles a key, or null if it does neither.</summary>
    public static WriteArrival? CreateArrival(PendingRequest pending, long nowMs)
    {
        var mayWrite = !pending.Operation.IsRead || pending.Operation.SettlesKey;
        if (!mayWrite || pending.Flow.Client is not { ArrivedUs: > 0 and var arrivedUs })
            return null;
        return new WriteArrival(arrivedUs, (int)Math.Clamp(nowMs - (arrivedUs / 1000), 0, int.MaxValue))
        {
            DepartureUs = GetDepartureUs(pending, nowMs),
            ClearedToken = pending.ClearedToken,
        };
    }

    /// <summary>Returns true unless the writes that an owner has reported arrived before the client left.</summary>
    public static bool IsOvertaken(PendingRequest pending, LaterWrite other, RecentArrivals arrivals, long nowMs)
    {
        if (GetDepartureUs(pending, nowMs) is not (> 0 and var departureUs))
            return false;
        var minAgeMs = nowMs - (departureUs / 1000) + ClockToleranceMs;
        if (other.Token == 0 || other.AgeMs < minAgeMs)
            return true;
        return other.EarlierAgeMs < minAgeMs && !arrivals.HasArrivedBy(other.EarlierRequest, departureUs);
    }

    /// <summary>
    /// Sorts requests for their retries by arrival. The write of a client that has only just left is not checked, and would
    /// otherwise replace a later one.
    /// </summary>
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
}
