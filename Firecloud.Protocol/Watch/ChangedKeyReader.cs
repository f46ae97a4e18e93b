using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Watch;

/// <summary>
/// Reads the keys named in change log entries to obtain the states that watchers receive. A logged write may not have reached a
/// quorum yet, so the read is retried until it returns the logged version or a newer one.
/// </summary>
/// <param name="limits">The node's watch limits.</param>
/// <param name="rules">The watch rules, which tests can override.</param>
internal sealed class ChangedKeyReader(WatchLimits limits, WatchRules rules)
{
    // The number of times that the read of a key is retried with a short exponential backoff. Further retries wait for the
    // regular timer tick.
    private const int MaxFastRetries = 8;

    // How long to keep retrying reads that find no record of a key, measured from the key's latest change log entry.
    private const long PollAbsentMs = 5000;
    private const int MaxPublishedKeys = 64 * 1024;
    private const int MaxSearchedKeys = 256;

    private readonly Dictionary<Key, PendingKey> _pending = [];
    private readonly Queue<PendingKey> _readQueue = new();
    private readonly Dictionary<Key, PublishedState> _published = [];
    private readonly RingBuffer<Key> _publishedOrder = new();
    private int _readsInFlight;

    /// <summary>Gets the keys to read. Each result must be passed to <see cref="OnReadCompleted"/>.</summary>
    public List<Key> KeysToRead { get; } = [];

    /// <summary>Gets the keys whose newest logged version has not been read yet.</summary>
    public IEnumerable<PendingKey> PendingKeys => _pending.Values;

    /// <summary>
    /// Gets the time of the first read failure since the last successful read, or null if the last read succeeded.
    /// </summary>
    public long? FailingSinceMs { get; private set; }

    /// <summary>Gets a value indicating whether a read may be due within the next few milliseconds.</summary>
    public bool IsBusy => _pending.Values.Any(p => p.RetryCount <= MaxFastRetries);

    /// <summary>
    /// Returns the version of a write that appeared in a change log but was abandoned, because reads found no record of the key.
    /// Returns <see cref="RecordVersion.None"/> if the key has no such write.
    /// </summary>
    public RecordVersion GetAbandonedVersion(Key key) => _published.GetValueOrDefault(key).Abandoned;

    /// <summary>
    /// Returns true if the channel may cover any of the <see cref="PendingKeys"/>. False positives are possible.
    /// </summary>
    public bool MayHavePendingKey(WatchChannel channel) => _pending.Count > MaxSearchedKeys || _pending.Keys.Any(channel.Covers);

    /// <summary>Returns the <see cref="PendingKeys"/> that a channel covers.</summary>
    /// <param name="channel">The channel.</param>
    /// <param name="examined">The number of keys that were examined.</param>
    public List<PendingKey> GetPendingKeys(WatchChannel channel, out int examined)
    {
        examined = channel.IsExactKey ? 1 : _pending.Count;
        if (!channel.IsExactKey)
            return [.. _pending.Values.Where(pending => channel.Covers(pending.Key))];
        return channel.Prefix.Length > 0 && _pending.TryGetValue(new Key(channel.Prefix), out var only) ? [only] : [];
    }

    /// <summary>Schedules a read of the key that a log entry names.</summary>
    /// <returns>The pending key, or null if the logged version has already been reported.</returns>
    public PendingKey? OnLogEntry(in Change change, long receivedMs)
    {
        // Skip only versions up to the last reported committed one. A write that this reader gave up on can still commit.
        // An expiration is never skipped, because a read may have returned the next value before the entry arrived.
        var published = _published.GetValueOrDefault(change.Key);
        var isNewExpiration = change.ReplacesExpiredValue && change.Version > published.LastExpiration;
        if (!published.Chosen.IsNone && published.Chosen >= change.Version && !isNewExpiration)
            return null;
        if (!_pending.TryGetValue(change.Key, out var pending))
        {
            pending = new PendingKey(change.Key);
            _pending[change.Key] = pending;
        }
        if (change.Version > pending.NewestVersion)
        {
            pending.NewestVersion = change.Version;
            pending.HasNewerVersion = pending.IsReadPending;
            pending.RetryCount = 0;
        }
        if (isNewExpiration)
            (pending.Expirations ??= []).Add(change.Version);
        pending.HasLoggedDeletion |= change.MayRemoveValue;
        pending.LastEntryMs = Math.Max(pending.LastEntryMs, receivedMs);
        if (!pending.IsReadPending)
            QueueRead(pending);
        return pending;
    }

    /// <summary>Moves queued keys to <see cref="KeysToRead"/>, up to the limit of concurrent reads.</summary>
    public void StartReads(long nowMs)
    {
        while (_readsInFlight < limits.MaxConcurrentReads && _readQueue.TryDequeue(out var pending))
        {
            if (pending.IsSettled)
                continue;
            _readsInFlight++;
            pending.ReadStartedMs = nowMs;
            KeysToRead.Add(pending.Key);
        }
    }

    /// <summary>Handles the result of a read of a changed key, whether the read succeeded or failed.</summary>
    /// <returns>The state to publish to watchers, or null if the read found nothing new.</returns>
    public WatchedState? OnReadCompleted(Key key, in OperationResult result, long nowMs)
    {
        _readsInFlight--;
        if (!_pending.TryGetValue(key, out var pending))
            return null;
        WatchedState? state = null;
        pending.IsReadPending = false;
        FailingSinceMs = result.Kind == ResultKind.Done ? null : FailingSinceMs ?? nowMs;
        if (result.Kind == ResultKind.Done)
        {
            // If a logged key has no record, either its tombstone was purged or its first write has not reached a quorum yet. The
            // read cannot tell, so give up after PollAbsentMs. No change is lost: if the write reaches a quorum later, another
            // member logs it, and that entry triggers a new read.
            var isAbandoned = result.Chosen.IsNone && IsOverdue(pending);
            var isSettled = isAbandoned || rules.IsSettled(result.Chosen, pending.NewestVersion);
            state = IsBeingCreated(pending, result) ? null : RecordState(pending, result, isAbandoned);
            if (isSettled)
            {
                pending.IsSettled = true;
                _pending.Remove(key);
                var published = _published.GetValueOrDefault(key);
                if (isAbandoned)
                    Remember(key, published with { Abandoned = pending.NewestVersion });
                else
                    Remember(key, published with { Chosen = result.Chosen });
                return state;
            }
        }
        if (pending.HasNewerVersion)
        {
            pending.HasNewerVersion = false;
            QueueRead(pending);
        }
        else
            pending.RetryAtMs = nowMs + Math.Min(500, 2L << Math.Min(pending.RetryCount++, MaxFastRetries));
        return state;
    }

    public void RetryDueReads(long nowMs)
    {
        foreach (var pending in _pending.Values)
        {
            if (!pending.IsReadPending && pending.RetryAtMs <= nowMs)
                QueueRead(pending);
        }
    }

    /// <summary>
    /// Discards all pending keys if their number exceeds the limit. Returns true if the keys were discarded, in which case
    /// watchers must restart.
    /// </summary>
    public bool DiscardIfOverLimit()
    {
        if (_pending.Count <= limits.MaxPendingKeys)
            return false;
        foreach (var pending in _pending.Values)
            pending.IsSettled = true;
        _pending.Clear();
        _readQueue.Clear();
        return true;
    }

    /// <summary>
    /// Stops reading keys whose shards have moved to another cell, so that an outage of that cell does not affect the remaining
    /// keys.
    /// </summary>
    public void DiscardMovedKeys(Configuration configuration)
    {
        foreach (var pending in _pending.Values)
        {
            if (WatchedShards.IsOwnChange(configuration, new Change(pending.Key, pending.NewestVersion)))
                continue;
            pending.IsSettled = true;
            _pending.Remove(pending.Key);
            FailingSinceMs = null;
        }
    }

    /// <summary>
    /// Discards all keys. Reads that are in flight count towards the limit of concurrent reads until they complete.
    /// </summary>
    public void Reset()
    {
        _pending.Clear();
        _readQueue.Clear();
        _published.Clear();
        _publishedOrder.Reset(0);
        FailingSinceMs = null;
    }

    private void QueueRead(PendingKey pending)
    {
        pending.IsReadPending = true;
        _readQueue.Enqueue(pending);
    }

    private static bool IsOverdue(PendingKey pending) => pending.ReadStartedMs - pending.LastEntryMs >= PollAbsentMs;

    // Returns true if a read has found no value only because it preceded the write that creates the key.
    private bool IsBeingCreated(PendingKey pending, in OperationResult result)
    {
        if (result.Value is not null || result.HasExpired || result.Chosen >= pending.NewestVersion)
            return false;
        // A member may have copied the newer write without ever storing this tombstone, and that write may never be chosen. A
        // purged tombstone needs no such exception, because every member has stored it.
        if (!result.Chosen.IsNone && IsOverdue(pending))
            return false;
        return !rules.IsDeleted(_published.GetValueOrDefault(pending.Key).Exists, pending.HasLoggedDeletion);
    }

    private void Remember(Key key, in PublishedState state)
    {
        if (!_published.ContainsKey(key))
            _publishedOrder.Add(key);
        _published[key] = state;
        if (_publishedOrder.Count <= MaxPublishedKeys)
            return;
        _published.Remove(_publishedOrder[_publishedOrder.First]);
        _publishedOrder.RemoveFirst();
    }

    // Returns the key state to publish to watchers and remembers it. Returns null if they already have this state or a newer one.
    private WatchedState? RecordState(PendingKey pending, in OperationResult result, bool isAbandoned)
    {
        var key = pending.Key;
        var exists = result.Value is not null;
        var version = exists ? result.Version : result.Chosen;
        var isKnown = _published.TryGetValue(key, out var published);
        if (!version.IsNone && version < published.Version)
            return null;
        var expirations = TakeExpirations(pending, isAbandoned ? pending.NewestVersion : version, out var lastExpiration);
        var isRepeated = isKnown && published.Exists == exists && published.Version == version && !isAbandoned;
        if (isRepeated && expirations == 0)
            return null;
        lastExpiration = result.HasExpired ? version : RecordVersion.Max(published.LastExpiration, lastExpiration);
        Remember(key, published with { Version = version, Exists = exists, LastExpiration = lastExpiration });
        var value = result.Value?.Length <= WatchedState.MaxInlineValueBytes ? result.Value : null;
        return new WatchedState(key, version, exists, value, result.ExpiresAt)
        {
            ValueKind = result.ValueKind,
            HasExpired = result.HasExpired,
            IsEvicted = result.Number == DedupEntry.Evicted,
            // The tombstone of an expired value reports the last expiration itself.
            SkippedExpirations = result.HasExpired ? Math.Max(0, expirations - 1) : expirations,
        };
    }

    // Removes the logged expirations up to the version of a state, and returns their number. A later one may never be chosen.
    private static int TakeExpirations(PendingKey pending, RecordVersion upTo, out RecordVersion last)
    {
        last = RecordVersion.None;
        if (pending.Expirations is not { } expirations)
            return 0;
        foreach (var version in expirations)
        {
            if (version <= upTo)
                last = RecordVersion.Max(last, version);
        }
        return expirations.RemoveWhere(version => version <= upTo);
    }

    /// <summary>The state of a key that was last published to watchers.</summary>
    /// <param name="Chosen">The version of the last record read. Log entries up to this version need no further read.</param>
    /// <param name="Abandoned">
    /// The version of a logged write that the reader stopped waiting for because its reads found no record. The write may still
    /// take effect later.
    /// </param>
    /// <param name="Version">The version of the value, or of the write that deleted the value.</param>
    /// <param name="Exists">True if the key had a value.</param>
    /// <param name="LastExpiration">The version up to which the expirations of the key have been reported.</param>
    private readonly record struct PublishedState(
        RecordVersion Chosen,
        RecordVersion Abandoned,
        RecordVersion Version,
        bool Exists,
        RecordVersion LastExpiration
    );
}
