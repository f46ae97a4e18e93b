// Restores the state of a replica that has lost its store, so that the replica can vote again (see recovery in
// docs/internals/protocol.md).
//
// 1. The replica requests its last known incarnation number from the other members. When a quorum has responded, it uses the
// highest number plus one.
//
// 2. The replica registers the new incarnation. A member that has synced the registration no longer counts votes of earlier
// incarnations, and starts to send its state.
//
// 3. The replica merges the state of a quorum of other members, a few shards at a time, keeping the newest version of everything.
// It votes once all shards are complete.
//
// Steps 1 and 2 must be separate round trips, because two incarnations could otherwise get the same number. Responses may be
// delayed, duplicated or lost, so OnTick retries requests. If a source member loses its own state during the recovery, its data
// becomes invalid and the transfer restarts.
//
// The data that is requested or buffered is limited in bytes. The hosting actor sends the outbox only after the next sync, which
// limits the unsynced data to the responses to one batch of requests.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Replicas;

/// <summary>The state machine for one recovery attempt of a replica that has lost its state.</summary>
internal sealed class Recovery
{
    /// <summary>
    /// The maximum size in bytes of the records that are requested or buffered. An oversized Merkle tree leaf can raise the usage
    /// to twice this limit.
    /// </summary>
    public const long MaxBufferedBytes = 8 << 20;

    private const long RetryIntervalMs = 400;

    // The time without a response after which a member counts as unresponsive. The recovery then requests the data from other
    // members.
    private const long UnresponsiveAfterMs = 2000;

    // The maximum number of times that the retry interval for state transfer requests is doubled.
    private const int MaxBackoffDoublings = 3;
    private const int MaxConcurrentShards = 16;

    private readonly Configuration _configuration;
    private readonly int _self;
    private readonly ulong _nonce;
    private readonly IRecordStore _store;
    private readonly Rules _rules;
    private readonly long _maxBufferedBytes;

    // The crash vector from each member's <see cref="IncarnationResponse"/>, or null if the member has not responded.
    private readonly CrashVector?[] _incarnationResponses;

    // For each member, the incarnation number that it had when it agreed to send its state, or null if it has not agreed.
    private readonly long?[] _sourceIncarnations;
    private readonly bool[] _hasMergedStateFrom; // For each member, true if any of its state has been merged.

    // For each member, the time of its last response. The time is reset to the current time while a responsive member has no
    // pending request, so that an idle member does not appear to have timed out.
    private readonly long[] _lastResponseMs;
    private readonly long[] _lastRetryMs; // For each member, the time of the last retry.
    private readonly int[] _retryCounts; // For each member, the number of retried state transfer requests.
    private readonly List<ShardMerge> _activeShards = []; // The shards that are being transferred, in ascending order.
    private CrashVector _knownCrashVector; // The highest incarnation of each member that any response has reported.
    private int _startedShards; // The number of shards whose transfer has started, which is also the index of the next shard.
    private ulong _nonceCounter;

    // The expected size of the next chunk: the size of the largest recent chunk, reduced over time.
    private long _estimatedChunkBytes;
    private long _recordsInCompletedShards;
    private long _nowMs;

    /// <param name="configuration">The cluster configuration.</param>
    /// <param name="self">The member index of the recovering replica.</param>
    /// <param name="random">
    /// The random source for the nonce that distinguishes responses to this recovery from responses to earlier ones.
    /// </param>
    /// <param name="store">The store that receives the recovered state.</param>
    /// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
    /// <param name="maxBufferedBytes">
    /// The buffer limit in bytes. Tests use a smaller value than the default, <see cref="MaxBufferedBytes"/>.
    /// </param>
    public Recovery(
        Configuration configuration,
        int self,
        Random random,
        IRecordStore store,
        Rules? rules = null,
        long maxBufferedBytes = MaxBufferedBytes
    )
    {
        (_configuration, _self, _store, _maxBufferedBytes) = (configuration, self, store, maxBufferedBytes);
        _nonce = unchecked((ulong)random.NextInt64(long.MinValue, long.MaxValue));
        _rules = rules ?? Rules.Protocol;
        var members = configuration.Members.Count;
        (_incarnationResponses, _sourceIncarnations, _hasMergedStateFrom) = (
            new CrashVector?[members],
            new long?[members],
            new bool[members]
        );
        (_lastResponseMs, _lastRetryMs, _retryCounts) = (new long[members], new long[members], new int[members]);
        _knownCrashVector = new CrashVector(members);
        _estimatedChunkBytes = maxBufferedBytes / 8;
    }

    /// <summary>Gets the messages to send to the other members' replicas after the next sync.</summary>
    public List<(int Member, object Message)> Outbox { get; } = [];

    /// <summary>Gets the replica's new incarnation number, or 0 if it has not been determined yet.</summary>
    public long Incarnation { get; private set; }

    public bool IsDone { get; private set; }

    /// <summary>Gets a value indicating whether <see cref="Force"/> was called, in which case data may be lost.</summary>
    public bool IsForced { get; private set; }

    /// <summary>Gets the number of records written to the store so far.</summary>
    public long RecordsCopied => _recordsInCompletedShards + _activeShards.Sum(s => s.RecordsWritten);

    /// <summary>
    /// Gets the approximate size in bytes of the records that were received but not written yet. A record is buffered until
    /// enough members have sent all their records in the same Merkle tree leaf.
    /// </summary>
    public long BufferedBytes => _activeShards.Sum(s => s.BufferedBytes);

    /// <summary>Starts the recovery by sending an incarnation request to every other member.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Start(long nowMs)
    {
        _nowMs = nowMs;
        Array.Fill(_lastResponseMs, nowMs);
        SendRequests(_ => true);
    }

    /// <summary>Retries the requests that have timed out and advances the state transfer.</summary>
    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        if (IsDone)
            return;
        for (var member = 0; member < _sourceIncarnations.Length; member++)
        {
            // A member counts as unresponsive if it has not responded since a request to it was last retried. This holds even if
            // the request is no longer pending.
            var isUnresponsive = _lastResponseMs[member] < _lastRetryMs[member];
            if (
                _sourceIncarnations[member] is not null
                && !isUnresponsive
                && !_activeShards.Exists(s => s.Transfers[member].IsRequestInFlight)
            )
                _lastResponseMs[member] = nowMs;
        }
        SendRequests(member =>
            nowMs - Math.Max(_lastResponseMs[member], _lastRetryMs[member]) >= RetryIntervalMs << _retryCounts[member]
        );
        if (Incarnation > 0)
            Advance();
    }

    public void OnResponse(IncarnationResponse response)
    {
        if (response.Nonce != _nonce || Incarnation > 0 || response.From == _self)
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
        if (ack.Nonce != _nonce || IsDone || Incarnation == 0 || ack.From == _self || ack.Promised.Count != _configuration.Shards)
            return;
        if (ObserveCrashVector(ack.From, ack.CrashVector))
            Advance();
        if (
            ack.CrashVector[_self] < Incarnation
            || _sourceIncarnations[ack.From] is not null
            || IsOutdated(ack.From, ack.CrashVector[ack.From])
        )
            return;
        _sourceIncarnations[ack.From] = ack.CrashVector[ack.From];
        for (var shard = 0; shard < ack.Promised.Count; shard++)
            _store.RaisePromised(shard, ack.Promised[shard]);
        Advance();
    }

    public void OnChunk(StateChunk chunk)
    {
        // Use the chunk's crash vector even if the chunk is a late response. Incarnation numbers only increase, so an old vector
        // does no harm.
        if (IsDone || Incarnation == 0 || chunk.From == _self)
            return;
        if (ObserveCrashVector(chunk.From, chunk.CrashVector))
            Advance();
        if (
            _sourceIncarnations[chunk.From] != chunk.CrashVector[chunk.From]
            || _activeShards.Find(s => s.Shard == chunk.Shard) is not { } shard
        )
            return;
        ref var progress = ref shard.Transfers[chunk.From];
        if (!progress.IsRequestInFlight || chunk.Nonce != progress.Nonce)
            return;
        if (chunk.Position == 0 && progress.Position != 0)
        {
            // The sender has restarted and lost the key list to which the position refers. Request the shard from the start.
            progress = default;
        }
        else if (chunk.Position == progress.Position && shard.IsValidChunk(chunk))
        {
            progress.IsRequestInFlight = false;
            _hasMergedStateFrom[chunk.From] = true;
            _estimatedChunkBytes = Math.Max(chunk.Records.Sum(r => r.Stored.Record.SizeInBytes), _estimatedChunkBytes * 7 / 8);
            shard.AddChunk(chunk, canBuffer: BufferedBytes < 2 * _maxBufferedBytes);
        }
        Advance();
    }

    /// <summary>
    /// Continues the recovery with only the responding members, at the operator's request. Data that only the unresponsive
    /// members hold is lost.
    /// </summary>
    public void Force()
    {
        if (IsDone)
            return;
        IsForced = true;
        if (Incarnation == 0)
            RegisterNewIncarnation();
        Advance();
    }

    /// <summary>Gets the other members that have responded recently.</summary>
    public MemberSet RespondingMembers => OtherMembersWhere(i => _nowMs - _lastResponseMs[i] < UnresponsiveAfterMs);

    /// <summary>
    /// Returns a human-readable description of the progress and of the members that the recovery is waiting for.
    /// </summary>
    /// <param name="getMemberName">A function that returns the display name of a member index.</param>
    public string DescribeProgress(Func<int, string> getMemberName)
    {
        var ready = OtherMembersWhere(i =>
            Incarnation == 0 ? _incarnationResponses[i] is not null : _sourceIncarnations[i] is not null
        );
        var votes = _configuration.Votes;
        var missingMembers = string.Join(
            ", ",
            Enumerable.Range(0, votes.Members).Where(i => i != _self && !ready.Contains(i)).Select(getMemberName)
        );
        var state =
            $"Recovering: {RecordsCopied} records copied, {_startedShards - _activeShards.Count} of {_configuration.Shards} shards complete.";
        var missing = missingMembers.Length > 0 ? missingMembers : "none";
        return IsForced || votes.IsQuorum(ready)
            ? state
            : $"{state} Recovery needs the state of other members with {votes.Quorum} votes. Unresponsive or without state: {missing}. "
                + "Restart those members, or discard the data that only they hold with 'firecloud recover --force'.";
    }

    private void RegisterNewIncarnation()
    {
        Incarnation = CrashVector.NextIncarnation(_knownCrashVector[_self], _configuration.Epoch);
        SendRequests(_ => true);
    }

    // Merges a received crash vector and returns true if the state transfer must restart. There are two reasons for a restart.
    //
    // First, a member may have lost its state after it sent data. That data may contain a value that the other members have since
    // deleted and purged.
    //
    // Second, an abandoned recovery of this replica may have registered a higher incarnation number than the current one. The
    // replica must then register a new number with a quorum, or a later recovery could reuse the number with which it votes.
    private bool ObserveCrashVector(int from, CrashVector crashVector)
    {
        _lastResponseMs[from] = _nowMs;
        _knownCrashVector = _knownCrashVector.Merge(crashVector);
        var (mustRestart, isSuperseded) = (false, Incarnation > 0 && _knownCrashVector[_self] > Incarnation);
        for (var i = 0; i < _sourceIncarnations.Length; i++)
        {
            if (_sourceIncarnations[i] is not { } incarnation || !(isSuperseded || IsOutdated(i, incarnation)))
                continue;
            _sourceIncarnations[i] = null;
            foreach (var shard in _activeShards)
                shard.Transfers[i] = default;
            mustRestart |= _hasMergedStateFrom[i];
        }
        if (isSuperseded)
            RegisterNewIncarnation();
        if (!mustRestart)
            return false;
        _activeShards.Clear();
        (_startedShards, _recordsInCompletedShards) = (0, 0);
        Array.Clear(_hasMergedStateFrom);
        return true;
    }

    private bool IsOutdated(int member, long incarnation) => _rules.Quorums.IsOutdated(_knownCrashVector[member], incarnation);

    private void SendRequests(Func<int, bool> shouldSend)
    {
        for (var member = 0; member < _sourceIncarnations.Length; member++)
        {
            if (member == _self || !shouldSend(member))
                continue;
            _lastRetryMs[member] = _nowMs;
            if (Incarnation == 0)
                Outbox.Add((member, new IncarnationRequest(_self, _nonce)));
            else if (_sourceIncarnations[member] is null)
                Outbox.Add((member, new RegisterIncarnation(_self, _nonce, Incarnation)));
            else
                RetryStateRequests(member);
        }
    }

    // Resends the pending chunk requests and doubles the retry interval. Without the backoff, a slow member's responses could
    // always arrive after a retry had replaced the request.
    private void RetryStateRequests(int member)
    {
        _retryCounts[member] = Math.Min(_retryCounts[member] + 1, MaxBackoffDoublings);
        foreach (var shard in _activeShards.Where(s => s.Transfers[member].IsRequestInFlight))
            RequestChunk(member, shard);
    }

    // Stores the records of the fully received Merkle tree leaves and requests more data. Several shards are transferred
    // concurrently, because each request waits for a network round trip and a disk sync.
    private void Advance()
    {
        do
        {
            while (_activeShards.Count < MaxConcurrentShards && _startedShards < _configuration.Shards)
                _activeShards.Add(new ShardMerge(_startedShards++, _configuration, _store, _rules));
            foreach (var shard in _activeShards)
                shard.WriteCompletedLeaves(AreSourcesSufficient);
            _recordsInCompletedShards += _activeShards.Where(s => s.IsComplete).Sum(s => s.RecordsWritten);
        } while (_activeShards.RemoveAll(s => s.IsComplete) > 0);
        if (_activeShards.Count == 0)
            Finish();
        else
            RequestMoreChunks();
    }

    // Requests chunks of records until the buffer limit is reached. A chunk that the first unfinished shard needs is requested
    // even when the buffer is full, so that the recovery cannot stall.
    private void RequestMoreChunks()
    {
        var bytes = BufferedBytes + _activeShards.Sum(s => s.Transfers.Count(p => p.IsRequestInFlight)) * _estimatedChunkBytes;
        foreach (var shard in _activeShards)
        {
            var senders = SelectSenders(shard.Shard);
            for (var member = 0; member < _sourceIncarnations.Length; member++)
            {
                ref var progress = ref shard.Transfers[member];
                if (!senders.Contains(member) || progress.IsRequestInFlight || progress.Leaf == MerkleTree.LeafCount)
                    continue;
                if (
                    bytes + _estimatedChunkBytes > _maxBufferedBytes
                    && !(shard == _activeShards[0] && shard.NeedsDataFrom(member))
                )
                    continue;
                progress.IsRequestInFlight = true;
                bytes += _estimatedChunkBytes;
                RequestChunk(member, shard);
            }
        }
    }

    // Selects the members that send a shard: a minimal quorum that varies by shard to spread the load. An unresponsive member is
    // replaced only after a delay, because its replacement must send the shard from the start.
    private MemberSet SelectSenders(int shard)
    {
        var all = OtherMembersWhere(i => _sourceIncarnations[i] is not null);
        var selected =
            all
            & OtherMembersWhere(i => _lastResponseMs[i] >= _lastRetryMs[i] || _nowMs - _lastResponseMs[i] < UnresponsiveAfterMs);
        if (!_rules.Quorums.IsQuorum(_configuration.Votes, selected))
            return all;
        for (var i = 0; i < _sourceIncarnations.Length; i++)
        {
            var without = selected.Without((shard + i) % _sourceIncarnations.Length);
            if (_rules.Quorums.IsQuorum(_configuration.Votes, without))
                selected = without;
        }
        return selected;
    }

    // A request for position 0 makes the responding member take a new snapshot of the shard's keys. Such a request uses a new
    // nonce, so that chunks from different snapshots are not mixed.
    private void RequestChunk(int member, ShardMerge shard)
    {
        ref var progress = ref shard.Transfers[member];
        if (progress.Position == 0)
            progress.Nonce = _nonce + ++_nonceCounter;
        Outbox.Add((member, new StateTransferRequest(_self, progress.Nonce, shard.Shard, progress.Position)));
    }

    private bool AreSourcesSufficient(MemberSet members) =>
        _rules.Quorums.IsQuorum(_configuration.Votes, members) || (IsForced && (RespondingMembers - members).IsEmpty);

    private void Finish()
    {
        // An abandoned member may know a later incarnation from an interrupted recovery, which would invalidate every vote of
        // this replica. The epochs that a forced recovery skips provide a higher number that no other recovery uses.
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
