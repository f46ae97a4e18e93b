using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Owner;

/// <summary>
/// Loads the record of a key into a shard owner's cache. The record comes from a Prepare call, or from the previous cell if the
/// shard is being imported and the Prepare call finds none.
/// </summary>
internal sealed class KeyLoader(ProposerContext context, ShardOwner owner, ShardKeys keys, LeaseStarts leaseStarts)
{
    public void Start(KeyState state, Request? initiator = null) =>
        state.PendingPrepare = context.Calls.StartPrepare(owner, state.Key, initiator);

    /// <summary>Queues a request until the record of its key is known.</summary>
    public void Wait(KeyState state, PendingOperation pendingOperation)
    {
        state.Waiting.Add(pendingOperation);
        if (state.PendingPrepare is null)
            Start(state, pendingOperation.Request);
        context.Calls.ReserveMemory(state.PendingPrepare!, pendingOperation.Request);
    }

    public void OnPrepared(RecordCall call)
    {
        call.IsDone = true;
        context.Calls.Remove(call); // The memory of the waiting requests must not count against them below.
        leaseStarts.OnBallotPromised();
        if (keys.Find(call.Key) is not { } state || state.PendingPrepare != call)
            return;
        var (votes, rules) = (context.Configuration.Votes, context.Rules);
        var newest = call.GetNewest(votes, rules).Record;
        if (!newest.Exists && state.Latest is null && owner.Role == ShardRole.Importing)
        {
            StartPull(state, call);
            return;
        }
        state.PendingPrepare = null;
        if (rules.Ballots.HasLostOwnership(newest.Version, owner.Ballot))
        {
            // A newer owner wrote this record, so this node has lost the shard. Step down and redirect the waiting requests.
            owner.ObserveBallot(newest.Version.Ballot);
            owner.StepDown();
            return;
        }
        if (!rules.KeyCache.IsPrepareObsolete(state.Latest))
        {
            var isDecided = !rules.Reads.PrepareNeedsAgreement || call.IsAcceptedByQuorum(votes, newest.Version, rules);
            Load(state, newest.Exists ? newest : rules.Purging.CreateAbsentRecord(call.PurgeWatermark(votes, rules)), isDecided);
        }
        owner.OnLoaded(state, call.Initiator);
    }

    /// <summary>Handles the result of the pull that followed a Prepare call.</summary>
    public void OnPulled(RecordCall prepare, in OperationResult result)
    {
        context.Calls.ReleaseMemory(prepare);
        if (keys.Find(prepare.Key) is not { } state || state.PendingPrepare != prepare)
            return;
        state.PendingPrepare = null;
        if (result.Kind != ResultKind.Done || CellCodec.DecodePulled(result.Value) is not var (pulled, purgeWatermark))
        {
            // A pull that was lost or delayed does not show that the source is unavailable, so the gateways must try again.
            var status = result.Reason is RefusalCode.TimedOut or RefusalCode.Busy
                ? ReplyStatus.Busy
                : ReplyStatus.SourceUnavailable;
            Refuse(state, status);
            return;
        }
        var rules = context.Rules.Moves;
        Load(state, rules.AdoptPulled(pulled, purgeWatermark), isDecided: !pulled.Exists || !rules.RewritesPulledRecord);
        owner.OnLoaded(state, prepare.Initiator);
    }

    // A pull stores the record, so the gets of the copy would exhaust disks that are already full. The writes that full disks
    // admit, such as deletes, may still pull.
    private void StartPull(KeyState state, RecordCall prepare)
    {
        if (!context.Reachability.HasDiskSpace && state.Waiting.All(waiting => waiting.Request.Operation.IsRead))
        {
            state.PendingPrepare = null;
            Refuse(state, ReplyStatus.DiskFull);
            return;
        }
        context.Calls.RetainMemory(prepare);
        context.Outbox.Pulls.Add(new PendingPull(prepare, context.Configuration.Placement!.GetArrivalEpoch(owner.Shard)));
    }

    private void Refuse(KeyState state, ReplyStatus status)
    {
        foreach (var waiting in state.TakeWaiting())
            context.Outbox.Reply(waiting.Origin, owner.Replies.NotExecuted(waiting.Request, status));
    }

    private void Load(KeyState state, Record record, bool isDecided)
    {
        state.Latest = record;
        state.KnownSinceMs = leaseStarts.OnRecordRead(record, owner.Ballot, isDecided);
        if (isDecided)
        {
            state.ChosenUpTo = record.Version;
            owner.UpdateNewestChosen(record.Version);
        }
        else
        {
            // An earlier owner may have left this write incomplete. No client may see the record until a quorum has accepted it
            // under the current ballot.
            owner.Rewrite(state, record);
        }
    }
}
