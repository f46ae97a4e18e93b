using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Keeps the place of a blind commit at its keys, from its arrival until its end. Later writes wait for it, so that it cannot
/// undo them. See "Blind commits" in docs/internals/commit-log.md.
/// </summary>
internal sealed class KeyClaim
{
    private readonly (ShardOwner Owner, Ballot Ballot, KeyState State)[] _keys;
    private readonly List<KeyClaim> _predecessors = [];
    private bool _isReleased;

    private KeyClaim((ShardOwner, Ballot, KeyState)[] keys)
    {
        _keys = keys;
        foreach (var (_, _, state) in _keys)
        {
            if (state.Claim is { } earlier && !_predecessors.Contains(earlier))
                _predecessors.Add(earlier);
            state.Claim = this;
            state.CountAccess();
        }
    }

    /// <summary>Gets a value indicating whether a shard has changed its ballot, which has dropped the claim there.</summary>
    public bool IsLost => Array.Exists(_keys, key => key.Owner.Ballot != key.Ballot);

    /// <summary>Gets the owner and the state of the key of one of the commit's writes.</summary>
    public (ShardOwner Owner, KeyState State) this[int write] => (_keys[write].Owner, _keys[write].State);

    /// <summary>Claims the written keys of a commit, or returns null if the transaction must lock them instead.</summary>
    public static KeyClaim? TryCreate(ProposerContext context, in PendingOperation pending, CommitRecord commit)
    {
        // Only a Lock request has its key validated, and is compared with the writes that have overtaken it.
        var isFromMember = pending.Origin is LocalOrigin or RemoteRequest { IsCreatedByMember: true };
        if (!isFromMember || pending.Request.Arrival is { DepartureUs: > 0 } || context.Reserve.IsActive)
            return null;
        var keys = new (ShardOwner, Ballot, KeyState)[commit.Writes.Count];
        for (var i = 0; i < keys.Length; i++)
        {
            var key = commit.Writes[i].Key;
            var owner = context.Log.GetOwner(key);
            if (owner is not { IsOpen: true, LogsCommits: true } || ReservedKeys.Contains(key))
                return null;
            var state = owner.GetState(key);
            var hasEarlierRequests = state is not { Lock: null, LockQueue: null, PendingPrepare: null };
            if (hasEarlierRequests || (state.Latest is null && owner.ExpectsRetries) || context.Node.History.IsReturned(key))
                return null;
            keys[i] = (owner, owner.Ballot, state);
        }
        return new KeyClaim(keys);
    }

    /// <summary>Returns true if the earlier commits that use the keys have ended.</summary>
    public bool CheckTurn()
    {
        _predecessors.RemoveAll(static claim => claim._isReleased);
        return _predecessors.Count == 0
            && !Array.Exists(_keys, static key => key.State is not { IsCommitting: false, CommittingReaders: 0 });
    }

    /// <summary>Ends the claim, and resumes the requests that wait for its keys. It must have had its turn.</summary>
    public void Release()
    {
        _isReleased = true;
        foreach (var (_, _, state) in _keys)
        {
            if (state.Claim == this)
                state.Claim = null;
        }
        foreach (var (owner, _, state) in _keys)
            owner.Transactions.Resume(state);
    }
}
