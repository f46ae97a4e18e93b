// Calls that write no record (Prepare, Read and Confirm) are first sent to a minimal quorum, which saves work on the other
// members. The remaining members are queried when a response is late, when the responses are inconclusive, or when a member is
// suspected. See hedged requests in Dean and Barroso, "The Tail at Scale", CACM 2013.
//
// Safety does not depend on hedging, because skipping a member is equivalent to losing the messages to that member.
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Coordinators.Throttling;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Batches and hedges a coordinator's Prepare, Read and Confirm calls.</summary>
/// <param name="calls">The table of in-flight calls, which is used to skip calls that have been abandoned.</param>
/// <param name="votes">The votes of the members.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="limits">The limits that specify the hedging delay and the batch window size.</param>
/// <param name="outbox">The outbox for hedged requests to individual members.</param>
internal sealed class HedgedReads(QuorumCallTable calls, Votes votes, int self, ProposerLimits limits, ProposerOutbox outbox)
{
    private readonly NearestQuorum _nearest = new(votes, self);
    private readonly List<QuorumCall> _unsent = [];
    private readonly Queue<Batch> _inFlight = new(); // Contains only the batches that were not sent to all members.

    /// <summary>
    /// Gets the window that limits the number of read batches in flight. Writes have a separate window, so that gets do not wait
    /// for the disk syncs of puts.
    /// </summary>
    public BatchWindow Window { get; } = new(limits.MaxBatches);

    /// <summary>Gets a value indicating whether any calls are waiting to be sent.</summary>
    public bool HasUnsent => _unsent.Count > 0;

    /// <summary>
    /// Gets a value indicating whether any in-flight batch was sent to only some of the members. Such a batch must be sent to the
    /// remaining members if its responses are late.
    /// </summary>
    public bool MayNeedHedging => _inFlight.Count > 0;

    public void Add(QuorumCall call) => _unsent.Add(call);

    /// <summary>
    /// Removes the unsent calls and returns them with their recipients. Returns no items if too many batches are already in
    /// flight.
    /// </summary>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    /// <param name="responsive">The members that are reachable and not suspected.</param>
    public (MemberSet Members, ReplicaItem[] Items) TakeBatch(long nowMs, MemberSet responsive)
    {
        if (!Window.Poll(nowMs) || _unsent.Count == 0)
            return (MemberSet.Empty, []);
        QuorumCall[] batchCalls = [.. _unsent.Where(calls.Contains)];
        _unsent.Clear();
        if (batchCalls.Length == 0)
            return (MemberSet.Empty, []);
        var members = limits.HedgeAfterMs == 0 ? votes.AllMembers : _nearest.SelectNext(responsive);
        foreach (var call in batchCalls)
        {
            call.Recipients = members;
            call.SentMs = nowMs;
        }
        if (members != votes.AllMembers)
            _inFlight.Enqueue(new Batch(batchCalls, members, nowMs));
        Window.OnSent(batchCalls[0].Id, nowMs);
        return (members, Array.ConvertAll(batchCalls, r => r.Item));
    }

    /// <summary>Records the latency of a member's response, unless the batch was later sent to additional members.</summary>
    /// <param name="call">Any call from the batch.</param>
    /// <param name="member">The index of the responding member.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void OnResponse(QuorumCall call, int member, long nowMs)
    {
        if (!call.IsHedged)
            _nearest.RecordLatency(member, nowMs - call.SentMs);
    }

    /// <summary>
    /// Finds the batches whose responses are overdue, and sends them to the members that have not received them yet.
    /// </summary>
    public void HedgeOverdue(long nowMs)
    {
        while (_inFlight.TryPeek(out var oldest))
        {
            var waitedMs = nowMs - oldest.SentMs;
            // Each hedge raises the estimate of the late member. Without a limit, a local replica that does not respond would
            // delay every read for longer than the previous one.
            var expectedMs = Math.Min(_nearest.GetHedgeDelayMs(oldest.Members), limits.RetransmitAfterMs);
            if (waitedMs < limits.HedgeAfterMs || waitedMs < expectedMs)
                return;
            _inFlight.Dequeue();
            Hedge(oldest, waitedMs);
        }
    }

    /// <summary>
    /// Sends all in-flight read batches to the members that have not been queried yet, because a queried member may have failed.
    /// </summary>
    public void Hedge()
    {
        while (_inFlight.TryDequeue(out var batch))
            Hedge(batch, 0);
    }

    /// <summary>Sends a call to all members that have not received it yet.</summary>
    /// <returns>False if the call had already been sent to every member.</returns>
    public bool Hedge(QuorumCall call)
    {
        var others = votes.AllMembers - call.Recipients;
        if (others.IsEmpty)
            return false;
        call.Recipients = votes.AllMembers;
        call.IsHedged = true;
        outbox.Send(others, call.Item);
        return true;
    }

    private void Hedge(in Batch batch, long waitedMs)
    {
        var unresponsive = MemberSet.Empty;
        foreach (var call in batch.Calls)
        {
            var needsHedging = !call.IsDone && !call.IsHedged && calls.Contains(call);
            if (!needsHedging)
                continue;
            unresponsive |= call.Recipients - call.Tally.Responded;
            Hedge(call);
        }
        if (waitedMs <= 0)
            return;
        // These members have not responded yet, so their latency is unknown. Record a pessimistic estimate based on the time
        // waited so far.
        foreach (var member in unresponsive)
            _nearest.RecordLatency(member, 3 * waitedMs);
    }

    private readonly record struct Batch(QuorumCall[] Calls, MemberSet Members, long SentMs);
}
