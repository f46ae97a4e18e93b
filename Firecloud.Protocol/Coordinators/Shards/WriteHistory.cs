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

    public InterimSettlements Settlements { get; } = new();

    public EarlierOwners EarlierOwners { get; } = new();

    /// <summary>Records a request that has written or settled a key.</summary>
    /// <param name="key">The key, which differs from the key of the request for a commit.</param>
    /// <param name="request">The request.</param>
    /// <param name="previous">The key's record before the request, or null if it is unknown.</param>
    /// <param name="storesRecord">False if the request has only settled the key, so that no version shows it.</param>
    /// <param name="nowMs">The current monotonic time, in milliseconds.</param>
    public void OnWritten(Key key, Request request, Record? previous, bool storesRecord, long nowMs)
    {
        if (!IsTracked(key))
            return;
        var arrivedMs = nowMs - (request.Arrival?.AgeMs ?? 0);
        ref var entry = ref GetOrAdd(key.Hash, previous, arrivedMs, nowMs);
        if (previous is null)
            entry.AddOther(EarlierOwners.TakeoverMs);
        entry.IsUntraced = !storesRecord;
        if (!storesRecord)
            Settlements.Add(key.Hash, arrivedMs);
        if (request.Arrival is not { } arrival)
        {
            entry.AddOther(arrivedMs);
            return;
        }
        if (entry.Gateway != request.Id.Client)
        {
            entry.OtherMs = entry.LatestMs;
            entry.Gateway = request.Id.Client;
            entry.GatewayUs = 0;
        }
        entry.GatewayUs = Math.Max(entry.GatewayUs, arrival.ArrivedUs);
        entry.LatestMs = Math.Max(entry.LatestMs, arrivedMs);
    }

    /// <summary>Records the write of an earlier owner, before this owner can replace its version.</summary>
    public void OnLoaded(Key key, int shard, Record record, long nowMs)
    {
        var version = record.Exists && record.Version.Ballot.Boot == _listedOwner ? GetLastRequest(record) : GetLastWrite(record);
        if (version.IsNone || version.Ballot.Boot == boot || !IsTracked(key))
            return;
        var writtenMs = EarlierOwners.GetWrittenByMs(shard, version, nowMs);
        var request = record.RecentRequests is [.., var last] && last.Version == version ? last.Id : default;
        GetOrAdd(key.Hash, Record.None, knownMs: 0, nowMs).Earlier = new EarlierWrite(request, writtenMs);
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
        Settlements.Start(previous.Node);
        _listedOwner = release?.Response.Settled is null ? null : previous.Boot;
        if (_listedOwner is not null)
            EarlierOwners.ClearActivity();
        foreach (var (keyHash, ageMs) in release?.Response.Settled ?? [])
        {
            ref var entry = ref GetOrAdd(keyHash, record: null, nowMs - ageMs, nowMs);
            entry.AddOther(nowMs - ageMs);
            entry.IsUntraced = true;
        }
    }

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
            var mustFollow = _returnedKeys.Count > 0 && arrival.ClearedToken == 0 && _returnedKeys.Contains(request.Key);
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
        ref var entry = ref GetOrAdd(request.Key.Hash, record, knownMs: 0, nowMs);
        var isOwnGateway = entry.Gateway == request.Id.Client;
        if (isOwnGateway && entry.GatewayUs > arrival.DepartureUs)
            return new LaterWrite(Token: 0, AgeMs: 0);
        // Only the gateway can compare this time with the departure, because the delay of its request is unknown here.
        var otherMs = Math.Max(isOwnGateway ? entry.OtherMs : entry.LatestMs, EarlierOwners.GetUnknownUntilMs(shard));
        var earlierMs = entry.Earlier?.Ms ?? 0;
        var token = otherMs + earlierMs; // Both only increase.
        if (token == arrival.ClearedToken)
            return null;
        return new LaterWrite(token, GetAgeMs(otherMs, nowMs))
        {
            EarlierRequest = entry.Earlier?.Request.Client == request.Id.Client ? entry.Earlier.Request.Number : 0,
            EarlierAgeMs = GetAgeMs(earlierMs, nowMs),
        };
    }

    private static int GetAgeMs(long ms, long nowMs) => ms == 0 ? int.MaxValue : (int)Math.Clamp(nowMs - ms, 0, int.MaxValue);

    // Unrelated transactions reuse a commit slot, and a page is written only once.
    private static bool IsTracked(Key key) => !TransactionKeys.IsSlot(key.Span) && !PageKeys.Contains(key.Span);

    // A key without a record may have had a tombstone, which the purge watermark covers.
    private static RecordVersion GetLastWrite(Record record) => record.Exists ? record.Version : record.DedupWatermark;

    private static RecordVersion GetLastRequest(Record record) =>
        record.RecentRequests is [.., var last] ? RecordVersion.Max(record.Modified, last.Version) : record.Modified;

    // The caller records a write at knownMs, which makes the earlier history of the key irrelevant.
    private ref Entry GetOrAdd(ulong keyHash, Record? record, long knownMs, long nowMs)
    {
        _entries ??= new Entry[BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(maxCachedKeys / 4, MinEntries, MaxEntries))];
        ref var entry = ref _entries[(int)keyHash & (_entries.Length - 1)];
        if (entry.KeyHash == keyHash)
            return ref entry;
        var lastMs = entry.EvictedMs <= knownMs ? 0 : Math.Max(entry.UntracedMs, GetWrittenByMs(record, entry.EvictedMs, nowMs));
        entry = new Entry
        {
            KeyHash = keyHash,
            LatestMs = lastMs,
            OtherMs = lastMs,
            EvictedMs = Math.Max(entry.EvictedMs, Math.Max(entry.LatestMs, entry.Earlier?.Ms ?? 0)),
            UntracedMs = entry.IsUntraced ? Math.Max(entry.UntracedMs, entry.LatestMs) : entry.UntracedMs,
        };
        return ref entry;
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

        // The latest arrival of any write of the key.
        public long LatestMs;

        // The gateway of the last write, and the latest arrival there on its own clock, which orders its writes exactly.
        public ulong Gateway;
        public long GatewayUs;

        // The latest arrival at any other gateway.
        public long OtherMs;

        // The latest arrival among the keys that this entry has held before, and among those that were only settled.
        public long EvictedMs;
        public long UntracedMs;
        public bool IsUntraced;

        public void AddOther(long arrivedMs)
        {
            OtherMs = Math.Max(OtherMs, arrivedMs);
            LatestMs = Math.Max(LatestMs, arrivedMs);
        }
    }
}
