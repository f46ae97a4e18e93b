using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// A pull, which is a shard owner's request to fetch a key's latest record from the source cell of a shard move. See "Pulling a
/// record" in docs/internals/cells.md.
/// </summary>
internal sealed class PendingPull : PendingRequest
{
    // The waiting requests must receive a reply before their gateways time out and make another member take over the shard.
    private const int MaxWaitMs = 900;

    // The timeout is much longer than client requests wait (MaxWaitMs), so that a slow source cell can still deliver the record.
    private const int PullTimeoutMs = 10_000;

    // Record pulls have their own fair-queuing flow, so that they do not queue behind client requests to the source cell.
    private static readonly Flow Pulls = new("(pulls)", isUser: false);

    private readonly RecordCall _prepare;
    private long? _waitEndMs;
    private int _notifiedCount;

    /// <param name="prepare">The Prepare call that found no record.</param>
    /// <param name="move">The location of the shard in the installed map.</param>
    public PendingPull(RecordCall prepare, ShardLocation move)
        : base(prepare.Key, new PullOperation(move.Epoch), PullTimeoutMs)
    {
        _prepare = prepare;
        Cell = move.Source!.Cell;
        Flow = Pulls;
        IsInternal = true;
        IsUrgent = true;
    }

    /// <summary>
    /// Gets or sets a callback that runs when this request to the source cell ends. Its Boolean argument is true on success.
    /// </summary>
    public Action<PendingPull, bool>? Ended { get; set; }

    /// <summary>
    /// Gets a value indicating whether the record is no longer needed, because the shard owner has lost its ballot.
    /// </summary>
    public bool IsObsolete => Loader.FindWaiting(_prepare) is null;

    /// <summary>
    /// Gets the source cell of the shard move. The cell is set explicitly, because the gateway's cluster map may already show the
    /// move as finished and would then route the request to the wrong cell.
    /// </summary>
    internal override int? Cell { get; }

    private KeyLoader Loader => _prepare.Owner!.Loader;

    /// <summary>
    /// Sends interim replies to the waiting requests if the source cell has stalled, and refuses them as busy once they have
    /// waited too long.
    /// </summary>
    public void OnTick(long nowMs, bool isSourceStalled)
    {
        if (isSourceStalled)
            _notifiedCount = Loader.NotifyWaiting(_prepare, _notifiedCount);
        _waitEndMs ??= nowMs + MaxWaitMs;
        if (nowMs < _waitEndMs.Value)
            return;
        Loader.RefuseWaiting(_prepare, ReplyStatus.Busy);
        _waitEndMs = nowMs + MaxWaitMs;
        _notifiedCount = 0;
    }

    /// <summary>
    /// Refuses the waiting requests with the given status, without contacting the source cell. This pull then completes as busy,
    /// because that result is treated as transient and not as a failure of the source cell.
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
