using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>
/// Loads the record of a key into a shard owner's cache. The record comes from a Prepare call, or from the previous cell if the
/// shard is being imported and the Prepare call finds none.
/// </summary>
internal sealed class KeyLoader(ProposerContext context, ShardOwner owner, ShardKeys keys, LeaseStarts leaseStarts)
{
    private const int SlowPrepareMs = 100;

    public void Start(KeyState state, Request? initiator = null) =>
        state.PendingPrepare = context.Calls.StartPrepare(owner, state.Key, initiator);

    /// <summary>Loads a key of a shard that is not open yet, and applies the newest given write unless the key has it.</summary>
    public KeyState Replay(Key key, Record logged)
    {
        var state = keys.GetOrAdd(key);
        if (state.Logged is null || state.Logged.Version < logged.Version)
            state.Logged = logged;
        if (state.PendingPrepare is null)
            Start(state);
        return state;
    }

    /// <summary>Queues a request until the record of its key is known.</summary>
    public void Wait(KeyState state, PendingOperation pendingOperation)
    {
        state.Waiting.Add(pendingOperation);
        if (state.PendingPrepare is null)
            Start(state, pendingOperation.Request);
        context.Calls.ReserveMemory(state.PendingPrepare!, pendingOperation.Request);
    }

    /// <summary>Handles a Prepare call to which a quorum has responded. It may wait for further responses.</summary>
    public void OnQuorum(RecordCall call)
    {
        if (MayFindOlderQuorum(call))
            context.Calls.HedgedReads.Hedge(call);
        else
            OnPrepared(call);
    }

    // A record that no quorum has accepted may be an interrupted write, and clients may have read the previous state since.
    private bool MayFindOlderQuorum(RecordCall call)
    {
        var votes = context.Configuration.Votes;
        var rules = context.Rules;
        var maxWaitMs = context.Limits.RetransmitAfterMs;
        if (context.NowMs - call.StartedMs >= maxWaitMs)
            return false;
        var version = call.SelectRecord(votes, rules).Version;
        var isOfEarlierOwner = !version.IsNone && version.Ballot < owner.Ballot;
        if (!isOfEarlierOwner)
            return false;
        var lacking = call.GetCountedMembersBelow(version, votes, rules);
        // A returning node finds the other members one by one. It waits for them only if the record may be its own interrupted
        // write, because a node that has merely fallen behind would delay the failover.
        var hasJustReturned = call.StartedMs < context.QuorumRegainedMs + maxWaitMs;
        var awaitsAll = hasJustReturned && !lacking.Contains(context.Self);
        var awaited = (awaitsAll ? votes.AllMembers : context.Reachability.Responding) - call.Tally.Responded;
        return !awaited.IsEmpty && votes.IsQuorum(awaited | lacking);
    }

    private void OnPrepared(RecordCall call)
    {
        call.IsDone = true;
        context.Calls.Remove(call); // Release the call's memory first, so that it cannot make the waiting requests fail as busy.
        leaseStarts.OnBallotPromised();
        if (FindWaiting(call) is not { } state)
            return;
        var votes = context.Configuration.Votes;
        var rules = context.Rules;
        var newestVersion = call.GetNewest(votes, rules).Record.Version;
        var selected = call.SelectRecord(votes, rules);
        var isAbsentFromCell = !selected.Exists && state.Latest is null;
        if (isAbsentFromCell && owner.Role == ShardRole.Importing)
        {
            StartPull(state, call);
            return;
        }
        state.PendingPrepare = null;
        if (rules.Ballots.HasLostOwnership(newestVersion, owner.Ballot))
        {
            // A newer owner wrote this record, so this node has lost the shard. Step down and redirect the waiting requests.
            owner.ObserveBallot(newestVersion.Ballot);
            context.Cell.Release(owner);
            return;
        }
        if (!rules.KeyCache.IsPrepareObsolete(state.Latest))
        {
            // Unless a quorum has accepted the newest record, the selected one is written again, which supersedes all others.
            var isDecided = call.IsAcceptedByQuorum(votes, newestVersion, rules);
            var logged = state.Logged;
            state.Logged = null;
            if (isDecided)
                state.Examined = call.Tally.GetCountedMembers(votes, rules);
            if (logged is not null && selected.Modified < logged.Version)
                Load(state, logged, isDecided: false);
            else
                Load(
                    state,
                    selected.Exists ? selected : rules.Purging.CreateAbsentRecord(call.PurgeWatermark(votes, rules)),
                    isDecided
                );
        }
        if (owner.ExpectsRetries && context.NowMs - call.StartedMs >= SlowPrepareMs)
            ReturnWrites(state);
        owner.OnLoaded(state, call.Initiator);
    }

    // A new owner can need long to load a key. Meanwhile, a client may have given up its write and found it absent elsewhere.
    private void ReturnWrites(KeyState state)
    {
        foreach (var waiting in state.TakeWaiting())
        {
            if (context.Rules.Settlement.MayExecuteAfterTakeover(waiting.Request.Operation))
                state.Waiting.Add(waiting);
            else
                context.Outbox.Reply(waiting.Origin, owner.Replies.NotExecuted(waiting.Request, ReplyStatus.BallotMismatch));
        }
    }

    /// <summary>Returns the state of the key that the given Prepare call is loading, or null if the call is obsolete.</summary>
    public KeyState? FindWaiting(RecordCall prepare) =>
        keys.Find(prepare.Key) is { } state && state.PendingPrepare == prepare ? state : null;

    /// <summary>
    /// Sends an interim reply to the requests that wait for the record from the previous cell, so that they stop counting towards
    /// their gateways' in-flight limits.
    /// </summary>
    /// <param name="prepare">The Prepare call that found no record in this cell.</param>
    /// <param name="notifiedCount">The number of waiting requests that have already received this reply.</param>
    /// <returns>The number of waiting requests.</returns>
    public int NotifyWaiting(RecordCall prepare, int notifiedCount)
    {
        var requests = FindWaiting(prepare)?.Waiting ?? [];
        foreach (var waiting in requests.Skip(notifiedCount))
            context.Outbox.Reply(waiting.Origin, owner.Replies.NotExecuted(waiting.Request, ReplyStatus.Waiting));
        return requests.Count;
    }

    /// <summary>
    /// Rejects the requests that wait for the record from the previous cell. The fetch continues and can serve their retries.
    /// </summary>
    public void RefuseWaiting(RecordCall prepare, ReplyStatus status)
    {
        context.Calls.ReleaseMemory(prepare);
        prepare.Initiator = null;
        if (FindWaiting(prepare) is { } state)
            Refuse(state, status);
    }

    /// <summary>
    /// Handles the result of pulling a record from the shard's previous cell, after a Prepare call found none in this cell.
    /// </summary>
    public void OnPulled(RecordCall prepare, in OperationResult result)
    {
        context.Calls.ReleaseMemory(prepare);
        if (FindWaiting(prepare) is not { } state)
            return;
        state.PendingPrepare = null;
        if (result.Kind != ResultKind.Done || CellCodec.DecodePulled(result.Value) is not var (pulled, purgeWatermark))
        {
            // A timeout or a busy result does not prove that the source cell is unavailable. Reply Busy, so that the gateways
            // retry.
            var status = result.Reason is RefusalCode.TimedOut or RefusalCode.Busy
                ? ReplyStatus.Busy
                : ReplyStatus.SourceUnavailable;
            if (status == ReplyStatus.Busy || !TryLoadFromBackup(state, prepare))
                Refuse(state, status);
            return;
        }
        // The cell from which the shard is moving may return a different record if it is read again. A quorum of this cell must
        // therefore accept the record before it is used.
        Load(state, context.Rules.Moves.AdoptPulled(pulled, purgeWatermark), isDecided: !pulled.Exists);
        owner.OnLoaded(state, prepare.Initiator);
    }

    /// <summary>
    /// Writes the value from a backup, unless the key's record has survived the data loss and is at least as new. The operation
    /// is idempotent.
    /// </summary>
    public void Restore(KeyState state, PendingOperation pending, bool confirmed)
    {
        var placement = context.Configuration.Placement;
        var latest = state.Latest!;
        var wasPulled = latest.Exists && latest.Modified.Ballot.Epoch < placement.Incarnation;
        var isUpToDate = wasPulled && latest.Modified >= pending.Request.Operation.Restore!.Version;
        if (placement.AwaitsRestore && !isUpToDate)
            WriteFromBackup(state, pending.Request, latest, pending);
        else
            owner.DeferredReplies.Add(state, pending, owner.Replies.WithoutValue(pending.Request, latest.Version), confirmed);
    }

    // Called when the shard's previous cell is unavailable. If a restore request is waiting for the key, its value is written
    // first, so that the other waiting requests do not see the key as absent.
    private bool TryLoadFromBackup(KeyState state, RecordCall prepare)
    {
        if (
            state.Waiting.Select(waiting => waiting.Request).FirstOrDefault(request => request.Operation.Restore is not null)
            is not { } restore
        )
            return false;
        WriteFromBackup(state, restore, Record.Absent(prepare.PurgeWatermark(context.Configuration.Votes, context.Rules)), null);
        owner.OnLoaded(state, prepare.Initiator);
        return true;
    }

    private void WriteFromBackup(KeyState state, Request request, Record previous, PendingOperation? pending)
    {
        var decision = request.Operation.Decide(previous, context.MaxValueBytes, context.Node.LatestWallMs);
        if (pending is { } restore && owner.TryRejectForSpace(restore, previous, decision))
            return;
        owner.Accept(state, previous.Apply(owner.NextVersion(), request.Id, decision), pending, decision);
    }

    // Fetching a record from the previous cell also stores it. If the disks are full, reads are therefore refused, including
    // those that copy the shard. Deletes may still fetch, and so may other writes while the reserve has a budget.
    private void StartPull(KeyState state, RecordCall prepare)
    {
        if (context.Reserve.IsActive && !state.Waiting.Any(waiting => MayPullIntoReserve(waiting.Request.Operation)))
        {
            state.PendingPrepare = null;
            Refuse(state, ReplyStatus.DiskFull);
            return;
        }
        context.Calls.RetainMemory(prepare);
        context.Outbox.Pulls.Add(new PendingPull(prepare, context.Configuration.Placement.Map.Shards[owner.Shard]));
    }

    private bool MayPullIntoReserve(Operation operation) =>
        operation.DeletesKey || operation.Kind == OperationKind.Finish || (!operation.IsRead && context.Reserve.HasValueBudget);

    private void Refuse(KeyState state, ReplyStatus status)
    {
        foreach (var waiting in state.TakeWaiting())
            context.Outbox.Reply(waiting.Origin, owner.Replies.NotExecuted(waiting.Request, status));
    }

    private void Load(KeyState state, Record record, bool isDecided)
    {
        state.Latest = record;
        context.Node.History.OnLoaded(state.Key, owner.Shard, record, context.NowMs);
        state.History = owner.ExpectsRetries ? new RetryHistory(record) : null;
        state.KnownSinceMs = leaseStarts.OnRecordRead(state.Key, record, owner.Ballot, isDecided);
        if (record.Lock is { } held)
            state.LockedSinceMs = leaseStarts.GetWrittenByMs(held.Version, owner.Ballot, isDecided);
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
