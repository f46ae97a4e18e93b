// Implements a transaction's commit and finish phases. A command group that spans cells can have several parts, each with its own
// commit slot. The first part that writes is the leader, and the other writing parts are followers. Followers are prepared before
// the leader commits and are committed afterwards, so all parts have the same outcome unless a cell fails.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;

namespace Firecloud.Protocol.Transactions;

/// <summary>Commits a transaction attempt whose writes have been computed, and removes its locks.</summary>
internal sealed class Committer(TransactionAttempt attempt, TransactionContext context)
{
    // The timeout for committing the deciding part (leader) of a cross-cell transaction, and again for reading its outcome. The
    // sum must stay below LeaderGraceMs, after which shard owners may abort the other, prepared parts.
    private const int LeaderTimeoutMs = SlotFence.LeaderGraceMs * 2 / 5;

    // The maximum number of bytes sent in one step of a commit's finish phase. That phase has priority over queued requests, so
    // the limit keeps half of the gateway's send window free for them.
    private const int MaxFinishBytes = 1 << 20;

    // Every request of that phase counts with at least this size, which limits their number.
    private const int MinFinishBytes = (MaxFinishBytes / Phase.MaxRequests) - Batching.ItemOverheadBytes;

    private bool _freesSpace;

    /// <summary>Gets or sets a value indicating whether the locks must still be held when the result is available.</summary>
    public bool KeepsLocks { get; set; }

    /// <summary>Gets or sets a value indicating whether the transaction consists of several independent commands.</summary>
    public bool IsBatch { get; set; }

    /// <summary>Gets the result of the commit, or null if the attempt has certainly not committed.</summary>
    public OperationResult? Result { get; private set; }

    private TransactionRules Rules => context.Rules.Transactions;

    /// <summary>
    /// Returns the result for one part of the transaction. The transaction must have completed without being refused as a
    /// whole.
    /// </summary>
    public OperationResult GetResult(int part) =>
        attempt.Parts.Find(each => each.Id == part) switch
        {
            { Outcome: ResultKind.Unknown } unknown => OperationResult.Unknown(
                $"The commit was sent{DescribeCell(" to", unknown.Slot!.Key)}, but its outcome could not be read. Either all "
                    + "writes of the transaction are applied or none is. The next completed write of one of its keys settles it."
            ) with
            {
                UnknownWrite = unknown.UnknownCommit,
            },
            { Outcome: ResultKind.Refused, Proposal: not null } aborted => OperationResult.Refused(
                RefusalCode.TimedOut,
                $"The commit{DescribeCell(" in", aborted.Slot!.Key)} was aborted, because it waited too long for the commands "
                    + "of another cell. Nothing was written, so it is safe to retry."
            ),
            _ => OperationResult.Applied,
        };

    private (Key, Operation) CreateSlotWrite(TransactionPart part, CommitRecord record) =>
        (part.Slot!.Key, Operation.CompareAndSet(part.Slot.Version, record.Encode()) with { FreesSpace = _freesSpace });

    private bool FreesSpace() => LeadsToRemoval() && FitsIntoReserve();

    // An owner cannot tell whether a page or a commit slot belongs to a removal. Without this check, it would store the pages of
    // commits that it later refuses, and those pages would use up the budget for removals.
    private bool FitsIntoReserve()
    {
        var budgetBytes = context.GetGrowthBudgetBytes();
        if (budgetBytes == long.MaxValue)
            return true;
        var growthBytes = 0L;
        var writtenBytes = 0L;
        foreach (var key in attempt.Keys.Where(key => key.HasChanges))
        {
            var value = key.Changes.Current.Value;
            growthBytes += key.Changes.GrowthBytes + SpacePolicy.GetAddedOverheadBytes(key.Key, key.Read.Value, value);
            writtenBytes += SpacePolicy.GetOverheadBytes(key.Key) + (key.Changes.ChangedTree?.InlineBytes ?? value?.Length ?? 0);
            writtenBytes += key.Changes.ChangedTree?.GetRewriteBytes(context.Limits.PageBytes) ?? 0;
        }
        return growthBytes < 0 || writtenBytes <= budgetBytes;
    }

    // A job queue removes a job by moving it to another collection, often with additional data. Commands that only share a
    // transaction must not grow the data, because producers would then use up the reserve that the consumers need.
    private bool LeadsToRemoval()
    {
        var totalBytes = 0L;
        var hasShrunk = false;
        foreach (var key in attempt.Keys)
        {
            if (!key.HasChanges)
                continue;
            // A consumer must record a delivery before it can remove the entry. That growth exempts no other write.
            var bytes = key.Changes.OnlyConsumesStream ? Math.Min(0, key.Changes.GrowthBytes) : key.Changes.GrowthBytes;
            var removesElement = bytes < 0 && key.Read.ValueKind != ValueKind.String;
            if (removesElement && !IsBatch)
                return true;
            var addsRecord = key.Read.Value is null && key.Changes.Current is { Value: not null, ValueKind: not ValueKind.List };
            totalBytes += addsRecord ? bytes + key.Key.Length + CommitRecord.MaxWriteOverheadBytes : bytes;
            hasShrunk |= bytes < 0 || key.Changes.OnlySetsExpiry || key.Changes.OnlyConsumesStream;
        }
        return hasShrunk && totalBytes <= 0;
    }

    public IEnumerable<Phase> Commit()
    {
        var writers = attempt.Parts.FindAll(part => part.Keys.Exists(key => key.HasChanges));
        if (writers.Count == 0)
        {
            Result = OperationResult.Applied;
            yield break;
        }
        // The exact size is known only in TryProposeToLog. This lower bound avoids writing pages for a commit that cannot fit.
        if (attempt.Mode == CommitMode.Log && attempt.Keys.Sum(GetValueBytes) > context.Limits.MaxLoggedBytes)
        {
            attempt.OnTooLargeForLog();
            yield break;
        }
        _freesSpace = FreesSpace();
        if (writers.Exists(part => part.Keys.Exists(PageWriter.IsNeededFor)))
        {
            // Only the lock of a key protects its new pages from the garbage collector. The next attempt takes it.
            if (attempt.IsBlind)
            {
                attempt.Fail();
                yield break;
            }
            foreach (var phase in new PageWriter(attempt, context, _freesSpace).Run())
                yield return phase;
        }
        if (!attempt.TryContinue())
            yield break;
        var leader = writers[0];
        var followers = writers[1..];
        var writes = writers.ConvertAll(part => Propose(part, leader));
        if (!attempt.TryContinue(leader.ProposalBytes))
            yield break;
        if (attempt.Mode == CommitMode.Log && !TryProposeToLog(leader, writes))
            yield break;
        attempt.BeginCommit();
        if (followers.Count > 0)
        {
            var prepare = new Phase(writes[1..], attempt.RemainingUntilCommitMs) { IsUrgent = true };
            yield return prepare;
            OnPrepared(followers, prepare.Results);
            if (!attempt.TryContinue())
                yield break;
        }
        foreach (var phase in CommitLeader(leader, writes[0], followers.Count > 0 ? LeaderTimeoutMs : int.MaxValue))
            yield return phase;
        if (leader.Outcome == ResultKind.Refused)
            yield break;
        if (followers.Count > 0)
        {
            foreach (var phase in CommitFollowers(leader, followers))
                yield return phase;
        }
        Result = GetResult(leader.Id);
    }

    private static long GetValueBytes(TransactionKey key) => key.HasChanges ? key.Changes.Current.Value?.Length ?? 0 : 0;

    private (Key, Operation) Propose(TransactionPart part, TransactionPart leader)
    {
        TransactionWrite[] writes = [.. part.Keys.Select(key => key.Write).OfType<TransactionWrite>()];
        part.Proposal = new CommitRecord(part.Lock!.Id.Attempt, writes);
        var record = part == leader ? part.Proposal : part.Proposal with { Leader = (leader.Lock!.Id, leader.Lock.SlotVersion) };
        var (slot, operation) = CreateSlotWrite(part, record);
        part.ProposalBytes = operation.Value!.Length;
        attempt.CheckWriteCount(writes.Length);
        if (Validate(writes, part.ProposalBytes) is { } error)
            attempt.Abort(OperationResult.Refused(RefusalCode.BadRequest, $"{error} Nothing was written."));
        return (slot, operation);
    }

    // Replaces the compare-and-set of the commit slot with a Commit operation, unless the commit is too large for the log.
    private bool TryProposeToLog(TransactionPart part, List<(Key, Operation)> writes)
    {
        var toSettle = part.Keys.FindAll(key => key.MustSettle(context.Rules));
        var onlyRead = part.Keys.Where(key => !key.HasChanges && !key.MustSettle(context.Rules));
        var reads = toSettle.Concat(onlyRead).Select(key => (key.Key, key.Read.Chosen)).ToArray();
        var commit = (part.Proposal! with { Reads = reads, SettledReadCount = toSettle.Count, KeepsLocks = KeepsLocks }).Encode();
        writes[0] = (
            part.Slot!.Key,
            TransactionStep.CreateCommit(part.Slot.Version, commit, attempt.IsBlind) with
            {
                FreesSpace = _freesSpace,
            }
        );
        if (commit.Length > context.Limits.MaxLoggedBytes || reads.Length > CommitRecord.MaxReads)
            attempt.OnTooLargeForLog();
        return !attempt.HasFailed;
    }

    private void OnPrepared(List<TransactionPart> followers, OperationResult[] results)
    {
        foreach (var (part, result) in followers.Zip(results))
        {
            if (attempt.HasSucceeded(result, part.Slot!.Key, part))
                part.Slot.Version = result.Version;
            part.ReusesSlot = false;
        }
        if (Array.Exists(results, result => result is { Kind: ResultKind.Done, Outcome: not Outcome.Applied }))
            attempt.OnAbortedByOwner();
    }

    private IEnumerable<Phase> CommitLeader(TransactionPart leader, (Key, Operation) write, int maxMs)
    {
        var commit = new Phase([write], Math.Min(attempt.RemainingMs, maxMs)) { IsUrgent = true, IsCommit = true };
        yield return commit;
        if (commit.Results[0].Kind == ResultKind.Unknown)
        {
            // Without replicated locks, a late commit could take effect after the connection's next command.
            leader.UnknownCommit = attempt.Mode == CommitMode.Log ? commit.Results[0].UnknownWrite : null;
            foreach (var phase in DetermineOutcome(leader, Math.Min(attempt.RemainingMs, maxMs)))
                yield return phase;
        }
        else if (commit.Results[0].Reason == RefusalCode.TimedOut && commit.TimeoutMs == maxMs)
        {
            attempt.Fail(); // Only the shorter commit timeout has expired, so there is time to retry.
        }
        else if (attempt.HasSucceeded(commit.Results[0], leader.Slot!.Key, leader))
        {
            attempt.OnSlotWritten(leader, commit.Results[0]);
            leader.Outcome = ResultKind.Done;
        }
        else if (commit.Results[0].Outcome == Outcome.TooLarge)
        {
            attempt.OnTooLargeForLog();
        }
        else if (commit.Results[0].Outcome == Outcome.Conflict)
        {
            attempt.OnCommitRejected();
        }
        else if (commit.IsDone)
        {
            attempt.OnAbortedByOwner();
        }
    }

    // Commits the remaining parts of a cross-cell transaction. They commit even if the outcome of the deciding part (leader) is
    // unknown, because their commands do not depend on its cell.
    private IEnumerable<Phase> CommitFollowers(TransactionPart leader, List<TransactionPart> followers)
    {
        var writes = followers.ConvertAll(part => CreateSlotWrite(part, part.Proposal!));
        var commit = new Phase(writes, Math.Max(attempt.RemainingMs, LeaderTimeoutMs)) { IsUrgent = true };
        yield return commit;
        foreach (var (part, result) in followers.Zip(commit.Results))
        {
            if (result is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            {
                attempt.OnSlotWritten(part, result);
                part.Outcome = ResultKind.Done;
                continue;
            }
            leader.ReusesSlot = false; // Shard owners may still need the leader's commit slot to resolve this part's locks.
            var availableMs = result.Kind == ResultKind.Done ? commit.TimeoutMs : attempt.RemainingMs;
            foreach (var phase in DetermineOutcome(part, availableMs))
                yield return phase;
        }
    }

    // An invalid write must never commit, because its key would stay unchanged while the others change.
    private string? Validate(TransactionWrite[] writes, int commitBytes) =>
        writes
            .Select(write => (write.Key, Finish: TransactionStep.CreateFinish(default, write)))
            .Select(request => context.Limits.ValidateRequest(request.Key, request.Finish) ?? request.Finish.ValidationError)
            .FirstOrDefault(error => error is not null)
        ?? context.Limits.ValidateCommit(commitBytes);

    private IEnumerable<Phase> DetermineOutcome(TransactionPart part, long availableMs)
    {
        var endMs = context.NowMs + availableMs;
        var fence = new SlotFence(part.Lock!.Id, part.Lock.SlotVersion, Rules, () => endMs - context.NowMs);
        part.ReusesSlot = false;
        if (availableMs > 0)
        {
            foreach (var phase in fence.Run())
                yield return phase;
        }
        if (fence.IsDone && Rules.ShowsOutcome(fence.Value))
            part.Outcome = fence.Commit is null ? ResultKind.Refused : ResultKind.Done;
        else
            part.Outcome = ResultKind.Unknown;
    }

    public IEnumerable<Phase> Finish(long timeoutMs)
    {
        List<(Key Key, Operation Operation)> requests = [];
        foreach (var part in attempt.Parts)
        {
            // Keep the locks if the outcome is unknown, because the commit may still arrive. LockResolver removes them later.
            if (part.Lock is null || part.Outcome == ResultKind.Unknown)
                continue;
            var isLogged = part.Outcome == ResultKind.Done && attempt.Mode == CommitMode.Log;
            if (isLogged && !KeepsLocks)
                continue;
            var commit = part.Outcome == ResultKind.Done && !isLogged ? part.Proposal : null;
            var lockedKeys = part.Keys.Where(key => key.MayBeLocked).Select(key => key.Key);
            requests.AddRange(Phase.CreateFinish(part.Lock.Id, lockedKeys, commit, 0).Requests);
        }
        if (requests.Count == 0)
            yield break;
        var endMs = context.NowMs + timeoutMs;
        foreach (var step in Batching.Split(requests, MaxFinishBytes, GetFinishBytes))
        {
            var finish = new Phase(step, endMs - context.NowMs) { IsUrgent = true };
            yield return finish;
            if (finish.IsDone)
                endMs = context.NowMs + timeoutMs;
            else
                attempt.Parts.ForEach(part => part.ReusesSlot &= part.Outcome != ResultKind.Done);
        }
        foreach (var part in attempt.Parts.FindAll(HoldsLargeCommit))
        {
            var clear = new Phase([(part.Slot!.Key, Operation.CompareAndSet(part.Slot.Version, CommitRecord.Empty))], timeoutMs);
            yield return clear;
            part.ReusesSlot = false;
            if (clear.Results[0] is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                attempt.OnSlotWritten(part, clear.Results[0]);
        }
    }

    private static int GetFinishBytes((Key Key, Operation Operation) request) =>
        Math.Max(request.Operation.PayloadBytes, MinFinishBytes);

    // A finished commit is no longer needed. A large one must not stay in its slot, where a new owner or a repair would read it.
    // A wide one must not outlast a rollback.
    private bool HoldsLargeCommit(TransactionPart part) =>
        part is { Outcome: ResultKind.Done, ReusesSlot: true }
        && (part.ProposalBytes > context.Limits.MaxLoggedBytes || part.Proposal!.Writes.Count > CommitRecord.MaxKeys);

    private string DescribeCell(string preposition, Key key) =>
        context.MultiCellMap is { } map ? $"{preposition} cell {map.Locate(key).Cell}" : "";
}
