// Reads all records of a cell from a quorum, in key order (see streaming in docs/internals/protocol.md). Recovery, anti-entropy
// and re-replication consume the result.
//
// Each round first reads a page of records from one member (the lead page), and sends its key interval and hash to the rest of a
// quorum. A member that has the same records only confirms the hash, so most records cross the network at most once. The members
// keep no state, and pages may be delayed, duplicated or lost.
using System.Diagnostics.CodeAnalysis;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Streaming;

/// <summary>The size and timing limits of a <see cref="RecordStream"/>.</summary>
/// <param name="PageRecords">The maximum number of records that a member examines for the first page of a round.</param>
/// <param name="RetryMs">The shortest time after which a request is repeated, in milliseconds.</param>
/// <param name="TurnMs">
/// The time after which the stream may switch between ascending and descending key order, in milliseconds.
/// </param>
internal sealed record StreamLimits(int PageRecords = 800, int RetryMs = 500, int TurnMs = 10_000)
{
    /// <summary>
    /// Gets a function that reads the clock of the ticks between two ticks, because they are too far apart to time a response.
    /// </summary>
    public Func<long> NowMs { get; init; } = () => 0;
}

/// <summary>Reads all records of a cell from a quorum of replicas, one key interval per round.</summary>
/// <param name="configuration">The configuration. Pages of other epochs are ignored.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="reader">The component that receives the pages.</param>
/// <param name="limits">The size and timing limits.</param>
/// <param name="random">The source of the first nonce, which keeps the late pages of an earlier pass from matching.</param>
/// <param name="rules">The protocol rules.</param>
internal sealed class RecordStream(
    Configuration configuration,
    int self,
    PageReader reader,
    StreamLimits limits,
    Random random,
    Rules rules
)
{
    /// <summary>The maximum number of rounds that have started and whose results have not been consumed.</summary>
    public const int MaxRounds = 8;

    private const int MaxFollowingPages = 3;

    // The number of rounds that may wait for the other members while the window is smaller than a page. Each can cost a page.
    private const int MaxIncompleteRounds = 2;

    // The stream reads ahead if a lead page takes longer than this fraction of the retry time.
    private const double ReadAheadFraction = 0.04;

    // One in this many rounds sends its request to all members, to find a faster quorum.
    private const int RoundsPerProbe = 16;

    // A page is slow if it takes longer than this fraction of the retry time.
    private const double SlowPageFraction = 0.1;

    // The members together may store more keys than any one of them reports, so the estimate alone must not signal completion.
    private const double MaxEstimatedProgress = 0.99;

    private readonly Queue<Round> _rounds = new(); // The rounds that have received their first page, oldest first.
    private readonly List<RangePage> _earlyPages = []; // Following pages that may have overtaken the current lead page.
    private readonly BulkWindow _window = new();
    private Configuration? _epochConfiguration; // The current configuration, if the epoch has changed since the start.
    private RangeRound? _leadRead; // The request for the next round's first page, which sets that round's key interval.
    private KeyInterval? _unread = KeyInterval.All; // The key interval that no round has covered yet.
    private MemberSet _members;
    private MemberSet _late; // The members that have sent no page since a request to them timed out.
    private MemberSet _agreeing; // The most recent quorum whose members returned identical pages.
    private int? _lead; // The member that supplies the first page of each round, or null for the local member.
    private int? _slowLead; // The member that was most recently slow to supply a round's first page.
    private ulong _nonce = (ulong)random.NextInt64();
    private long _examinedRecords;
    private long _totalRecords;
    private long _nowMs;
    private long _leadDelayMs;
    private BulkAllowance _allowance; // The allowance of the current lead page and its following pages.
    private long _leadBytes; // The size of those pages that have arrived.
    private long _fullPageBytes = long.MaxValue; // The size at which a member last ended a page before its record limit.
    private bool _isWindowSmall; // True if the window, apart from its probes, is smaller than a full page.
    private bool _isMeasuring; // True if the current lead page must cross the network, to adapt the window.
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
    public List<(int Member, RangePageRequest Request)> Requests { get; } = [];

    /// <summary>
    /// Gets or sets a value indicating whether a round may read its first page from the local replica. This is worthwhile only if
    /// the local records are likely to match those of the other members.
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

    /// <summary>Updates which members are asked for pages, and repeats the requests that are overdue.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="members">The members that can serve pages, which may include the local member.</param>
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
        _earlyPages.Clear();
        Requests.Clear();
    }

    public void OnPage(RangePage page)
    {
        ReadClock();
        _late = _late.Without(page.From);
        if (_rounds.FirstOrDefault(r => r.Pages.Request.Nonce == page.Nonce) is { } round)
            AddPage(round, page);
        else if (!page.IsSame)
            AddLeadPage(page);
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
        var pages = round.GetCountedPages();
        run = new StreamRun(interval, records)
        {
            Round = number,
            MatchesLocalPage = round.Counted.Contains(self) && Array.TrueForAll(pages, p => p.Entries == lead.Entries),
        };
        _roundsSinceDiscard = last is null ? Math.Min(_roundsSinceDiscard + 1, MaxRounds) : 0;
        if (last is not null)
        {
            // This round covered only part of its key interval, because one member had too many records for a single page.
            // Discard the later rounds, which would leave a gap.
            _rounds.Clear();
            _leadRead = null;
            _unread = unread.After(interval, isReverse);
        }
        // Start later rounds at the member with the most records, so that the other members can cover the same interval in one
        // page. On a tie, prefer the local member, which saves a network transfer. If its records are outdated, however,
        // every other member would send its own page.
        var longest = pages.MaxBy(p =>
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
        _totalRecords = pages.Max(p => p.StoredRecords);
        var estimate = (double)_examinedRecords / Math.Max(1, _totalRecords);
        Progress = IsDone ? 1 : Math.Clamp(estimate, Progress, MaxEstimatedProgress);
        SendRequests();
        return true;
    }

    private void ReadClock() => _nowMs = Math.Max(_nowMs, limits.NowMs());

    private void AddPage(Round round, RangePage page)
    {
        var hadAgreed = HasAgreed(round);
        round.Pages.Add(page.IsSame ? page with { Entries = round.Lead.Entries } : page);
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
        IsSufficient(round.Pages.Counted) && (GetAwaitedMembers(round) - _late - round.Pages.Responded).IsEmpty;

    private bool HasAgreed(Round round) => configuration.Votes.IsQuorum(round.Agreeing);

    // Each page costs its sender a read of the whole interval, so further members are asked only if the quorum fails to agree.
    private MemberSet GetAskedMembers(Round round)
    {
        var hasFailed = round.Agreeing != round.Pages.Responded || IsSlow(round.Pages) || !(round.Quorum - _members).IsEmpty;
        return round.Quorum.IsEmpty || (hasFailed && !HasAgreed(round)) ? _members : round.Quorum & _members;
    }

    private bool IsSlow(RangeRound round) => _nowMs - round.StartedMs > SlowPageFraction * limits.RetryMs;

    // Even after a quorum has returned identical pages, the round waits for the local replica's page if it was requested. That
    // page shows whether later rounds can read their records locally.
    private MemberSet GetAwaitedMembers(Round round) =>
        HasAgreed(round) ? GetAskedMembers(round) & MemberSet.Empty.With(self) : _members;

    private void AddLeadPage(RangePage page)
    {
        _earlyPages.Add(page);
        while (_earlyPages.Find(early => early.Nonce == _leadRead?.Request.Nonce) is { } lead)
        {
            _earlyPages.Remove(lead);
            if (_leadRead!.Add(lead))
                AddRound(lead);
        }
        _earlyPages.RemoveRange(0, Math.Max(0, _earlyPages.Count - (_leadRead?.Request.FollowingPages ?? 0)));
    }

    private void AddRound(RangePage lead)
    {
        var request = _leadRead!.Request;
        _leadDelayMs = Math.Max(_leadDelayMs, _nowMs - _leadRead.StartedMs);
        if (IsSlow(_leadRead))
            _slowLead = lead.From;
        var interval = request.Interval.Through(lead.End, request.IsReverse);
        var pages = CreateRound(request with { Nonce = ++_nonce, Interval = interval, LeadHash = lead.Hash, FollowingPages = 0 });
        pages.Add(lead with { HasMore = false, LastSkipped = null });
        var isProbe = StartedRounds % RoundsPerProbe == 0 || !_agreeing.Contains(lead.From);
        var quorum = MayLeadLocally && _members.Contains(self) ? _agreeing.With(self) : _agreeing;
        _rounds.Enqueue(new Round(StartedRounds, request.Interval, lead, pages) { Quorum = isProbe ? [] : quorum });
        // The lead has already read the following page, so its round keeps the number of the round that requested it.
        _leadRead = request.GetFollowing(lead) is { } following ? CreateRound(following) : null;
        _leadRead?.Selected = [lead.From];
        Measure(request, lead);
        _unread = request.Interval.After(interval, request.IsReverse);
        ChooseDirection((lead.Totals, lead.StoredRecords));
    }

    private void Measure(RangePageRequest request, RangePage lead)
    {
        var records = lead.Entries.Count + lead.SkippedRecords;
        var bytes = lead.Entries.Sum(entry => (long)Batching.SizeOf(entry.Key, entry.Record!));
        _window.CountRecords(records, bytes);
        _leadBytes += bytes;
        if (lead.HasMore && records < request.MaxRecords)
            _fullPageBytes = Math.Max(bytes, BulkWindow.MinBytes);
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
            CheckTimeout(round.Pages);
            Send(round.Pages, GetAskedMembers(round) - round.Pages.Counted);
        }
        var hasCapacity = _leadRead is not null || CanStartRound();
        if (_unread is not null && hasCapacity)
            RequestLeadPage(_unread);
    }

    private bool CanStartRound() =>
        _rounds.Count + GetReadAhead() < MaxRounds
        && !(_isWindowSmall && _rounds.Count(round => !IsComplete(round)) >= MaxIncompleteRounds);

    private void RequestLeadPage(KeyInterval interval)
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

    // The window also limits a local lead page, because the other members respond with their own pages if they differ.
    private RangeRound StartLeadRead(KeyInterval interval)
    {
        StartedRounds++;
        _allowance = _window.GetAllowance(_nowMs);
        var fullPages = Math.Max((double)_allowance.Records / limits.PageRecords, (double)_allowance.Bytes / _fullPageBytes);
        var pages = (int)Math.Min(Math.Ceiling(fullPages), Math.Min(1 + GetReadAhead(), _allowance.Records));
        var records = Math.Min(_allowance.Records / pages, limits.PageRecords);
        if (!_allowance.IsProbe)
            _isWindowSmall = fullPages < 1;
        _isMeasuring = fullPages < 1 && (_allowance.IsProbe || _window.IsGrowing);
        _leadBytes = 0;
        _leadDelayMs = 0;
        return CreateRound(
            new RangePageRequest(self, ++_nonce, interval, _isReverse, records, RangePageContent.Records)
            {
                Reader = reader,
                SkippedShards = SkippedShards,
                FollowingPages = pages - 1,
            }
        );
    }

    // Reading ahead hides a long round trip, but is wasted while members with different records cause rounds to be discarded.
    private int GetReadAhead() =>
        _leadDelayMs > ReadAheadFraction * limits.RetryMs ? Math.Min(MaxFollowingPages, _roundsSinceDiscard / 2) : 0;

    private RangeRound CreateRound(RangePageRequest request) =>
        new(request, _epochConfiguration ?? configuration, rules)
        {
            StartedMs = _nowMs,
            RetryAtMs = _nowMs + _window.GetTimeoutMs(limits.RetryMs),
        };

    // A retry keeps the nonce, because a slow member's page could otherwise always arrive too late.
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
    private sealed record Round(long Number, KeyInterval Unread, RangePage Lead, RangeRound Pages)
    {
        // The members that receive the request first. An empty set means all members.
        public MemberSet Quorum { get; init; }

        public MemberSet Agreeing => Pages.GetSendersOf(Lead.Entries);
    }
}
