using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;

namespace Firecloud.Protocol.Watch;

/// <summary>A key whose write appears in a member's change log but has not been reported to watchers yet.</summary>
internal sealed class PendingKey(Key key)
{
    public Key Key { get; } = key;

    /// <summary>
    /// Gets or sets the newest version of the key in any member's change log. The key is read repeatedly until a read returns
    /// this version or a newer one.
    /// </summary>
    public RecordVersion NewestVersion { get; set; }

    /// <summary>
    /// Gets or sets the time at which the latest log entry for the key arrived from any member, in milliseconds.
    /// </summary>
    public long LastEntryMs { get; set; }

    /// <summary>Gets or sets the time at which the latest read of the key started, in milliseconds.</summary>
    public long ReadStartedMs { get; set; }

    /// <summary>Gets or sets a value indicating whether a read of the key is queued or in flight.</summary>
    public bool IsReadPending { get; set; }

    /// <summary>
    /// Gets or sets a value indicating whether <see cref="NewestVersion"/> increased while a read of the key was queued or in
    /// flight.
    /// </summary>
    public bool HasNewerVersion { get; set; }

    public bool IsSettled { get; set; }

    /// <summary>Gets or sets a value indicating whether one of the key's log entries may have removed a value.</summary>
    public bool HasLoggedDeletion { get; set; }

    /// <summary>Gets or sets the versions that have replaced an expired value and are not reported yet, or null.</summary>
    public HashSet<RecordVersion>? Expirations { get; set; }

    /// <summary>
    /// Gets or sets the number of reads that failed or returned a version older than <see cref="NewestVersion"/>.
    /// </summary>
    public int RetryCount { get; set; }

    public long RetryAtMs { get; set; }
}

/// <summary>The local copy of one member's <see cref="ChangeLog"/>, together with the state for polling that log.</summary>
internal sealed class ChangeFeed
{
    private const int MaxRetainedEntries = 64 * 1024;

    private readonly RingBuffer<Change> _entries = new();

    // The positions of the log entries that are still waiting for a read of their key, lowest position first.
    private readonly PriorityQueue<PendingKey, long> _unsettled = new();

    /// <summary>Gets the ID of the member's log, or 0 before the first response.</summary>
    public ulong LogId { get; private set; }

    /// <summary>
    /// Gets or sets a value indicating whether every entry of this member's log has been received since the watchers last read
    /// all their keys. Watchers miss no change as long as the members with complete logs form a quorum.
    /// </summary>
    public bool CountsTowardsQuorum { get; set; }

    /// <summary>Gets or sets the time of the member's last response, in milliseconds.</summary>
    public long LastResponseMs { get; set; } = long.MinValue / 2;

    /// <summary>Gets or sets the send time of the poll request in flight, in milliseconds, or null if there is none.</summary>
    public long? RequestSentMs { get; set; }

    /// <summary>
    /// Gets or sets the earliest time for the next poll, in milliseconds, or null if the member can be polled immediately.
    /// </summary>
    public long? NextPollMs { get; set; }

    /// <summary>Gets or sets the request number of the latest poll that reached the end of the member's log.</summary>
    public ulong CaughtUpNonce { get; set; }

    /// <summary>Gets the log position of the next entry.</summary>
    public long Next => _entries.Next;

    /// <summary>
    /// Gets the log position of the first entry that is still waiting for a read of its key, or <see cref="Next"/> if no entry is
    /// waiting.
    /// </summary>
    public long FirstUnsettledPosition
    {
        get
        {
            while (_unsettled.TryPeek(out var oldest, out _) && oldest.IsSettled)
                _unsettled.Dequeue();
            return _unsettled.TryPeek(out _, out var position) ? position : _entries.Next;
        }
    }

    /// <summary>
    /// Starts following a member's change log from the given position. Called on the first poll and after entries were missed.
    /// </summary>
    public void Reset(ulong logId, long position)
    {
        LogId = logId;
        _entries.Reset(position);
        _unsettled.Clear();
    }

    /// <summary>Appends the next log entry.</summary>
    /// <returns>The log position of the entry.</returns>
    public long Add(in Change change)
    {
        if (_entries.Count == MaxRetainedEntries)
            _entries.RemoveFirst();
        _entries.Add(change);
        return _entries.Next - 1;
    }

    /// <summary>Tracks a change log entry until a read of its key returns the entry's version or a newer one.</summary>
    public void TrackUnsettled(long position, PendingKey key) => _unsettled.Enqueue(key, position);

    /// <summary>
    /// Stops tracking the change log entries whose keys have already been read, if too many entries are tracked. Without this
    /// cleanup, one slow read would keep all later entries in memory.
    /// </summary>
    public void RemoveSettled()
    {
        if (FirstUnsettledPosition == Next || _unsettled.Count <= MaxRetainedEntries)
            return;
        var unsettled = _unsettled.UnorderedItems.Where(o => !o.Element.IsSettled).ToArray();
        _unsettled.Clear();
        _unsettled.EnqueueRange(unsettled);
    }

    /// <summary>Returns true if all entries from the given log position onwards are still retained.</summary>
    public bool RetainsFrom(long position) => position >= _entries.First && position <= _entries.Next;

    /// <summary>Enumerates the retained entries from the given log position onwards, together with their positions.</summary>
    public IEnumerable<(long Position, Change Change)> EntriesFrom(long position)
    {
        for (var current = Math.Max(position, _entries.First); current < _entries.Next; current++)
            yield return (current, _entries[current]);
    }
}
