using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Represents one attempt to serve an <see cref="AtomicRead"/> atomically from the owner's cache. If a key is not cached, may
/// have expired or has writes in flight, the attempt submits a get for that key. The atomic read is retried when those gets
/// complete.
/// </summary>
internal sealed class AtomicReadAttempt(ProposerContext context, ShardOwner first, PendingOperation pending) : IRequestOrigin
{
    private const int MaxWaits = 4;

    private readonly Key[] _keys = ((AtomicReadOperation)pending.Request.Operation).Keys;
    private List<Key>? _awaited;
    private int _replyCount;
    private bool _isDeclined;

    /// <param name="anchor">
    /// The state of the request's first key. The reply is queued there until a quorum confirms the ballot.
    /// </param>
    public void Run(KeyState anchor)
    {
        var records = new Record[_keys.Length];
        var bytes = 0L;
        for (var i = 0; i < _keys.Length; i++)
        {
            var owner = context.Log.GetOwner(_keys[i]);
            var state = owner.IsOpen ? owner.FindLoaded(_keys[i]) : null;
            var record = state is null ? null : FindVisible(owner, state);
            bytes += state is null ? context.Node.LargeValues?.Get(_keys[i]) ?? 0 : (record ?? state.Latest!).Value?.Length ?? 0;
            if (!context.Rules.Reads.AllowsAtomicRead(owner.LogsCommits, record) || bytes > AtomicRead.MaxBytes)
            {
                Decline();
                return;
            }
            if (record is null)
                (_awaited ??= []).Add(_keys[i]);
            else if (pending.Request.AtomicReadWaits == 0)
                state!.CountAccess();
            records[i] = record!;
        }
        if (_awaited is null)
            context.DeferredReplies.Add(
                anchor,
                Record.None,
                pending,
                first.Replies.ForAtomicRead(pending.Request, records),
                confirmed: false
            );
        else
            Wait(_awaited);
    }

    /// <summary>Handles the reply to a single-key read, which the attempt issues for each uncached or busy key.</summary>
    /// <returns>The atomic read request if the caller must now resubmit it; otherwise, null.</returns>
    public PendingOperation? OnReply(Reply reply)
    {
        var key = _awaited![(int)reply.Id.Number];
        // Wait for a commit in progress, because it completes within a round trip. Do not wait for a lock, which can be held for
        // longer than the request timeout.
        var waitsForCommit =
            reply.Status == ReplyStatus.Waiting && context.Log.GetOwner(key).FindLoaded(key)?.Latest!.Lock is null;
        if (waitsForCommit || _isDeclined)
            return null;
        _isDeclined = reply.Status != ReplyStatus.Done;
        _replyCount++;
        if (!_isDeclined && _replyCount < _awaited.Count)
            return null;
        return pending with
        {
            Request = pending.Request with { AtomicReadWaits = _isDeclined ? MaxWaits : pending.Request.AtomicReadWaits + 1 },
        };
    }

    // Returns the record that any other reader would receive at this instant, or null if that is uncertain.
    private Record? FindVisible(ShardOwner owner, KeyState state)
    {
        var rules = context.Rules;
        var record = rules.Reads.FindVisible(state.Latest!, state.BeforeUnsentWrites, state.IsCommitting, state.DecidedUpTo);
        if (record is null or { ExpiresAt: 0 })
            return record;
        // The lease start time is tracked only for the latest record, so assume that an older record with a lease may have
        // expired.
        var mayHaveExpired =
            record == state.Latest
                ? owner.IsExpired(state)
                : record.LeaseMs > 0 || rules.Expiration.IsExpired(record, context.Node.WallMs);
        return mayHaveExpired ? null : record;
    }

    private void Wait(List<Key> keys)
    {
        for (var i = 0; i < keys.Count && !_isDeclined; i++)
        {
            var get = new Request(new RequestId(0, (ulong)i), keys[i], Operation.Get, 1, default, default, RequestMode.AsOwner);
            if (pending.Request.AtomicReadWaits >= MaxWaits || context.Calls.IsFull)
                Decline();
            else
                context.Log.GetOwner(keys[i]).Submit(get with { PrincipalTag = pending.PrincipalTag }, this);
        }
    }

    private void Decline()
    {
        _isDeclined = true;
        context.Outbox.Reply(pending.Origin, first.Replies.ForAtomicRead(pending.Request, records: null));
    }
}
