using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;

namespace Firecloud.Protocol.Coordinators.Throttling;

/// <summary>Charges each write to the throttle of the background work that it will cause.</summary>
/// <param name="throttleAfterMs">The time for which expirations and purges may lag before they throttle writes.</param>
internal sealed class WriteThrottles(int throttleAfterMs)
{
    private static readonly int SlotPassMs = (int)SlotCleaner.Interval.TotalMilliseconds;

    /// <summary>Gets the throttle for the writes that give a key an expiration time.</summary>
    /// <remarks>It is released slowly, because a higher write rate causes more expirations only one TTL later.</remarks>
    public WriteThrottle Expirations { get; } = new(throttleAfterMs, releaseMs: 30_000, maxMsPerItem: 50);

    /// <summary>Gets the throttle for deletes, which follows the rate at which the slowest member accepts tombstones.</summary>
    public WriteThrottle Purges { get; } = new(throttleAfterMs, releaseMs: 3000, maxMsPerItem: 1);

    /// <summary>Gets the throttle for creating commit slots, which a transaction does before it locks any key.</summary>
    /// <remarks>It applies only if the cleanup cannot keep up, so that one pass lasts for the entire interval.</remarks>
    public WriteThrottle Slots { get; } = new(SlotPassMs, releaseMs: 2 * SlotPassMs, maxMsPerItem: 10);

    public PageThrottle Pages { get; } = new();

    /// <summary>Gets the number of writes that were throttled by asking the gateway to delay the result.</summary>
    public long ThrottledWrites { get; private set; }

    /// <summary>Accounts for a write, and returns how long to delay its result, in milliseconds.</summary>
    public int Charge(Request request, Record? previous, Record record, long nowMs, long wallMs)
    {
        var isPage = PageKeys.Contains(request.Key.Span);
        var delayMs =
            ReservedKeys.Contains(request.Key) && !isPage
                ? ChargeSlot(request, record, nowMs)
                : ChargeKey(request, previous, record, nowMs, wallMs);
        if (isPage)
            Pages.OnPageWritten(request.Id.Client, record, nowMs);
        else if (request.Operation.Kind == OperationKind.Finish)
            delayMs = Math.Max(delayMs, Pages.GetDelayMs(request, nowMs));
        ThrottledWrites += delayMs > 0 ? 1 : 0;
        return delayMs;
    }

    // Commit slots are the only reserved keys throttled here, because delaying a distributed lock would use up its lease.
    private int ChargeSlot(Request request, Record record, long nowMs)
    {
        if (!TransactionKeys.IsSlot(request.Key.Span))
            return 0;
        if (record.IsTombstone)
            Slots.OnProgress(1, nowMs);
        var isCreation = request.Operation.IsBlind && record.Value.AsSpan().SequenceEqual(CommitRecord.Empty);
        return isCreation ? Slots.Charge(request.Id.Client, 1, nowMs) : 0;
    }

    // Throttles deletes and writes that add an expiration. Renewing an expiration is exempt, because it adds no background work.
    private int ChargeKey(Request request, Record? previous, Record record, long nowMs, long wallMs)
    {
        WriteThrottle? throttle = null;
        if (record.IsTombstone && request.Operation.DeletesKey)
            throttle = Purges;
        else if (record.EffectiveExpiresAt != 0 && previous is not { EffectiveExpiresAt: not 0 })
            throttle = Expirations;
        var delayMs = throttle?.Charge(request.Id.Client, 1 + WriteThrottle.CountItems(record.Value), nowMs) ?? 0;
        // Do not delay a conditional write with a short TTL, such as SET NX PX. It may acquire an application's lock, which could
        // expire during the delay.
        var expiresSoon = !record.IsTombstone && record.EffectiveExpiresAt - wallMs < WriteThrottle.MinDelayedLockMs;
        return expiresSoon && request.Operation is { IsBlind: false, Step: null } ? 0 : delayMs;
    }
}
