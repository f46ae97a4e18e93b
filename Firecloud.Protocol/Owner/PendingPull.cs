using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>
/// An owner's request for the last record of a key in the cell from which the shard is being imported. See "Pulling a record" in
/// docs/internals/cells.md.
/// </summary>
internal sealed class PendingPull : PendingRequest
{
    // The waiting requests must receive a reply before their gateways time out and make another member take over the shard.
    private const int MaxWaitMs = 900;

    // A pull outlasts the requests that wait for it. Otherwise, no pull from a slow source would ever complete.
    private const int PullTimeoutMs = 10_000;

    // Pulls have their own flow, so that they do not wait behind the clients of the source cell.
    private static readonly Flow Pulls = new("(pulls)");

    private readonly RecordCall _prepare;
    private long? _waitEndMs;
    private int _notifiedCount;

    /// <param name="prepare">The Prepare call that found no record.</param>
    /// <param name="move">The location of the shard in the installed map.</param>
    public PendingPull(RecordCall prepare, ShardLocation move)
        : base(prepare.Key, Operation.Pull(move.Epoch), PullTimeoutMs) =>
        (_prepare, Cell, Flow, IsInternal, IsUrgent) = (prepare, move.Source!.Cell, Pulls, true, true);

    /// <summary>Gets or sets a callback that runs when the pull ends. It receives true if the pull has succeeded.</summary>
    public Action<PendingPull, bool>? Ended { get; set; }

    /// <summary>Gets a value indicating whether the owner has lost the ballot under which it needed the record.</summary>
    public bool IsObsolete => Loader.FindWaiting(_prepare) is null;

    /// <summary>
    /// Gets the source cell of the move. The gateway's map is not used, because it may show the move as finished although the
    /// source has since lost that state.
    /// </summary>
    internal override int? Cell { get; }

    private KeyLoader Loader => _prepare.Owner!.Loader;

    /// <summary>Sends the replies that are due to the waiting requests.</summary>
    public void OnTick(long nowMs, bool isSourceStalled)
    {
        if (isSourceStalled)
            _notifiedCount = Loader.NotifyWaiting(_prepare, _notifiedCount);
        if (nowMs < (_waitEndMs ??= nowMs + MaxWaitMs))
            return;
        Loader.RefuseWaiting(_prepare, ReplyStatus.Busy);
        (_waitEndMs, _notifiedCount) = (nowMs + MaxWaitMs, 0);
    }

    /// <summary>
    /// Ends a pull that was never sent. It fails as busy, so that a restore does not conclude that the source has lost the key.
    /// </summary>
    public void Refuse(ReplyStatus status)
    {
        Loader.RefuseWaiting(_prepare, status);
        Complete(FailureResults.Busy("Too many pulls are running."));
    }

    public override void Complete(in OperationResult result)
    {
        Ended?.Invoke(this, result.Kind == ResultKind.Done);
        Loader.OnPulled(_prepare, result);
    }
}
