// Calls that write no record (Prepare, Read and Confirm) are first sent to a minimal quorum, which saves work on the other
// members. The remaining members are queried when a response is late, when the responses are inconclusive, or when a member is
// suspected. See hedged requests in Dean and Barroso, "The Tail at Scale", CACM 2013.
//
// Safety does not depend on hedging, because skipping a member is equivalent to losing the messages to that member.
namespace Firecloud.Protocol;

/// <summary>Batches and hedges a coordinator's Prepare, Read and Confirm calls.</summary>
/// <param name="rounds">The table of in-flight calls, which is used to skip calls that have been abandoned.</param>
/// <param name="votes">The votes of the members.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="limits">The limits that specify the hedging delay and the batch window size.</param>
/// <param name="outbox">The outbox for hedged requests to individual members.</param>
internal sealed class Questions(RoundTable rounds, Votes votes, int self, ProposerLimits limits, ProposerOutbox outbox)
{
    private readonly NearestQuorum _nearest = new(votes, self);
    private readonly List<Round> _unsent = [];
    private readonly Queue<Batch> _underWay = new(); // Contains only the batches that were not sent to all members.

    /// <summary>
    /// Gets the batch window for reads. It is separate from the window for writes, so that gets do not wait for the disk syncs of
    /// puts.
    /// </summary>
    public BatchWindow Window { get; } = new(limits.MaxBatches);

    /// <summary>Gets a value indicating whether any calls are waiting to be sent.</summary>
    public bool HasUnsent => _unsent.Count > 0;

    /// <summary>
    /// Gets a value indicating whether any batch was sent to only a quorum and must soon be checked for late responses.
    /// </summary>
    public bool MayBeLate => _underWay.Count > 0;

    public void Add(Round round) => _unsent.Add(round);

    /// <summary>
    /// Removes the unsent calls and returns them with their recipients. Returns no items if too many batches are already in
    /// flight.
    /// </summary>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    /// <param name="responsive">
    /// The members that are reachable and not suspected, as a bit mask in which bit i represents member i.
    /// </param>
    public (uint Members, ReplicaItem[] Items) Take(long nowMs, uint responsive)
    {
        if (_unsent.Count == 0 || !Window.IsOpen)
            return (0, []);
        Round[] asked = [.. _unsent.Where(rounds.Contains)];
        _unsent.Clear();
        if (asked.Length == 0)
            return (0, []);
        var members = limits.HedgeAfterMs == 0 ? votes.AllMembers : _nearest.Next(responsive);
        foreach (var round in asked)
            (round.Asked, round.SentMs) = (members, nowMs);
        if (members != votes.AllMembers)
            _underWay.Enqueue(new Batch(asked, members, nowMs));
        Window.Sent(asked[0].Number, nowMs);
        return (members, Array.ConvertAll(asked, r => r.Item));
    }

    /// <summary>Records the latency of a member's response to a batch, unless the batch was hedged.</summary>
    /// <param name="round">Any call from the batch.</param>
    /// <param name="member">The index of the responding member.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void Answered(Round round, int member, long nowMs)
    {
        if (!round.IsHedged)
            _nearest.Note(member, nowMs - round.SentMs);
    }

    /// <summary>Sends the batches whose responses are unusually late to the remaining members.</summary>
    public void OnTime(long nowMs)
    {
        while (_underWay.TryPeek(out var oldest))
        {
            var waitedMs = nowMs - oldest.SentMs;
            if (waitedMs < limits.HedgeAfterMs || waitedMs < _nearest.UsualMs(oldest.Members))
                return;
            _underWay.Dequeue();
            AskOthers(oldest, waitedMs);
        }
    }

    /// <summary>Sends all in-flight batches to the remaining members, because an original recipient may have failed.</summary>
    public void AskOthers()
    {
        while (_underWay.TryDequeue(out var batch))
            AskOthers(batch, 0);
    }

    /// <summary>Sends a call to all members that have not received it yet.</summary>
    /// <returns>False if the call had already been sent to every member.</returns>
    public bool AskOthers(Round round)
    {
        var others = votes.AllMembers & ~round.Asked;
        if (others == 0)
            return false;
        (round.Asked, round.IsHedged) = (votes.AllMembers, true);
        for (var i = 0; i < votes.Members; i++)
        {
            if ((others >> i & 1) != 0)
                outbox.ToMember[i].Add(round.Item);
        }
        return true;
    }

    private void AskOthers(in Batch batch, long waitedMs)
    {
        var silent = 0u;
        foreach (var round in batch.Rounds)
        {
            if (round.Done || round.IsHedged || !rounds.Contains(round))
                continue;
            silent |= round.Asked & ~round.Tally.Answered;
            AskOthers(round);
        }
        for (var i = 0; waitedMs > 0 && i < votes.Members; i++)
        {
            // The actual latency is not known yet but exceeds the time waited so far, so record a pessimistic estimate.
            if ((silent >> i & 1) != 0)
                _nearest.Note(i, 3 * waitedMs);
        }
    }

    private readonly record struct Batch(Round[] Rounds, uint Members, long SentMs);
}
