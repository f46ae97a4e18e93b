// The history tells an owner whether a key has been written or settled since a client left. Its times are estimates that are
// never too early, so a gap in the history can stop a write needlessly, but never lets it undo a later one. See "Overtaken writes"
// in docs/internals/protocol.md.
using System.Numerics;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Coordinators.Shards;

/// <summary>Remembers when the latest write of each recently written key arrived. It outlives ballots and epochs.</summary>
/// <param name="boot">The boot ID in the ballots of this coordinator.</param>
/// <param name="maxCachedKeys">The capacity of the key cache, which determines the size of the history.</param>
/// <param name="ownVersions">The times of the versions that this coordinator has assigned.</param>
internal sealed class WriteHistory(ulong boot, int maxCachedKeys, LeaseClock ownVersions)
{
    private const int MinEntries = 4;
    private const int MaxEntries = 1 << 17;
    private const int MaxReturnedKeys = 4096;

    // The time in which a gateway repeats a request after an Overtaken reply.
    private const int RepeatMs = 500;

    private readonly HashSet<Key> _returnedKeys = [];
    private long _returnedMs;
    private Entry[]? _entries;

    // The boot ID of the previous owner if it has listed the keys that it settled.
    private ulong? _listedOwner;
    private int _takeovers;

    public InterimWrites Interim { get; } = new();

    public EarlierOwners EarlierOwners { get; } = new();

    /// <summary>Records a request that has written or settled a key.</summary>
    /// <param name="key">The key, which differs from the key of the request for a commit.</param>
    /// <param name="request">The request.</param>
    /// <param name="scope">The effect of the request on the key.</param>
    /// <param name="previous">The key's record before the request, or null if it is unknown.</param>
    /// <param name="storesRecord">False if the request has only settled the key, so that no version shows it.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void OnWritten(Key key, Request request, WriteScope scope, Record? previous, bool storesRecord, long nowMs)
    {
        if (!IsTracked(key))
            return;
        var arrivedMs = nowMs - (request.Arrival?.AgeMs ?? 0);
        var isListed = Interim.Accepts(key.Hash);
        var hasListedParts = isListed;
        foreach (var part in scope.Parts)
        {
            var hash = GetHash(key, part);
            ref var partEntry = ref Add(hash, part.Effect);
            hasListedParts = hasListedParts && Interim.Accepts(hash);
            if (hasListedParts)
                Interim.Set(hash, partEntry.Latest, isExact: true);
        }
        ref var entry = ref Add(key.Hash, scope.Effect);
        if (previous is null)
            entry.AddUnknown(LatestArrival.At(EarlierOwners.TakeoverMs));
        if (isListed || !storesRecord)
            Interim.Set(key.Hash, entry.Latest, isExact: hasListedParts);

        ref Entry Add(ulong hash, WriteEffect effect)
        {
            ref var added = ref GetOrAdd(hash, previous, knownMs: effect >= WriteEffect.Unknown ? arrivedMs : 0, nowMs);
            added.IsUntraced = !storesRecord;
            foreach (ref var latest in added.Latest[..(LatestArrivals.IndexOf(effect) + 1)])
            {
                if (request.Arrival is { } arrival)
                    latest.Add(request.Id.Client, arrival.ArrivedUs, arrivedMs);
                else
                    latest.Add(arrivedMs);
            }
            return ref added;
        }
    }

    /// <summary>Records the write of an earlier owner, before this owner can replace its version.</summary>
    public void OnLoaded(Key key, int shard, Record record, long nowMs)
    {
        var version = record.Exists && record.Version.Ballot.Boot == _listedOwner ? GetLastRequest(record) : GetLastWrite(record);
        if (version.IsNone || version.Ballot.Boot == boot || !IsTracked(key))
            return;
        var writtenMs = EarlierOwners.GetWrittenByMs(shard, version, nowMs);
        var request = record.RecentRequests is [.., var last] && last.Version == version ? last.Id : default;
        ref var entry = ref GetOrAdd(key.Hash, Record.None, knownMs: 0, nowMs);
        var isListed = version.Ballot.Boot == _listedOwner && entry.ListedAtTakeover == _takeovers;
        if (!isListed)
            entry.Earlier = new EarlierWrite(request, writtenMs);
    }

    /// <summary>Records that this node is taking the shards.</summary>
    /// <param name="previous">The log ballot of the previous owner.</param>
    /// <param name="release">The owner's response to this node's claim and the time of that claim, or null.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void OnTakeover(Ballot previous, (HandOverBatch Response, long ClaimedMs)? release, long nowMs)
    {
        EarlierOwners.TakeoverMs = release?.ClaimedMs ?? nowMs;
        if (previous.IsNone || previous.Boot == boot)
            return;
        Interim.Start(previous.Node);
        _listedOwner = release?.Response.Written is null ? null : previous.Boot;
        _takeovers++;
        if (_listedOwner is not null)
            EarlierOwners.ClearActivity();
        foreach (var write in release?.Response.Written ?? [])
        {
            ref var entry = ref GetOrAdd(write.Hash, record: null, knownMs: 0, nowMs);
            entry.Latest[0].Add(LatestArrival.FromAgeMs(write.AgeMs, nowMs));
            entry.Latest[1].Add(LatestArrival.FromAgeMs(write.UnknownAgeMs, nowMs));
            entry.Latest[2].Add(LatestArrival.FromAgeMs(write.ReplacedAgeMs, nowMs));
            entry.IsUntraced = true;
            entry.ListedAtTakeover = _takeovers;
        }
    }

    /// <summary>Returns true if a write of a key may be on its way back to its gateway, and must not be overtaken.</summary>
    public bool IsReturned(Key key) => _returnedKeys.Count > 0 && _returnedKeys.Contains(key);

    /// <summary>Returns the writes that a request's gateway must examine first, or null if the request may execute.</summary>
    public LaterWrite? FindLaterWrite(Request request, int shard, Record record, long nowMs)
    {
        if (request.Arrival is not { } arrival)
            return null;
        if (_returnedKeys.Count > 0 && nowMs - _returnedMs > RepeatMs)
            _returnedKeys.Clear();
        // While a write is on its way back to its gateway, the writes behind it take the same detour, or they would overtake it.
        if (arrival.DepartureUs == 0)
        {
            var mustFollow = arrival.ClearedToken == 0 && IsReturned(request.Key);
            return mustFollow ? new LaterWrite(Token: -1, int.MaxValue) : null;
        }
        if (!IsTracked(request.Key) || FindLaterWrite(request, arrival, shard, record, nowMs) is not { } other)
            return null;
        _returnedMs = nowMs;
        if (_returnedKeys.Count < MaxReturnedKeys)
            _returnedKeys.Add(request.Key);
        return other;
    }

    private LaterWrite? FindLaterWrite(Request request, WriteArrival arrival, int shard, Record record, long nowMs)
    {
        var gateway = request.Id.Client;
        var by = arrival.OvertakenBy;
        ref var entry = ref GetOrAdd(request.Key.Hash, record, knownMs: 0, nowMs, request);
        // The effects of earlier owners' writes are unknown, so they are not replacements.
        var earlier = by == OvertakenBy.Replacement ? null : entry.Earlier;
        var otherMs = by == OvertakenBy.Replacement ? 0 : EarlierOwners.GetUnknownUntilMs(shard);
        otherMs = Math.Max(otherMs, entry.GetOvertaking(by, arrival.Scope.Effect).GetOtherMs(gateway, arrival.DepartureUs));
        foreach (var part in arrival.Scope.Parts)
        {
            ref var partEntry = ref GetOrAdd(GetHash(request.Key, part), record, knownMs: 0, nowMs, request);
            otherMs = Math.Max(otherMs, partEntry.GetOvertaking(by, part.Effect).GetOtherMs(gateway, arrival.DepartureUs));
        }
        if (otherMs == long.MaxValue)
            return new LaterWrite(Token: 0, AgeMs: 0);
        // Only the gateway can compare these times with the departure, because the delay of its request is unknown here.
        var earlierMs = earlier?.Ms ?? 0;
        var token = otherMs + earlierMs; // Both only increase.
        if (token == 0 || token == arrival.ClearedToken)
            return null;
        return new LaterWrite(token, LatestArrival.ToAgeMs(otherMs, nowMs))
        {
            EarlierRequest = earlier?.Request.Client == gateway ? earlier.Request.Number : 0,
            EarlierAgeMs = LatestArrival.ToAgeMs(earlierMs, nowMs),
        };
    }

    // A part has an entry of its own. The odd multiplier spreads its hash over all bits.
    private static ulong GetHash(Key key, WritePart part) => key.Hash ^ unchecked((part.Hash + 1UL) * 0x9E3779B97F4A7C15);

    // Unrelated transactions reuse a commit slot, and a page is written only once.
    private static bool IsTracked(Key key) => !TransactionKeys.IsSlot(key.Span) && !PageKeys.Contains(key.Span);

    // A key without a record may have had a tombstone, which the purge watermark covers.
    private static RecordVersion GetLastWrite(Record record) => record.Exists ? record.Version : record.DedupWatermark;

    private static RecordVersion GetLastRequest(Record record) =>
        record.RecentRequests is [.., var last] ? RecordVersion.Max(record.Modified, last.Version) : record.Modified;

    // The caller records a write at knownMs, which makes the earlier history of the key irrelevant.
    private ref Entry GetOrAdd(ulong keyHash, Record? record, long knownMs, long nowMs, Request? departed = null)
    {
        _entries ??= new Entry[BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(maxCachedKeys / 4, MinEntries, MaxEntries))];
        ref var entry = ref _entries[(int)keyHash & (_entries.Length - 1)];
        if (entry.KeyHash == keyHash)
            return ref entry;
        var last = entry.Evicted.Ms <= knownMs ? default : EstimateLastWrite(entry, record, departed, nowMs);
        var evicted = entry.Evicted;
        evicted.Add(entry.Latest[0]);
        evicted.Add(entry.Earlier?.Ms ?? 0);
        entry = new Entry
        {
            KeyHash = keyHash,
            Evicted = evicted,
            UntracedMs = entry.IsUntraced ? Math.Max(entry.UntracedMs, entry.Latest[0].Ms) : entry.UntracedMs,
        };
        entry.AddUnknown(last);
        return ref entry;
    }

    // The time of the record's version and the writes of all displaced keys are both upper bounds. Only the second knows the
    // gateway, without which the writes of a client that has left would overtake its own writes of the keys that they displace.
    private LatestArrival EstimateLastWrite(in Entry entry, Record? record, Request? departed, long nowMs)
    {
        var evicted = entry.Evicted;
        var lastMs = Math.Max(entry.UntracedMs, GetWrittenByMs(record, evicted.Ms, nowMs));
        var otherMs = departed?.Arrival is { } arrival ? evicted.GetOtherMs(departed.Id.Client, arrival.DepartureUs) : evicted.Ms;
        return lastMs >= Math.Min(otherMs, evicted.Ms) ? evicted : LatestArrival.At(lastMs);
    }

    private long GetWrittenByMs(Record? record, long maxMs, long nowMs)
    {
        if (record is null)
            return maxMs;
        var version = GetLastWrite(record);
        if (version.IsNone)
            return 0;
        return version.Ballot.Boot == boot ? Math.Min(maxMs, ownVersions.GetAssignedByMs(version.Sequence, nowMs)) : maxMs;
    }

    private sealed record EarlierWrite(RequestId Request, long Ms);

    // Times in milliseconds are on this node's monotonic clock, and 0 means never.
    private struct Entry
    {
        public ulong KeyHash;

        // The last write of an earlier owner. The other fields do not include it.
        public EarlierWrite? Earlier;

        public LatestArrivals Latest;

        // The number of the takeover at which the previous owner reported its writes of the key, which Latest then includes.
        public int ListedAtTakeover;

        // The latest arrival among the keys that this entry has held before, and among those that were only settled.
        public LatestArrival Evicted;
        public long UntracedMs;
        public bool IsUntraced;

        public void AddUnknown(LatestArrival writes)
        {
            foreach (ref var latest in Latest[..(LatestArrivals.IndexOf(WriteEffect.Unknown) + 1)])
                latest.Add(writes);
        }

        public readonly LatestArrival GetOvertaking(OvertakenBy by, WriteEffect delayed)
        {
            var weakest =
                by == OvertakenBy.Replacement ? WriteEffect.Replaces
                : by == OvertakenBy.Conflict && delayed == WriteEffect.Adds ? WriteEffect.Unknown
                : WriteEffect.Adds;
            return Latest[LatestArrivals.IndexOf(weakest)];
        }
    }
}
