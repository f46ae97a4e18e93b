using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Simulator.Engine;
using Firecloud.Simulator.Options;

namespace Firecloud.Simulator.Mutation;

/// <summary>The faulty protocol variants that patch the source code, because no virtual rule exists to override.</summary>
internal static class PatchedMutants
{
    private const string BeforeCheck = "[||]foreach (var phase in Check(all))";

    public static IReadOnlyList<Mutant> SingleCell { get; } =
    [
        Create(
            "CountDuplicateResponses",
            "A duplicated response counts as the vote of another member.",
            Swarms.StaleOwners,
            new Patch(
                "[|response.From|]; var crashVector = _crashVectors",
                "Mutation.IsNew(response) ? response.From : response.From == 0 ? 1 : 0"
            )
        ),
        Create(
            "RunWriteOfDepartedClient",
            "An owner executes the write of a client that has left, although a later write has overtaken it.",
            LateWriteSwarms.DepartedClients,
            new Patch("[||]if (_returnedKeys.Count > 0 && nowMs - _returnedMs > RepeatMs)", "return null;")
        ),
        Create(
            "AddAfterReplacement",
            "An owner executes the increment of a client that has left, although a later write has replaced the value.",
            LateWriteSwarms.DepartedClients,
            new Patch("[|added.Latest[..(LatestArrivals.IndexOf(effect) + 1)]|]", "added.Latest[..1]")
        ),
        Create(
            "RetryAfterOutage",
            "A node retries the write of a client that may have left while the node had no quorum.",
            LateWriteSwarms.DepartedClients,
            new Patch("[|receivedMs <= Volatile.Read(ref _cutOffMs)|]", "false")
        ),
        Create(
            "ExecuteRetransmittedWrite",
            "An owner executes a write that a returning gateway has given up, without asking for it again.",
            LateWriteSwarms.DepartedClients,
            new Patch("if ([|!gateway.MayHaveAbandoned(request)|])", "true")
        ),
        Create(
            "VoteWithAnyEmptyStore",
            "An empty store votes like an initial one, without a recovery.",
            Swarms.Restarting,
            new Patch("[|initialStoreIds[_self] == _storeId|]", "true")
        ),
        Create(
            "VoteBeforeStoreIsVerified",
            "A restarted member votes before a quorum has confirmed that its store is current.",
            Swarms.Restarting,
            new Patch("[|_votes.IsQuorum(_responded.With(_self))|]", "true")
        ),
        Create(
            "IgnoreNewerBatch",
            "A member votes with an old copy of its store, although another member knows of a later write.",
            Swarms.Restarting,
            new Patch("[|response.NewestBatch > synced|]", "false")
        ),
        Create(
            "DeltaOnWrongBase",
            "A replica applies a delta to whichever version of the base it has.",
            TreeSwarms.AllFaults,
            new Patch("return [|record.Version == version|] ? record.Value", "true"),
            new Patch("[|XxHash3.HashToUInt64(value) == checksum|]", "true")
        ),
        Create(
            "UseStaleIncarnationRecords",
            "A read uses the record of a member that has since lost its state.",
            Swarms.StaleOwners,
            new Patch("GetNewest([|Tally.GetCountedMembers(votes, rules)|])", "Tally.Responded"),
            new Patch("[|Tally.GetCountedMembers(votes, rules)|]) watermark =", "Tally.Responded")
        ) with
        {
            UnitTest = "Get_ignores_a_record_from_a_replica_that_has_since_lost_its_state",
        },
        Create(
            "UnacceptedRecordAbovePromise",
            "A replica copies a record without promising its ballot.",
            Swarms.StaleOwners,
            new Patch("[|store.RaisePromised(shard, record.Version.Ballot);|]", ""),
            new Patch("[|_store.RaisePromised(shard, stored.Record.Version.Ballot);|]", "")
        ) with
        {
            CreateRules = () => new Rules { Ballots = new MutantRules.UnacceptedRecordAbovePromise() },
            ScriptFailure = FailureKind.StateInvariantViolated,
        },
        Create(
            "BallotWithoutBootId",
            "A node uses the same ballots after a restart.",
            Swarms.StaleOwners,
            new Patch("NextRound, context.Self, [|context.Boot|]", "1UL")
        ),
        Create(
            "RespondBeforeSync",
            "A replica acknowledges a write before the sync.",
            Swarms.Crashing,
            new Patch("Current.AfterSync.MoveTo([|_output.AfterSync|])", "_output.Immediate")
        ),
        Create(
            "ReadUnsyncedRecord",
            "A replica returns a record that is not synced.",
            Swarms.ReadingUnsynced,
            new Patch("[|store.IsSynced(item.Shard, item.Key)|]", "true")
        ),
        Create(
            "ConfirmUnsyncedPromise",
            "A replica confirms a promise that is not synced.",
            Swarms.ReadingUnsynced,
            new Patch("[|item.Ballot == store.GetPromised(item.Shard) && store.IsPromiseSynced(item.Shard)|]", "true")
        ),
        Create(
            "GetWithoutConfirm",
            "An owner serves a get without confirming its ballot.",
            Swarms.StaleOwners,
            new Patch("[||]deferred.State.DeferredReplies.Add(deferred);", "deferred.IsConfirmed = true;")
        ),
        Create(
            "GetJoinsEarlierConfirm",
            "A get relies on a Confirm that was sent before the get arrived.",
            Swarms.StaleOwners,
            new Patch(
                "[|_unconfirmed.Add(deferred);|]",
                """
                if (context.Log.Owner.LastCall is ConfirmCall { IsDone: false } sent)
                    sent.DeferredReplies = [.. sent.DeferredReplies, deferred];
                else
                    _unconfirmed.Add(deferred);
                """
            )
        ),
        Create(
            "PrepareWithoutWriteBack",
            "An owner treats the newest version of a Prepare as chosen.",
            Swarms.StaleOwners,
            new Patch("isDecided = [|call.IsAcceptedByQuorum(votes, newestVersion, rules)|]", "true")
        ),
        Create(
            "ReadWithoutQuorumAgreement",
            "A quorum read returns a version that only a minority has accepted.",
            Swarms.StaleOwners,
            new Patch("[|call.IsAcceptedByQuorum(Configuration.Votes, newest.Version, Rules)|]", "true")
        ),
        Create(
            "StartAfterGatewayEviction",
            "A waiting attempt of an evicted gateway starts.",
            OverloadSwarms.Eviction,
            new Patch("[|request.Gateway.Flow.IsClosed|] ||", "false")
        ),
        Create(
            "RetryDoesNotRecordFailedCondition",
            "A retry reports a failed condition without storing it.",
            Swarms.StaleOwners,
            new Patch("!decision.Writes && [|pendingOperation.IsFirstAttempt|]", "true")
        ) with
        {
            CreateRules = () => new Rules { AtMostOnce = new MutantRules.RetryDoesNotRecordFailedCondition() },
        },
        Create(
            "SkipIncarnationRegistration",
            "A replica does not store a recovering member's new incarnation.",
            Swarms.Recovering,
            new Patch("[|store.CrashVector = crashVector;|]", "{ }"),
            // Without this patch, the recovery would reject every slice and never complete.
            new Patch("[|IsAfterRegistration(slice)|]", "true")
        ),
        Create(
            "RecoverStalePurgeWatermark",
            "A recovering replica ignores the purge watermarks of the other members.",
            Swarms.Deleting,
            new Patch("[|_store.RaisePurgeWatermark(shard, ack.PurgeWatermarks[shard]);|]", "")
        ),
        Create(
            "RecoverAcrossEpochs",
            "A replica recovers from members of another epoch.",
            Swarms.MembershipChanges,
            new Patch("_sliceSenders.With(slice.From); Stream.OnSlice([|slice|])", "slice with { Epoch = _configuration.Epoch }")
        ) with
        {
            CreateRules = () => new Rules { Reconfiguration = new MutantRules.RecoverAcrossEpochs() },
        },
        Create(
            "RewriteRejectedRecord",
            "An owner writes a rejected record over a newer one.",
            Swarms.Deleting,
            new Patch("([|_keys.Contains(call.State) && call.State.Latest!.Version == call.Record.Version|]) Rewrite", "true")
        ),
        Create(
            "ExpireWithoutTombstone",
            "An owner reports an expiration without writing a tombstone.",
            Swarms.Expiring,
            new Patch("return latest; [||]Accept(state, latest.CreateExpiryTombstone", "return latest.AsExpired;")
        ),
        Create(
            "CountAdoptedLeaseFromTakeover",
            "An owner measures an adopted lease from its takeover.",
            Swarms.Leasing,
            new Patch("[|!isDecided|] && record.LeaseMs > 0", "false")
        ),
        Create(
            "WriteHidesExpiration",
            "A write replaces an expired value without a tombstone, so no watch reports the expiration.",
            WatchSwarms.Expiring,
            new Patch("[|ExpireIfDue(state)|].Apply(", "effective")
        ),
        Create(
            "WatchIgnoresLoggedExpiration",
            "A watch reports an expiration only if its read finds the tombstone.",
            WatchSwarms.Expiring,
            new Patch("isNewExpiration = [|change.ReplacesExpiredValue|]", "false")
        ),
        Create(
            "ResumeTokenSkipsUnsettledEntries",
            "A resume token covers entries that were not reported.",
            WatchSwarms.Resuming,
            new Patch("feed.LogId, [|feed.FirstUnsettledPosition|]", "feed.Next")
        ),
        Create(
            "WatchReportsUnchosenWrite",
            "A watch reports a version that only one member has accepted.",
            WatchSwarms.Watching,
            new Patch(
                "RecordState(pending, [|result|], isAbandoned)",
                "result.Chosen < pending.NewestVersion ? result with { Version = pending.NewestVersion } : result"
            )
        ),
        Create(
            "ReuseListingFromBeforeWatch",
            "A watcher does not read its keys again after a gap.",
            WatchSwarms.Watching,
            new Patch(
                "[|response is { IsNewChannel: true, Missed: null }|];",
                "response is { IsNewChannel: true, Missed: null } && Mutation.IsNew(typeof(WatchReader))"
            )
        ),
        Create(
            "CountMemberWithMissingEntries",
            "A change log with missing entries still counts towards the quorum.",
            WatchSwarms.Overflowing,
            new Patch("[|!HasWatchers|] || CoversWatch(response, nowMs);", "!HasWatchers || Votes.IsQuorum(WatchQuorumMembers)")
        ),
        Create(
            "IgnoreLateFirstWrite",
            "A version for which polling has stopped counts as reported.",
            WatchSwarms.Stalling,
            new Patch("[|published.Chosen|] >= change.Version", "RecordVersion.Max(published.Chosen, published.Abandoned)")
        ),
        Create(
            "RangeBeyondShortestSlice",
            "A range read merges slices beyond the end of the shortest slice.",
            RangeSwarms.DivergentSlices,
            new Patch("|| [|Precedes(end, other)|]", "!Precedes(end, other)")
        ),
    ];

    public static IReadOnlyList<Mutant> Transactions { get; } =
    [
        Create(
            "EarlyCheck",
            "A transaction checks each key before it acquires the next one.",
            TransactionSwarms.StalledClients,
            new Patch("[|first < unread.Length|]", "first < unread.Length && all.Length == 1"),
            new Patch(
                BeforeCheck,
                """
foreach (var one in all.Chunk(1))
{
    if (!HasFailed && !one[0].IsAcquired)
    {
        var locks = Parts.Exists(part => part.Lock is not null);
        var read = CreateRead(one, locks ? priority : TransactionStep.AlwaysWaits, holdsLock);
        yield return read;
        OnRead(one, read);
    }
    if (HasFailed)
        yield break;
    foreach (var early in Check(one))
        yield return early;
}
all = [];
"""
            )
        ),
        Create(
            "UncheckedLocks",
            "A transaction does not check the keys that it has locked.",
            TransactionSwarms.StalledClients,
            new Patch(BeforeCheck, "all = Array.FindAll(all, key => !key.MayBeLocked);")
        ),
        Create(
            "UncheckedReads",
            "A transaction that writes does not check the keys that it only reads.",
            TransactionSwarms.StalledClients,
            new Patch(BeforeCheck, "all = Array.FindAll(all, key => key.MayBeLocked || transaction.IsReadOnly);")
        ),
        Create(
            "UncheckedReadOnly",
            "A read-only transaction checks no keys.",
            TransactionSwarms.StalledClients,
            new Patch(BeforeCheck, "all = transaction.IsReadOnly ? [] : all;")
        ),
        Create(
            "LateReadVersion",
            "A Peek receives its read version ten writes late.",
            TransactionSwarms.Purging,
            new Patch(
                "WithReadVersion(request, record, [|owner.NextVersion()|]",
                "owner.NextVersion() switch { var next => new RecordVersion(next.Ballot, next.Sequence + 10) }"
            )
        ),
        Create(
            "LockTwice",
            "An owner executes the retry of a Lock again.",
            TransactionSwarms.StalledClients,
            new Patch(
                "[||]if (!pendingOperation.IsFirstAttempt && state.FindInFlight",
                "if (request.Operation.Kind == OperationKind.Lock) return false;"
            )
        ),
        Create(
            "PurgeLocked",
            "A key without a value does not store its lock.",
            TransactionSwarms.StalledClients,
            new Patch("Unchanged, [|requested|])", "latest.Value is null ? null : requested")
        ),
        Create(
            "ExpireLocked",
            "A locked value expires.",
            TransactionSwarms.Expiring,
            new Patch("([|state.Lock|] is { } held) context.LockWaits.ReportIfOverdue", "null")
        ),
        Create(
            "UnfencedResolve",
            "An owner removes an overdue lock without changing its commit slot.",
            TransactionSwarms.StalledClients,
            new Patch("new SlotFence(held.Id, [|held.SlotVersion|]", "RecordVersion.Unmatchable")
        ),
        Create(
            "UnfencedAbort",
            "A transaction aborts an unknown commit without changing its slot.",
            TransactionSwarms.SlotReuse,
            new Patch("new SlotFence(part.Lock!.Id, [|part.Lock.SlotVersion|]", "RecordVersion.Unmatchable")
        ),
        Create(
            "EarlySlotReuse",
            "A slot is reused before the writes of its commit are applied.",
            TransactionSwarms.DisjointKeys,
            new Patch(
                "[||]var endMs = context.NowMs + timeoutMs;",
                "if (attempt.Parts.Exists(part => part.Outcome == ResultKind.Done)) attempt.ReturnSlots();"
            )
        ),
        Create(
            "EarlySlotDeletion",
            "A slot is deleted before the writes of its commit are applied.",
            TransactionSwarms.SlotReuse,
            new Patch("[|CommitRecord.Decode(read.Results[0].Value)|] is { Leader: null,", "null")
        ),
    ];

    public static IReadOnlyList<Mutant> Pages { get; } =
    [
        Create(
            "PagesBeforeLock",
            "A group puts pages without a lock, and commits the root with a compare-and-set.",
            TreeSwarms.Races,
            new Patch(
                "if (Workspace.NeedsLock) [|yield break;|]",
                """
                var unlocked = new TransactionAttempt(new Transaction(context, [key], timeoutMs, 1), context, 1);
                foreach (var puts in new PageWriter(unlocked, context, false).Run()) yield return puts;
                if (unlocked.HasFailed) yield break;
                """
            )
        ),
        Create(
            "ReusePagesAfterAbort",
            "All attempts of a transaction use the same page IDs.",
            TreeSwarms.Races,
            new Patch("[||]EncodeRoots();", "_lastPageId = Mutation.GetFirst(attempt.Keys, _lastPageId);")
        ),
        Create(
            "CommitBeforePages",
            "An attempt commits although the put of a page has an unknown outcome.",
            TreeSwarms.Races,
            new Patch("[|_pages.Enqueue(page);|]", "")
        ),
        // This mutant reuses the B-tree page IDs as well as the tree ID, because a duplicate tree ID alone is harmless.
        Create(
            "CopyKeepsTreeId",
            "All copies of a collection get the same tree ID and page IDs.",
            TreeSwarms.Races,
            new Patch(
                "root.Id : [|context.CreateRandomId()|]",
                "(UInt128)(_lastPageId = System.IO.Hashing.XxHash3.HashToUInt64(root.Encode()))"
            )
        ),
        Create(
            "ReadSkipsMissingPage",
            "A read omits a collected page instead of starting again.",
            TreeSwarms.Races,
            new Patch(
                "[||]var node = Load(tree); Pages.CountScan",
                """
                try { Load(tree); }
                catch (CollectionRefusedException e) when (e.AbsentPage is not null) { Pages.BeginOperation(); return; }
                """
            )
        ),
        Create(
            "CollectorReadsRootFirst",
            "Garbage collection lists pages after it has read the root.",
            TreeSwarms.Races,
            new Patch(
                "[||]foreach (var phase in ExcludeReachable(",
                "for (_unlisted = PageKeys.GetInterval(key); _unlisted is not null; ) yield return Listing;"
            )
        ),
    ];

    public static IReadOnlyList<Mutant> Groups { get; } =
    [
        Create(
            "CheckOnlyAddedKeys",
            "A transaction checks only the keys that it acquired last.",
            GroupSwarms.Scripts,
            new Patch(BeforeCheck, "all = unread;")
        ),
        Create(
            "ReturnUncommittedReads",
            "A command returns what it read from a group with an unknown outcome.",
            GroupSwarms.Fences,
            new Patch("=> [|GetResultWithoutWrites(command)|]", "OperationResult.Applied")
        ),
        Create(
            "ContinueAfterUnknown",
            "A connection does not fence an unknown commit.",
            GroupSwarms.Fences,
            new Patch("WriteToFence = [|own.UnknownWrite|]", "null")
        ),
        Create(
            "SkipFence",
            "A connection runs its next command without fencing an unknown write.",
            GroupSwarms.Fences,
            new Patch("var step = [|WriteToFence is not null|]", "false")
        ),
        Create(
            "ReorderPipeline",
            "A connection sends the independent commands of an ordered user concurrently.",
            GroupSwarms.Healthy,
            new Patch("maySendConcurrently = [|!host.IsOrdered|]", "true")
        ),
        Create(
            "FenceOtherRequest",
            "A fence has another request ID than its write.",
            GroupSwarms.Fences,
            new Patch("pending.Id = [|write.Id|];", "write.Id with { Client = ~write.Id.Client }")
        ),
    ];

    public static IReadOnlyList<Mutant> SeveralCells { get; } =
    [
        Create(
            "SnapshotWithoutPause",
            "A replica keeps responding after it has taken its snapshot.",
            BackupSwarms.Writes,
            new Patch("[|_pauses.Count > 0|]", "false")
        ),
        Create(
            "SnapshotOfMinority",
            "A backup reads one member of each cell.",
            BackupSwarms.AllFaults,
            new Patch("if ([|votes >= Configuration.Votes.Quorum|]) return [..", "true")
        ),
        Create(
            "SnapshotIgnoresHash",
            "A backup saves the records of one member although the others have different ones.",
            BackupSwarms.AllFaults,
            new Patch("[|other.Hash == hash|] && other.Last", "true")
        ),
        Create(
            "SnapshotIgnoresCommit",
            "A backup saves the old value of a key that a committed transaction has locked.",
            BackupSwarms.Groups,
            new Patch("[|FindCommit(decider) is { Leader: null }|]", "false")
        ) with
        {
            PreferredMode = CommitMode.ReplicatedLocks,
        },
        Create(
            "SnapshotPrefersSource",
            "A backup prefers the record in the source of a move.",
            BackupSwarms.Moves,
            new Patch("[|new[] { importer, exporter }|]", "new[] { exporter, importer }")
        ),
        Create(
            "CommitWithoutLeader",
            "An owner commits a prepared part although its leader has not committed.",
            OutageSwarms.Stalls,
            new Patch("[|leader.Commit is not null|]", "true")
        ),
        Create(
            "OneSlotPerGroup",
            "The commands of all cells share one commit slot.",
            OutageSwarms.Outage,
            new Patch("readonly ClusterMap? _map = [|context.MultiCellMap|]", "null")
        ),
        Create(
            "PullFromSingleReplica",
            "A pull reads one replica instead of a quorum.",
            MoveSwarms.RandomFaults,
            new Patch(
                "[||]var order = _responses[i]",
                "if (ReadOperation is { Request.Operation.Kind: OperationKind.Pull } && i != Tally.Responded.Max()) continue;"
            )
        ),
        Create(
            "PullWithoutWriteBack",
            "An owner treats a pulled record as chosen.",
            MoveSwarms.Ingests,
            new Patch("isDecided: [|!pulled.Exists|]", "true")
        ),
        Create(
            "RetryWithFreshIdentity",
            "A request gets a new ID when it is retried in another cell.",
            MoveSwarms.Retries,
            new Patch(
                "[||]var route = Router.Select(pending);",
                """
if (Router.Select(pending) != pending.Route && _pending.Remove(pending.Id))
{
    (pending.MembersWithoutQuorum, pending.Hops, pending.Mode) = ([], 0, RequestMode.Any);
    Start(pending);
    return;
}
"""
            )
        ),
        Create(
            "ReleaseBeforeCopy",
            "A cell releases a shard before the copy is complete.",
            MoveSwarms.Retries,
            new Patch("exporting is not null && [|_reReplication!.IsDone|]", "true")
        ),
        Create(
            "RemoveWithoutConfirmation",
            "A cell is removed before the other cells have confirmed its drain.",
            MoveSwarms.Drains,
            new Patch("[|HasConfirmed(other, cell)|]", "true")
        ),
        Create(
            "ServeLostShards",
            "A cell that has lost state resumes without an operator.",
            MoveSwarms.Losses,
            new Patch("mayAdvance = [|!own.HasLostState|]", "true")
        ),
        Create(
            "FingerprintOmitsArrival",
            "A fingerprint omits the epoch in which a shard arrived.",
            MoveSwarms.Watches,
            new Patch("WriteVarint([|map.Shards[shard].Epoch|])", "0u"),
            new Patch("[|map.Shards[shard].Epoch|] ==", "0u")
        ),
        Create(
            "IgnoreFingerprintChange",
            "A watch reports no gap when a shard moves.",
            MoveSwarms.Watches,
            new Patch("HasUnreportedGap |= [|HasMoved|]", "false"),
            new Patch("hasGap || [|!isKnown|]", "false")
        ),
        Create(
            "ResumeAcrossMove",
            "A watch resumes from a token although a shard has moved.",
            MoveSwarms.Watches,
            new Patch("[|AreEqual(_expected, resumed)|]", "true")
        ),
    ];

    public static IReadOnlyList<Mutant> UnitTested { get; } =
    [
        Create(
            "SnapshotIgnoresLeader",
            "A backup omits a prepared part whose leader has committed.",
            BackupSwarms.Groups,
            new Patch("[|FindCommit(holder)?.Leader?.Id ?? holder|]", "holder")
        ) with
        {
            UnitTest = "Snapshot_includes_a_prepared_write_if_its_transaction_has_committed",
        },
        Create(
            "SnapshotOutlivesPause",
            "A replica keeps a snapshot whose pause has timed out.",
            BackupSwarms.Writes,
            new Patch("[|Discard(expiring);|]", "_pauses.Remove(expiring);")
        ) with
        {
            UnitTest = "Snapshot_fails_if_a_replica_pause_times_out",
        },
        Create(
            "ConstantAttemptTimeout",
            "Every attempt times out if responses are slow.",
            TransactionSwarms.AllFaults,
            new Patch("AttemptTimeoutMs << [|doublings|]", "0")
        ) with
        {
            UnitTest = "Gateway_doubles_the_attempt_timeout_after_an_attempt_times_out",
        },
        Create(
            "RefuseUrgentRequest",
            "A full gateway refuses the request that resolves a lock.",
            TransactionSwarms.AllFaults,
            new Patch("hasPriority = [|request.IsUrgent|] ||", "false")
        ) with
        {
            UnitTest = "Full_gateway_admits_an_urgent_request",
        },
        Create(
            "KeepUnseenLock",
            "An incomplete Lock of an earlier owner stays on a replica forever.",
            TransactionSwarms.AllFaults,
            new Patch("[|latest.DueAt == 0|] &&", "false")
        ) with
        {
            UnitTest = "New_owner_clears_a_transaction_lock_that_only_one_replica_has_stored",
        },
        Create(
            "NoRetransmitAfterStateLoss",
            "A call waits forever after its responders have lost their state.",
            TransactionSwarms.AllFaults,
            new Patch("responded = [|call.IsDone|] ?", "true")
        ) with
        {
            UnitTest = "Owner_retransmits_a_request_to_members_that_lost_their_state_after_responding",
        },
        Create(
            "WatchWithoutLookBack",
            "A new watch ignores the existing entries of a change log.",
            WatchSwarms.Watching,
            new Patch("_changes.Next - [|limits.LookBack|]", "0")
        ) with
        {
            UnitTest = "ChangeLog_returns_recently_accepted_writes_to_a_new_watch",
        },
        Create(
            "ContinueResponseInNextEpoch",
            "A cell's response to a range read spans two epochs.",
            MoveSwarms.Ranges,
            new Patch("|| [|hasLeftEpoch|]", "false")
        ) with
        {
            UnitTest = "Read_misses_no_keys_when_the_import_ends_during_a_response",
        },
    ];

    public static Mutant Create(string name, string description, Swarm swarm, params Patch[] patches) =>
        new(name, () => Rules.Protocol)
        {
            Description = description,
            PreferredSwarm = swarm,
            Patches = patches,
        };
}
