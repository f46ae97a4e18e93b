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
        Add(state, state.Latest!, pendingOperation, reply, confirmed || pendingOperation.Origin is AtomicReadAttempt);

    /// <summary>Queues a reply that is based on the given record instead of the key's latest record.</summary>
    public void Add(KeyState state, Record record, PendingOperation pendingOperation, Reply reply, bool confirmed) =>
        Add(new DeferredReply(pendingOperation, state, record, reply) { IsConfirmed = confirmed });

    /// <summary>Queues the reply to a write that changes nothing. It also waits until the key is settled.</summary>
    public void AddAfterSettlement(ShardOwner owner, KeyState state, PendingOperation pending, Reply reply, bool confirmed)
    {
        var record = state.Latest!;
        owner.OnSettled(state, pending.Request, pending.Request.Scope);
        if (owner.Settler.Start(state) is { } status)
            context.Outbox.Reply(pending.Origin, owner.Replies.NotExecuted(pending.Request, status));
        else
            Add(new DeferredReply(pending, state, record, reply) { IsConfirmed = confirmed, Settler = owner.Settler });
    }

    /// <summary>Rejects the requests that wait until a key is settled.</summary>
    public void RejectUnsettled(ShardOwner owner, KeyState state, ReplyStatus status)
    {
        var remaining = 0;
        foreach (var deferred in state.DeferredReplies.ToArray())
        {
            var pending = deferred.PendingOperation;
            if (deferred.Settler is null)
                state.DeferredReplies[remaining++] = deferred;
            else
                context.Outbox.Reply(pending.Origin, owner.Replies.NotExecuted(pending.Request, status));
        }
        state.DeferredReplies.Truncate(remaining);
    }

    /// <summary>
    /// Starts a single ballot confirmation that covers all replies queued since the previous call, across all shards.
    /// </summary>
    public void Flush()
    {
        if (_unconfirmed.Count > 0 && context.Cell.IsOwner)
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
            var awaitsSettlement = deferred.Settler?.IsSettled(state) == false;
            var pending = deferred.PendingOperation;
            if (!ready || awaitsSettlement)
                state.DeferredReplies[remaining++] = deferred;
            else if (LockOperations.IsWait(pending.Request.Operation, deferred.Reply.Outcome))
                context.DistributedLocks.Respond(pending, deferred.Reply, context.NowMs);
            else
                context.Outbox.Reply(pending.Origin, deferred.Reply);
        }
        state.DeferredReplies.Truncate(remaining);
    }

    private void Add(DeferredReply deferred)
    {
        deferred.State.DeferredReplies.Add(deferred);
        if (deferred.IsConfirmed)
            SendReady(deferred.State);
        else
            _unconfirmed.Add(deferred);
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

    /// <summary>Gets the settler of the key's shard if the reply must wait until the key is settled, or null.</summary>
    public KeySettler? Settler { get; init; }

    public bool IsConfirmed { get; set; }
}
