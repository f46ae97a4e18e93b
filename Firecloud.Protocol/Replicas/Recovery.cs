// Restores the state of a replica that has lost its store, so that the replica can vote again (see recovery in
// docs/internals/protocol.md).
//
// 1. The replica requests its last known incarnation number from the other members. When a quorum has responded, it uses the
// highest number plus one.
//
// 2. The replica registers the new incarnation. A member that has synced the registration no longer counts votes of earlier
// incarnations, and responds with its promises.
//
// 3. The replica streams the records of a quorum of those members, and makes its store equal to the result.
//
// 4. The replica repeats the registration. The purge watermarks in the responses cover the tombstones that were purged before the
// stream reached them.
//
// Steps 1 and 2 must be separate round trips, because two incarnations could otherwise get the same number. Responses may be
// delayed, duplicated or lost, so OnTick retries requests.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>The state machine for one recovery attempt of a replica that has lost its state.</summary>
internal sealed class Recovery : IBulkTask
{
    private const long RetryIntervalMs = 400;

    // A member counts as unresponsive after this many consecutive requests without a response. Requests are counted instead of
    // time, because a timeout would also expire during a local process pause.
    private const int MaxRequestsWithoutResponse = 5;

    private readonly int _self;
    private readonly Random _random;
    private readonly IRecordStore _store;
    private readonly Rules _rules;
    private readonly StreamLimits _limits;

    // The crash vector from each member's <see cref="IncarnationResponse"/>, or null if the member has not responded.
    private readonly CrashVector?[] _incarnationResponses;

    // For each member, the incarnation number that it had when it agreed to send its state, or null if it has not agreed.
    private readonly long?[] _sourceIncarnations;
    private readonly long[] _lastMessageMs; // For each member, the time of the last request or response.
    private readonly long?[] _lastResponseMs;
    private readonly int[] _requestsWithoutResponse;

    // For each member, the requests sent to it since it last asked for state itself, or null if it has never asked.
    private readonly int?[] _requestsSinceRecovering;
    private Configuration _configuration;
    private CrashVector _knownCrashVector; // The highest incarnation of each member that any response has reported.
    private StreamJoin _join;
    private MemberSet _sliceSenders; // The members that have sent slices of records during this recovery.
    private MemberSet _watermarkSenders; // The members that sent their purge watermarks after all records were copied.
    private MemberSet _abandoned; // The members that were unresponsive when the operator last forced the recovery.
    private ulong _nonce;
    private long _nowMs;

    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The member index of the recovering replica.</param>
    /// <param name="random">
    /// The random source for the nonce that distinguishes responses to this recovery from responses to earlier ones.
    /// </param>
    /// <param name="store">The store that receives the recovered state.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    /// <param name="limits">The limits of the stream, or null for the defaults.</param>
    public Recovery(
        Configuration configuration,
        int self,
        Random random,
        IRecordStore store,
        Rules? rules = null,
        StreamLimits? limits = null
    )
    {
        _configuration = configuration;
        _self = self;
        _random = random;
        _store = store;
        _rules = rules ?? Rules.Protocol;
        _limits = limits ?? new();
        _nonce = (ulong)random.NextInt64();
        var members = configuration.Members.Count;
        _incarnationResponses = new CrashVector?[members];
        _sourceIncarnations = new long?[members];
        _lastMessageMs = new long[members];
        _lastResponseMs = new long?[members];
        _requestsWithoutResponse = new int[members];
        _requestsSinceRecovering = new int?[members];
        _knownCrashVector = new CrashVector(members);
        _join = CreateJoin();
    }

    /// <summary>Gets the messages to send to the other members' replicas after the next sync.</summary>
    public List<(int Member, object Message)> Outbox { get; } = [];

    /// <summary>Gets the replica's new incarnation number, or 0 if it has not been determined yet.</summary>
    public long Incarnation { get; private set; }

    public bool IsDone { get; private set; }

    /// <summary>Gets a value indicating whether <see cref="Force"/> was called, in which case data may be lost.</summary>
    public bool IsForced { get; private set; }

    /// <summary>Gets the number of records that the current stream has delivered.</summary>
    public long RecordsCopied { get; private set; }

    /// <summary>Gets the current stream, whose requests the caller must send.</summary>
    public RecordStream Stream => _join.Stream;

    /// <inheritdoc/>
    public bool HasWork => _join.HasWork;

    /// <summary>Gets the other members that have responded recently.</summary>
    public MemberSet RespondingMembers => OtherMembersWhere(i => _requestsWithoutResponse[i] <= MaxRequestsWithoutResponse);

    /// <summary>Gets a value indicating whether enough members are running for a forced recovery to complete.</summary>
    public bool CanForce => CanServeWith(RespondingMembers);

    /// <summary>
    /// Gets the members whose data a completed forced recovery has given up. The set is empty if a quorum has sent its data.
    /// </summary>
    public MemberSet DiscardedMembers =>
        _configuration.Votes.IsQuorum(_watermarkSenders)
            ? []
            : _configuration.Votes.AllMembers - _watermarkSenders - RecoveringMembers;

    /// <summary>Gets the members that neither respond nor recover, whose data a forced recovery would give up.</summary>
    public MemberSet MissingMembers => _configuration.Votes.AllMembers - RespondingMembers - RecoveringMembers;

    private MemberSet RecoveringMembers =>
        OtherMembersWhere(i => _requestsSinceRecovering[i] <= MaxRequestsWithoutResponse).With(_self);

    private MemberSet Sources => OtherMembersWhere(i => _sourceIncarnations[i] is not null);

    /// <summary>Starts the recovery by sending an incarnation request to every other member.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Start(long nowMs)
    {
        _nowMs = nowMs;
        SendRequests(_ => true);
    }

    /// <summary>Returns true if every member that counts as responding has responded after the given time.</summary>
    public bool HasProbedAllMembersAfter(long timeMs) => RespondingMembers.All(member => _lastResponseMs[member] > timeMs);

    /// <summary>Retries the requests that have timed out.</summary>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (IsDone)
            return;
        // A silent member is asked even if it has registered the incarnation. The response shows that it is still alive.
        SendRequests(member => nowMs - _lastMessageMs[member] >= RetryIntervalMs);
        Advance();
    }

    /// <summary>Continues in a new epoch if the copied records remain sufficient, and returns false otherwise.</summary>
    /// <remarks>
    /// The copied records include every write that the lost store helped to choose, because their senders had already stopped
    /// counting its votes. They are insufficient if the quorums change, if the cell has lost state, or if a shard has arrived.
    /// </remarks>
    public bool TryContinueInEpoch(Configuration next)
    {
        var hasSameQuorums = next.Members.SequenceEqual(_configuration.Members) && next.Votes.HasSameVotes(_configuration.Votes);
        var hasSkippedEpochs = next.Epoch - _configuration.Epoch >= Epochs.ForcedRecoveryJump / 2;
        var mayHaveLostState = IsForced || hasSkippedEpochs || next.Placement.IsSuspended || _configuration.Placement.IsSuspended;
        if (!hasSameQuorums || mayHaveLostState || Enumerable.Range(0, next.Shards).Any(HasArrived))
            return false;
        _configuration = next;
        Stream.SkippedShards = next.GetShardsNotStored();
        Stream.ContinueInEpoch(next);
        return true;

        bool HasArrived(int shard) => next.Placement.GetArrivalEpoch(shard) > _configuration.Placement.GetArrivalEpoch(shard);
    }

    /// <summary>Records that another member has asked for state, which shows that it is recovering too.</summary>
    public void OnMemberRecovering(int member) => _requestsSinceRecovering[member] = 0;

    public void OnResponse(IncarnationResponse response)
    {
        var isAwaited = response.Nonce == _nonce && Incarnation <= 0 && response.From != _self;
        if (!isAwaited)
            return;
        ObserveCrashVector(response.From, response.CrashVector);
        _incarnationResponses[response.From] = response.CrashVector;
        var tally = new Tally();
        for (var i = 0; i < _incarnationResponses.Length; i++)
        {
            if (_incarnationResponses[i] is { } crashVector)
                tally.Add(i, crashVector);
        }
        if (tally.IsQuorum(_configuration.Votes, _rules))
            RegisterNewIncarnation();
    }

    public void OnIncarnationRegistered(RegisterIncarnationAck ack)
    {
        var isAwaited = ack.Nonce == _nonce && AcceptsStateFrom(ack.From);
        if (!isAwaited || ack.Promised.Count != _configuration.Shards)
            return;
        ObserveCrashVector(ack.From, ack.CrashVector);
        if (ack.CrashVector[_self] >= Incarnation && !IsOutdated(ack.From, ack.CrashVector[ack.From]))
        {
            _sourceIncarnations[ack.From] = ack.CrashVector[ack.From];
            for (var shard = 0; shard < ack.Promised.Count; shard++)
            {
                _store.RaisePromised(shard, ack.Promised[shard]);
                _store.RaisePurgeWatermark(shard, ack.PurgeWatermarks[shard]);
            }
            if (_join.IsDone)
                _watermarkSenders = _watermarkSenders.With(ack.From);
        }
        Advance();
    }

    public void OnSlice(RangeSlice slice)
    {
        if (!AcceptsStateFrom(slice.From))
            return;
        // Merging the crash vector is safe even if the slice is stale, because incarnation numbers only increase.
        ObserveCrashVector(slice.From, slice.CrashVector);
        if (_sourceIncarnations[slice.From] == slice.CrashVector[slice.From] && IsAfterRegistration(slice))
        {
            _sliceSenders = _sliceSenders.With(slice.From);
            Stream.OnSlice(slice);
        }
        Advance();
    }

    /// <summary>Stores the next batch of records streamed from the other members.</summary>
    /// <remarks>
    /// Any other local record in the batch's key interval is removed, even a newer one. Such a record was left by an abandoned
    /// recovery stream, and the cluster may since have deleted and purged it.
    /// </remarks>
    public void Step()
    {
        foreach (var ((key, record, isDecided), local) in _join.Next())
        {
            RecordsCopied += record.Exists ? 1 : 0;
            var stored = new StoredRecord(record, IsUnaccepted: record.Exists && !isDecided);
            if (local.Record.Version == record.Version && local.IsUnaccepted == stored.IsUnaccepted)
                continue;
            var shard = key.Shard(_configuration.Shards);
            // Raise the promised ballot, or the replica could acknowledge a write under a lower ballot without storing it.
            _store.RaisePromised(shard, stored.Record.Version.Ballot);
            _store.ReplaceUncached(shard, key, RecordMetadata.From(key, local), stored);
        }
        if (!_join.IsDone)
            return;
        _nonce++; // The responses to earlier registrations may have outdated purge watermarks.
        SendRequests(_ => true);
        Advance();
    }

    /// <summary>
    /// Continues the recovery with only the responding members, at the operator's request. Data that only the unresponsive
    /// members hold is lost. The recovery completes only while <see cref="CanForce"/> is true.
    /// </summary>
    public void Force()
    {
        if (IsDone)
            return;
        IsForced = true;
        _abandoned = _sliceSenders - RespondingMembers;
        if (Incarnation == 0)
            RegisterNewIncarnation();
        Advance();
    }

    /// <summary>
    /// Returns a human-readable description of the progress and of the members that the recovery is waiting for.
    /// </summary>
    /// <param name="getMemberName">A function that returns the display name of a member index.</param>
    public string DescribeProgress(Func<int, string> getMemberName)
    {
        var responded = Incarnation == 0 ? OtherMembersWhere(i => _incarnationResponses[i] is not null) : Sources;
        var ready = responded & RespondingMembers;
        var votes = _configuration.Votes;
        var missingMembers = string.Join(
            ", ",
            Enumerable.Range(0, votes.Members).Where(i => i != _self && !ready.Contains(i)).Select(getMemberName)
        );
        var state = $"Recovering: {RecordsCopied} records copied, {(int)(100 * Stream.Progress)}% complete.";
        var missing = missingMembers.Length > 0 ? missingMembers : "none";
        var remedy = CanForce
            ? "Restart those members, or discard the data that only they hold with 'firecloud recover --force'."
            : "Restart those members, with empty data directories if their disks are lost.";
        return AreSourcesSufficient(ready)
            ? state
            : $"{state} Recovery needs the state of other members with {votes.Quorum} votes. Unresponsive or without state: {missing}. "
                + remedy;
    }

    private bool AcceptsStateFrom(int member) => !IsDone && Incarnation != 0 && member != _self;

    private void RegisterNewIncarnation()
    {
        Incarnation = CrashVector.NextIncarnation(_knownCrashVector[_self], _configuration.Epoch);
        SendRequests(_ => true);
    }

    // Merges a received crash vector and restarts the stream if necessary, for which there are two reasons.
    //
    // First, a member may have lost its state after it sent data. That data may contain a value that the other members have since
    // deleted and purged.
    //
    // Second, an abandoned recovery of this replica may have registered a higher incarnation number than the current one. The
    // replica must then register a new number with a quorum, or a later recovery could reuse the number with which it votes.
    private void ObserveCrashVector(int from, CrashVector crashVector)
    {
        _lastMessageMs[from] = _nowMs;
        _lastResponseMs[from] = _nowMs;
        _requestsWithoutResponse[from] = 0;
        _knownCrashVector = _knownCrashVector.Merge(crashVector);
        var mustRestart = false;
        var isSuperseded = Incarnation > 0 && _knownCrashVector[_self] > Incarnation;
        for (var i = 0; i < _sourceIncarnations.Length; i++)
        {
            if (_sourceIncarnations[i] is not { } incarnation)
                continue;
            var isStillValid = !isSuperseded && !IsOutdated(i, incarnation);
            if (isStillValid)
                continue;
            _sourceIncarnations[i] = null;
            _watermarkSenders = _watermarkSenders.Without(i);
            mustRestart |= _sliceSenders.Contains(i);
        }
        if (isSuperseded)
            RegisterNewIncarnation();
        if (mustRestart)
        {
            _join = CreateJoin();
            _sliceSenders = [];
            _watermarkSenders = [];
            RecordsCopied = 0;
        }
    }

    private StreamJoin CreateJoin()
    {
        var stream = new RecordStream(_configuration, _self, SliceReader.Replica, _limits, _random, _rules)
        {
            SkippedShards = _configuration.GetShardsNotStored(),
            IsSufficient = AreSourcesSufficient,
        };
        return new StreamJoin(stream, _store, _limits);
    }

    // A slice counts only if its sender had registered the new incarnation. Otherwise, the sender could later complete a quorum
    // with this replica's lost vote, for a write that the slice lacks.
    private bool IsAfterRegistration(RangeSlice slice) => slice.CrashVector[_self] >= Incarnation;

    private bool IsOutdated(int member, long incarnation) => _rules.Quorums.IsOutdated(_knownCrashVector[member], incarnation);

    private void SendRequests(Func<int, bool> shouldSend)
    {
        for (var member = 0; member < _sourceIncarnations.Length; member++)
        {
            if (member == _self || !shouldSend(member))
                continue;
            _lastMessageMs[member] = _nowMs;
            _requestsWithoutResponse[member]++;
            _requestsSinceRecovering[member]++;
            if (Incarnation == 0)
                Outbox.Add((member, new IncarnationRequest(_self, _nonce)));
            else
                Outbox.Add((member, new RegisterIncarnation(_self, _nonce, Incarnation)));
        }
    }

    private void Advance()
    {
        // A member that returns during a forced recovery keeps its store, so the records that were skipped must be read too.
        var returned = Stream.OmittedMembers & Sources & RespondingMembers;
        if (!returned.IsEmpty)
        {
            _join = CreateJoin();
            _abandoned -= returned;
            _watermarkSenders = [];
            RecordsCopied = 0;
        }
        Stream.OnTick(_nowMs, Sources & RespondingMembers);
        if (_join.IsDone && AreSourcesSufficient(_watermarkSenders))
            Finish();
    }

    private bool AreSourcesSufficient(MemberSet members) =>
        _rules.Quorums.IsQuorum(_configuration.Votes, members) || CompletesForcedRecovery(members);

    // A forced recovery can use all responding members instead of a quorum. It still waits for any member that stalled while
    // sending records, because the operator expected that member's data to be recovered.
    private bool CompletesForcedRecovery(MemberSet members)
    {
        if (!IsForced || !CanServeWith(members))
            return false;
        var expected = RespondingMembers | (_sliceSenders - _abandoned);
        return (expected - members).IsEmpty;
    }

    // A forced recovery invalidates the stores of all other members, so those must not be able to form a quorum of their own.
    // Without a source, it would replace the last copies of the data with an empty cluster.
    private bool CanServeWith(MemberSet sources) =>
        !sources.IsEmpty && _configuration.Votes.IsQuorum(sources | RecoveringMembers);

    private void Finish()
    {
        // A member that a forced recovery left out may know a higher incarnation of this replica, which would invalidate all of
        // the replica's votes. Derive a still higher, unused incarnation from the epoch numbers that a forced recovery skips.
        if (IsForced)
            Incarnation = CrashVector.NextIncarnation(Incarnation, _configuration.Epoch + Epochs.ForcedRecoveryJump - 1);
        _store.CrashVector = _store.CrashVector.Merge(_knownCrashVector).WithIncarnation(_self, Incarnation);
        IsDone = true;
    }

    private MemberSet OtherMembersWhere(Func<int, bool> predicate)
    {
        var members = MemberSet.Empty;
        for (var i = 0; i < _sourceIncarnations.Length; i++)
        {
            if (i != _self && predicate(i))
                members = members.With(i);
        }
        return members;
    }
}
