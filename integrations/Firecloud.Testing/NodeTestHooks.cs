using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Storage;

namespace Firecloud.Testing;

/// <summary>
/// Connects one node to the test clock and the injected failures, and keeps the node's data while it is stopped.
/// </summary>
/// <param name="failures">The injected failures, which all nodes of the cluster share.</param>
/// <param name="nodeCount">The number of nodes in the cluster, each of which has one vote.</param>
internal sealed class NodeTestHooks(InjectedFailures failures, int nodeCount) : INodeTestHooks
{
    private static readonly OperationResult Unknown = OperationResult.Unknown("The test has called MakeWriteOutcomesUnknown.");

    private readonly OperationResult _noQuorum = OperationResult.Refused(
        RefusalCode.NoQuorum,
        "No quorum: the test has called LoseQuorum."
    ) with
    {
        VotesNeeded = nodeCount / 2 + 1,
    };

    private IOpenStore? _store;

    public Rules Rules { get; } = new() { Expiration = new SharedClockExpirationRules() };

    // The in-memory store remains usable after it is disposed, so it can stand in for a disk that survives a restart.
    public IOpenStore OpenStore(Func<IOpenStore> openConfiguredStore) => _store ??= openConfiguredStore();

    public RequestBatch FilterRequests(RequestBatch batch, out IReadOnlyList<Reply> replies)
    {
        var admitted = new List<Request>();
        var rejected = new List<Reply>();
        foreach (var request in batch.Requests)
        {
            if (failures.OnRequest(request.Id, request.Key, request.Operation) is { } status)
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

    public PendingRequest? FilterLocalRequest(PendingRequest request)
    {
        // Do not inject failures into the node's own background requests, whose principal names are in parentheses.
        if (request.Flow.Principal.StartsWith('('))
            return request;
        var id = failures.CreateLocalId();
        if (failures.OnRequest(id, request.Key, request.Operation) is { } status)
        {
            request.Complete(status == ReplyStatus.NoQuorum ? _noQuorum : Unknown);
            return null;
        }
        return failures.IsOutcomeHidden(id, Outcome.Applied)
            ? new HiddenWrite(request, id, failures) { Flow = request.Flow, MinFloor = request.MinFloor }
            : request;
    }

    public OperationResult? FilterRangeRequest() => failures.IsQuorumLost ? _noQuorum : null;

    public ReplyBatch FilterReplies(ReplyBatch batch) => batch with { Replies = [.. batch.Replies.Select(HideOutcome)] };

    private Reply HideOutcome(Reply reply) =>
        reply.Status == ReplyStatus.Done && failures.IsOutcomeHidden(reply.Id, reply.Outcome)
            ? new Reply
            {
                Id = reply.Id,
                Attempt = reply.Attempt,
                Status = ReplyStatus.Unknown,
            }
            : reply;

    private sealed class HiddenWrite(PendingRequest write, RequestId id, InjectedFailures failures)
        : PendingRequest(write.Key, write.Operation, write.TimeoutMs)
    {
        public override void Complete(in OperationResult result) =>
            write.Complete(result.Kind == ResultKind.Done && failures.IsOutcomeHidden(id, result.Outcome) ? Unknown : result);
    }

    // A production node measures leases on its monotonic clock and restarts them when a shard changes its owner, because the
    // clocks of different machines may disagree. All nodes of a test cluster read the same wall clock, so that clock is enough.
    private sealed class SharedClockExpirationRules : ExpirationRules
    {
        public override long GetExpiryClockMs(Key key, Record record, long wallMs, long knownForMs) => wallMs;
    }
}
