// An ordered log of the keys for which a replica has recently stored a new version. Nodes that have watchers poll the logs of all
// members (see watches in docs/internals/protocol.md).
//
// Every member receives each version, either by an Accept or by anti-entropy. The logs therefore do not depend on which node owns
// the key or which node fails.
//
// An entry does not imply that the write is chosen. Like every replica response, an entry is sent only after it has been synced.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>The size limits of a <see cref="ChangeLog"/>.</summary>
/// <param name="MaxEntries">
/// The number of entries retained while a node polls the log. The default holds several seconds of writes at full load.
/// </param>
/// <param name="MaxPageBytes">The approximate size of one response. A response holds at least one entry.</param>
/// <param name="LookBack">
/// The number of recent entries retained even when no node polls the log. A node that starts polling receives these entries
/// first.
/// </param>
internal sealed record ChangeLogLimits(
    int MaxEntries = 64 * 1024,
    int MaxPageBytes = 32 * 1024,
    int LookBack = ChangeLog.LookBack
);

/// <summary>
/// A bounded in-memory log of stored versions. Each start of the replica creates an empty log with a new random ID.
/// </summary>
/// <param name="random">The random source for the log ID.</param>
/// <param name="self">The replica's member index.</param>
/// <param name="limits">The size limits of the log and of its responses.</param>
internal sealed class ChangeLog(Random random, int self, ChangeLogLimits limits)
{
    /// <summary>
    /// The number of entries retained even when no node polls the log. A node that starts polling receives them, so that it
    /// learns about writes that are still in flight.
    /// </summary>
    public const int LookBack = 4096;

    private const int BytesPerEntry = 24; // The estimated size of one entry in bytes, excluding the key.

    // How long a poll waits for new entries. It is half of the polling node's response timeout.
    private const long LongPollTimeoutMs = 1500;
    private const long FullRetentionAfterPollMs = 60_000;

    // How long after a takeover or a repair the replica may still lack the writes of earlier owners.
    private const long CatchUpMs = 5000;

    private readonly RingBuffer<Change> _changes = new();
    private readonly ChangesRequest?[] _pendingRequests = new ChangesRequest?[Votes.MaxMembers];
    private readonly long[] _requestReceivedMs = new long[Votes.MaxMembers];
    private int _pendingCount; // The number of non-null entries in _pendingRequests.
    private Placement? _placement;
    private long _startedMs = -1;
    private long _nowMs;
    private long _lastPolledMs = -FullRetentionAfterPollMs;
    private Ballot _highestBallot;
    private long _soleWriterSinceMs;

    private ulong LogId
    {
        get
        {
            if (field == 0)
                field = (ulong)random.NextInt64(1, long.MaxValue);
            return field;
        }
        set;
    }

    /// <summary>Gets a value indicating whether a pending poll request is ready for a response.</summary>
    public bool HasDueResponses { get; private set; }

    /// <summary>Gets or sets the cluster time, in Unix milliseconds.</summary>
    public long WallMs { get; set; }

    /// <summary>Logs a record that the replica has accepted or has copied from another member, if it may be a change.</summary>
    /// <param name="key">The key.</param>
    /// <param name="record">The stored record.</param>
    /// <param name="before">The metadata of the record that was replaced.</param>
    public void Add(Key key, Record record, RecordMetadata before = default)
    {
        TrackOwnership(record.Version.Ballot);
        if (PageKeys.Contains(key.Span) || LogSlots.Contains(key))
            return; // The change that such a record belongs to also writes a user's key.
        // Skip the records that a shard move has merely copied, with two exceptions. A copied transaction lock is logged, because
        // its transaction may still commit, and the watcher's read waits for that outcome. The record that replaces a lock is
        // logged too, for watches that started after the lock was logged.
        var arrivalEpoch = _placement is { HasOtherCells: true } cell
            ? cell.GetArrivalEpoch(key.Shard(cell.Map.Shards.Count))
            : 0;
        var isLockFromOtherCell = record.Lock?.Version.Ballot.Epoch < arrivalEpoch;
        // A record from before the move is still a change if it replaces a different value. It can be the tombstone of an expired
        // value, or an incomplete write from the source cell that is newer than the value copied earlier.
        var hasOtherValue = record.Value is null || record.Modified != before.Modified;
        var replacesValue = before.HasValue && hasOtherValue;
        var isCopyFromOtherCell = record.Modified.Ballot.Epoch < arrivalEpoch && !before.IsLocked && !replacesValue;
        var isUnchanged = isCopyFromOtherCell || KeepsState(record, before);
        if (isUnchanged && !isLockFromOtherCell)
            return;
        var change = new Change(key, record.Version)
        {
            ReplacesExpiredValue = ReplacesExpiredValue(record, before),
            HasValue = record is { Value: not null, Lock: null },
        };
        _changes.Add(change);
        var max = _nowMs - _lastPolledMs < FullRetentionAfterPollMs ? limits.MaxEntries : limits.LookBack;
        while (_changes.Count > max)
            _changes.RemoveFirst();
        HasDueResponses |= _pendingCount > 0;
    }

    /// <summary>Registers a member's poll request, which replaces any pending request from that member.</summary>
    public void OnRequest(ChangesRequest request)
    {
        if (_pendingRequests[request.From] is null)
            _pendingCount++;
        _pendingRequests[request.From] = request;
        _requestReceivedMs[request.From] = _nowMs;
        _lastPolledMs = _nowMs;
        HasDueResponses |= IsDue(request);
    }

    /// <summary>Advances the clock and checks whether a pending poll request is due for a response.</summary>
    public void OnTick(long nowMs)
    {
        if (_startedMs < 0)
            _startedMs = nowMs;
        _nowMs = nowMs;
        HasDueResponses |= Array.Exists(_pendingRequests, q => q is not null && IsDue(q));
    }

    /// <summary>
    /// Discards all pending poll requests after an epoch change. The members send new requests in the new epoch.
    /// </summary>
    /// <param name="placement">The cell's placement in the new epoch.</param>
    public void StartEpoch(Placement placement)
    {
        _placement = placement;
        Array.Clear(_pendingRequests);
        _pendingCount = 0;
        HasDueResponses = false;
    }

    /// <summary>Resets the log's ID and age, which tells its readers that keys have changed without an entry.</summary>
    public void Interrupt()
    {
        LogId = 0;
        _startedMs = -1;
    }

    /// <summary>Adds a response to the outbox for every pending poll request that is due.</summary>
    public void SendDueResponses(ReplicaOutbox outbox, uint epoch)
    {
        HasDueResponses = false;
        for (var member = 0; member < _pendingRequests.Length; member++)
        {
            if (_pendingRequests[member] is not { } request || !IsDue(request))
                continue;
            _pendingRequests[member] = null;
            _pendingCount--;
            outbox.Add(ReplicaReceiver.Watcher, member, CreateResponse(request, epoch));
        }
    }

    private void TrackOwnership(Ballot ballot)
    {
        if (ballot.Node != self || ballot > _highestBallot)
            _soleWriterSinceMs = _nowMs;
        if (ballot > _highestBallot)
            _highestBallot = ballot;
    }

    // An owner writes a tombstone for an expired value, unless a blind write replaces that value unseen. The owner's replica then
    // decides, because it has the same clock and stores the write without a delay. Its previous record must be the latest one,
    // because a renewal that it has missed would have prevented the expiration.
    private bool ReplacesExpiredValue(Record record, in RecordMetadata before)
    {
        if (!before.HasExpiry || before.IsLocked || record.Modified != record.Version)
            return false;
        if (record.IsExpiryTombstone)
            return true;
        var isOwnBlindWrite = record.Version.Ballot.Node == self && record.DedupWatermark == record.Version.Predecessor;
        var wasLatest = before.Version.Ballot == record.Version.Ballot || _nowMs - _soleWriterSinceMs >= CatchUpMs;
        return isOwnBlindWrite && wasLatest && before.Expires <= WallMs;
    }

    // Returns true if a record leaves the key's value unchanged at this replica, for example by only locking or unlocking the
    // key. Returns false if the previous record was an unaccepted copy from an earlier ballot, because watchers may not have seen
    // that copy, which takes effect only when it is rewritten.
    private static bool KeepsState(Record record, in RecordMetadata before)
    {
        if (before.IsUnaccepted && before.Version.Ballot != record.Version.Ballot)
            return false;
        if (record.Value is null)
            return !before.HasValue && !MayHaveSkippedWrite(record, before);
        return before.HasValue && before.Modified == record.Modified;
    }

    // Returns true if this replica may have missed a put before this delete. Committing the delete also commits that put, so a
    // watcher may have read a value that no replica ever stored, and must be notified of its deletion.
    private static bool MayHaveSkippedWrite(Record record, in RecordMetadata before)
    {
        var stored = before.Version;
        if (record.Modified <= stored)
            return false;
        return before.IsLocked || record.RecentRequests.Any(entry => entry.Version > stored && entry.Version < record.Version);
    }

    private bool IsDue(ChangesRequest request) =>
        request.RespondImmediately
        || !IsPositionRetained(request)
        || request.After < _changes.Next
        || _nowMs - _requestReceivedMs[request.From] >= LongPollTimeoutMs;

    private bool IsPositionRetained(ChangesRequest request) =>
        request.LogId == LogId && request.After >= _changes.First && request.After <= _changes.Next;

    private ChangesResponse CreateResponse(ChangesRequest request, uint epoch)
    {
        var after = IsPositionRetained(request) ? request.After : Math.Max(_changes.First, _changes.Next - limits.LookBack);
        var changes = new List<Change>();
        var bytes = 0;
        for (var position = after; position < _changes.Next && bytes < limits.MaxPageBytes; position++)
        {
            changes.Add(_changes[position]);
            bytes += changes[^1].Key.Length + BytesPerEntry;
        }
        return new ChangesResponse(
            self,
            epoch,
            request.Nonce,
            LogId,
            _startedMs < 0 ? 0 : _nowMs - _startedMs,
            after,
            changes,
            IsCaughtUp: after + changes.Count == _changes.Next
        );
    }
}
