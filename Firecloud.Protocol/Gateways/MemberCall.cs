using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Gateways;

/// <summary>
/// Selects the receivers of a read-only request that any member of a cell can serve. If a member is slow or refuses, the next
/// member is asked. This class performs no I/O, and its times are milliseconds on a monotonic clock.
/// </summary>
/// <typeparam name="TMember">The type of a member's address.</typeparam>
/// <param name="hedgeDelayMs">
/// The time after which a second member is asked. The delay grows by this amount with each attempt.
/// </param>
/// <param name="maxHedgeDelayMs">The maximum of that delay.</param>
internal class MemberCall<TMember>(long hedgeDelayMs, long maxHedgeDelayMs)
    where TMember : class
{
    private readonly List<TMember> _asked = [];
    private readonly List<TMember> _pending = [];
    private readonly Dictionary<TMember, OperationResult> _refusals = [];
    private long _nextSendMs;

    /// <summary>Gets the receiver of each attempt, in the order of the attempts.</summary>
    public IReadOnlyList<TMember> Asked => _asked;

    /// <summary>Gets the latest refusal of each member that has refused.</summary>
    public IReadOnlyDictionary<TMember, OperationResult> Refusals => _refusals;

    /// <summary>Gets the refusal that best explains why the call has no response, or null if no member has refused.</summary>
    public OperationResult? Refusal => _refusals.Count > 0 ? _refusals.Values.MaxBy(r => r.Reason == RefusalCode.NoQuorum) : null;

    public bool IsPending(TMember member) => _pending.Contains(member);

    /// <summary>Returns the member that must receive the request now, or null if the call keeps waiting.</summary>
    /// <param name="responsive">The responsive members, in the order of preference.</param>
    /// <param name="isExcluded">A function that returns true for a member that must not be asked again.</param>
    /// <param name="nowMs">The current time.</param>
    public TMember? TakeNext(IReadOnlyList<TMember> responsive, Func<TMember, bool> isExcluded, long nowMs)
    {
        var next = responsive.Where(member => !isExcluded(member)).MinBy(_asked.LastIndexOf);
        if (next is null)
            return null;
        if (nowMs < _nextSendMs)
        {
            var isRetryOrHedge = _asked.Contains(next) || responsive.Any(IsPending);
            if (isRetryOrHedge)
                return null;
        }
        _asked.Add(next);
        _pending.Add(next);
        _nextSendMs = nowMs + Math.Min(hedgeDelayMs * _asked.Count, maxHedgeDelayMs);
        return next;
    }

    /// <summary>Records that a member has not served the request.</summary>
    /// <param name="member">The member.</param>
    /// <param name="refusal">The member's refusal, or null to keep its previous refusal.</param>
    /// <param name="retryAtMs">The time of the next attempt, or null to wait for the hedge delay.</param>
    public void OnFailure(TMember member, OperationResult? refusal, long? retryAtMs = null)
    {
        _pending.RemoveAll(member.Equals);
        _nextSendMs = retryAtMs ?? _nextSendMs;
        if (refusal is { } result)
            _refusals[member] = result;
    }
}
