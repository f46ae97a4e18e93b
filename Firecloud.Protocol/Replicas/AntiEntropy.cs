// Copies missed writes from other replicas (see anti-entropy in docs/internals/protocol.md). Merkle trees identify the differing
// keys by narrowing down from shards to leaves, versions and records. A replica only pulls records, because every other replica
// runs its own comparisons.
//
// The replica compares with one member at a time in round-robin order. It repeats the comparison soon if records were copied, and
// otherwise pauses. Leaves grow with the store, so both replicas read them in steps of bulk work, and one request is in flight at
// a time. Messages may be delayed, duplicated or lost.
//
// A comparison also yields a sample from which the replica estimates how many records it lacks. If there are many, it runs a
// repair pass, which streams all records in key order. That is about 30 times cheaper per record than reading by Merkle tree
// leaf.
//
// A record that is not known to be decided does not count towards a quorum. It is rejected and reported to the shard owner if
// copying it could restore a deleted value or complete an interrupted write of an earlier owner.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Replicas;

/// <summary>The timing and size limits of anti-entropy.</summary>
/// <param name="PauseMs">The pause after a comparison that found no records to copy, in milliseconds.</param>
/// <param name="BusyPauseMs">The pause after a comparison that copied records, in milliseconds.</param>
/// <param name="MessageSize">The approximate maximum size of one response, in bytes.</param>
internal sealed record AntiEntropyLimits(int PauseMs, int BusyPauseMs, int MessageSize)
{
    /// <summary>Gets the minimum number of missing records needed to start a full repair pass.</summary>
    public int MinRecordsForPass { get; init; } = 64;

    /// <summary>Gets how long records must stay missing to cause a repair pass, in milliseconds.</summary>
    public int PassDelayMs { get; init; } = 250;
}

/// <summary>Compares the local replica with other replicas and copies the records that it lacks.</summary>
internal sealed class AntiEntropy(
    Configuration configuration,
    int self,
    IRecordStore store,
    AntiEntropyLimits limits,
    Random random,
    Rules? rules = null
) : IBulkTask
{
    // The maximum number of shards whose leaf hashes are sent in one response (8 KiB in total).
    private const int MaxShards = 16;
    private const int MaxLeaves = 1024; // The maximum number of tree leaves in one request.
    private const int MinTimeoutMs = 1000;

    // The history of the leaf hashes starts this long before a comparison, because the other member may lag behind.
    private const long HistoryLeadMs = 200;

    // The pause after a comparison is multiplied by the number of compared versions divided by this value. This keeps the load
    // constant when Merkle tree leaves are large.
    private const int VersionsPerPause = 1000;
    private const int MaxPauseFactor = 16;

    // A repair pass is cheaper than comparisons if one in this many records is missing, or if MaxRecordsForComparisons records
    // are missing. Both costs grow with the size of the store, because the number of leaves is fixed.
    private const int RecordsPerMissingRecord = 64;
    private const int MaxRecordsForComparisons = 512;

    // After a repair pass that copied few records, the next pass is delayed by this multiple of the pass's duration.
    private const int PassBackoffFactor = 4;

    // The time for which comparisons follow each other quickly while the local owner waits for an agreement. Under load, one
    // comparison covers only MaxShards shards.
    private const long AgreementHurryMs = 60_000;

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly LeafHistory _history = new(store, configuration.Shards);
    private readonly int[] _differingShards = new int[configuration.Members.Count];
    private readonly long[] _missingRecords = new long[configuration.Members.Count];
    private readonly BulkWindow _window = new();
    private BulkAllowance _allowance; // The allowance of the request in flight.
    private MemberSet _reachable;
    private ulong _nonce;
    private int _currentPeer = -1;
    private int _previousPeer;
    private long _nowMs;
    private long _nextComparisonMs;
    private LeafSample? _sample;
    private LeafAgreement? _agreement;
    private bool _hasFetched;
    private long _responseDueMs = long.MaxValue;
    private long _recheckDueMs = long.MaxValue;
    private (long StartedMs, long CopiedRecords) _passStart;
    private long _nextPassMs;

    /// <summary>Gets the size and timing limits for streaming records during a repair pass.</summary>
    public StreamLimits StreamLimits { get; init; } = new();

    /// <summary>
    /// Gets the running repair pass, or null. The caller must send its requests and deliver the responses to it.
    /// </summary>
    public RepairPass? Pass { get; private set; }

    /// <inheritdoc/>
    public bool HasWork => _sample is { HasUncompared: true } || CanContinuePass;

    private bool CanContinuePass => Pass is { HasWork: true } && TooOldKeys.Count < StreamLimits.SliceRecords;

    private long MinRecordsForPass =>
        Math.Max(limits.MinRecordsForPass, Math.Min(store.Count / RecordsPerMissingRecord, MaxRecordsForComparisons));

    private long PreciseNowMs => Math.Max(_nowMs, StreamLimits.NowMs());

    private int MaxRequestedKeys => Math.Min(_allowance.Records, ReadBudget.MaxReads);

    private bool HasQuorum => !_reachable.IsEmpty && configuration.Votes.IsQuorum(_reachable.With(self));

    /// <summary>
    /// Gets the callback that is invoked for each record that anti-entropy or read repair stores. See
    /// <see cref="ChangeLog.Add"/>.
    /// </summary>
    public Action<Key, Record, RecordMetadata>? OnCopied { get; init; }

    /// <summary>Gets the callback that receives the response to an <see cref="AgreementRequest"/>.</summary>
    public Action<AgreementResponse>? OnAgreed { get; init; }

    /// <summary>Gets a value indicating whether comparisons follow each other quickly, to reach an agreement.</summary>
    public bool IsHurrying => _nowMs < _agreement?.HurriesUntilMs;

    /// <summary>Gets the messages to send to the other members' replicas.</summary>
    public List<(int Member, object Message)> Outbox { get; } = [];

    /// <summary>
    /// Gets the keys that were not copied, because the remote record may predate a purged deletion or be an interrupted write.
    /// The <see cref="RefreshScanner"/> reports them to their shard owners. ValueBytes is 0 if the value's size is unknown.
    /// </summary>
    public Queue<(Key Key, long ValueBytes)> TooOldKeys { get; } = [];

    /// <summary>
    /// Gets the number of shards that differed in the last comparison with each member. An entry is 0 before the first
    /// comparison.
    /// </summary>
    public IReadOnlyList<int> DifferingShards => _differingShards;

    /// <summary>
    /// Gets an estimate of how many records this replica lacks or has in an outdated version. It is the largest estimate of the
    /// latest comparisons with the other members, less the records that were copied since.
    /// </summary>
    public long MissingRecords => _missingRecords.Max();

    /// <summary>Gets the total number of records copied from other replicas.</summary>
    public long CopiedRecords { get; private set; }

    /// <summary>
    /// Gets the number of times that two replicas had different values for the same version of a key. A non-zero count indicates
    /// corruption or a bug.
    /// </summary>
    public long DivergenceCount { get; private set; }

    /// <summary>
    /// Gets the most recent key for which two replicas had different values under the same version, for logging.
    /// </summary>
    public Key LastDivergentKey { get; private set; }

    /// <summary>
    /// Sets the members with which this replica can compare its records. If the set gains a member, the next comparison starts
    /// immediately.
    /// </summary>
    public void SetReachable(MemberSet members)
    {
        members = members.Without(self);
        if (!(members - _reachable).IsEmpty)
            _nextComparisonMs = 0;
        foreach (var lost in _reachable - members)
            _missingRecords[lost] = 0;
        _reachable = members;
        if (_currentPeer >= 0 && !members.Contains(_currentPeer))
            FinishComparison();
    }

    public void OnTick(long nowMs)
    {
        _nowMs = nowMs;
        Pass?.Stream.OnTick(nowMs, _reachable.With(self));
        if (nowMs >= _recheckDueMs)
        {
            _recheckDueMs = long.MaxValue;
            _sample!.StartRecheck();
            Compare(_sample);
        }
        if (nowMs > _responseDueMs)
        {
            _window.OnWaited(nowMs - _allowance.StartedMs);
            FinishComparison();
        }
        if (_currentPeer >= 0)
            return;
        if (_reachable.IsEmpty)
            _history.Stop();
        else if (nowMs >= _nextComparisonMs - HistoryLeadMs)
            _history.Start();
        if (nowMs >= _nextComparisonMs)
            StartComparison(SelectNextPeer());
    }

    /// <summary>Handles a record that the replica has accepted or copied.</summary>
    public void OnStored(Key key) => _history.OnChanged(key);

    /// <summary>Handles the purge of a tombstone.</summary>
    public void OnPurged(Key key)
    {
        _history.OnChanged(key);
        Pass?.OnPurged(key);
    }

    /// <summary>Compares the next received versions, or stores the next records of the repair pass.</summary>
    public void Step()
    {
        if (_sample is { HasUncompared: true })
            Compare(_sample);
        else
            ContinuePass();
    }

    private void ContinuePass()
    {
        foreach (var ((key, record, isDecided), stored, mayAccept) in Pass!.Next())
        {
            var local = RecordMetadata.From(key, stored);
            var mayCopy = CanStoreUnaccepted(local, record.Version, key) && (isDecided || !MayBeInterrupted(key, record));
            if (mayAccept || mayCopy)
                Store(key, local, new StoredRecord(record, IsUnaccepted: !mayAccept));
            else if (local.Exists || !record.IsTombstone)
            {
                TooOldKeys.Enqueue((key, record.SizeInBytes));
                DecrementMissingRecords();
            }
        }
        if (!Pass.IsDone)
            return;
        if (CopiedRecords - _passStart.CopiedRecords < MinRecordsForPass)
            _nextPassMs = _nowMs + PassBackoffFactor * (_nowMs - _passStart.StartedMs);
        Array.Clear(_missingRecords);
        Pass = null;
        FinishComparison(); // The repair pass has made the sample obsolete.
        _nextComparisonMs = 0;
    }

    /// <summary>Starts to track the leaves that are equal at all members. This replaces an earlier request.</summary>
    public void OnRequest(AgreementRequest request)
    {
        _agreement = new LeafAgreement(configuration, self)
        {
            RequestId = request.Id,
            HurriesUntilMs = _nowMs + AgreementHurryMs,
        };
        FinishComparison(); // Its hashes may predate the members' promises.
    }

    // ---- Handling requests from other replicas ----

    public TreeResponse OnRequest(TreeRequest request)
    {
        var differing = new List<int>();
        for (var shard = 0; shard < configuration.Shards && shard < request.Hashes.Count; shard++)
        {
            if (IsStored(shard) && ComputeShardHash(store, shard) != request.Hashes[shard])
                differing.Add(shard);
        }
        // Each response starts at a different shard, so that a shard that cannot be repaired does not block the others.
        var start = differing.Count <= MaxShards ? 0 : (int)(request.Nonce % (ulong)differing.Count);
        var shards = new ShardLeaves[Math.Min(MaxShards, differing.Count)];
        for (var i = 0; i < shards.Length; i++)
            shards[i] = GetLeafHashes(differing[(start + i) % differing.Count]);
        return new TreeResponse(self, request.Nonce, differing.Count, shards);
    }

    public RecordsResponse OnRequest(RecordsRequest request)
    {
        var records = new List<KeyedRecord>();
        var bytes = 0;
        foreach (var key in request.Keys.Take(ReadBudget.MaxReads))
        {
            var stored = store.Get(key.Shard(configuration.Shards), key);
            if (!stored.Record.Exists || IsLargeCommit(key, stored.Record))
                continue;
            records.Add(new KeyedRecord(key, stored));
            bytes += Batching.SizeOf(key, stored.Record);
            if (bytes >= limits.MessageSize)
                break;
        }
        return new RecordsResponse(self, request.Nonce, records);
    }

    // ---- Pulling records from other replicas ----

    public void OnResponse(TreeResponse response)
    {
        if (!TryAccept(response.From, response.Nonce))
            return;
        _history.Stop();
        _differingShards[response.From] = response.DifferingShardCount;
        _agreement?.Add(response, _history);
        if (_agreement is { IsComplete: true })
        {
            OnAgreed?.Invoke(new AgreementResponse(_agreement.RequestId));
            _agreement = null;
        }
        var leaves = FindDifferingLeaves(response);
        // Shuffle the leaves, because the next response may cover only the first ones, and those must be an unbiased sample.
        random.Shuffle(leaves);
        if (leaves.Length == 0)
        {
            _missingRecords[response.From] = 0;
            FinishComparison();
            return;
        }
        var differingLeaves = (double)leaves.Length * response.DifferingShardCount / response.Shards.Count;
        _sample = new LeafSample(leaves, differingLeaves, store, configuration.Shards);
        Send(new VersionsRequest(self, _nonce, leaves));
    }

    public void OnResponse(VersionsResponse response)
    {
        if (_sample is null || !TryAccept(response.From, response.Nonce))
            return;
        _sample.Add(response.Versions);
        if (!_sample.HasUncompared)
            OnCompared(_sample);
    }

    public void OnResponse(RecordsResponse response)
    {
        if (_sample is null || !TryAccept(response.From, response.Nonce))
            return;
        var bytes = response.Records.Sum(entry => (long)Batching.SizeOf(entry.Key, entry.Stored.Record));
        _window.CountRecords(response.Records.Count, bytes);
        _window.OnResponse(_allowance, bytes, PreciseNowMs);
        foreach (var entry in response.Records)
            OnFetched(_sample, entry.Key, entry.Stored.Record);
        // The response omits the keys that no longer exist, and those that did not fit within its size limit.
        var toFetch = _sample.ToFetch;
        var lastIndex = response.Records is [.., var last] ? toFetch.FindIndex(version => version.Key == last.Key) : -1;
        toFetch.RemoveRange(0, lastIndex >= 0 ? lastIndex + 1 : Math.Min(toFetch.Count, MaxRequestedKeys));
        if (toFetch.Count > 0)
            RequestRecords(toFetch);
        else
            ReportAndFinish(_sample);
    }

    private void OnFetched(LeafSample sample, Key key, Record record)
    {
        if (!MayBeInterrupted(key, record))
        {
            StoreUnaccepted(key, record);
            _hasFetched = true;
            return;
        }
        var local = store.GetMetadata(key.Shard(configuration.Shards), key);
        if (local.Version < record.Version && (local.Exists || !record.IsTombstone))
            sample.Undecided.Add((key, record.SizeInBytes));
    }

    /// <summary>
    /// Stores a record that anti-entropy or read repair has copied from another replica. The copy does not count towards a
    /// quorum. It is ignored unless it is newer than the local record or, if there is no local record, newer than every purged
    /// tombstone of the shard.
    /// </summary>
    /// <returns>True if the record was stored.</returns>
    public bool StoreUnaccepted(Key key, Record record)
    {
        var shard = key.Shard(configuration.Shards);
        var local = store.GetMetadata(shard, key);
        var mayStore = record.Version > local.Version && IsStored(shard) && CanStoreUnaccepted(local, record.Version, key);
        if (!mayStore || configuration.DeletedRanges.Covers(key, record.Version))
            return false;
        Store(key, local, new StoredRecord(record, IsUnaccepted: true));
        return true;
    }

    /// <summary>Computes the root hash of a shard from its leaf hashes.</summary>
    /// <param name="store">The replica's record store.</param>
    /// <param name="shard">The shard index.</param>
    public static ulong ComputeShardHash(IRecordStore store, int shard)
    {
        var hash = 0UL;
        for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
            hash = unchecked(hash * 0x9E3779B97F4A7C15 + store.GetLeafHash(shard, leaf));
        return hash;
    }

    private void Compare(LeafSample sample)
    {
        var budget = new ReadBudget();
        while (sample.HasUncompared && !budget.IsSpent)
        {
            var (remote, local) = sample.ReadNext();
            budget.CountRead(local.ValueBytes);
            if (configuration.DeletedRanges.Covers(remote.Key, remote.Version))
                continue;
            if (local.Version < remote.Version)
            {
                if (CanStoreUnaccepted(local, remote.Version, remote.Key))
                    sample.ToFetch.Add(remote);
                else if (!remote.IsTombstone) // The other replica reports its own tombstones for purging.
                    sample.TooOld.Add(remote);
            }
            else if (local.Version == remote.Version && local.Digest != remote.Digest)
            {
                DivergenceCount++;
                LastDivergentKey = remote.Key;
            }
        }
        if (!sample.HasUncompared)
            OnCompared(sample);
    }

    private void OnCompared(LeafSample sample)
    {
        var missing = sample.EstimatedMissing;
        if (sample.NeedsMore)
        {
            _missingRecords[_currentPeer] = Math.Max(_missingRecords[_currentPeer], missing);
            Send(new VersionsRequest(self, _nonce, [sample.LastLeaf]));
            return;
        }
        _missingRecords[_currentPeer] = missing;
        var shouldStartPass = Pass is null && missing >= MinRecordsForPass && _nowMs >= _nextPassMs && HasQuorum;
        if (shouldStartPass)
        {
            // Check again after a delay before starting a repair pass, because the missing records may still be in flight.
            if (!sample.IsRecheck)
            {
                _recheckDueMs = _nowMs + limits.PassDelayMs;
                return;
            }
            StartPass();
        }
        if (Pass is not null && HasQuorum)
        {
            FinishComparison();
            return;
        }
        if (sample.ToFetch.Count > 0)
            RequestRecords(sample.ToFetch);
        else
            ReportAndFinish(sample);
    }

    private void ReportAndFinish(LeafSample sample)
    {
        if (TooOldKeys.Count == 0) // A non-empty queue may already contain these keys.
        {
            sample.TooOld.ForEach(version => TooOldKeys.Enqueue((version.Key, 0)));
            sample.Undecided.ForEach(TooOldKeys.Enqueue);
        }
        var reportedCount = sample.TooOld.Count + sample.Undecided.Count;
        var hasMoreToReport = reportedCount > 0 && _missingRecords[_currentPeer] > reportedCount && HasQuorum;
        FinishComparison(hasMoreWork: _hasFetched || hasMoreToReport);
    }

    private void RequestRecords(List<KeyVersion> versions)
    {
        StartRequest();
        var keys = new Key[Math.Min(versions.Count, MaxRequestedKeys)];
        for (var i = 0; i < keys.Length; i++)
            keys[i] = versions[i].Key;
        Outbox.Add((_currentPeer, new RecordsRequest(self, _nonce, keys)));
    }

    private void StartPass()
    {
        var stream = new RecordStream(configuration, self, SliceReader.Replica, StreamLimits, random, _rules)
        {
            SkippedShards = configuration.GetShardsNotStored(),
        };
        Pass = new RepairPass(new StreamJoin(stream, store, StreamLimits), _rules);
        _passStart = (_nowMs, CopiedRecords);
        stream.OnTick(_nowMs, _reachable.With(self));
    }

    private void Store(Key key, in RecordMetadata local, in StoredRecord stored)
    {
        var shard = key.Shard(configuration.Shards);
        var record = stored.Record;
        // Raise the promised ballot, or the replica could acknowledge a write under a lower ballot without storing it.
        store.RaisePromised(shard, record.Version.Ballot);
        store.ReplaceUncached(shard, key, local, stored);
        if (record.Version == local.Version)
            return;
        CopiedRecords++;
        DecrementMissingRecords();
        OnCopied?.Invoke(key, record, local);
    }

    private void DecrementMissingRecords()
    {
        foreach (ref var missing in _missingRecords.AsSpan())
            missing = Math.Max(0, missing - 1);
    }

    // Anti-entropy skips large commit records, because a member that lacks one is usually still receiving it from the owner, and
    // the record is deleted soon afterwards.
    private static bool IsLargeCommit(Key key, Record record) =>
        record.Value?.Length > SizeLimits.MaxLogBytes && TransactionKeys.IsSlot(key.Span);

    // The replicas erase a shard that has moved away at different times, so they must not copy its records from each other.
    private bool IsStored(int shard) => configuration.Placement.Stores(shard);

    private bool CanStoreUnaccepted(in RecordMetadata local, RecordVersion version, Key key) =>
        !_rules.Purging.IsTooOldToCopy(local.Version, version, store.GetPurgeWatermark(key.Shard(configuration.Shards)));

    // Only an owner can decide whether such a record takes effect. A shard that this cell no longer serves has no owner.
    private bool MayBeInterrupted(Key key, Record record)
    {
        var shard = key.Shard(configuration.Shards);
        return !_rules.Settlement.MayCopyUndecided(record.Version, store.GetPromised(shard))
            && configuration.Placement.Serves(key, shard);
    }

    private void StartComparison(int member)
    {
        if (member < 0)
            return;
        _previousPeer = member;
        _currentPeer = member;
        _nonce = (ulong)random.NextInt64();
        var hashes = new ulong[configuration.Shards];
        for (var shard = 0; shard < hashes.Length; shard++)
            hashes[shard] = ComputeShardHash(store, shard);
        Send(new TreeRequest(self, _nonce, hashes));
    }

    private void Send(object request)
    {
        StartRequest();
        Outbox.Add((_currentPeer, request));
    }

    private void StartRequest()
    {
        _allowance = _window.GetAllowance(PreciseNowMs);
        _responseDueMs = _nowMs + _window.GetTimeoutMs(MinTimeoutMs);
    }

    private void FinishComparison(bool hasMoreWork = false)
    {
        // If records were copied from this member, more may be missing, so compare with the same member again next time.
        if (hasMoreWork)
            _previousPeer = (_currentPeer + configuration.Members.Count - 1) % configuration.Members.Count;
        var pauseMs = hasMoreWork ? limits.BusyPauseMs : limits.PauseMs;
        var pauseFactor = Math.Clamp((_sample?.ReceivedVersions ?? 0) / VersionsPerPause, 1, MaxPauseFactor);
        _nextComparisonMs = _nowMs + (long)pauseFactor * (IsHurrying ? Math.Min(pauseMs, limits.BusyPauseMs) : pauseMs);
        _currentPeer = -1;
        _history.Stop();
        _sample = null;
        _hasFetched = false;
        _responseDueMs = long.MaxValue;
        _recheckDueMs = long.MaxValue;
    }

    private int SelectNextPeer()
    {
        for (var step = 1; step <= configuration.Members.Count; step++)
        {
            var member = (_previousPeer + step) % configuration.Members.Count;
            if (_reachable.Contains(member))
                return member;
        }
        return -1;
    }

    // Returns true if a response belongs to the request in flight. The nonce then changes, so that duplicates are ignored.
    private bool TryAccept(int from, ulong nonce)
    {
        if (from != _currentPeer || nonce != _nonce)
            return false;
        _nonce++;
        _window.OnWaited(PreciseNowMs - _allowance.StartedMs);
        _responseDueMs = long.MaxValue;
        return true;
    }

    private ShardLeaves GetLeafHashes(int shard)
    {
        var hashes = new ulong[MerkleTree.LeafCount];
        for (var leaf = 0; leaf < hashes.Length; leaf++)
            hashes[leaf] = store.GetLeafHash(shard, leaf);
        return new ShardLeaves(shard, hashes);
    }

    private (int Shard, int Leaf)[] FindDifferingLeaves(TreeResponse response)
    {
        var leaves = new List<(int Shard, int Leaf)>();
        foreach (var remote in response.Shards)
        {
            for (var leaf = 0; leaf < remote.Hashes.Count && leaf < MerkleTree.LeafCount; leaf++)
            {
                if (!_history.Contains(remote.Shard, leaf, remote.Hashes[leaf]))
                    leaves.Add((remote.Shard, leaf));
                if (leaves.Count == MaxLeaves)
                    return [.. leaves];
            }
        }
        return [.. leaves];
    }
}
