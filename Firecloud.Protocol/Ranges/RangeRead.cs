using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Ranges;

/// <summary>The progress of one <see cref="RangeRequest"/>, which is served in one or more rounds.</summary>
/// <param name="request">The client's request.</param>
/// <param name="scope">The keys that the client may read.</param>
/// <param name="replyTo">The destination of the response.</param>
/// <param name="flow">The identity under which fair queues schedule the read and its gets.</param>
/// <param name="arrivedMs">The time at which the request arrived, on a monotonic clock in milliseconds.</param>
/// <param name="shards">The number of shards in the cluster.</param>
internal sealed class RangeRead(
    RangeRequest request,
    RangeScope scope,
    ReplyTarget replyTo,
    Flow flow,
    long arrivedMs,
    int shards
)
{
    // A response is sent when any limit is reached, so that its cost is bounded even if the range holds only tombstones.
    public const int MaxRecords = 4096;
    public const int MaxResponseBytes = 160 << 10;

    // Limits the single-key reads per round. While a shard moves, every key can need one, which would flood the other cell.
    public const int MaxGetsPerRound = 128;
    private const int MaxRounds = 16;
    private const int EntryOverheadBytes = 24;

    // The maximum number of Merkle tree leaves to visit per round. The record limit alone would not bound a scan of empty leaves.
    private const int MaxLeavesPerRound = 4096;

    private static readonly Operation PlainKeyRead = Operation.Get with { ReturnsExpiry = true };
    private static readonly Operation MarkedKeyRead = PlainKeyRead with { Kind = OperationKind.Snapshot };

    private readonly List<RangeEntry> _entries = [];
    private KeyInterval? _remaining = GetFirstPart(request.Interval, request, scope, shards) is null ? null : request.Interval;
    private RangeStatistics? _statistics;
    private int _rounds;
    private int _emptyRounds;
    private int _maxSliceRecords = RangeSliceServer.MaxEntries;
    private int _requestedRecords;
    private long _bytes;
    private bool _hasUnequalPromises;

    // The result of the latest round. An element is null if its key does not exist or if its get is still in flight.
    private RangeEntry?[] _merged = [];
    private KeyInterval? _remainingAfterMerged;

    public RangeRequest Request => request;

    public RangeScope Scope => scope;

    public RangeOrder Order => new(request.IsReverse, request.InLeafOrder, shards);

    /// <summary>Gets the operation that reads a key whose value the replicas' slices do not determine.</summary>
    public Operation KeyRead => IsMarked ? MarkedKeyRead : PlainKeyRead;

    /// <summary>Gets the originating single-cell request, or null if the read covers all cells.</summary>
    public CellRangeRequest? CellRequest { get; init; }

    /// <summary>Gets the configuration of the latest merged round, or null if no round has been merged.</summary>
    public Configuration? Configuration { get; private set; }

    public ReplyTarget ReplyTo => replyTo;

    public Flow Flow => flow;

    public long ArrivedMs => arrivedMs;

    public long DeadlineMs => arrivedMs + request.TimeoutMs;

    /// <summary>Gets or sets the round that is waiting for slices of records from the replicas, or null.</summary>
    public RangeRound? Round { get; set; }

    /// <summary>Gets or sets the steps of that round if the request <see cref="RangeRequest.IsQuiet"/>, or null.</summary>
    public QuietRound? Quiet { get; set; }

    /// <summary>Gets or sets a value indicating whether the read has had to wait for the rounds of other reads.</summary>
    public bool HasQueued { get; set; }

    /// <summary>Gets the number of keys of the latest round whose gets have not completed.</summary>
    public int PendingGets { get; private set; }

    /// <summary>Gets a value indicating whether at least one round has completed, so a partial result can be returned.</summary>
    public bool HasProgress => _rounds > 0;

    public bool IsFinished =>
        _remaining is null
        || _entries.Count >= request.Limit
        || _rounds >= MaxRounds
        || _requestedRecords >= MaxRecords
        || _bytes >= MaxBytes;

    private bool IsMarked => request.Extent == RangeExtent.MarkedKeys;

    private int MaxBytes => Math.Clamp(CellRequest?.MaxBytes ?? MaxResponseBytes, 1, MaxResponseBytes);

    /// <summary>Returns the approximate size of an entry in a response, in bytes.</summary>
    public static long GetSize(in RangeEntry entry) => EntryOverheadBytes + entry.Key.Length + (entry.Value?.Length ?? 0);

    public RangeResponse CreateResponse() =>
        new(_entries, _remaining) { Statistics = _statistics, HasUnequalPromises = _hasUnequalPromises };

    /// <summary>Returns the given interval, or null if it cannot contain a key that the client may read.</summary>
    public KeyInterval? NullIfExhausted(KeyInterval? unread) =>
        GetFirstPart(unread, request, scope, shards) is null ? null : unread;

    public RangeSliceRequest CreateSliceRequest(int self, ulong nonce)
    {
        // Request only as many records as the response still needs. Request more in each later round, because tombstones have
        // then kept the earlier rounds from reaching the limit.
        var wanted = (long)(request.Limit - _entries.Count) << (3 * Math.Min(_rounds - _emptyRounds, 4));
        var maxRecords = (int)Math.Min(wanted, Math.Min(_maxSliceRecords, MaxRecords - _requestedRecords));
        var content = request.WithValues ? RangeSliceContent.Values : RangeSliceContent.Keys;
        var interval = GetFirstPart(_remaining, request, scope, shards)!;
        return new(self, nonce, interval, request.IsReverse, maxRecords, content)
        {
            InLeafOrder = request.InLeafOrder,
            WithPromises = IsMarked,
            Reader = request.IsBulk ? SliceReader.BulkClient : SliceReader.Client,
        };
    }

    /// <summary>
    /// Processes the keys merged from a quorum's slices. Call <see cref="CompleteRound"/> after the returned keys have been read.
    /// </summary>
    /// <param name="round">The round.</param>
    /// <param name="merged">The result of <see cref="RangeRound.Merge()"/>.</param>
    /// <param name="rules">The protocol rules.</param>
    /// <param name="wallMs">The node's wall-clock time, in Unix milliseconds.</param>
    /// <returns>The keys that must be read with a get, each with the index to pass to <see cref="OnGetDone"/>.</returns>
    public List<(int Index, Key Key)> OnMerged(RangeRound round, (List<MergedKey>, Key?) merged, Rules rules, long wallMs)
    {
        var (keys, last) = merged;
        // In hash bucket order, replicas cannot skip the keys that the client may not read, so those keys are filtered here.
        if (request.InLeafOrder)
            keys.RemoveAll(found => !scope.Contains(found.Key));
        Configuration = round.Configuration;
        _hasUnequalPromises |= IsMarked && round.GetCountedSlices().DistinctBy(slice => slice.Promises).Count() > 1;
        _statistics = request.WithStatistics ? round.GetStatistics() : null;
        // The parts of the scope between the hidden intervals are usually empty, and must not enlarge or displace later slices.
        if (!request.InLeafOrder && keys.Count == 0 && last is null)
            _emptyRounds++;
        else
            _requestedRecords += round.Request.MaxRecords;
        var needed = request.Limit - _entries.Count;
        _merged = new RangeEntry?[Math.Min(keys.Count, needed)];
        var gets = new List<(int, Key)>();
        var i = 0;
        for (; i < _merged.Length && gets.Count < MaxGetsPerRound; i++)
        {
            var found = keys[i];
            if (request.MissingShards.Contains(found.Key, shards))
                continue;
            var isValueMissing = request.WithValues && found.Value is null;
            if (rules.Ranges.IsUndecided(found) || rules.Ranges.MayHaveExpired(found, wallMs) || isValueMissing)
                gets.Add((i, found.Key));
            else
                _merged[i] = new(found.Key, found.Version, found.ValueKind, found.Value, found.ExpiresAt, found.LeaseMs);
        }
        _remainingAfterMerged = (i < keys.Count ? keys[i - 1].Key : last) is { } key
            ? Order.After(_remaining!, key)
            : _remaining!.After(round.Request.Interval, request.IsReverse);
        // If the limit on gets was reached, the rest of this slice is discarded, so shrink the next slice to the size that was
        // used.
        _maxSliceRecords = gets.Count == MaxGetsPerRound ? i : Math.Min(2 * _maxSliceRecords, RangeSliceServer.MaxEntries);
        PendingGets = gets.Count;
        return gets;
    }

    public void OnGetDone(int index, Key key, in OperationResult result)
    {
        PendingGets--;
        var value = request.WithValues ? result.Value : null;
        if (result.Value is not null)
            _merged[index] = new RangeEntry(key, result.Version, result.ValueKind, value, result.ExpiresAt, result.LeaseMs);
    }

    /// <summary>Adds the keys of the latest round to the response.</summary>
    public void CompleteRound()
    {
        var merged = _merged;
        var remaining = _remainingAfterMerged;
        _entries.EnsureCapacity(_entries.Count + merged.Length);
        foreach (var slot in merged)
        {
            if (slot is not { } entry)
                continue;
            // A very large value is sent in a response of its own, so that a response fits into a frame whenever the value does.
            _bytes += GetSize(entry);
            if (_bytes > 2 * MaxBytes && _entries.Count > 0)
            {
                remaining = Order.After(_remaining!, _entries[^1].Key);
                break;
            }
            _entries.Add(entry);
        }
        _remaining = NullIfExhausted(remaining);
        _merged = [];
        _rounds++;
    }

    // Returns the part of an unread interval that the next round requests, or null if no round is needed.
    private static KeyInterval? GetFirstPart(KeyInterval? unread, RangeRequest request, RangeScope scope, int shards)
    {
        if (unread is null || !request.InLeafOrder)
            return scope.GetFirstPart(unread, request.IsReverse);
        var (first, end) = LeafOrder.GetLeaves(unread, shards);
        return unread.Intersect(LeafOrder.GetInterval(first, Math.Min(end, first + MaxLeavesPerRound)));
    }
}
