// One attempt to read intervals at one instant (see docs/internals/snapshots.md). Unless a quiet read succeeds, it opens a mark
// in each cell, lists the keys, and replaces those that the owners report as changed. Every other key had one value from the mark
// to the check.
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Protocol.Wire;

namespace Firecloud.Protocol.Ranges;

/// <summary>What a snapshot needs from its node. All sizes are in bytes.</summary>
internal interface ISnapshotHost
{
    long NowMs { get; }

    /// <summary>Gets the maximum size of one snapshot.</summary>
    long MaxBytes { get; }

    /// <summary>Returns true if an attempt may list further keys, or false if it must wait for the memory of others.</summary>
    bool MayGrow(SnapshotAttempt attempt);
}

/// <summary>
/// An attempt of a snapshot. Its iterator yields a <see cref="Phase"/> for each step, which has operations for the owners, a
/// range request for a page, or neither, in which case the host resumes it at the next tick.
/// </summary>
/// <param name="read">The client's read.</param>
/// <param name="map">The newest known map. It is only a hint, because each owner states which shards it serves.</param>
/// <param name="host">The node.</param>
/// <param name="seed">A secret random number.</param>
internal sealed class SnapshotAttempt(RangeRead read, ClusterMap map, ISnapshotHost host, long seed)
{
    private const int DrainIntervalMs = 500;
    private const int QuietTimeDivisor = 6;
    private const int MinSplitKeys = 1_000_000;

    private readonly ListedRange[] _ranges = [.. read.Request.GetAll().Select(each => new ListedRange(each, read.Scope, seed))];
    private readonly Dictionary<Key, RangeEntry?> _changes = [];
    private readonly List<(Key Anchor, RecordVersion Id)> _marks = [];
    private long _changeBytes;
    private long _lastCheckMs = host.NowMs;
    private int _serial;
    private long _pages;
    private bool _hasEnded;
    private bool _needsClose = true;

    /// <summary>Gets the response for the client, or null if another attempt may succeed.</summary>
    public RangeResponse? Result { get; private set; }

    /// <summary>Gets or sets a value indicating whether a replica lacks promises, so that the owners must request them.</summary>
    public bool NeedsPromises { get; set; }

    public long SizeInBytes => _changeBytes + ListedBytes;

    private long ListedBytes => _ranges.Sum(range => range.SizeInBytes);

    private RangeRequest Request => read.Request;

    private long RemainingMs => read.DeadlineMs - host.NowMs;

    // A count is worth several tries, because a mark makes it list every key.
    private int QuietReads =>
        Request is not { Transaction: null, Others: [], IsBulk: false, MissingShards.IsEmpty: true } || map.HasSeveralLiveCells
            ? 0
        : Request.IsOnlyCount ? 3
        : 1;

    // The other half of the time is left for the check.
    private bool IsOutOfTime => RemainingMs < Request.TimeoutMs / 2 && !MustNotSplit;

    // Joined parts of a large read look like one snapshot, so a slow or busy cluster must not split it.
    private bool MustNotSplit =>
        Request is { Extent: RangeExtent.Large, Limit: int.MaxValue, AcceptsParts: false }
        && _ranges[0].ListedCount < MinSplitKeys;

    private bool IsFull => ListedBytes >= host.MaxBytes || _pages >= Request.MaxPages;

    public IEnumerable<Phase> Run()
    {
        for (var i = 0; i < QuietReads; i++)
        {
            var quiet = Request with { IsQuiet = true, TimeoutMs = (int)Math.Max(1, RemainingMs / QuietTimeDivisor) };
            var step = new Phase([], RemainingMs) { Range = quiet };
            yield return step;
            if (step.RangeResult is { IsSnapshot: true })
            {
                End(step.RangeResult);
                yield break;
            }
            if (step.RangeResult!.Refusal is not null)
                break;
        }
        foreach (var phase in Open())
            yield return phase;
        while (!_hasEnded)
        {
            foreach (var phase in List().Concat(Settle()))
                yield return phase;
            if (!_hasEnded)
                Complete();
        }
    }

    /// <summary>
    /// Returns the phase that removes the attempt's marks, or null if there are none. Its results do not matter.
    /// </summary>
    public Phase? CreateClose() => _needsClose && _marks.Count > 0 ? CreatePhase(MarkAction.Close, []) : null;

    private static Operation CreateOperation(MarkRequest request) =>
        new() { Kind = OperationKind.Snapshot, Value = MarkCodec.Encode(request) };

    private IEnumerable<Phase> Open()
    {
        var shards = Enumerable.Range(0, map.Shards.Count).Where(shard => !Request.MissingShards.Contains(shard));
        var operation = CreateOperation(
            new MarkRequest(NeedsPromises ? MarkAction.OpenAndPromise : MarkAction.Open, GetParts(range => range.Unlisted))
            {
                WithValues = _ranges.Any(range => range.Request.WithValues),
                Transaction = Request.Transaction,
            }
        );
        var firstShards = map.HasSeveralLiveCells ? shards.DistinctBy(shard => map.Shards[shard].Cell) : shards.Take(1);
        var open = new Phase([.. firstShards.Select(shard => (GetAnchor(shard), operation))], RemainingMs);
        yield return open;
        List<ShardSet> foreign = [];
        foreach (var ((anchor, _), result) in open.Requests.Zip(open.Results))
        {
            if (Decode(result) is not { } response)
                continue;
            _marks.Add((anchor, response.Id));
            foreign.Add(response.ForeignShards);
        }
        if (!foreign.Exists(set => set.IsEmpty) && shards.Any(shard => foreign.TrueForAll(set => set.Contains(shard))))
            _hasEnded = true;
    }

    private IEnumerable<Phase> List()
    {
        foreach (var range in _ranges)
        {
            while (!_hasEnded && range.WantedCount > 0 && !IsFull && !(IsOutOfTime && ListedBytes > 0))
            {
                if (!host.MayGrow(this))
                    yield return new Phase([], 0);
                else
                {
                    var list = CreateListing(range);
                    yield return list;
                    OnListed(range, list.RangeResult!);
                    if (Request.Extent == RangeExtent.Page)
                        break;
                }
                if (_hasEnded || host.NowMs - _lastCheckMs < DrainIntervalMs)
                    continue;
                var drain = CreatePhase(MarkAction.Drain, GetParts(each => each.Request.Interval));
                yield return drain;
                OnChecked(drain);
            }
        }
        if (!_hasEnded && Request.Extent == RangeExtent.Whole && _ranges.Any(range => range.WantedCount > 0))
            End(RangeResponse.Refused(CreateLimitRefusal()));
    }

    // Checks the marks until the changes describe one instant. One cell provides that by itself. For several cells, it is an
    // instant before a round that finds no change in any cell, for which every second round holds the writes.
    private IEnumerable<Phase> Settle()
    {
        var holdsRange = Request.Transaction is { HoldsRange: true };
        var isLast = Request.Extent == RangeExtent.Page || _ranges.All(range => range.Unlisted is null);
        var parts = GetParts(range => range.Listed);
        var mustHold = false;
        while (!_hasEnded)
        {
            var action =
                mustHold || holdsRange ? MarkAction.CheckAndHold
                : isLast && _marks.Count == 1 ? MarkAction.CheckAndClose
                : MarkAction.Check;
            var check = CreatePhase(action, parts);
            yield return check;
            var (isSettled, hasChanges) = OnChecked(check);
            if (!_hasEnded && isSettled && (_marks.Count == 1 || !hasChanges))
            {
                _needsClose = !holdsRange && action != MarkAction.CheckAndClose;
                yield break;
            }
            mustHold = _marks.Count > 1 && !(mustHold && isSettled);
        }
    }

    private void Complete()
    {
        var maxBytes = Request.Extent == RangeExtent.Page ? 2 * RangeRead.MaxResponseBytes : long.MaxValue;
        var responses = Array.ConvertAll(_ranges, range => range.Apply(_changes, maxBytes));
        var isShort = _ranges
            .Zip(responses)
            .Any(pair => pair.Second.Remaining is not null && pair.Second.Count < pair.First.Request.Limit);
        var mayContinue = Request.Extent == RangeExtent.Whole || (Request.Extent == RangeExtent.Large && !IsFull && !IsOutOfTime);
        if (isShort && mayContinue)
            _needsClose = true;
        else
            End(responses[0] with { Others = responses[1..] });
    }

    private Phase CreateListing(ListedRange range) =>
        new([], RemainingMs)
        {
            Range = new RangeRequest(range.Unlisted!, range.WantedCount, (int)Math.Max(1, RemainingMs * 3 / 4))
            {
                Extent = RangeExtent.MarkedKeys,
                IsReverse = range.Request.IsReverse,
                WithValues = range.Request.WithValues,
                IsBulk = Request.IsBulk,
                MissingShards = Request.MissingShards,
            },
        };

    private void OnListed(ListedRange range, RangeResponse page)
    {
        if (page.Refusal is not null)
            End(page);
        // A replica that has not promised the owner's ballots could still complete a write of an earlier owner.
        NeedsPromises = page.HasUnequalPromises;
        _hasEnded |= page.HasUnequalPromises;
        range.Add(page);
        _pages++;
    }

    private (bool IsSettled, bool HasChanges) OnChecked(Phase check)
    {
        _lastCheckMs = host.NowMs;
        var isSettled = true;
        var hasChanges = false;
        foreach (var response in check.Results.Select(result => Decode(result)).OfType<MarkResponse>())
        {
            isSettled &= response.Status == MarkStatus.Done;
            hasChanges |= response.Changes.Count > 0;
            foreach (var (key, entry) in response.Changes)
            {
                if (_changes.TryGetValue(key, out var earlier))
                    _changeBytes -= ListedRange.GetSize(key, earlier?.Value);
                _changes[key] = entry;
                _changeBytes += ListedRange.GetSize(key, entry?.Value);
            }
        }
        _hasEnded |= _changeBytes > host.MaxBytes;
        return (isSettled, hasChanges);
    }

    // Returns an owner's response, or null if it ends the attempt.
    private MarkResponse? Decode(in OperationResult result)
    {
        var response = result.Kind == ResultKind.Done ? MarkCodec.DecodeResponse(result.Value!) : null;
        if (response is { Status: MarkStatus.Done or MarkStatus.Unsettled })
            return response;
        if (response is { Status: MarkStatus.Conflict })
            End(new RangeResponse([], null) { IsSnapshot = true, HasConflict = true });
        else if (result.Kind == ResultKind.Refused)
            End(RangeResponse.Refused(result));
        _hasEnded = true;
        return null;
    }

    private void End(RangeResponse result)
    {
        Result ??= result;
        _hasEnded = true;
    }

    private Phase CreatePhase(MarkAction action, KeyInterval[] intervals)
    {
        var request = new MarkRequest(action, intervals) { Serial = ++_serial };
        var operations = _marks.ConvertAll(mark => (mark.Anchor, CreateOperation(request with { Id = mark.Id })));
        return new Phase(operations, action == MarkAction.Close ? DrainIntervalMs : RemainingMs) { IsUrgent = true };
    }

    // Marks cover only keys that the client may read, so it can neither learn of other writes nor delay them.
    private KeyInterval[] GetParts(Func<ListedRange, KeyInterval?> select) =>
        [.. _ranges.Select(select).OfType<KeyInterval>().SelectMany(read.Scope.GetParts)];

    // The key only routes the operation to the owner of its cell.
    private Key GetAnchor(int shard) => ReservedKeys.CreateInHashSlot(HashSlots.GetFirst(shard, map.Shards.Count), "marks"u8);

    private OperationResult CreateLimitRefusal() =>
        IsFull
            ? OperationResult.Refused(
                RefusalCode.BadRequest,
                $"The range exceeds {host.MaxBytes} bytes, which is the limit of a snapshot on this node. Each key counts as "
                    + $"{ListedRange.EntryOverheadBytes} bytes more than its size. Read a smaller range, or read it in pages."
            )
            : OperationResult.Refused(
                RefusalCode.TimedOut,
                $"The range could not be listed in half of its timeout of {Request.TimeoutMs} ms. Read a smaller range, or use a "
                    + "longer timeout."
            );
}
