using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Ranges;

/// <summary>Obtains one cell's response to a range request.</summary>
/// <param name="cell">The cell that must respond.</param>
/// <param name="request">The request, whose nonce and timeout are replaced for each member.</param>
/// <param name="startedMs">The time at which the call started, on a monotonic clock in milliseconds.</param>
/// <param name="expectedMs">The duration of the previous call. Sending hedged requests sooner would overload a slow cell.</param>
internal sealed class CellCall(Cell cell, CellRangeRequest request, long startedMs, long expectedMs)
    : MemberCall<Member>(Math.Max(HedgeDelayMs, 2 * expectedMs), MaxHedgeDelayMs)
{
    private const int HedgeDelayMs = 250;
    private const int MaxHedgeDelayMs = 4000;

    private long _hadMembersMs = startedMs;

    public int Cell => cell.Id;

    public long StartedMs { get; } = startedMs;

    public CellRangeRequest Request => request;

    /// <summary>Gets the first response that is not a refusal, or null.</summary>
    public CellRangeResponse? Response { get; private set; }

    public void OnResponse(Member from, CellRangeResponse response)
    {
        if (response.Response.Refusal is { } refusal)
            OnFailure(from, refusal);
        else
            Response ??= response;
    }

    /// <summary>Returns the member that must receive the request now, or null if the call keeps waiting.</summary>
    /// <param name="responsive">The responsive members of the cell.</param>
    /// <param name="random">The random source that is used to balance calls across the members.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public Member? TakeNextMember(IReadOnlyList<Member> responsive, Random random, long nowMs)
    {
        if (responsive.Count > 0)
            _hadMembersMs = nowMs;
        Member[] shuffled = [.. responsive];
        random.Shuffle(shuffled);
        return TakeNext(shuffled, Refusals.ContainsKey, nowMs);
    }

    /// <summary>Returns true if every responsive member has refused, or if no member has been responsive for some time.</summary>
    public bool HasFailed(IReadOnlyList<Member> responsive, int graceMs, long nowMs) =>
        responsive.Count == 0 ? nowMs - _hadMembersMs >= graceMs : responsive.All(Refusals.ContainsKey);

    /// <summary>Returns a refusal that names the cell and explains why the call failed.</summary>
    public OperationResult GetRefusal(IReadOnlyList<Member> responsive)
    {
        var refusal =
            responsive.Count == 0
                ? FailureResults.NoResponsiveMember(cell)
                : Refusal
                    ?? OperationResult.Refused(RefusalCode.TimedOut, "Its members did not respond in time. It is safe to retry.");
        return FailureResults.InCell(cell.Id, refusal);
    }
}
