using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Owner;

/// <summary>
/// Tracks a coordinator's in-flight quorum calls by ID. The table sends each call, retransmits it to members that do not respond,
/// and accounts for the memory of its records, responses and waiting requests.
/// </summary>
/// <param name="configuration">The configuration whose members receive the calls.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="limits">The limits on the number and total size of the calls.</param>
/// <param name="outbox">The outbox for requests to replicas.</param>
/// <param name="previous">
/// The table of the previous epoch, or null. Numbering continues from that table, so that no call ID is reused.
/// </param>
internal sealed class QuorumCallTable(
    Configuration configuration,
    int self,
    ProposerLimits limits,
    ProposerOutbox outbox,
    QuorumCallTable? previous = null
)
{
    private const int MaxBacklogRetransmitsPerTick = 100;

    private readonly int _memberCount = configuration.Members.Count;
    private readonly Dictionary<ulong, QuorumCall> _calls = [];
    private readonly Queue<AcceptCall> _backlog = new();
    private readonly HashSet<DeferredReplyQueue> _toConfirm = [];
    private long _backlogBytes;
    private long _averageResponseBytes; // The moving average of the size of one Prepare or Read response.

    // Accept calls have even IDs, and all other calls have odd IDs.
    private ulong _lastId = previous?._lastId ?? 0;

    /// <summary>Gets the queue that batches and hedges Prepare, Read and Confirm calls.</summary>
    public HedgedReads HedgedReads => field ??= new HedgedReads(this, configuration.Votes, self, limits, outbox);

    /// <summary>Gets or sets the current monotonic time, in milliseconds.</summary>
    public long NowMs { get; set; } = previous?.NowMs ?? 0;

    public int Count => _calls.Count;

    /// <summary>Gets the approximate memory usage of all calls, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the table is at capacity, in which case new requests are refused as busy.
    /// </summary>
    public bool IsFull => Count >= limits.MaxInFlightCalls || Bytes >= limits.MaxMemoryBytes / 2;

    /// <summary>
    /// Gets a value indicating whether the table is at half capacity. Maintenance requests from replicas are then ignored to
    /// leave capacity for clients.
    /// </summary>
    public bool IsHalfFull => Count >= limits.MaxInFlightCalls / 2 || Bytes >= limits.MaxMemoryBytes / 4;

    /// <summary>Gets a snapshot of the unfinished quorum reads, which do not belong to any ballot.</summary>
    public RecordCall[] PendingReads => [.. _calls.Values.OfType<RecordCall>().Where(r => r.Owner is null && !r.IsDone)];

    public AcceptCall StartAccept(
        ShardOwner owner,
        KeyState state,
        Record record,
        PendingOperation? pendingOperation,
        Decision decision
    ) => Start(new AcceptCall(_lastId = (_lastId | 1) + 1, owner, state, record, pendingOperation, decision, NowMs));

    public RecordCall StartPrepare(ShardOwner owner, Key key, Request? initiator) =>
        Start(
            new RecordCall(NextReadCallId(), owner.Shard, owner, owner.Ballot, key, _memberCount, NowMs) { Initiator = initiator }
        );

    public RecordCall StartRead(int shard, PendingOperation reader) =>
        Start(
            new RecordCall(NextReadCallId(), shard, null, Ballot.None, reader.Request.Key, _memberCount, NowMs)
            {
                ReadOperation = reader,
            }
        );

    public ConfirmCall StartConfirm(ShardOwner owner) => Start(NewConfirm(owner));

    /// <summary>Returns true if the ID belongs to a call that writes no record (Prepare, Read or Confirm).</summary>
    public static bool IsReadCall(ulong id) => (id & 1) != 0;

    /// <summary>Creates a Confirm call that is sent at the next flush. Until then, further gets can share the call.</summary>
    public ConfirmCall ConfirmAtFlush(ShardOwner owner, DeferredReplyQueue replies)
    {
        _toConfirm.Add(replies);
        return NewConfirm(owner);
    }

    /// <summary>Starts the Confirm calls that were created during the current batch of inputs.</summary>
    public void Flush()
    {
        foreach (var replies in _toConfirm)
        {
            if (replies.SealConfirm() is { } call)
                Start(call);
        }
        _toConfirm.Clear();
    }

    /// <summary>
    /// Acknowledges a call in its batch window, so that the next batch can be sent. The call may already have been removed.
    /// </summary>
    public void Acknowledge(ulong id) => (IsReadCall(id) ? HedgedReads.Window : outbox.Window).OnResponse(id);

    /// <summary>Accounts for the memory of a record that a replica returned for a call.</summary>
    public void OnRecordReceived(RecordCall call, Record record)
    {
        _averageResponseBytes += (record.SizeInBytes - _averageResponseBytes) / 8;
        ReserveMemory(call, record.SizeInBytes);
    }

    /// <summary>Accounts for the memory of a request that is waiting for a call.</summary>
    public void ReserveMemory(QuorumCall call, Request request) => ReserveMemory(call, request.Operation.SizeInBytes);

    /// <summary>
    /// Returns true if the call is in flight, or is chosen but still being retransmitted to members that have not responded.
    /// </summary>
    public bool Contains(QuorumCall call) => _calls.ContainsKey(call.Id);

    public bool TryGetValue(ulong id, out QuorumCall? call) => _calls.TryGetValue(id, out call);

    public void Remove(QuorumCall call)
    {
        if (!_calls.Remove(call.Id))
            return;
        Bytes -= call.SizeInBytes;
        Unlink(call);
        if (call is AcceptCall accept)
            accept.State.Release(accept);
    }

    /// <summary>
    /// Removes all calls of a shard owner that has lost its ballot. Quorum reads are unaffected, because they do not belong to a
    /// ballot.
    /// </summary>
    public void RemoveAll(ShardOwner owner)
    {
        while (owner.LastCall is { } call)
            Remove(call);
    }

    /// <summary>
    /// Removes a completed call. A chosen Accept call instead moves to a bounded backlog until every member has responded, so
    /// that it can be retransmitted.
    /// </summary>
    public void Retire(QuorumCall call)
    {
        if (call is not AcceptCall accept || call.Tally.Responded == configuration.Votes.AllMembers)
        {
            Remove(call);
        }
        else if (!accept.IsInBacklog)
        {
            accept.IsInBacklog = true;
            _backlog.Enqueue(accept);
            _backlogBytes += accept.Record.SizeInBytes;
        }
        TrimBacklog();
    }

    /// <summary>Retransmits calls to the members that have not responded.</summary>
    /// <param name="members">The members to retransmit to.</param>
    /// <param name="sentUntilMs">The cutoff time. Calls that were last sent after this time are skipped.</param>
    public void Retransmit(MemberSet members, long sentUntilMs)
    {
        // Undecided calls are always retransmitted, because clients are waiting for them. Chosen calls only update a lagging
        // member and are rate-limited, so that a member that returns after a long outage does not slow down the cluster.
        var backlogCount = 0;
        foreach (var call in _calls.Values)
        {
            var unresponsive = (members & call.Recipients) - call.Tally.Responded;
            if (unresponsive.IsEmpty || call.SentMs > sentUntilMs)
                continue;
            if (call is AcceptCall { IsInBacklog: true } && ++backlogCount > MaxBacklogRetransmitsPerTick)
                continue;
            call.SentMs = call is RecordCall { Owner: null } ? call.SentMs : NowMs;
            for (var i = 0; i < _memberCount; i++)
            {
                if (unresponsive.Contains(i))
                    outbox.ToMember[i].Add(call.Item);
            }
        }
    }

    private ulong NextReadCallId() => _lastId = (_lastId + 1) | 1;

    private ConfirmCall NewConfirm(ShardOwner owner) => new(NextReadCallId(), owner, owner.Ballot, NowMs);

    private T Start<T>(T call)
        where T : QuorumCall
    {
        _calls.Add(call.Id, call);
        Link(call);
        // Reserve memory for the expected response now, because a thousand small reads could return a gigabyte before the limit
        // took effect.
        ReserveMemory(
            call,
            call is AcceptCall accept ? accept.Record.SizeInBytes
                : call is RecordCall ? _averageResponseBytes
                : 0
        );
        if (call is AcceptCall)
            outbox.ToAll.Add(call.Item);
        else
            HedgedReads.Add(call);
        return call;
    }

    // Each owner's calls form a linked list, so that they can be removed without scanning the table. All owners may lose their
    // ballots simultaneously while thousands of calls are in flight.
    private static void Link(QuorumCall call)
    {
        if (call.Owner is not { } owner)
            return;
        if (owner.LastCall is { } last)
            (last.Next, call.Previous) = (call, last);
        owner.LastCall = call;
    }

    private static void Unlink(QuorumCall call)
    {
        if (call.Previous is { } previous)
            previous.Next = call.Next;
        if (call.Next is { } next)
            next.Previous = call.Previous;
        else if (call.Owner is { } owner)
            owner.LastCall = call.Previous;
        (call.Previous, call.Next) = (null, null);
    }

    // Adds bytes to a call's memory usage. The bytes are released when the call is removed.
    private void ReserveMemory(QuorumCall call, long bytes)
    {
        call.SizeInBytes += bytes;
        Bytes += bytes;
    }

    // Trims the retransmit backlog to half of the call and in-flight memory limits. Otherwise, an unreachable member would cause
    // all requests to be refused as busy. Entries that have already completed are also dequeued, because their records may be
    // large.
    private void TrimBacklog()
    {
        var maxCount = Math.Min(limits.MaxRetransmitBacklog, limits.MaxInFlightCalls / 2);
        while (
            _backlog.TryPeek(out var oldest)
            && (_backlog.Count > maxCount || _backlogBytes > limits.MaxMemoryBytes / 4 || !Contains(oldest))
        )
        {
            Remove(_backlog.Dequeue());
            _backlogBytes -= oldest.Record.SizeInBytes;
        }
    }
}
