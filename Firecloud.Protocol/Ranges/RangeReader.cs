// Serves the range reads of one node (see range reads in docs/internals/protocol.md). The class performs no I/O. It is hosted by
// RangeActor in production and by the simulator.
//
// A read proceeds in rounds. Each round merges one slice from each member of a quorum, and reads the keys that the slices leave
// undecided with ordinary gets. Only a few rounds wait for slices at a time, because a replica cannot vote while it reads a
// slice. The principals take turns, so a long scan delays another principal's read by about one slice.
//
// If the local cell does not serve every shard in the epoch of a round, the read is passed to CrossCellReader. A quiet read
// has rounds of another kind (see QuietRound).
//
// Slices may be delayed, duplicated or lost.
using Firecloud.Protocol.Coordinators.Quorums;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Ranges;

/// <summary>A single-key read that a range read issues when the replicas' slices do not determine the key's value.</summary>
/// <param name="Read">The range read.</param>
/// <param name="Index">The position of the key in the read's latest round.</param>
/// <param name="Key">The key to read.</param>
/// <param name="TimeoutMs">The time until the deadline of the read, in milliseconds.</param>
internal readonly record struct RangeGet(RangeRead Read, int Index, Key Key, int TimeoutMs);

/// <summary>Reads ranges of keys from a quorum of replicas.</summary>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="maxKeyBytes">The maximum length of a key, in bytes.</param>
/// <param name="quorumGraceMs">How long a read waits for a quorum before it is refused, in milliseconds.</param>
/// <param name="random">The source of the first nonce, which must differ between runs of the node.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class RangeReader(
    Configuration configuration,
    int self,
    int maxKeyBytes,
    int quorumGraceMs,
    Random random,
    Rules? rules = null
)
{
    private const int MaxRoundsInFlight = 3;
    private const int MaxReads = 4096;
    private const int MaxTimeoutMs = 600_000;
    private const int MaxGetsBeforeConsulting = 4;
    private const int HedgeDelayMs = 50;
    private const int RetryIntervalMs = 400;

    /// <summary>The result of a read that was canceled because its client's request flow was closed.</summary>
    public static readonly OperationResult Cancelled = OperationResult.Refused(RefusalCode.Cancelled, "The read was cancelled.");

    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly HashSet<RangeRead> _reads = [];
    private readonly List<RangeRead> _awaitingSlices = [];
    private readonly FairQuota _quota = new(MaxReads); // Counts the reads in progress, including cross-cell reads.
    private readonly FairQueue<RangeRead> _ready = new(); // The reads that wait for their next round.
    private readonly FairQueue<RangeRead> _readyBulk = new();
    private Configuration _configuration = configuration;
    private ReadAhead _ahead = new();
    private bool _hasAllKeys = ShardCoverage.IsComplete(configuration, rules ?? Rules.Protocol);
    private NearestQuorum _nearest = new(configuration.Votes, self);
    private MemberSet _usable;
    private MemberSet _suspected;
    private ulong[] _gapNumbers = new ulong[Votes.MaxMembers]; // Copied on each change, because the rounds refer to it.
    private long _hadQuorumMs;
    private ulong _nonce = (ulong)random.NextInt64();

    /// <summary>Gets the requests that the host must send to the members' replicas. The host clears the list.</summary>
    public List<(int Member, RangeSliceRequest Request)> SliceRequests { get; } = [];

    /// <summary>Gets the single-key reads that the host must execute. The host clears the list.</summary>
    public List<RangeGet> Gets { get; } = [];

    /// <summary>Gets the responses that the host must send. The host clears the list.</summary>
    public List<(ReplyTarget ReplyTo, RangeResponse Response)> Responses { get; } = [];

    /// <summary>Gets the responses to <see cref="OnCellRequest"/> that the host must send. The host clears the list.</summary>
    public List<(ReplyTarget ReplyTo, CellRangeResponse Response)> CellResponses { get; } = [];

    /// <summary>
    /// Gets the reads that need keys from other cells. <see cref="CrossCellReader"/> executes them and passes each result to
    /// <see cref="Respond"/>.
    /// </summary>
    public Queue<RangeRead> CrossCellReads { get; } = [];

    /// <summary>Gets a value indicating whether no read is in progress, so that the host does not need to tick.</summary>
    public bool IsIdle => _reads.Count == 0;

    private int Shards => _configuration.Shards;

    // A round of a SCAN command blocks new rounds, because its random reads are so expensive that concurrent rounds would leave
    // the replicas no time for other requests.
    private bool IsAtCapacity => _awaitingSlices.Count == MaxRoundsInFlight || _awaitingSlices.Exists(r => r.Request.InLeafOrder);

    private bool HasQuorum => _rules.Quorums.IsQuorum(_configuration.Votes, _usable);

    /// <summary>Starts a read.</summary>
    /// <param name="request">The client's request, which is validated here.</param>
    /// <param name="scope">The keys that the client may read.</param>
    /// <param name="replyTo">The destination of the response.</param>
    /// <param name="flow">The flow to which the read is charged. The read ends early if the flow is closed.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnRequest(RangeRequest request, RangeScope scope, ReplyTarget replyTo, Flow flow, long nowMs)
    {
        if (Admit(request, scope, replyTo, flow, nowMs) is { } read)
            Start(read, nowMs);
    }

    /// <summary>Validates and counts a read, which the caller must end with <see cref="Respond"/>.</summary>
    /// <returns>The read, or null if it has been refused.</returns>
    /// <inheritdoc cref="OnRequest" path="/param"/>
    public RangeRead? Admit(RangeRequest request, RangeScope scope, ReplyTarget replyTo, Flow flow, long nowMs) =>
        new RangeRead(LimitTimeout(request), scope, replyTo, flow, nowMs, Shards) is var read && TryAdmit(read) ? read : null;

    /// <summary>Starts a read of only the keys that the local cell stores.</summary>
    /// <param name="request">The request of a node, which has authorized the read.</param>
    /// <param name="replyTo">The destination of the response.</param>
    /// <param name="flow">The flow to which the read is charged. The read ends early if the flow is closed.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void OnCellRequest(CellRangeRequest request, ReplyTarget replyTo, Flow flow, long nowMs)
    {
        var scope = RangeScope.FromIntervals(request.Scope);
        var read = new RangeRead(LimitTimeout(request.Request), scope, replyTo, flow, nowMs, Shards) { CellRequest = request };
        if (TryAdmit(read))
            Start(read, nowMs);
    }

    /// <summary>Ends a read and emits its response.</summary>
    public void Respond(RangeRead read, RangeResponse response)
    {
        _reads.Remove(read);
        _awaitingSlices.Remove(read);
        _quota.Release(GetClient(read));
        Emit(read, response);
    }

    /// <summary>Handles a slice from a replica.</summary>
    /// <param name="slice">The slice.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="wallMs">The node's wall-clock time, in Unix milliseconds.</param>
    public void OnSlice(RangeSlice slice, long nowMs, long wallMs)
    {
        if (_awaitingSlices.Find(r => r.Round!.Request.Nonce == slice.Nonce) is not { Round: { } round } read)
        {
            _ahead.OnSlice(slice);
            return;
        }
        if (slice.GapNumber != round.GapNumbers[slice.From])
        {
            // The slice may lack a committed write without marking it. Members that respond from now on have that write.
            _gapNumbers = [.. _gapNumbers];
            _gapNumbers[slice.From] = slice.GapNumber;
            _awaitingSlices.Remove(read);
            StartRound(read, nowMs);
            StartRounds(nowMs);
            return;
        }
        var isValid = round.Add(slice);
        if (round.Selected.Contains(slice.From))
            _nearest.RecordLatency(slice.From, nowMs - round.StartedMs);
        if (read.Quiet is { } quiet)
        {
            if (isValid && round.Selected.Contains(slice.From))
                ContinueQuietRound(read, quiet.OnSlice(slice, wallMs), nowMs);
        }
        else if (round.HasQuorum && (round.Consulted - round.Counted).IsEmpty)
            Merge(read, round, nowMs, wallMs);
    }

    /// <summary>Handles the result of a get from <see cref="Gets"/>.</summary>
    public void OnGetCompleted(in RangeGet get, in OperationResult result, long nowMs)
    {
        if (!_reads.Contains(get.Read))
            return;
        if (result.Kind != ResultKind.Done)
        {
            Stop(get.Read, result.Kind == ResultKind.Refused ? result : CreateTimeout(get.Read));
            return;
        }
        get.Read.OnGetDone(get.Index, get.Key, result);
        if (get.Read.PendingGets == 0)
            CompleteRound(get.Read, nowMs);
    }

    /// <summary>Updates which members can serve range slice requests.</summary>
    /// <param name="usable">The reachable voting members.</param>
    /// <param name="suspected">The members whose responses are overdue.</param>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    public void SetView(MemberSet usable, MemberSet suspected, long nowMs)
    {
        if (HasQuorum)
            _hadQuorumMs = nowMs;
        _usable = usable;
        _suspected = suspected;
        StartRounds(nowMs);
    }

    /// <summary>Installs a configuration. Rounds of an earlier epoch start again after the next <see cref="SetView"/>.</summary>
    public void SetConfiguration(Configuration next, long nowMs)
    {
        if (next.Epoch == _configuration.Epoch)
            return;
        SetView([], [], nowMs);
        _configuration = next;
        _ahead = new ReadAhead();
        _nearest = new NearestQuorum(next.Votes, self);
        _hasAllKeys = ShardCoverage.IsComplete(next, _rules);
        List<RangeRead> interrupted = [.. _awaitingSlices];
        _awaitingSlices.Clear();
        foreach (var read in interrupted)
        {
            read.Round = null;
            Enqueue(read);
        }
    }

    /// <summary>
    /// Retries overdue slice requests, and ends the reads that were canceled, have timed out or cannot reach a quorum.
    /// </summary>
    /// <inheritdoc cref="OnSlice" path="/param"/>
    public void OnTick(long nowMs, long wallMs)
    {
        var ended = _reads.Where(r => r.Flow.IsClosed || nowMs >= r.DeadlineMs || HasWaitedForQuorum(r, nowMs)).ToArray();
        foreach (var read in ended)
            Stop(
                read,
                read.Flow.IsClosed ? Cancelled
                    : HasQuorum ? CreateTimeout(read)
                    : CreateNoQuorum()
            );
        if (ended.Length > 0)
        {
            _ready.RemoveAll(read => !_reads.Contains(read));
            _readyBulk.RemoveAll(read => !_reads.Contains(read));
        }
        foreach (var read in _awaitingSlices.ToArray())
        {
            if (read.Round is not { } round || nowMs < round.RetryAtMs)
                continue;
            if (read.Quiet is not null)
            {
                _nearest.RecordLatency(round.Selected.Single(), 2 * (nowMs - round.StartedMs));
                Respond(read, QuietRound.NotQuiet);
                continue;
            }
            if (round.HasQuorum)
            {
                Merge(read, round, nowMs, wallMs);
                continue;
            }
            round.RetryAtMs = nowMs + Math.Clamp(nowMs - round.StartedMs, RetryIntervalMs, 4 * RetryIntervalMs);
            foreach (var member in _usable - round.Counted)
                SliceRequests.Add((member, round.Request));
        }
        StartRounds(nowMs);
    }

    private static RangeRequest LimitTimeout(RangeRequest request) =>
        request.TimeoutMs > MaxTimeoutMs ? request with { TimeoutMs = MaxTimeoutMs } : request;

    // All connections of a principal count as one client.
    private static Requester GetClient(RangeRead read) => new(Address: null, read.Flow.Principal, IsTrusted: false);

    private bool TryAdmit(RangeRead read)
    {
        var client = GetClient(read);
        if (
            read.Request.GetAll().Select(request => GetRefusal(request, client)).FirstOrDefault(r => r is not null) is { } refusal
        )
        {
            Emit(read, RangeResponse.Refused(refusal));
            return false;
        }
        _quota.Acquire(client);
        return true;
    }

    private void Start(RangeRead read, long nowMs)
    {
        _reads.Add(read);
        Continue(read, nowMs);
    }

    private void Merge(RangeRead read, RangeRound round, long nowMs, long wallMs)
    {
        var merged = round.Merge();
        // If many keys lack a quorum, as when a replica lags, slices from the other members cost less than one get per key.
        var others = _usable - _suspected - round.Counted;
        if (round.Consulted.IsEmpty && !others.IsEmpty && merged.Keys.Count(key => !key.IsDecided) > MaxGetsBeforeConsulting)
        {
            round.Consulted = others;
            round.RetryAtMs = nowMs + HedgeDelayMs;
            foreach (var member in others)
                SliceRequests.Add((member, round.Request));
            return;
        }
        foreach (var late in round.Selected - round.Counted)
            _nearest.RecordLatency(late, 2 * (nowMs - round.StartedMs));
        _awaitingSlices.Remove(read);
        read.Round = null;
        foreach (var (index, key) in read.OnMerged(round, merged, _rules, wallMs))
            Gets.Add(new RangeGet(read, index, key, (int)Math.Max(1, read.DeadlineMs - nowMs)));
        if (read.PendingGets == 0)
            CompleteRound(read, nowMs);
        StartRounds(nowMs);
    }

    private bool HasWaitedForQuorum(RangeRead read, long nowMs) =>
        !HasQuorum && nowMs - Math.Max(_hadQuorumMs, read.ArrivedMs) >= quorumGraceMs;

    private OperationResult? GetRefusal(RangeRequest request, Requester client)
    {
        // A bound may exceed the key size limit by one byte, so that a read can resume after a key of maximum length. A read in
        // hash bucket order may also resume after an internal transaction key, which can be longer still.
        var length =
            request.ReadsReservedKeys || request.InLeafOrder
                ? 0
                : Math.Max(
                    DatabaseKeys.TrimPrefix(request.Interval.Start).Length,
                    DatabaseKeys.TrimPrefix(request.Interval.End).Length
                );
        var error =
            request.Limit < 1 ? $"The limit is {request.Limit}, but it must be at least 1."
            : request.InLeafOrder && (request.IsReverse || request.WithStatistics || !request.MissingShards.IsEmpty)
                ? "A read in leaf order cannot be reversed, return statistics or omit shards. Read in key order instead."
            : length > maxKeyBytes + 1
                ? $"A prefix or bound of the range has {length} bytes, but keys have at most {maxKeyBytes} (firecloud.limits.key)."
            : request.Interval.ValidationError;
        if (error is not null)
            return OperationResult.Refused(RefusalCode.BadRequest, error);
        return _quota.RemainingFor(client) > 0
            ? null
            : OperationResult.Refused(
                RefusalCode.Busy,
                $"This client already has {_quota.HeldBy(client)} range reads in progress on this node, which serves at "
                    + $"most {MaxReads} for all clients. Retry with fewer concurrent reads."
            );
    }

    private void CompleteRound(RangeRead read, long nowMs)
    {
        read.CompleteRound();
        Continue(read, nowMs);
    }

    private void Continue(RangeRead read, long nowMs)
    {
        if (read.IsFinished)
            Respond(read, read.CreateResponse());
        else
            Enqueue(read);
        StartRounds(nowMs);
    }

    // Ends a read or hands it to CrossCellReader if this cell cannot continue it in the current epoch. Returns true if so.
    private bool TryDivert(RangeRead read)
    {
        var isIncomplete = read.CellRequest is null && !_hasAllKeys;
        // A response states which shards this cell serves. That can change with the epoch, so it must not span two epochs.
        var hasLeftEpoch = read.CellRequest is not null && read.Configuration?.Epoch != _configuration.Epoch;
        if (read.Request.IsQuiet && (isIncomplete || !HasQuorum))
            Respond(read, QuietRound.NotQuiet);
        else if (read.HasProgress && (isIncomplete || hasLeftEpoch))
            Respond(read, read.CreateResponse());
        else if (isIncomplete)
        {
            _reads.Remove(read);
            CrossCellReads.Enqueue(read);
        }
        else if (FailureResults.IfSuspended(_configuration) is { } refusal)
            Stop(read, refusal);
        return !_reads.Contains(read);
    }

    private void Enqueue(RangeRead read)
    {
        if (TryDivert(read))
            return;
        read.HasQueued |= IsAtCapacity;
        var queue = read.Request.IsBulk ? _readyBulk : _ready;
        // A read that has buffered entries continues before the principal's new reads, which bounds the buffered bytes.
        // The same holds for a read that resumes a SCAN within a hash bucket, because the server buffers the preceding keys.
        if (read.HasProgress || (read.Request.InLeafOrder && LeafOrder.GetPrecedingKey(read.Request.Interval) is not null))
            queue.EnqueueFirst(read.Flow.Principal, read, cost: 1);
        else
            queue.Enqueue(read.Flow, read, cost: 1);
    }

    private void StartRounds(long nowMs)
    {
        while (HasQuorum && !IsAtCapacity && TakeNext() is { } read)
        {
            if (read.Flow.IsClosed)
                Stop(read, Cancelled);
            else if (!TryDivert(read))
                StartRound(read, nowMs);
        }
    }

    // Dequeues the next read. At most one bulk read is in flight, because replicas throttle bulk reads, which makes them slow.
    private RangeRead? TakeNext() =>
        !_awaitingSlices.Exists(r => r.Request.IsBulk) && _readyBulk.TryDequeue(out var bulk) ? bulk
        : _ready.TryDequeue(out var read) ? read
        : null;

    private void StartRound(RangeRead read, long nowMs)
    {
        if (read.Request.IsQuiet)
        {
            StartQuietRound(read, nowMs);
            return;
        }
        var request = read.CreateSliceRequest(self, ++_nonce);
        var members = _nearest.SelectNext(_usable - _suspected) & _usable;
        Await(AddRound(read, request), members, nowMs);
        // The local replica supplies the values if it can, so that they do not cross the network twice.
        var needsRemoteValues = request.Content != RangeSliceContent.Values || !members.Contains(self);
        var remote = needsRemoteValues ? request : request with { Content = RangeSliceContent.KeysOfValueSlice };
        foreach (var member in members)
            SliceRequests.Add((member, member == self ? request : remote));
    }

    private void StartQuietRound(RangeRead read, long nowMs)
    {
        var request = QuietRound.CreateRequest(read.Request, read.Scope, _configuration, self, ++_nonce);
        if (request is null || _nearest.SelectPartner(_usable - _suspected) is not { } partner)
        {
            Respond(read, QuietRound.NotQuiet);
            return;
        }
        // Without a partner, the first step is the last one, so it must follow the client's request.
        var early = partner == self ? null : _ahead.Take(request, nowMs);
        var round = AddRound(read, request with { Nonce = early?.Nonce ?? request.Nonce });
        read.Quiet = new QuietRound(read.Request, read.Scope, round, partner);
        Await(round, [self], nowMs);
        if (early is null)
            SliceRequests.Add((self, request));
        else if (early.Value.Slice is { } slice)
            OnSlice(slice, nowMs, wallMs: 0); // Only the last step uses the wall clock.
    }

    private void ExpectNextPage(RangeRead read, KeyInterval remaining, long nowMs)
    {
        var next = QuietRound.CreateRequest(
            read.Request with
            {
                Interval = remaining,
            },
            read.Scope,
            _configuration,
            self,
            ++_nonce
        );
        if (next is not null && _ahead.Expect(next, IsIdle, nowMs))
            SliceRequests.Add((self, next));
    }

    private void ContinueQuietRound(RangeRead read, (int Member, RangeSliceRequest Request)? next, long nowMs)
    {
        if (next is { } step)
        {
            Await(read.Round!, [step.Member], nowMs);
            SliceRequests.Add(step);
            return;
        }
        _awaitingSlices.Remove(read);
        if (read.Quiet!.Result is { } response)
            Respond(read, response);
        else
            Enqueue(read);
        if (read.Quiet.Result?.Remaining is { } remaining)
            ExpectNextPage(read, remaining, nowMs);
        StartRounds(nowMs);
    }

    private RangeRound AddRound(RangeRead read, RangeSliceRequest request)
    {
        _awaitingSlices.Add(read);
        return read.Round = new RangeRound(request, _configuration, _rules) { GapNumbers = _gapNumbers };
    }

    private void Await(RangeRound round, MemberSet members, long nowMs)
    {
        round.Selected = members;
        round.StartedMs = nowMs;
        round.RetryAtMs = nowMs + HedgeDelayMs + (long)Math.Min(RetryIntervalMs, _nearest.GetHedgeDelayMs(members));
    }

    // Ends a read early. The keys of completed rounds are returned, so that the client's retry does not repeat those rounds.
    private void Stop(RangeRead read, in OperationResult refusal) =>
        Respond(read, read.HasProgress ? read.CreateResponse() : RangeResponse.Refused(refusal));

    private void Emit(RangeRead read, RangeResponse response)
    {
        if (read.CellRequest is not { Nonce: var nonce })
        {
            Responses.Add((read.ReplyTo, response));
            return;
        }
        var claims = response.Refusal is null && read.Configuration is { } listed ? ShardCoverage.GetClaims(listed) : [];
        CellResponses.Add((read.ReplyTo, new CellRangeResponse(nonce, response, claims)));
    }

    private static OperationResult CreateTimeout(RangeRead read) =>
        read.HasQueued
            ? OperationResult.Refused(
                RefusalCode.Busy,
                $"The range read waited behind other reads and did not complete within {read.Request.TimeoutMs} ms. Retry with fewer concurrent reads."
            )
            : OperationResult.Refused(
                RefusalCode.TimedOut,
                $"The range could not be read from a quorum within {read.DeadlineMs - read.ArrivedMs} ms. It is safe to retry."
            );

    private OperationResult CreateNoQuorum()
    {
        var reachable = _configuration.Votes.CountVotes(_usable);
        var needed = _configuration.Votes.Quorum;
        var message = $"No quorum: the node can reach only {reachable} of the {needed} required votes. It is safe to retry.";
        return OperationResult.Refused(RefusalCode.NoQuorum, message) with { VotesReachable = reachable, VotesNeeded = needed };
    }
}
