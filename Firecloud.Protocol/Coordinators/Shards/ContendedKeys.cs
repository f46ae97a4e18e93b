// A retry has a definite result only if the record lists every request since the retry's floor. On a contended key, that is far
// more than the usual few entries. The owner remembers the evicted entries of such a key, and adds them to the key's last record
// in each batch, which is the record that a new owner reads. It adds as many as requests normally need, and all of them before a
// hand-over. See "Deduplication list rule" in docs/internals/protocol.md.
using System.Runtime.InteropServices;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Extends the deduplication lists of the keys that many clients write concurrently.</summary>
/// <param name="maxEntries">The maximum length of an extended list.</param>
internal sealed class ContendedKeys(int maxEntries)
{
    private const int MaxKeys = 256;
    private const int MaxRecordBytes = 16 << 10; // A larger record might not fit into a frame with a long list.
    private const int IdleAfterMs = 2000;

    private readonly Dictionary<KeyState, History> _histories = [];
    private readonly Dictionary<Record, History> _unsent = [];

    /// <summary>Tracks a write. Call this method before the record becomes the key's latest.</summary>
    /// <param name="owner">The owner of the key's shard.</param>
    /// <param name="state">The state of the key.</param>
    /// <param name="record">The new record.</param>
    /// <param name="request">The request that caused the write, or null for an internal write.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void OnWrite(ShardOwner owner, KeyState state, Record record, Request? request, long nowMs)
    {
        if (state.Latest is not { } previous || maxEntries <= Record.MaxRecentRequests)
            return;
        if (!_histories.TryGetValue(state, out var history))
        {
            if (_histories.Count >= MaxKeys || !IsContended(state, previous, record, request))
                return;
            history = new History(owner, previous, maxEntries);
            _histories.Add(state, history);
        }
        if (request is not null && record.TryFindRequest(request.Id, out var entry) && entry.Version == record.Version)
            history.Add(entry, request.Floor);
        history.LastWriteMs = nowMs;
        _unsent.Remove(previous);
        _unsent[record] = history;
    }

    /// <summary>Replaces the last record of each contended key with a copy that has the extended list.</summary>
    /// <param name="writes">All writes since the previous batch, or an empty array if no batch is sent yet.</param>
    public void Extend(ReplicaItem[] writes)
    {
        if (_unsent.Count == 0 || writes.Length == 0)
            return;
        foreach (ref var write in writes.AsSpan())
        {
            if (write.Record is { } record && _unsent.TryGetValue(record, out var history))
                write = write with { Record = history.ExtendForBatch(record) };
        }
        _unsent.Clear();
    }

    /// <summary>Returns the latest record of a key with all the entries that the owner remembers.</summary>
    public Record GetFullyExtended(KeyState state) =>
        _histories.TryGetValue(state, out var history) ? history.Extend(state.Latest!, maxEntries) : state.Latest!;

    /// <summary>
    /// Rewrites the contended keys with all remembered entries. A gateway that learns of the hand-over late has an old
    /// floor, and would otherwise receive an unknown outcome from the next owner.
    /// </summary>
    public void SaveForHandOver()
    {
        foreach (var state in GetKeys())
        {
            var history = _histories[state];
            history.IsHandedOver = true;
            if (!state.IsCommitting) // The commit's own write follows.
                history.Owner.Rewrite(state, state.Latest!);
        }
    }

    /// <summary>Gets a value indicating whether a write to a contended key is in flight.</summary>
    public bool IsSaving => GetKeys().Exists(state => state.InFlight.Count > 0);

    /// <summary>Forgets the keys that are idle or no longer owned. A full table also forgets those with few writers.</summary>
    public void OnTick(long nowMs)
    {
        var isFull = _histories.Count >= MaxKeys;
        foreach (var (state, history) in _histories)
        {
            if (state.Latest is null || (isFull && !history.IsNeeded) || nowMs - history.LastWriteMs > IdleAfterMs)
                _histories.Remove(state);
        }
    }

    private List<KeyState> GetKeys() => [.. _histories.Keys.Where(state => state.Latest is not null)];

    private static bool IsContended(KeyState state, Record previous, Record record, Request? request)
    {
        var entries = previous.PackedDedupList.Count;
        if (entries != Record.MaxRecentRequests)
            return entries > Record.MaxRecentRequests; // The previous owner has extended the list.
        return request is not null && (state.InFlight.Count > 1 || record.DedupWatermark > request.Floor);
    }

    // All requests that have written a key since the watermark, oldest first.
    private sealed class History(ShardOwner owner, Record start, int maxEntries)
    {
        private readonly List<DedupEntry> _entries = [.. start.RecentRequests];
        private RecordVersion _watermark = start.DedupWatermark;
        private int _capacity = start.PackedDedupList.Count;

        public ShardOwner Owner => owner;

        public long LastWriteMs { get; set; }

        public bool IsHandedOver { get; set; }

        public bool IsNeeded => _capacity > Record.MaxRecentRequests;

        public void Add(DedupEntry entry, RecordVersion floor)
        {
            if (_entries.Count == 2 * maxEntries)
            {
                _watermark = GetWatermark(maxEntries);
                _entries.RemoveRange(0, maxEntries);
            }
            _entries.Add(entry);
            // Leave room for twice the lag of this request, because the requests that a failure interrupts have waited longer.
            _capacity = Math.Clamp(Math.Max(2 * CountSince(floor), _capacity - 1), Record.MaxRecentRequests, maxEntries);
        }

        public Record ExtendForBatch(Record record) =>
            record.SizeInBytes > MaxRecordBytes ? record : Extend(record, IsHandedOver ? maxEntries : _capacity);

        public Record Extend(Record record, int length)
        {
            var omitted = Math.Max(0, _entries.Count - length);
            var watermark = GetWatermark(omitted);
            return watermark >= record.DedupWatermark
                ? record
                : record.WithDedupList(watermark, CollectionsMarshal.AsSpan(_entries)[omitted..]);
        }

        // Returns the watermark of a list that omits the given number of the oldest entries.
        private RecordVersion GetWatermark(int omitted) =>
            omitted == 0 ? _watermark : RecordVersion.Max(_watermark, _entries[omitted - 1].Version);

        private int CountSince(RecordVersion floor)
        {
            var low = 0;
            for (var high = _entries.Count; low < high; )
            {
                var middle = (low + high) / 2;
                if (_entries[middle].Version > floor)
                    high = middle;
                else
                    low = middle + 1;
            }
            return _entries.Count - low;
        }
    }
}
