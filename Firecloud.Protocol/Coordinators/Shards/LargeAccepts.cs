// All copies of a record share the owner's uplink. A large record therefore goes to the fastest quorum first, and to the other
// members once it is chosen or that quorum is late. With four members, it is then chosen in a third of the time.
//
// Safety does not depend on the delay, because it is equivalent to a slow network.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Sends large records so that each one gets the whole uplink.</summary>
/// <param name="context">The state of the proposer.</param>
internal sealed class LargeAccepts(ProposerContext context)
{
    private readonly List<AcceptCall> _calls = []; // The large calls that have not reached a quorum.
    private MemberSet _congested;

    /// <summary>
    /// Gets a value indicating whether another large record would compete for the uplink, and could miss its deadline. A single
    /// congested link does not count, because that member may just be slow.
    /// </summary>
    public bool IsBusy => _calls.Count > 0 || _congested.Count > 1;

    public void OnCongested(MemberSet members) => _congested = members;

    /// <summary>Sends the large records of a batch to the fastest quorum, and returns the rest of the batch.</summary>
    public ReplicaItem[] SendFirst(ReplicaItem[] items)
    {
        if (!Array.Exists(items, IsLarge))
            return items;
        foreach (var item in items.Where(IsLarge))
        {
            if (!context.Calls.TryGetValue(item.CallId, out var call))
                continue;
            call!.Recipients = context.DelayedAccepts.FirstRecipients;
            context.Outbox.Send(call.Recipients, item);
            _calls.Add((AcceptCall)call);
        }
        return [.. items.Where(item => !IsLarge(item))];
    }

    /// <summary>Sends a record to the other members if it has been chosen, or if its first recipients are late.</summary>
    public void SendDue()
    {
        if (_calls.Count == 0)
            return;
        _calls.RemoveAll(call => !call.IsDone && !context.Calls.Contains(call));
        foreach (var call in _calls)
        {
            if (!call.IsDone && !IsLate(call))
                continue;
            // The copies occupy their links, which only the next report would show.
            _congested |= context.Reachability.Responsive - call.Recipients;
            context.Calls.HedgedReads.Hedge(call);
        }
        _calls.RemoveAll(call => call.IsDone);
    }

    private static bool IsLarge(ReplicaItem item) =>
        item is { Operation: ReplicaOperation.Accept, Delta: null, Record.Value.Length: >= SizeLimits.LargeWriteBytes };

    private bool IsLate(AcceptCall call)
    {
        var awaited = call.Recipients - call.Tally.Responded;
        if (!(awaited & _congested).IsEmpty)
            call.SentMs = context.NowMs;
        var hasFailed = !(awaited - context.Reachability.Responsive).IsEmpty;
        return hasFailed || context.NowMs - call.SentMs >= context.Limits.RetransmitAfterMs;
    }
}
