using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;

namespace Firecloud.Testing;

/// <summary>Connects one node to the test's clock and failures, and keeps the node's data while the node is stopped.</summary>
/// <param name="failures">The injected failures, which all nodes of the cluster share.</param>
/// <param name="nodeCount">The number of nodes in the cluster, each of which has one vote.</param>
internal sealed class NodeTestHooks(InjectedFailures failures, int nodeCount) : INodeTestHooks
{
    private IOpenStore? _store;

    public Rules Rules { get; } = new() { Expiration = new SharedClockExpirationRules() };

    // The in-memory store remains usable after it is disposed, so it can stand in for a disk that survives a restart.
    public IOpenStore OpenStore(Func<IOpenStore> openConfiguredStore) => _store ??= openConfiguredStore();

    public RequestBatch FilterRequests(RequestBatch batch, out IReadOnlyList<Reply> replies)
    {
        var (admitted, rejected) = (new List<Request>(), new List<Reply>());
        foreach (var request in batch.Requests)
        {
            if (failures.OnRequest(request) is { } status)
                rejected.Add(
                    new Reply
                    {
                        Id = request.Id,
                        Attempt = request.Attempt,
                        Status = status,
                    }
                );
            else
                admitted.Add(request);
        }
        replies = rejected;
        return batch with { Requests = admitted };
    }

    public OperationResult? FilterRangeRequest() =>
        failures.IsQuorumLost
            ? OperationResult.Refused(RefusalCode.NoQuorum, "No quorum: the test has called LoseQuorum.") with
            {
                VotesNeeded = nodeCount / 2 + 1,
            }
            : null;

    public ReplyBatch FilterReplies(ReplyBatch batch) => batch with { Replies = [.. batch.Replies.Select(HideOutcome)] };

    private Reply HideOutcome(Reply reply) =>
        reply.Status == ReplyStatus.Done && failures.IsOutcomeHidden(reply)
            ? new Reply
            {
                Id = reply.Id,
                Attempt = reply.Attempt,
                Status = ReplyStatus.Unknown,
            }
            : reply;

    // A production node measures leases on its monotonic clock and restarts them when a shard changes its owner, because the
    // clocks of different machines may disagree. All nodes of a test cluster read the same wall clock, so that clock is enough.
    private sealed class SharedClockExpirationRules : ExpirationRules
    {
        public override long GetExpiryClockMs(Record record, long wallMs, long knownForMs) => wallMs;
    }
}
