using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Tracks a coordinator's in-flight quorum calls by ID. The table sends each call, retransmits it to members that do not respond,
/// and tracks how much memory the calls use.
/// </summary>
/// <param name="configuration">The configuration whose members receive the calls.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="limits">The limits on the number and total size of the calls.</param>
/// <param name="outbox">The outbox for requests to replicas.</param>
/// <param name="node">The source of the time and of the call IDs.</param>
internal sealed class QuorumCallTable(
    Configuration configuration,
    int self,
    ProposerLimits limits,
    ProposerOutbox outbox,
    ProposerNode node
)
{
    // The maximum time for which congestion postpones a retransmission. The limit is needed because the request may have been
    // lost.
    private const int MaxPostponementMs = 10_000;

    private readonly int _memberCount = configuration.Members.Count;
    private readonly long[] _congestedMs = [.. Enumerable.Repeat(long.MinValue, Votes.MaxMembers)];
    private readonly Dictionary<ulong, QuorumCall> _calls = [];
    private readonly Queue<AcceptCall> _backlog = new();
    private long _backlogBytes;
    private long _averageResponseBytes; // The moving average of the size of one Prepare or Read response.

    /// <summary>Gets the queue that batches and hedges Prepare, Read and Confirm calls.</summary>
    public HedgedReads HedgedReads => field ??= new HedgedReads(this, configuration.Votes, self, limits, outbox);

    public CatchUpWindow CatchUp { get; } = new(limits.RetransmitAfterMs);

    /// <inheritdoc cref="ProposerNode.NowMs"/>
    public long NowMs => node.NowMs;

    public int Count => _calls.Count;

    /// <summary>Gets the ID of the latest call. Later calls have higher IDs, and only Accept calls have even ones.</summary>
    public ulong LastId => node.LastCallId;

    /// <summary>Gets the approximate memory usage of all calls, in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>
    /// Gets a value indicating whether the table is at capacity, in which case new requests are refused as busy.
    /// </summary>
    public bool IsFull => Count >= limits.MaxInFlightCalls || Bytes >= limits.MaxMemoryBytes / 2;

    /// <summary>
    /// Gets a value indicating whether the table is at half capacity. Maintenance requests from replicas are then ignored to
    /// leave capacity for clients. The retransmission backlog's memory is excluded. Otherwise, one failed member would fill the
    /// backlog and stop keys from expiring.
    /// </summary>
    public bool IsHalfFull => Count >= limits.MaxInFlightCalls / 2 || Bytes - _backlogBytes >= limits.MaxMemoryBytes / 4;

    /// <summary>Gets a value indicating whether a member is so far behind that its retransmissions may be discarded.</summary>
    public bool IsBacklogHalfFull => _backlog.Count > limits.MaxRetransmitBacklog / 2;

    /// <summary>Gets a snapshot of the unfinished quorum reads. These reads do not depend on the ownership of a shard.</summary>
    public RecordCall[] PendingReads => [.. _calls.Values.OfType<RecordCall>().Where(r => r.Owner is null && !r.IsDone)];

    /// <summary>Gets a snapshot of the unfinished calls that return records.</summary>
    public QuorumCall[] PendingRecordCalls =>
        [.. _calls.Values.Where(call => call is RecordCall or ExaminationCall && !call.IsDone)];

    /// <summary>Gets the writes that have started, but are not known to be chosen.</summary>
    public IEnumerable<AcceptCall> UndecidedWrites => _calls.Values.OfType<AcceptCall>().Where(call => !call.IsDone);

    /// <summary>Starts an Accept call. Only its first transmission may use the delta.</summary>
    public AcceptCall StartAccept(
        ShardOwner owner,
        KeyState state,
        Record record,
        PendingOperation? pendingOperation,
        Decision decision,
        byte[]? delta
    ) => Start(new AcceptCall(NextAcceptCallId(), owner, state, record, pendingOperation, decision, NowMs), delta);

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

    public ExaminationCall StartExamination(ShardOwner owner, KeyState state, MemberSet members) =>
        Start(new ExaminationCall(NextReadCallId(), owner, owner.Ballot, state, NowMs) { Recipients = members });

    public ConfirmCall StartConfirm(ShardOwner owner) => Start(new ConfirmCall(NextReadCallId(), owner, owner.Ballot, NowMs));

    /// <summary>Returns true if the ID belongs to a call that writes no record (Prepare, Read or Confirm).</summary>
    public static bool IsReadCall(ulong id) => (id & 1) != 0;

    /// <summary>
    /// Marks the batch that contains the given call as acknowledged, so that the next batch can be sent. The call does not need
    /// to be in the table.
    /// </summary>
    public void Acknowledge(ulong id, bool hasQuorum) =>
        (IsReadCall(id) ? HedgedReads.Window : outbox.Window).OnResponse(id, hasQuorum);

    /// <summary>Adds the size of a record that a replica returned to the call's memory usage.</summary>
    public void OnRecordReceived(RecordCall call, Record record)
    {
        _averageResponseBytes += (record.SizeInBytes - _averageResponseBytes) / 8;
        ReserveMemory(call, record.SizeInBytes);
    }

    /// <summary>Counts a client request towards the memory limit while it waits for a quorum call to complete.</summary>
    public void ReserveMemory(QuorumCall call, Request request) => ReserveMemory(call, request.Operation.SizeInBytes);

    /// <summary>
    /// Counts a removed Prepare call towards the memory limit again, because its requests keep waiting while the record is
    /// fetched from another cell.
    /// </summary>
    public void RetainMemory(RecordCall call) => Bytes += call.SizeInBytes;

    /// <summary>Releases the memory of a call that was passed to <see cref="RetainMemory"/>.</summary>
    public void ReleaseMemory(RecordCall call) => ReserveMemory(call, -call.SizeInBytes);

    /// <summary>
    /// Returns true if the call is still in the table. This includes completed writes that are kept for retransmission.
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
    /// Removes a completed call. If some member has not responded to an Accept call, the call is kept in a bounded backlog for
    /// retransmission instead.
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

    /// <summary>
    /// Restarts the retransmission timeout for members with congested links. Requests to those members may still be in the send
    /// queue, and retransmitting them would only lengthen it.
    /// </summary>
    public void OnCongested(MemberSet members, long nowMs)
    {
        foreach (var member in members)
            _congestedMs[member] = nowMs;
    }

    /// <summary>Retransmits calls to the members that have not responded.</summary>
    /// <param name="members">The members to retransmit to.</param>
    /// <param name="sentUntilMs">The cutoff time. Calls that were last sent after this time are skipped.</param>
    /// <param name="droppingValues">The members with full disks. Values of completed writes are not resent to them.</param>
    public void Retransmit(MemberSet members, long sentUntilMs, MemberSet droppingValues)
    {
        // Always retransmit unfinished calls, because clients are waiting for them. Limit the rate for completed writes, which
        // only help a lagging member catch up. Otherwise, a member that returns after a long outage would slow down the cluster.
        var mayCatchUp = CatchUp.TryStartRound(NowMs);
        var congested = MemberSet.Empty;
        for (var member = 0; member < _memberCount; member++)
        {
            if (_congestedMs[member] > sentUntilMs)
                congested = congested.With(member);
        }
        foreach (var call in _calls.Values)
        {
            // Extend the timeout by the estimated transfer time, so that a large record in transit is not transferred twice.
            var transferMs = SizeLimits.EstimateTransferMs(call.SizeInBytes);
            if (Math.Max(call.SentMs + transferMs, call.BackoffEndMs) > sentUntilMs)
                continue;
            // If a member has lost its state since it responded, its response no longer counts, so resend an unfinished call to
            // it.
            var responded = call.IsDone ? call.Tally.Responded : call.Tally.GetCountedMembers(configuration.Votes);
            var unresponsive = (members & call.Recipients) - responded;
            if (call is AcceptCall { IsDone: true, Record.Value: not null })
                unresponsive -= droppingValues;
            if (call.IsDone || NowMs - call.StartedMs < MaxPostponementMs)
                unresponsive -= congested;
            if (unresponsive.IsEmpty)
                continue;
            if (call is AcceptCall { IsInBacklog: true } && !(mayCatchUp && CatchUp.TryAdd(call.Id, call.SizeInBytes)))
                continue;
            // The retransmission interval grows with the age of a call, because a slow member would otherwise receive ever more
            // duplicates.
            var extraMs = call.IsDone ? 0 : NowMs - call.StartedMs - limits.RetransmitAfterMs;
            call.BackoffEndMs = NowMs + Math.Clamp(extraMs, 0, 3L * limits.RetransmitAfterMs);
            if (call is not RecordCall { Owner: null })
                call.SentMs = NowMs;
            // Mark the queued writes as sent, because this retransmission may be the first time that a write leaves the node.
            outbox.OnWritesSent();
            outbox.Send(unresponsive, call.Item);
        }
    }

    private ulong NextAcceptCallId()
    {
        node.LastCallId = (node.LastCallId | 1) + 1;
        return node.LastCallId;
    }

    private ulong NextReadCallId()
    {
        node.LastCallId = (node.LastCallId + 1) | 1;
        return node.LastCallId;
    }

    private T Start<T>(T call, byte[]? delta = null)
        where T : QuorumCall
    {
        _calls.Add(call.Id, call);
        Link(call);
        // Reserve memory for the expected response before it arrives. Otherwise, many reads of large values could start at once
        // and exceed the memory limit.
        if (call is AcceptCall accept)
            ReserveMemory(call, accept.Record.SizeInBytes);
        else if (call is RecordCall)
            ReserveMemory(call, _averageResponseBytes);
        else if (call is ExaminationCall examination)
            ReserveMemory(call, call.Recipients.Count * examination.State.Latest!.SizeInBytes);
        if (call is AcceptCall)
            outbox.ToAll.Add(call.Item with { Delta = delta });
        else if (call is ExaminationCall)
            outbox.Send(call.Recipients, call.Item);
        else
            HedgedReads.Add(call);
        return call;
    }

    // Adds a call to the linked list of its shard owner. When a shard is lost, the list lets its calls be removed without
    // scanning the whole table, which may hold thousands of calls.
    private static void Link(QuorumCall call)
    {
        if (call.Owner is not { } owner)
            return;
        if (owner.LastCall is { } last)
        {
            last.Next = call;
            call.Previous = last;
        }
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
        call.Previous = null;
        call.Next = null;
    }

    // Adds bytes to a call's memory usage. The bytes are released when the call is removed.
    private void ReserveMemory(QuorumCall call, long bytes)
    {
        call.SizeInBytes += bytes;
        Bytes += bytes;
    }

    // Trims the retransmission backlog so that it uses at most half of the table's capacity. Otherwise, one unreachable member
    // would fill the table and all requests would be refused as busy. Finished calls are also dequeued to release their records.
    private void TrimBacklog()
    {
        var maxCount = Math.Min(limits.MaxRetransmitBacklog, limits.MaxInFlightCalls / 2);
        while (_backlog.TryPeek(out var oldest))
        {
            var isOverCapacity = _backlog.Count > maxCount || _backlogBytes > limits.MaxMemoryBytes / 4;
            if (!isOverCapacity && Contains(oldest))
                return;
            Remove(_backlog.Dequeue());
            _backlogBytes -= oldest.Record.SizeInBytes;
        }
    }
}
