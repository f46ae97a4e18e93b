using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>
/// An owner's request for the last record of a key in the cell from which the shard is being imported. See "Pulling a record" in
/// docs/internals/cells.md.
/// </summary>
internal sealed class PendingPull : PendingRequest
{
    // The waiting requests must receive a reply before their gateways time out and make another member take over the shard.
    private const int PullTimeoutMs = 900;

    // Pulls have their own flow, so that they do not wait behind the clients of the source cell.
    private static readonly Flow Pulls = new("(pulls)");

    private readonly RecordCall _prepare;

    /// <param name="prepare">The Prepare call that found no record.</param>
    /// <param name="moveEpoch">The epoch in which the source cell sealed the shard.</param>
    public PendingPull(RecordCall prepare, uint moveEpoch)
        : base(prepare.Key, Operation.Pull(moveEpoch), PullTimeoutMs) =>
        (_prepare, Flow, IsInternal, IsUrgent) = (prepare, Pulls, true, true);

    public override void Complete(in OperationResult result) => _prepare.Owner!.Loader.OnPulled(_prepare, result);
}
