using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Holds back the replies to read-only requests, such as gets. A reply is sent once the version that it returns is chosen and a
/// quorum has confirmed the ballot of the commit log. That confirmation must have been requested after the read arrived.
/// </summary>
internal sealed class DeferredReplyQueue(ProposerContext context)
{
    private readonly List<DeferredReply> _unconfirmed = [];

    /// <summary>Queues a reply and sends it as soon as it is safe to do so.</summary>
    /// <param name="state">The state of the key. The reply is based on the latest record in this state.</param>
    /// <param name="pendingOperation">The request that the reply belongs to.</param>
    /// <param name="reply">The reply to send.</param>
    /// <param name="confirmed">
    /// True if a quorum has already confirmed the owner's ballot, in a call that was sent after the request arrived.
    /// </param>
    public void Add(KeyState state, PendingOperation pendingOperation, Reply reply, bool confirmed) =>
        Add(state, state.Latest!, pendingOperation, reply, confirmed || pendingOperation.Origin is SnapshotAttempt);

    /// <summary>Queues a reply that is based on the given record instead of the key's latest record.</summary>
    public void Add(KeyState state, Record record, PendingOperation pendingOperation, Reply reply, bool confirmed)
    {
        var deferred = new DeferredReply(pendingOperation, state, record, reply) { IsConfirmed = confirmed };
        state.DeferredReplies.Add(deferred);
        if (confirmed)
            SendReady(state);
        else
            _unconfirmed.Add(deferred);
    }

    /// <summary>
    /// Starts a single ballot confirmation that covers all replies queued since the previous call, across all shards.
    /// </summary>
    public void Flush()
    {
        if (_unconfirmed.Count > 0 && context.Log.Owner.IsOwner)
            context.Calls.StartConfirm(context.Log.Owner).DeferredReplies = [.. _unconfirmed];
        _unconfirmed.Clear();
    }

    public void OnConfirmed(ConfirmCall call)
    {
        call.IsDone = true;
        foreach (var deferred in call.DeferredReplies)
            deferred.IsConfirmed = true;
        foreach (var deferred in call.DeferredReplies)
            SendReady(deferred.State);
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
