using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Holds a shard's replies to requests that write nothing, such as gets. A reply is sent once the version that it returns is
/// chosen and a quorum has confirmed the owner's ballot. The confirmation must have been requested after the request arrived.
/// </summary>
internal sealed class DeferredReplyQueue(ProposerContext context, ShardOwner owner)
{
    private ConfirmCall? _unsentConfirm;

    /// <summary>Queues a reply and sends it as soon as it is safe to do so.</summary>
    /// <param name="state">The state of the key. The reply is based on the latest record in this state.</param>
    /// <param name="pendingOperation">The request that the reply belongs to.</param>
    /// <param name="reply">The reply to send.</param>
    /// <param name="confirmed">
    /// True if a quorum has already confirmed the owner's ballot, in a call that was sent after the request arrived.
    /// </param>
    public void Add(KeyState state, PendingOperation pendingOperation, Reply reply, bool confirmed)
    {
        var deferred = new DeferredReply(pendingOperation, state, state.Latest!, reply) { IsConfirmed = confirmed };
        state.DeferredReplies.Add(deferred);
        if (confirmed)
        {
            SendReady(state);
            return;
        }
        _unsentConfirm ??= context.Calls.ConfirmAtFlush(owner, this);
        _unsentConfirm.DeferredReplies.Add(deferred);
    }

    /// <summary>
    /// Returns the unsent call that will confirm the owner's ballot with a quorum, and closes the call to further reads. Later
    /// reads need a new call, because a confirmation is valid only for reads that arrived before it was sent.
    /// </summary>
    public ConfirmCall? SealConfirm()
    {
        var call = _unsentConfirm;
        _unsentConfirm = null;
        return call;
    }

    public void OnConfirmed(ConfirmCall call)
    {
        call.IsDone = true;
        for (var i = 0; i < call.DeferredReplies.Count; i++)
            call.DeferredReplies[i].IsConfirmed = true;
        for (var i = 0; i < call.DeferredReplies.Count; i++)
            SendReady(call.DeferredReplies[i].State);
    }

    /// <summary>
    /// Sends the deferred replies of a key that are ready. A reply is ready when its version is chosen and the owner's ballot has
    /// been confirmed.
    /// </summary>
    public void SendReady(KeyState state)
    {
        var remaining = 0;
        for (var i = 0; i < state.DeferredReplies.Count; i++)
        {
            var deferred = state.DeferredReplies[i];
            var ready = deferred.IsConfirmed && context.Rules.Reads.IsChosen(deferred.Record, state.DecidedUpTo);
            var pending = deferred.PendingOperation;
            if (!ready)
                state.DeferredReplies[remaining++] = deferred;
            else if (LockOperations.IsWait(pending.Request.Operation, deferred.Reply.Outcome))
                context.DistributedLocks.Respond(pending, deferred.Reply, context.NowMs);
            else
                context.Outbox.Reply(pending.Origin, deferred.Reply);
        }
        state.DeferredReplies.Truncate(remaining);
    }

    /// <summary>Discards the unsent request to confirm the ballot. Called when this node loses ownership of the shard.</summary>
    public void Clear() => _unsentConfirm = null;
}

/// <summary>
/// A reply to a request that writes nothing. The reply is deferred until a quorum has accepted the version that was read and
/// the shard owner's ballot has been confirmed.
/// </summary>
internal sealed class DeferredReply(PendingOperation pendingOperation, KeyState state, Record record, Reply reply)
{
    public PendingOperation PendingOperation { get; } = pendingOperation;

    public KeyState State { get; } = state;

    public Record Record { get; } = record;

    public Reply Reply { get; } = reply;

    public bool IsConfirmed { get; set; }
}
