using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Tracks the requests whose retry may have reached the shard owner before the first attempt. If the first attempt then arrives
/// under the same ballot, the owner checks for a duplicate before executing it, so that the request is applied only once (see
/// the retry ballot rule in docs/internals/protocol.md).
/// </summary>
/// <remarks>
/// The alternative is to take a higher ballot for each such retry, which makes the owner reject a late first attempt. However, an
/// owner that is slower than the gateway's timeout would then change its ballot repeatedly and abort its in-flight writes each
/// time.
/// </remarks>
internal sealed class ReorderedAttempts
{
    /// <summary>
    /// The maximum number of tracked requests. At the limit, the next retried request forces the shard owner to take a new
    /// ballot, after which the tracked requests are forgotten.
    /// </summary>
    public const int MaxCount = 1024;

    private readonly HashSet<RequestId> _requests = [];

    public bool Contains(RequestId request) => _requests.Contains(request);

    public void Clear() => _requests.Clear();

    /// <summary>
    /// Remembers a retry that may have overtaken its first attempt, so that the retry can execute without the owner taking a new
    /// ballot.
    /// </summary>
    /// <param name="request">The attempt that has arrived.</param>
    /// <param name="currentBallot">
    /// The owner's current ballot, or <see cref="Ballot.None"/> if this node does not own the shard.
    /// </param>
    /// <returns>
    /// The request, without the <see cref="RequestMode.RequireHigherBallot"/> flag if it can now execute under the current
    /// ballot.
    /// </returns>
    public Request Track(Request request, Ballot currentBallot)
    {
        var needsHigher =
            request.Attempt > 1
            && (request.Mode & RequestMode.RequireHigherBallot) != 0
            && request.FirstAttemptBallot == currentBallot;
        if (!needsHigher || currentBallot.IsNone)
            return request;
        if (!request.Operation.IsRead && !_requests.Contains(request.Id)) // Gets are idempotent and need no tracking.
        {
            if (_requests.Count >= MaxCount)
                return request;
            _requests.Add(request.Id);
        }
        return request with { Mode = request.Mode & ~RequestMode.RequireHigherBallot };
    }
}
