using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// The outgoing messages of a coordinator. The proposer adds messages, and the hosting actor removes and sends them.
/// </summary>
internal sealed class ProposerOutbox(int members, int maxBatches)
{
    public const int MaxDeferralMs = 10;

    private readonly HashSet<ShardOwner> _toAnnounce = [];
    private readonly List<KeyState> _withUnsentWrites = [];
    private int _deferredCount;
    private long _deferredUntilMs;

    /// <summary>
    /// Gets the window that limits the number of write batches in flight. Reads use a separate window in
    /// <see cref="HedgedReads"/>.
    /// </summary>
    public BatchWindow Window { get; } = new(maxBatches);

    /// <summary>Gets the queued Accept and Purge operations, which are sent to all replicas.</summary>
    public List<ReplicaItem> ToAll { get; } = [];

    public List<ReplicaItem>[] ToMember { get; } = [.. Enumerable.Range(0, members).Select(_ => new List<ReplicaItem>())];

    public List<(IRequestOrigin Origin, Reply Reply)> Replies { get; } = [];

    /// <summary>
    /// Gets the queued requests to fetch records from the source cell of a shard move. The coordinator submits them to its
    /// gateway.
    /// </summary>
    public List<PendingPull> Pulls { get; } = [];

    public void Reply(IRequestOrigin origin, Reply reply) => Replies.Add((origin, reply));

    public void Send(MemberSet recipients, in ReplicaItem item)
    {
        foreach (var member in recipients & MemberSet.FirstN(ToMember.Length))
            ToMember[member].Add(item);
    }

    /// <summary>
    /// Saves a key's current record, so that atomic reads can use it until the next write is sent. Call this method before
    /// queuing a write or a commit for the key.
    /// </summary>
    public void BeforeWrite(KeyState state)
    {
        if (state is not { BeforeUnsentWrites: null, IsCommitting: false, Latest: not null })
            return;
        state.BeforeUnsentWrites = state.Latest;
        _withUnsentWrites.Add(state);
    }

    /// <summary>
    /// Discards the previous values that were kept for atomic reads. Once the queued writes are sent, they may be chosen, so
    /// those values may be stale.
    /// </summary>
    public void OnWritesSent()
    {
        _withUnsentWrites.ForEach(static state => state.BeforeUnsentWrites = null);
        _withUnsentWrites.Clear();
    }

    /// <summary>Lets the last operations in <see cref="ToAll"/> wait briefly for the next batch, and share its sync.</summary>
    public void Defer(int count, long nowMs)
    {
        if (_deferredCount == 0)
            _deferredUntilMs = nowMs + MaxDeferralMs;
        _deferredCount += count;
    }

    /// <summary>Ends the wait of the deferred operations.</summary>
    public void EndDeferral() => _deferredCount = 0;

    /// <summary>Schedules an announcement of the shard's ballot and latest chosen version.</summary>
    public void Announce(ShardOwner owner) => _toAnnounce.Add(owner);

    /// <summary>
    /// Removes and returns the pending announcements, each of which contains a shard's ballot and latest chosen version. Shards
    /// that this node no longer owns are skipped.
    /// </summary>
    public List<Announcement> TakeAnnouncements()
    {
        var announcements = new List<Announcement>(_toAnnounce.Count);
        foreach (var owner in _toAnnounce)
        {
            if (owner.IsOwner)
                announcements.Add(new Announcement(owner.Shard, owner.Ballot, owner.NewestChosen));
        }
        _toAnnounce.Clear();
        return announcements;
    }

    /// <summary>
    /// Removes and returns the queued operations that must be broadcast to every replica. Returns an empty array if too many
    /// batches are already in flight.
    /// </summary>
    public ReplicaItem[] TakeToAll(long nowMs)
    {
        if (!Window.Poll(nowMs) || ToAll.Count == 0)
            return [];
        if (ToAll.Count == _deferredCount && nowMs < _deferredUntilMs)
            return [];
        EndDeferral();
        OnWritesSent();
        // Track the batch by its first operation that expects a response. Purge operations have call ID 0 and receive no
        // response.
        var firstCallIndex = ToAll.FindIndex(i => i.CallId != 0);
        if (firstCallIndex >= 0)
            Window.OnSent(ToAll[firstCallIndex].CallId, nowMs);
        ReplicaItem[] items = [.. ToAll];
        ToAll.Clear();
        return items;
    }
}
