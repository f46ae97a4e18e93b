using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Settles the cached keys of one shard, so that no interrupted write of an earlier owner can replace their records. The owner
/// either learns that no member has such a write, or supersedes it by writing the record again.
/// </summary>
internal sealed class KeySettler(ProposerContext context, ShardOwner owner)
{
    private Votes Votes => context.Configuration.Votes;

    public bool IsSettled(KeyState state) =>
        context.Rules.Settlement.IsSettled(state.DecidedUpTo, owner.Ballot, state.Examined, Votes);

    /// <summary>Starts to settle a key, unless it is settled or a call in flight will settle it.</summary>
    /// <returns>The status with which to reject the caller's request if the stores are full, and otherwise null.</returns>
    public ReplyStatus? Start(KeyState state)
    {
        // The source cell of an importing shard may have an interrupted write too, so the members' records prove nothing.
        var isImporting = owner.Role == ShardRole.Importing;
        if (context.Agreement.IsComplete && !isImporting)
            state.Examined = Votes.AllMembers;
        var isBeingWritten = state.InFlight.Count > 0 || state.IsCommitting;
        if (IsSettled(state) || isBeingWritten || state.Examination is { IsDone: false })
            return null;
        var canExamine = context.Reachability.Responsive == Votes.AllMembers && !isImporting;
        if (canExamine && state.Examination is null)
        {
            state.Examination = context.Calls.StartExamination(owner, state, Votes.AllMembers - state.Examined);
            context.Agreement.OnExamination();
            return null;
        }
        var previous = state.Latest!;
        if (context.Reserve.AdmitRewrite(state.Key, previous) is { } status)
            return status;
        owner.Rewrite(state, previous);
        state.BeforeSettlement = previous;
        return null;
    }

    /// <summary>Handles the version that a member has returned for an examination.</summary>
    public void OnExamined(ExaminationCall call, int member, RecordVersion version)
    {
        var state = call.State;
        call.Recipients = call.Recipients.Without(member);
        var hasNewerRecord = version > call.Version;
        if (!hasNewerRecord)
            state.Examined = state.Examined.With(member);
        if (hasNewerRecord || call.Recipients.IsEmpty)
            End(call);
    }

    /// <summary>Ends an examination, and writes the key again unless it is settled.</summary>
    public void End(ExaminationCall call)
    {
        call.IsDone = true;
        context.Calls.Remove(call);
        if (Start(call.State) is { } status)
            context.DeferredReplies.RejectUnsettled(owner, call.State, status);
        context.DeferredReplies.SendReady(call.State);
    }
}
