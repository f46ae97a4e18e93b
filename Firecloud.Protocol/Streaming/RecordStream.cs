// Reads all records of a cell from a quorum, in key order (see streaming in docs/internals/protocol.md). Recovery, anti-entropy
// and re-replication consume the result.
//
// Each round first reads a slice of records from one member (the lead slice), and sends its key interval and hash to the rest of
// a quorum. A member that has the same records only confirms the hash, so most records cross the network at most once. The
// members keep no state, and slices may be delayed, duplicated or lost.
using System.Diagnostics.CodeAnalysis;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Streaming;

/// <summary>The size and timing limits of a <see cref="RecordStream"/>.</summary>
/// <param name="SliceRecords">The maximum number of records that a member examines for the first slice of a round.</param>
/// <param name="RetryMs">The shortest time after which a request is repeated, in milliseconds.</param>
/// <param name="TurnMs">
/// The time after which the stream may switch between ascending and descending key order, in milliseconds.
/// </param>
internal sealed record StreamLimits(int SliceRecords = 800, int RetryMs = 500, int TurnMs = 10_000)
{
    /// <summary>
    /// Gets a function that reads the clock of the ticks between two ticks, because they are too far apart to time a response.
    /// </summary>
    public Func<long> NowMs { get; init; } = () => 0;
}

/// <summary>Reads all records of a cell from a quorum of replicas, one key interval per round.</summary>
/// <param name="configuration">The configuration. Slices of other epochs are ignored.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="reader">The component that receives the slices.</param>
/// <param name="limits">The size and timing limits.</param>
/// <param name="random">The source of the first nonce, which keeps the late slices of an earlier pass from matching.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class RecordStream(
    Configuration configuration,
    int self,
    SliceReader reader,
    StreamLimits limits,
    Random random,
    Rules rules
)
{
    /// <summary>The maximum number of rounds that have started and whose results have not been consumed.</summary>
    public const int MaxRounds = 8;

    private const int MaxFollowingSlices = 3;

    // The number of rounds that may wait for the other members while the window is smaller than a slice. Each can cost a slice.
    private const int MaxIncompleteRounds = 2;

    // The stream reads ahead if a lead slice takes longer than this fraction of the retry time.
    private const double ReadAheadFraction = 0.04;

    // One in this many rounds sends its request to all members, to find a faster quorum.
    private const int RoundsPerProbe = 16;

    // A slice is slow if it takes longer than this fraction of the retry time.
    private const double SlowSliceFraction = 0.1;

    // The members together may store more keys than any one of them reports, so the estimate alone must not signal completion.
    private const double MaxEstimatedProgress = 0.99;

    private readonly Queue<Round> _rounds = new(); // The rounds that have received their first slice, oldest first.
    private readonly List<RangeSlice> _earlySlices = []; // Following slices that may have overtaken the current lead slice.
    private readonly BulkWindow _window = new();
    private Configuration? _epochConfiguration; // The current configuration, if the epoch has changed since the start.
    private RangeRound? _leadRead; // The request for the next round's first slice, which sets that round's key interval.
    private KeyInterval? _unread = KeyInterval.All; // The key interval that no round has covered yet.
    private MemberSet _members;
    private MemberSet _late; // The members that have sent no slice since a request to them timed out.
    private MemberSet _agreeing; // The most recent quorum whose members returned identical slices.
    private int? _lead; // The member that supplies the first slice of each round, or null for the local member.
    private int? _slowLead; // The member that was most recently slow to supply a round's first slice.
    private ulong _nonce = (ulong)random.NextInt64();
    private long _examinedRecords;
    private long _totalRecords;
    private long _nowMs;
    private long _leadDelayMs;
    private BulkAllowance _allowance; // The allowance of the current lead slice and its following slices.
    private long _leadBytes; // The size of those slices that have arrived.
    private long _fullSliceBytes = long.MaxValue; // The size at which a member last ended a slice before its record limit.
    private bool _isWindowSmall; // True if the window, apart from its probes, is smaller than a full slice.
    private bool _isMeasuring; // True if the current lead slice must cross the network, to adapt the window.
    private int _roundsSinceDiscard;
    private bool _isReverse;
    private (long AtMs, (KeyTotals, long) Totals)? _lastTurn;

    /// <summary>Gets or sets the shards whose records later rounds omit.</summary>
    public ShardSet SkippedShards { get; set; }

    /// <summary>
    /// Gets the predicate that decides whether the responding members complete a round. The default requires a quorum.
    /// </summary>
    public Func<MemberSet, bool> IsSufficient { get; init; } = members => rules.Quorums.IsQuorum(configuration.Votes, members);

    /// <summary>Gets the requests that the caller must send to the members' replicas. The caller clears the list.</summary>
    public List<(int Member, RangeSliceRequest Request)> Requests { get; } = [];

    /// <summary>
    /// Gets or sets a value indicating whether a round may read its first slice from the local replica. This is worthwhile only
    /// if the local records are likely to match those of the other members.
    /// </summary>
    public bool MayLeadLocally { get; set; } = true;

    public long StartedRounds { get; private set; }

    /// <summary>Gets the members that were missing from a round that completed without a quorum.</summary>
    public MemberSet OmittedMembers { get; private set; }

    /// <summary>Gets a value indicating whether <see cref="TryTake"/> will return a batch of records.</summary>
    public bool HasRun => _rounds.TryPeek(out var round) && IsComplete(round);

    /// <summary>Gets a value indicating whether all records of the stream have been consumed.</summary>
    public bool IsDone => _unread is null && _rounds.Count == 0;

    /// <summary>Gets the estimated fraction of the pass that is complete, from 0 to 1. It never decreases.</summary>
    public double Progress { get; private set; }

    /// <summary>Gets the estimated number of records that remain, including those of skipped shards.</summary>
    public long RemainingRecords => IsDone ? 0 : Math.Max(0, _totalRecords - _examinedRecords);

    /// <summary>Updates which members are asked for slices, and repeats the requests that are overdue.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="members">The members that can serve slices, which may include the local member.</param>
    public void OnTick(long nowMs, MemberSet members)
    {
        _nowMs = nowMs;
        _members = members & configuration.Votes.AllMembers;
        SendRequests();
    }

    /// <summary>Repeats the unconsumed rounds in a later epoch, which must have the same members and votes.</summary>
    public void ContinueInEpoch(Configuration next)
    {
        _epochConfiguration = next;
        if (_rounds.TryPeek(out var oldest))
            _unread = oldest.Unread;
        _rounds.Clear();
        _leadRead = null;
        _earlySlices.Clear();
        Requests.Clear();
    }

    public void OnSlice(RangeSlice slice)
    {
        ReadClock();
        _late = _late.Without(slice.From);
        if (_rounds.FirstOrDefault(r => r.Slices.Request.Nonce == slice.Nonce) is { } round)
            AddSlice(round, slice);
        else if (!slice.IsSame)
            AddLeadSlice(slice);
        SendRequests();
    }

    /// <summary>
    /// Takes the next batch of records if its round is complete. The call may add entries to <see cref="Requests"/>.
    /// </summary>
    public bool TryTake([NotNullWhen(true)] out StreamRun? run)
    {
        run = null;
        if (!HasRun)
            return false;
        ReadClock();
        var (number, unread, lead, round) = _rounds.Dequeue();
        if (!round.HasQuorum)
            OmittedMembers |= configuration.Votes.AllMembers - round.Counted;
        var (records, last) = round.MergeRecords();
        var isReverse = round.Request.IsReverse;
        if (isReverse)
            records.Reverse();
        var interval = round.Request.Interval.Through(last, isReverse);
        var slices = round.GetCountedSlices();
        run = new StreamRun(interval, records)
        {
            Round = number,
            MatchesLocalSlice = round.Counted.Contains(self) && Array.TrueForAll(slices, p => p.Entries == lead.Entries),
        };
        _roundsSinceDiscard = last is null ? Math.Min(_roundsSinceDiscard + 1, MaxRounds) : 0;
        if (last is not null)
        {
            // This round covered only part of its key interval, because one member had too many records for a single slice.
            // Discard the later rounds, which would leave a gap.
            _rounds.Clear();
            _leadRead = null;
            _unread = unread.After(interval, isReverse);
        }
        // Start later rounds at the member with the most records, so that the other members can cover the same interval in one
        // slice. On a tie, prefer the local member, which saves a network transfer. If its records are outdated, however,
        // every other member would send its own slice.
        var longest = slices.MaxBy(p =>
            (
                p.HasMore,
                p.Entries.Count + p.SkippedRecords,
                (p.From == self) == MayLeadLocally,
                p.From != _slowLead,
                p.From == _lead
            )
        );
        _lead = longest!.From;
        _examinedRecords += longest.Entries.Count + longest.SkippedRecords;
        _totalRecords = slices.Max(p => p.StoredRecords);
        var estimate = (double)_examinedRecords / Math.Max(1, _totalRecords);
        Progress = IsDone ? 1 : Math.Clamp(estimate, Progress, MaxEstimatedProgress);
        SendRequests();
        return true;
    }

    private void ReadClock() => _nowMs = Math.Max(_nowMs, limits.NowMs());

    private void AddSlice(Round round, RangeSlice slice)
    {
        var hadAgreed = HasAgreed(round);
        round.Slices.Add(slice.IsSame ? slice with { Entries = round.Lead.Entries } : slice);
        if (hadAgreed || !HasAgreed(round))
            return;
        _agreeing = round.Agreeing;
        foreach (var member in round.Agreeing.Without(round.Lead.From))
        {
            if (configuration.Votes.IsQuorum(_agreeing.Without(member)))
                _agreeing = _agreeing.Without(member);
        }
    }

    // If some records lack a quorum, a round waits for the remaining members unless they time out.
    private bool IsComplete(Round round) =>
        IsSufficient(round.Slices.Counted) && (GetAwaitedMembers(round) - _late - round.Slices.Responded).IsEmpty;

    private bool HasAgreed(Round round) => configuration.Votes.IsQuorum(round.Agreeing);

    // Each slice costs its sender a read of the whole interval, so further members are asked only if the quorum fails to agree.
    private MemberSet GetAskedMembers(Round round)
    {
        var hasFailed = round.Agreeing != round.Slices.Responded || IsSlow(round.Slices) || !(round.Quorum - _members).IsEmpty;
        return round.Quorum.IsEmpty || (hasFailed && !HasAgreed(round)) ? _members : round.Quorum & _members;
    }

    private bool IsSlow(RangeRound round) => _nowMs - round.StartedMs > SlowSliceFraction * limits.RetryMs;

    // Even after a quorum has returned identical slices, the round waits for the local replica's slice if it was requested. That
    // slice shows whether later rounds can read their records locally.
    private MemberSet GetAwaitedMembers(Round round) =>
        HasAgreed(round) ? GetAskedMembers(round) & MemberSet.Empty.With(self) : _members;

    private void AddLeadSlice(RangeSlice slice)
    {
        _earlySlices.Add(slice);
        while (_earlySlices.Find(early => early.Nonce == _leadRead?.Request.Nonce) is { } lead)
        {
            _earlySlices.Remove(lead);
            if (_leadRead!.Add(lead))
                AddRound(lead);
        }
        _earlySlices.RemoveRange(0, Math.Max(0, _earlySlices.Count - (_leadRead?.Request.FollowingSlices ?? 0)));
    }

    private void AddRound(RangeSlice lead)
    {
        var request = _leadRead!.Request;
        _leadDelayMs = Math.Max(_leadDelayMs, _nowMs - _leadRead.StartedMs);
        if (IsSlow(_leadRead))
            _slowLead = lead.From;
        var interval = request.Interval.Through(lead.End, request.IsReverse);
        var slices = CreateRound(
            request with
            {
                Nonce = ++_nonce,
                Interval = interval,
                LeadHash = lead.Hash,
                FollowingSlices = 0,
            }
        );
        slices.Add(lead with { HasMore = false, LastSkipped = null });
        var isProbe = StartedRounds % RoundsPerProbe == 0 || !_agreeing.Contains(lead.From);
        var quorum = MayLeadLocally && _members.Contains(self) ? _agreeing.With(self) : _agreeing;
        _rounds.Enqueue(new Round(StartedRounds, request.Interval, lead, slices) { Quorum = isProbe ? [] : quorum });
        // The lead has already read the following slice, so its round keeps the number of the round that requested it.
        _leadRead = request.GetFollowing(lead) is { } following ? CreateRound(following) : null;
        _leadRead?.Selected = [lead.From];
        Measure(request, lead);
        _unread = request.Interval.After(interval, request.IsReverse);
        ChooseDirection((lead.Totals, lead.StoredRecords));
    }

    private void Measure(RangeSliceRequest request, RangeSlice lead)
    {
        var records = lead.Entries.Count + lead.SkippedRecords;
        var bytes = lead.Entries.Sum(entry => (long)Batching.SizeOf(entry.Key, entry.Record!));
        _window.CountRecords(records, bytes);
        _leadBytes += bytes;
        if (lead.HasMore && records < request.MaxRecords)
            _fullSliceBytes = Math.Max(bytes, BulkWindow.MinBytes);
        if (_leadRead is null && (lead.From != self || _isMeasuring))
            _window.OnResponse(_allowance, _leadBytes, _nowMs);
    }

    // Clients can append keys faster than a throttled stream reads them, so a forward scan might never end. A reverse scan
    // excludes the keys that are appended later. It is slower, and is therefore used only while the store changes.
    private void ChooseDirection((KeyTotals, long) totals)
    {
        var last = _lastTurn ??= (_nowMs, totals);
        if (_nowMs - last.AtMs >= limits.TurnMs)
        {
            _isReverse = !_isReverse && totals != last.Totals;
            _lastTurn = (_nowMs, totals);
        }
    }

    private void SendRequests()
    {
        if (!IsSufficient(_members))
            return;
        foreach (var round in _rounds)
        {
            CheckTimeout(round.Slices);
            Send(round.Slices, GetAskedMembers(round) - round.Slices.Counted);
        }
        var hasCapacity = _leadRead is not null || CanStartRound();
        if (_unread is not null && hasCapacity)
            RequestLeadSlice(_unread);
    }

    private bool CanStartRound() =>
        _rounds.Count + GetReadAhead() < MaxRounds
        && !(_isWindowSmall && _rounds.Count(round => !IsComplete(round)) >= MaxIncompleteRounds);

    private void RequestLeadSlice(KeyInterval interval)
    {
        _leadRead ??= StartLeadRead(interval);
        CheckTimeout(_leadRead);
        var punctual = _members - _late;
        if (_isMeasuring && !punctual.Without(self).IsEmpty)
            punctual = punctual.Without(self);
        if (punctual.IsEmpty)
            Send(_leadRead, _members);
        else if ((_leadRead.Selected & _members).IsEmpty)
            Send(_leadRead, [punctual.Contains(_lead ?? self) ? _lead ?? self : punctual.Last()]);
    }

    // The window also limits a local lead slice, because the other members respond with their own slices if they differ.
    private RangeRound StartLeadRead(KeyInterval interval)
    {
        StartedRounds++;
        _allowance = _window.GetAllowance(_nowMs);
        var fullSlices = Math.Max((double)_allowance.Records / limits.SliceRecords, (double)_allowance.Bytes / _fullSliceBytes);
        var slices = (int)Math.Min(Math.Ceiling(fullSlices), Math.Min(1 + GetReadAhead(), _allowance.Records));
        var records = Math.Min(_allowance.Records / slices, limits.SliceRecords);
        if (!_allowance.IsProbe)
            _isWindowSmall = fullSlices < 1;
        _isMeasuring = fullSlices < 1 && (_allowance.IsProbe || _window.IsGrowing);
        _leadBytes = 0;
        _leadDelayMs = 0;
        return CreateRound(
            new RangeSliceRequest(self, ++_nonce, interval, _isReverse, records, RangeSliceContent.Records)
            {
                Reader = reader,
                SkippedShards = SkippedShards,
                FollowingSlices = slices - 1,
            }
        );
    }

    // Reading ahead hides a long round trip, but is wasted while members with different records cause rounds to be discarded.
    private int GetReadAhead() =>
        _leadDelayMs > ReadAheadFraction * limits.RetryMs ? Math.Min(MaxFollowingSlices, _roundsSinceDiscard / 2) : 0;

    private RangeRound CreateRound(RangeSliceRequest request) =>
        new(request, _epochConfiguration ?? configuration, rules)
        {
            StartedMs = _nowMs,
            RetryAtMs = _nowMs + _window.GetTimeoutMs(limits.RetryMs),
        };

    // A retry keeps the nonce, because a slow member's slice could otherwise always arrive too late.
    private void CheckTimeout(RangeRound round)
    {
        if (_nowMs < round.RetryAtMs)
            return;
        _late |= round.Selected - round.Responded;
        round.Selected = [];
        round.RetryAtMs = _nowMs + Math.Min(_nowMs - round.StartedMs, BulkWindow.MaxTimeoutFactor * limits.RetryMs);
    }

    private void Send(RangeRound round, MemberSet members)
    {
        foreach (var member in members - round.Selected)
            Requests.Add((member, round.Request));
        round.Selected |= members;
    }

    // Unread contains the keys that no earlier round covers.
    private sealed record Round(long Number, KeyInterval Unread, RangeSlice Lead, RangeRound Slices)
    {
        // The members that receive the request first. An empty set means all members.
        public MemberSet Quorum { get; init; }

        public MemberSet Agreeing => Slices.GetSendersOf(Lead.Entries);
    }
}
