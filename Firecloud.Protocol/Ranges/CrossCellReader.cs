// Serves the range reads that the local cell cannot complete alone (see "Range reads" in docs/internals/cells.md).
// The class performs no I/O. It is hosted together with the node's RangeReader.
//
// An attempt asks every cell that has data according to the newest known map. The map is only a hint, because each response
// states which shards its cell serves, and the responses must cover every shard. If they do not, the read starts another attempt.
// In hash bucket order (LeafOrder), an attempt covers only the first shards that have the same location, so it asks one cell, or
// two during a move.
//
// Requests and responses may be delayed, duplicated or lost.
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Ranges;

/// <summary>Reads ranges of keys from all cells and merges the responses.</summary>
/// <param name="local">The reader of the local cell, which admits the reads and also emits their responses.</param>
/// <param name="getView">A function that returns the latest view of the cells.</param>
/// <param name="quorumGraceMs">How long a read waits for a cell without responsive members, in milliseconds.</param>
/// <param name="random">The source of the first nonce, which must differ between runs of the node.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class CrossCellReader(
    RangeReader local,
    Func<CellView> getView,
    int quorumGraceMs,
    Random random,
    Rules? rules = null
)
{
    /// <summary>
    /// The maximum number of concurrent cross-cell reads per principal, which bounds the memory for buffered responses.
    /// </summary>
    public const int MaxRunningPerPrincipal = 16;

    private const int RetryDelayMs = 20;
    private const int MaxRetryDelayMs = 200;
    private const int MinCellBytes = 4 << 10;
    private const int ExtraKeys = 16;

    // A placeholder member list for the local cell, whose requests always go to this node's own RangeReader.
    private static readonly Member[] LocalMember = [Member.Vacant];

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly HashSet<Read> _reads = [];
    private readonly Dictionary<string, PrincipalReads> _byPrincipal = [];
    private readonly Dictionary<ulong, (Read Read, CellCall Call, Member To)> _sent = [];
    private readonly Dictionary<int, long> _lastCallMs = []; // The duration of the latest call to each cell.
    private ulong _nonce = (ulong)random.NextInt64();

    /// <summary>
    /// Gets the requests that the host must send to the range readers of other cells. The host clears the list.
    /// </summary>
    public List<(Member To, CellRangeRequest Request)> Requests { get; } = [];

    /// <summary>Gets a value indicating whether no read is in progress, so that the host does not need to tick.</summary>
    public bool IsIdle => _reads.Count == 0;

    /// <summary>
    /// Takes the reads and the responses that the local reader has produced for this instance. The host must call this method
    /// after every input to either reader, and before it sends their output.
    /// </summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void Poll(long nowMs)
    {
        while (true)
        {
            if (local.CrossCellReads.TryDequeue(out var origin))
                Add(new Read(origin), nowMs);
            else if (local.CellResponses.Count > 0 && local.CellResponses.FindIndex(IsOwn) is >= 0 and var index)
            {
                var response = local.CellResponses[index].Response;
                local.CellResponses.RemoveAt(index);
                OnResponse(response, nowMs);
            }
            else
                return;
        }
    }

    /// <summary>Handles the response of a cell.</summary>
    public void OnResponse(CellRangeResponse response, long nowMs)
    {
        if (!_sent.Remove(response.Nonce, out var sent))
            return;
        if (sent.Call.Response is null)
            _lastCallMs[sent.Call.Cell] = nowMs - sent.Call.StartedMs;
        sent.Call.OnResponse(sent.To, response);
        Advance(sent.Read, nowMs);
        StartWaiting(sent.Read.Origin.Flow.Principal, nowMs);
    }

    /// <summary>
    /// Retries overdue requests and incomplete attempts, and ends the reads that were canceled or have timed out.
    /// </summary>
    public void OnTick(long nowMs)
    {
        if (IsIdle)
            return;
        foreach (var read in _reads.ToArray())
            Advance(read, nowMs);
        foreach (var (principal, reads) in _byPrincipal.ToArray())
        {
            // The reads that have ended no longer count towards any limit, so they must not stay in the queue.
            reads.Waiting.RemoveAll(read => !_reads.Contains(read));
            StartWaiting(principal, nowMs);
        }
    }

    private static IReadOnlyList<Member> GetMembers(CellView view, int cell) =>
        cell == view.Placement.Cell ? LocalMember : view.Responsive.GetValueOrDefault(cell, []);

    private static Part GetFirstPart(RangeRequest request, ClusterMap map)
    {
        if (!request.InLeafOrder)
            return new Part(0, map.Shards.Count, request.Interval);
        var leaves = LeafOrder.GetLeaves(request.Interval, map.Shards.Count);
        var first = LeafOrder.GetShard(leaves.First);
        var last = LeafOrder.GetShard(leaves.End - 1);
        var location = map.Shards[first];
        var end = first + 1;
        while (end <= last && map.Shards[end].Cell == location.Cell && map.Shards[end].Source?.Cell == location.Source?.Cell)
            end++;
        return new Part(first, end, request.Interval.Intersect(LeafOrder.GetInterval(leaves.First, LeafOrder.CountLeaves(end)))!);
    }

    private bool IsOwn((ReplyTarget ReplyTo, CellRangeResponse Response) output) => output.ReplyTo.GetAddress<object>() == this;

    private void Add(Read read, long nowMs)
    {
        var flow = read.Origin.Flow;
        if (!_byPrincipal.TryGetValue(flow.Principal, out var reads))
        {
            reads = new PrincipalReads();
            _byPrincipal[flow.Principal] = reads;
        }
        _reads.Add(read);
        reads.Waiting.Enqueue(flow, read, cost: 1);
        StartWaiting(flow.Principal, nowMs);
    }

    private void StartWaiting(string principal, long nowMs)
    {
        var reads = _byPrincipal[principal];
        while (reads.Running < MaxRunningPerPrincipal && reads.Waiting.TryDequeue(out var read))
        {
            read.IsRunning = true;
            reads.Running++;
            Advance(read, nowMs);
        }
        if (reads.Running == 0)
            _byPrincipal.Remove(principal);
    }

    private void Advance(Read read, long nowMs)
    {
        var view = getView();
        if (read.Origin.Flow.IsClosed)
            End(read, RangeResponse.Refused(RangeReader.Cancelled));
        else if (read.Calls.Count > 0 && read.Calls.TrueForAll(call => call.Response is not null))
            CompleteAttempt(read, nowMs);
        else if (nowMs >= read.Origin.DeadlineMs)
            End(read, RangeResponse.Refused(GetTimeoutReason(read, view)));
        else if (read.IsRunning && nowMs >= read.NextAttemptMs && view.Placement.Map.IsComplete)
            ContinueAttempt(read, view, nowMs);
    }

    private void ContinueAttempt(Read read, CellView view, long nowMs)
    {
        // A cell that has released its last shard may be shut down, so the read must not wait for it.
        if (read.Calls.Count == 0 || read.Calls.Exists(call => call.Response is null && !view.Placement.Map.HasData(call.Cell)))
            StartAttempt(read, view.Placement.Map, nowMs);
        foreach (var call in read.Calls.Where(call => call.Response is null))
        {
            var members = GetMembers(view, call.Cell);
            // A request to the local reader cannot be lost, so it is never retried.
            var isWaitingForLocal = ReferenceEquals(members, LocalMember) && read.HasAskedLocal;
            if (!isWaitingForLocal && call.TakeNextMember(members, random, nowMs) is { } member)
                Send(read, call, member, nowMs);
            else if (call.HasFailed(members, quorumGraceMs, nowMs))
            {
                End(read, RangeResponse.Refused(call.GetRefusal(members)));
                return;
            }
        }
    }

    private void StartAttempt(Read read, ClusterMap map, long nowMs)
    {
        EndAttempt(read);
        var origin = read.Origin;
        var request = read.Origin.Request;
        KeyInterval[] scope = [.. origin.Scope.GetParts(request.InLeafOrder ? KeyInterval.All : request.Interval)];
        var part = GetFirstPart(request, map);
        read.Part = part;
        var (first, end, interval) = part;
        var needed = map
            .Shards.Where((_, shard) => shard >= first && shard < end && !request.MissingShards.Contains(shard))
            .ToList();
        var cells = needed.Concat(needed.Select(shard => shard.Source).OfType<ShardLocation>()).CountBy(s => s.Cell);
        foreach (var (cell, shards) in cells)
        {
            // Request slightly more than this cell's proportional share of the keys. That is almost always enough to fill the
            // merged response, because keys are spread evenly over the shards.
            var share = Math.Min(1, 1.25 * shards / needed.Count);
            var limit = Math.Min(request.Limit, (int)(share * Math.Min(request.Limit, RangeRead.MaxRecords)) + ExtraKeys);
            var maxBytes = Math.Max(MinCellBytes, (int)(share * RangeRead.MaxResponseBytes));
            var cellRequest = new CellRangeRequest(
                0,
                request with
                {
                    Interval = interval,
                    Limit = limit,
                },
                scope,
                origin.Flow.Principal,
                maxBytes
            );
            read.Calls.Add(new CellCall(map.FindCell(cell)!, cellRequest, nowMs, _lastCallMs.GetValueOrDefault(cell)));
        }
    }

    private void Send(Read read, CellCall call, Member member, long nowMs)
    {
        // Give the cell a shorter timeout than the overall read, so that its partial result still arrives before the deadline.
        var timeoutMs = (int)Math.Max(1, (read.Origin.DeadlineMs - nowMs) * 7 / 8);
        var request = call.Request with { Nonce = ++_nonce, Request = call.Request.Request with { TimeoutMs = timeoutMs } };
        _sent[request.Nonce] = (read, call, member);
        read.Nonces.Add(request.Nonce);
        if (member != LocalMember[0])
        {
            Requests.Add((member, request));
            return;
        }
        read.HasAskedLocal = true;
        local.OnCellRequest(request, new ReplyTarget(this), read.Origin.Flow, nowMs);
    }

    private void CompleteAttempt(Read read, long nowMs)
    {
        var responses = read.Calls.ConvertAll(call => call.Response!);
        read.Gap = ShardCoverage.FindGap(
            responses.SelectMany(response => response.Claims),
            read.Part.FirstShard,
            read.Part.EndShard,
            _rules,
            read.Origin.Request.MissingShards
        );
        if (read.Gap is null)
        {
            End(read, CellMerge.Merge(read.Origin, read.Part.Interval, responses.ConvertAll(r => r.Response)));
            return;
        }
        EndAttempt(read);
        read.NextAttemptMs = nowMs + Math.Min(RetryDelayMs * ++read.FailedAttempts, MaxRetryDelayMs);
    }

    private void EndAttempt(Read read)
    {
        foreach (var nonce in read.Nonces)
            _sent.Remove(nonce);
        read.Nonces.Clear();
        read.Calls.Clear();
        read.HasAskedLocal = false;
    }

    private void End(Read read, RangeResponse response)
    {
        EndAttempt(read);
        _reads.Remove(read);
        if (read.IsRunning)
            _byPrincipal[read.Origin.Flow.Principal].Running--;
        local.Respond(read.Origin, response);
    }

    private static OperationResult GetTimeoutReason(Read read, CellView view)
    {
        if (read.Gap is null && read.Calls.Find(call => call.Response is null) is { } late)
            return late.GetRefusal(GetMembers(view, late.Cell));
        var reason =
            !view.Placement.Map.IsComplete ? "the node has not received the cluster map"
            : read.Gap is { } shard ? $"shard {shard} is moving to cell {view.Placement.Map.Shards[shard].Cell}"
            : $"this client has more than {MaxRunningPerPrincipal} range reads in progress";
        return OperationResult.Refused(
            RefusalCode.TimedOut,
            $"The range could not be read within {read.Origin.Request.TimeoutMs} ms, because {reason}. It is safe to retry."
        );
    }

    private sealed class PrincipalReads
    {
        public FairQueue<Read> Waiting { get; } = new();

        public int Running { get; set; }
    }

    // The interval that an attempt reads, and the shards that can have keys in it. The end is exclusive.
    private readonly record struct Part(int FirstShard, int EndShard, KeyInterval Interval);

    private sealed class Read(RangeRead origin)
    {
        public RangeRead Origin => origin;

        // The calls of the current attempt. The list is empty between two attempts.
        public List<CellCall> Calls { get; } = [];

        public Part Part { get; set; }

        public List<ulong> Nonces { get; } = [];

        public bool HasAskedLocal { get; set; }

        public bool IsRunning { get; set; }

        public int FailedAttempts { get; set; }

        public long NextAttemptMs { get; set; } = long.MinValue;

        // The first shard that the latest complete attempt did not cover.
        public int? Gap { get; set; }
    }
}
