// Checks cluster-wide invariants continuously, independently of the results that clients receive.
//
// A response cannot be revoked once it is sent, so the checker inspects every message at send time. It inspects the members'
// stores only when data may have been lost. The checker does not depend on the simulator, so any host of the protocol can use it.
//
// A version counts as chosen as soon as any subset of the sent responses could form a quorum, because the invariants must hold
// whichever responses arrive.
//
// The cost is a few comparisons per message item. The run continues after a violation, so that the report can also show a
// non-linearizable history.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Wire;

namespace Firecloud.Simulator.Engine;

/// <param name="configurationOf">A function that returns the configuration of any epoch in which a message was sent.</param>
internal sealed class StateInvariants(Func<uint, Configuration> configurationOf)
{
    /// <summary>
    /// The maximum amount by which a new ballot number may exceed the highest one seen in its shard. Numbers are skipped when a
    /// coordinator abandons a ballot without sending any message.
    /// </summary>
    private const ulong MaxSkippedRounds = 100;

    private readonly CrashVectorInterner _crashVectors = new(Votes.MaxMembers);

    // Indexed by the coordinator's boot ID and then by the quorum call number.
    private readonly Dictionary<ulong, List<ObservedCall?>> _calls = [];
    private readonly ShardHistory?[] _shards = new ShardHistory?[configurationOf(Configuration.FirstEpoch).Shards];
    private readonly Dictionary<(RequestId, Key), RecordVersion> _decided = [];
    private readonly HashSet<RequestId> _written = [];
    private readonly HashSet<DeletedRange> _deletedRanges = [];
    private ReplicaRequest? _lastRequest;
    private int _violatedMask;
    private long _outputBatch;

    /// <summary>
    /// Gets a predicate that returns true if the lease that a request acquired has not expired. The lease starts when the
    /// client sent the request.
    /// </summary>
    public Predicate<RequestId> IsLeaseRunning { get; init; } = _ => false;

    /// <summary>Gets the request IDs of the writes that connections or gateways have tried to fence.</summary>
    public HashSet<RequestId> FencedRequests { get; } = [];

    /// <summary>Gets the first invariant that was violated, or null if all invariants hold.</summary>
    public StateInvariant? FirstViolated { get; private set; }

    /// <summary>Returns true if the given invariant has not been violated so far.</summary>
    public bool Holds(StateInvariant invariant) => (_violatedMask >> (int)invariant & 1) == 0;

    /// <summary>
    /// Returns true if a record written by the request was ever sent to a replica. False means that the request cannot have taken
    /// effect.
    /// </summary>
    public bool HasWritten(RequestId request) => _written.Contains(request);

    /// <summary>Returns true if an owner has ever written a record of the key that has no value, or that locks the key.</summary>
    public bool MayHaveBeenDeleted(Key key) =>
        _deletedRanges.Any(range => range.Interval.Contains(key.Span))
        || Shard(key.Shard(_shards.Length))
            .Written.Values.Any(w => w.Key.Key == key && w.Record is ({ Value: null } or { Lock: not null }));

    /// <summary>Returns the value that an owner wrote to a key at the given version, or null if there is no such value.</summary>
    public byte[]? FindWrittenValue(Key key, RecordVersion version) =>
        Shard(key.Shard(_shards.Length))
            .Written.Values.FirstOrDefault(w => w.Record.Modified == version && w.Key.Key == key)
            ?.Record.Value;

    /// <summary>Gets the details of the first violation, or null if all invariants hold.</summary>
    public string? ViolationDetails { get; private set; }

    /// <summary>
    /// Marks the start of a batch of responses from one replica. Within a batch, only responses to the same coordinator are
    /// guaranteed to be in the order in which they were processed.
    /// </summary>
    public void BeginOutput() => _outputBatch++;

    /// <summary>Checks a message at the time it is sent.</summary>
    public void OnMessageSent(object message)
    {
        switch (message)
        {
            case ReplicaRequest m:
                if (m != _lastRequest)
                    OnRequest(_lastRequest = m);
                break; // The same request object is sent to every member, so it is checked only once.
            case ReplicaResponse m:
                OnResponse(m);
                break;
            case ReplyBatch m:
                foreach (var reply in m.Replies)
                    OnReply(reply);
                break;
            case WatchResponse m:
                foreach (var state in m.States)
                    OnWatched(state);
                break;
            case AnnouncementBatch m:
                foreach (var announcement in m.Announcements)
                    OnChosen(announcement.Shard, announcement.Chosen);
                break;
        }
    }

    /// <summary>
    /// Checks that every quorum still stores each key's latest chosen version. Call this method after a member may have lost
    /// data.
    /// </summary>
    /// <param name="voters">The members that have complete state, including members that are currently down.</param>
    /// <param name="votes">The votes of the latest configuration.</param>
    /// <param name="getStoredVersion">A function that returns the stored version for a member, a shard and a key.</param>
    public void CheckDurability(MemberSet voters, Votes votes, Func<int, int, Key, RecordVersion> getStoredVersion)
    {
        for (var shard = 0; shard < _shards.Length; shard++)
        {
            if (_shards[shard] is not { } history)
                continue;
            foreach (var key in history.Keys.Values)
            {
                if (key.Chosen is not [.., var newest] || newest.Version <= key.PurgedVersion)
                    continue;
                var missing = MemberSet.Empty;
                for (var member = 0; member < votes.Members; member++)
                {
                    if (voters.Contains(member) && getStoredVersion(member, shard, key.Key) < newest.Version)
                        missing = missing.With(member);
                }
                if (votes.IsQuorum(missing))
                    ReportViolation(
                        StateInvariant.ChosenVersionsAreDurable,
                        $"chosen version {newest.Version} of key {key.Key} is missing on the quorum {missing}"
                    );
            }
        }
    }

    /// <summary>Checks that the key index of a node's store lists exactly the store's records.</summary>
    public void CheckIndex(int node, IRecordStore store, long recordCount)
    {
        // The index is complete if its keys are distinct, each has a record, and their number equals the record count.
        var (rows, previous, isValid) = (0, default(Key), true);
        foreach (var (key, stored) in store.GetRange(KeyInterval.All, isReverse: false, int.MaxValue))
        {
            isValid &= stored.Record.Exists && (rows++ == 0 || previous.Span.SequenceCompareTo(key.Span) < 0);
            previous = key;
        }
        if (isValid && rows == recordCount)
            return;
        var keys = store.GetRange(KeyInterval.All, isReverse: false, int.MaxValue).Select(row => row.Key);
        ReportViolation(
            StateInvariant.IndexListsAllRecords,
            $"node {node} stores {recordCount} records, but its index lists the keys [{string.Join(", ", keys)}]"
        );
    }

    private void OnRequest(ReplicaRequest request)
    {
        if (!_calls.TryGetValue(request.Boot, out var calls))
            _calls.Add(request.Boot, calls = []);
        foreach (var item in request.Items)
        {
            if (item.Operation == ReplicaOperation.Purge)
                OnPurge(item, request.Epoch);
            if (item.CallId == 0)
                continue;
            var index = (int)item.CallId;
            while (calls.Count <= index)
                calls.Add(null);
            if (calls[index] is not null)
                continue; // The item is a retransmission.
            var shard = Shard(item.Shard);
            var key = item.Key.Length == 0 ? null : shard.GetOrAddKey(item.Key);
            calls[index] = new ObservedCall(
                request.Epoch,
                item.Operation,
                item.Ballot,
                shard,
                key,
                item.Operation == ReplicaOperation.Accept ? TrackWrite(shard, key!, item.Record!) : null
            );
            if (item.Operation == ReplicaOperation.Prepare)
                key!.Prepares.Add(calls[index]!);
            if (item.Operation != ReplicaOperation.Read)
                CheckBallot(request, item.Ballot, shard);
        }
    }

    private void CheckBallot(ReplicaRequest request, Ballot ballot, ShardHistory shard)
    {
        var isOwnBallot = ballot.Epoch == request.Epoch && ballot.Node == request.From;
        if (!isOwnBallot || ballot.Round > shard.HighestRound + MaxSkippedRounds)
        {
            ReportViolation(
                StateInvariant.BallotsAreInBounds,
                $"node {request.From} used ballot {ballot}, which belongs to another node or epoch, or skips more than {MaxSkippedRounds} rounds after round {shard.HighestRound}"
            );
        }
        shard.HighestRound = Math.Max(shard.HighestRound, ballot.Round);
    }

    private WrittenRecord TrackWrite(ShardHistory shard, KeyHistory key, Record record)
    {
        ApplyDeletedRanges(key);
        if (record.RecentRequests is [.., var last])
        {
            _written.Add(last.Id);
            var isExpiry = record.IsTombstone && !record.IsUnchangedSince(last);
            if (isExpiry && IsLeaseRunning(record.RecentRequests.LastOrDefault(w => w.Outcome == Outcome.Applied).Id))
                ReportViolation(
                    StateInvariant.LeasesLastTheirDuration,
                    $"version {record.Version} expires the lease on key {key.Key} before its duration has elapsed"
                );
        }
        if (!shard.Written.TryGetValue(record.Version, out var written))
        {
            if (shard.ReservedVersions.Contains(record.Version))
                ReportViolation(
                    StateInvariant.ReportedVersionsAreChosen,
                    $"version {record.Version} was written although it had been reserved as a lower bound for later writes"
                );
            shard.Written.Add(record.Version, written = new WrittenRecord(key, record));
        }
        else if (written.Record != record && !(written.IsLogged && written.IsSameAs(record)))
        {
            ReportViolation(
                StateInvariant.OneRecordPerVersion,
                $"key {key.Key} has two records with the same version: {PacketFormatter.Format(written.Record)} and {PacketFormatter.Format(record)}"
            );
        }
        return written;
    }

    private void OnPurge(in ReplicaItem item, uint epoch)
    {
        var (shard, version) = (Shard(item.Shard), item.Record!.Version);
        if (
            !shard.Written.TryGetValue(version, out var written)
            || !QuorumOracle.CanFormQuorum(written.GetAcks(epoch), VotesOf(epoch), requireAllMembers: true)
        )
        {
            ReportViolation(
                StateInvariant.PurgedTombstonesAreAcceptedByAll,
                $"tombstone {version} of key {item.Key} is purged before every member has accepted it"
            );
        }
        var key = shard.GetOrAddKey(item.Key);
        (key.PurgedVersion, key.PurgedInEpoch) = (
            RecordVersion.Max(key.PurgedVersion, version),
            Math.Max(key.PurgedInEpoch, epoch)
        );
    }

    private void OnDeletedRangesChosen(DeletedRanges ranges)
    {
        _deletedRanges.UnionWith(ranges.Items);
        foreach (var key in _shards.SelectMany(shard => shard?.Keys.Values.ToArray() ?? []))
            ApplyDeletedRanges(key);
    }

    // From its epoch on, a deleted range must look like a purged tombstone of each of its keys.
    private void ApplyDeletedRanges(KeyHistory key)
    {
        foreach (var range in _deletedRanges.Where(range => range.Interval.Contains(key.Key.Span)))
        {
            key.PurgedVersion = RecordVersion.Max(key.PurgedVersion, range.Version);
            key.PurgedInEpoch = Math.Max(key.PurgedInEpoch, range.Epoch);
        }
    }

    private void OnResponse(ReplicaResponse response)
    {
        if (!_calls.TryGetValue(response.Boot, out var calls))
            return;
        var crashVector = _crashVectors.Intern(response.From, response.CrashVector);
        foreach (var item in response.Items)
        {
            if (item.Status is not (ReplicaStatus.Ok or ReplicaStatus.RecordReturned) || calls[(int)item.CallId] is not { } call)
                continue;
            if (call.Operation != ReplicaOperation.Read)
                CheckPromise(response.From, crashVector[response.From], call);
            if (call.Written is { } written)
                OnAccepted(written, call.Epoch, new MemberResponse(response.From, crashVector, default));
            if (item.Status == ReplicaStatus.RecordReturned)
                OnRecordReturned(response.From, crashVector, call, item.Stored);
        }
    }

    private void CheckPromise(int member, long incarnation, ObservedCall call)
    {
        ref var promised = ref call.Shard.Promised[member];
        if (incarnation > promised.Incarnation)
            promised = new Promise(incarnation, _outputBatch, Ballot.None, Ballot.None, Ballot.None);
        if (incarnation < promised.Incarnation)
            return;
        if (promised.OutputBatch != _outputBatch)
            promised = promised with { OutputBatch = _outputBatch, HighestInEarlierBatches = promised.Highest };
        var isSameCoordinator = promised.Last.Node == call.Ballot.Node;
        var highestAcknowledged =
            isSameCoordinator && promised.Last > promised.HighestInEarlierBatches
                ? promised.Last
                : promised.HighestInEarlierBatches;
        if (call.Ballot < highestAcknowledged)
        {
            ReportViolation(
                StateInvariant.PromisesAreKept,
                $"member {member} acknowledged {call.Operation} for ballot {call.Ballot} after the higher ballot {highestAcknowledged}"
            );
            return;
        }
        promised = promised with { Last = call.Ballot };
        if (call.Ballot > promised.Highest)
            promised = promised with { Highest = call.Ballot };
    }

    private void OnRecordReturned(int member, CrashVector crashVector, ObservedCall call, in StoredRecord stored)
    {
        var version = stored.Record.Version;
        if (!version.IsNone)
        {
            if (!call.Shard.Written.TryGetValue(version, out var written))
            {
                ReportViolation(
                    StateInvariant.OneRecordPerVersion,
                    $"member {member} stores version {version} of key {call.Key!.Key}, which no owner wrote"
                );
                return;
            }
            if (!stored.IsValueOmitted && !written.IsSameAs(stored.Record))
            {
                ReportViolation(
                    StateInvariant.OneRecordPerVersion,
                    $"member {member} stores {PacketFormatter.Format(stored.Record)}, but the owner wrote {PacketFormatter.Format(written.Record)}"
                );
            }
            if (!stored.IsUnaccepted)
                OnAccepted(written, call.Epoch, new MemberResponse(member, crashVector, default));
            // A replica must not report a version older than the key's purged tombstone. Responses from epochs before the
            // purge are exempt, because they can no longer count towards a quorum.
            if (version < call.Key!.PurgedVersion && call.Epoch >= call.Key.PurgedInEpoch)
            {
                ReportViolation(
                    StateInvariant.PurgedKeysStayDeleted,
                    $"member {member} stores version {version} of key {call.Key.Key}, although the newer tombstone {call.Key.PurgedVersion} was purged"
                );
            }
        }
        if (call.Operation != ReplicaOperation.Prepare)
            return;
        if (version.Ballot > call.Ballot)
        {
            ReportViolation(
                StateInvariant.RecordsAreBelowPromises,
                $"member {member} promised ballot {call.Ballot} but stores the higher version {version} of key {call.Key!.Key}"
            );
        }
        call.Responses.Add(new MemberResponse(member, crashVector, version));
        if (call.Key!.NewestChosenBelow(call.Ballot) is { } chosen)
            CheckPrepare(call, chosen);
    }

    // Records an acknowledgement, and marks the record as chosen once a quorum has acknowledged it within a single epoch. That
    // epoch may be later than the one in which the record was written.
    private void OnAccepted(WrittenRecord written, uint epoch, in MemberResponse response)
    {
        var responses = written.GetAcks(epoch);
        if (!responses.Contains(response))
            responses.Add(response);
        if (written.IsChosen || !QuorumOracle.CanFormQuorum(responses, VotesOf(epoch), requireAllMembers: false))
            return;
        written.IsChosen = true;
        written.Key.AddChosen(written.Record);
        if (written.Key.Key == ConfigurationRecord.Key && written.Record.Value is { } configuration)
            OnDeletedRangesChosen(ConfigurationCodec.Decode(configuration).Configuration.DeletedRanges);
        foreach (var (key, record) in LogSlots.Contains(written.Key.Key) ? LogCodec.Decode(written.Record.Value) : [])
        {
            var shard = Shard(key.Shard(_shards.Length));
            shard.Written.TryAdd(record.Version, new WrittenRecord(shard.GetOrAddKey(key), record));
            shard.Written[record.Version].IsLogged = true;
            shard.GetOrAddKey(key).Logged.Add(record);
        }
        foreach (var dedupEntry in written.Record.RecentRequests)
        {
            // Exempt fences from this check. A fence reuses the request ID of the write that it cancels, and is stored as a
            // failed condition even if that write's deduplication entry has been evicted.
            if (dedupEntry.Outcome == Outcome.NotMatched && FencedRequests.Contains(dedupEntry.Id))
                continue;
            var write = (dedupEntry.Id, written.Key.Key); // One blind commit writes several keys.
            if (_decided.TryAdd(write, dedupEntry.Version) || _decided[write] == dedupEntry.Version)
                continue;
            ReportViolation(
                StateInvariant.RequestsAreDecidedOnce,
                $"request {dedupEntry.Id} on key {written.Key.Key} was applied at both version {_decided[write]} and version {dedupEntry.Version}"
            );
        }
        foreach (var prepare in written.Key.Prepares)
        {
            if (prepare.Ballot > written.Record.Version.Ballot)
                CheckPrepare(prepare, written.Record);
        }
    }

    private void CheckPrepare(ObservedCall prepare, Record chosen)
    {
        if (
            chosen.Version <= prepare.Key!.PurgedVersion
            || !QuorumOracle.CanFormQuorum(
                prepare.Responses,
                VotesOf(prepare.Epoch),
                requireAllMembers: false,
                versionBound: chosen.Version
            )
        )
            return;
        ReportViolation(
            StateInvariant.PrepareFindsChosenVersions,
            $"a quorum of responses to the Prepare of key {prepare.Key.Key} with ballot {prepare.Ballot} misses the chosen version {chosen.Version}"
        );
    }

    // A coordinator can reject a write from an unknown gateway and reply with an unused version that the resent write must
    // exceed. Remember such versions, in order to check that no record is ever written with one of them.
    private void OnReply(Reply reply)
    {
        var shard = Shard(reply.Shard);
        if (reply.Status == ReplyStatus.BallotMismatch && !shard.Written.ContainsKey(reply.Chosen))
            shard.ReservedVersions.Add(reply.Chosen);
        else
            OnChosen(reply.Shard, reply.Chosen);
    }

    // Checks that a watch notification matches a chosen record. The comparison uses the client-visible version, which stays the
    // same when a new owner rewrites the value under its own ballot.
    private void OnWatched(WatchedState state)
    {
        var records = Shard(state.Key.Shard(_shards.Length)).Written.Values.Where(w => w.Key.Key == state.Key && w.IsDecided);
        if (!state.Version.IsNone && !records.Any(w => MatchesNotification(w.Record)))
            ReportViolation(
                StateInvariant.ReportedVersionsAreChosen,
                $"a watcher received version {state.Version} of key {state.Key}, which is not chosen"
            );

        bool MatchesNotification(Record record) =>
            state.Exists
                ? record.VisibleVersion == state.Version && (state.Value is null || state.Value.SequenceEqual(record.Value))
                : record.IsTombstone && record.Version == state.Version;
    }

    private void OnChosen(int shard, RecordVersion version)
    {
        if (version.IsNone || version.Sequence == 0)
            return;
        if (!Shard(shard).Written.TryGetValue(version, out var written) || !written.IsDecided)
            ReportViolation(
                StateInvariant.ReportedVersionsAreChosen,
                $"version {version} in shard {shard} was reported as chosen but is not chosen"
            );
    }

    public void ReportViolation(StateInvariant invariant, string details)
    {
        _violatedMask |= 1 << (int)invariant;
        if (FirstViolated is null)
            (FirstViolated, ViolationDetails) = (invariant, details);
    }

    private static ShardHistory NewShard() => new(Votes.MaxMembers);

    private ShardHistory Shard(int shard) => _shards[shard] ??= NewShard();

    private Votes VotesOf(uint epoch) => configurationOf(epoch).Votes;
}
