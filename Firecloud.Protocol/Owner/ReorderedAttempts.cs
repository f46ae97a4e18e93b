using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>
/// Tracks retries that may have overtaken their first attempt by reaching the shard owner over another route. If the first
/// attempt arrives later under the same ballot, the owner treats it as a retry (see the retry ballot rule in
/// docs/internals/protocol.md).
/// </summary>
/// <remarks>
/// Taking a higher ballot would also block the first attempt. However, retries would then depose every owner that is slower than
/// the gateway timeout, which would abort all of its in-flight writes.
/// </remarks>
internal sealed class ReorderedAttempts
{
    /// <summary>The maximum number of tracked requests. A further retry forces a higher ballot, which clears the set.</summary>
    public const int MaxCount = 1024;

    private readonly HashSet<RequestId> _requests = [];

    public bool Contains(RequestId request) => _requests.Contains(request);

    public void Clear() => _requests.Clear();

    /// <summary>
    /// Tracks a retry that would otherwise require a higher ballot, so that it can execute under the current ballot.
    /// </summary>
    /// <param name="request">The attempt that has arrived.</param>
    /// <param name="currentBallot">The owner's current ballot, or none.</param>
    /// <returns>
    /// The request. If it can now execute under the current ballot, <see cref="RequestMode.RequireHigherBallot"/> is cleared.
    /// </returns>
    public Request Track(Request request, Ballot currentBallot)
    {
        var needsHigher =
            request.Attempt > 1
            && (request.Mode & RequestMode.RequireHigherBallot) != 0
            && request.FirstAttemptBallot == currentBallot;
        if (!needsHigher || currentBallot.IsNone)
            return request;
        if (!request.Operation.IsGet && !_requests.Contains(request.Id)) // Gets are idempotent and need no tracking.
        {
            if (_requests.Count >= MaxCount)
                return request;
            _requests.Add(request.Id);
        }
        return request with { Mode = request.Mode & ~RequestMode.RequireHigherBallot };
    }
}
