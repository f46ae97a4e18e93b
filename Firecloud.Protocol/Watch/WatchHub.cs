// Notifies the watchers on one node of changed keys (see watches in docs/internals/protocol.md).
//
// The hub polls the change logs of all members. A log entry is only a hint, so the hub reads the key with a normal get and
// publishes the result. Watchers therefore see only chosen values, in order for each key, regardless of which node owns the
// shard.
//
// A watcher starts by reading its keys from a quorum. Each member of that quorum later logs any write that this read did not
// return. The hub tracks the members whose logs it has received without gaps since the read (the watch quorum). Quorums
// intersect, so at least one of these members reports the write. If these members no longer form a quorum, all watchers receive a
// gap event and read their keys again.
//
// Watch requests and log pages may be delayed, duplicated or lost, but each get has exactly one result. The hosting actor drains
// the output lists after each input.
using System.Runtime.InteropServices;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;

namespace Firecloud.Protocol.Watch;

/// <summary>Polls the members' change logs and notifies watchers, for as long as the node has any watchers.</summary>
/// <param name="configuration">The cluster configuration.</param>
/// <param name="self">The member index of the local node.</param>
/// <param name="limits">The node's watch limits.</param>
/// <param name="random">The random source for channel IDs.</param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class WatchHub(Configuration configuration, int self, WatchLimits limits, Random random, Rules? rules = null)
{
    private const long UnresponsiveAfterMs = 3000; // A healthy member responds to a poll within half of this time.

    // The delay before the next poll of a member whose last response contained only unwatched keys.
    private const long IdlePollDelayMs = 20;

    private const long MinResponseIntervalMs = 5; // The minimum interval between two responses to one watcher.

    // The interval between responses grows by 1 ms for every 20 waiting watchers, so that a busy node sends larger batches.
    private const int WatchersPerMs = 20;

    // How long the start of a watch waits for poll responses from all reachable members. After this time, a quorum is enough.
    private const long StartWaitForMembersMs = 200;
    private const long StartWaitForKeysMs = 1000;

    // The number of responses after which a flush ends. Each response causes a request, and the node drops the requests that
    // exceed the backlog of the hosting actor.
    private const int MaxResponsesPerFlush = 1024;

    // The number of keys that one flush examines for the starting watchers of one principal before the others must wait. A
    // request of a few bytes can resume from the oldest entry of every change log.
    private const int MaxStartKeysPerFlush = 64 << 10;

    private readonly Dictionary<string, long> _startKeysByPrincipal = [];
    private readonly Rules _rules = rules ?? Rules.Protocol;
    private readonly ChangeFeed[] _feeds = [.. Enumerable.Range(0, Votes.MaxMembers).Select(_ => new ChangeFeed())];
    private readonly WatchChannels _channels = new(limits);
    private readonly ChangedKeyReader _reader = new(limits, (rules ?? Rules.Protocol).Watches);
    private Configuration _configuration = configuration;

    // The resume token of the node's first watcher. Polling of each member's change log starts at the position in this token.
    private WatchToken? _firstToken;
    private MemberSet _reachable;

    // The conditions that can end the wait of any watcher, as of the last flush. Null if the configuration has changed since.
    private (MemberSet Tailed, bool IsUnavailable, bool AreReadsFailing)? _health;
    private ulong _nonce;
    private long _startedMs = -1;

    /// <summary>Gets the change log poll requests to send to members.</summary>
    public List<(int Member, ChangesRequest Request)> PollRequests { get; } = [];

    /// <summary>
    /// Gets the keys that the hosting actor must read. Each result must be passed to <see cref="OnReadCompleted"/>.
    /// </summary>
    public List<Key> KeysToRead => _reader.KeysToRead;

    /// <summary>
    /// Gets the responses to send to watchers. Each is a <see cref="WatchResponse"/> or a rejection. Watchers at the same
    /// position share one response object.
    /// </summary>
    public List<(ReplyTarget ReplyTo, object Response)> Responses => _channels.Responses;

    /// <summary>Gets a value indicating whether the node has no watchers.</summary>
    public bool IsIdle => _startedMs < 0;

    /// <summary>
    /// Gets a value indicating whether work is due within the next few milliseconds. The hosting actor should then tick more
    /// often.
    /// </summary>
    public bool IsBusy =>
        _reader.IsBusy || !MembersWhere(f => f.NextPollMs is not null).IsEmpty || _channels.Active.All.Count > 0;

    private Votes Votes => _configuration.Votes;

    private MemberSet WatchQuorumMembers => MembersWhere(f => f.CountsTowardsQuorum);

    private bool HasWatchers => _channels.All.Any(c => c.HasStartedWatchers);

    /// <summary>
    /// Switches to a new cluster configuration. If a member has been replaced, the local copy of that member's change log is
    /// discarded. The watchers of shards that have moved are restarted, so that they learn of the move immediately.
    /// </summary>
    public void SetConfiguration(Configuration next, long nowMs)
    {
        for (var i = 0; i < _feeds.Length; i++)
        {
            var isUnchanged =
                i < next.Members.Count && i < _configuration.Members.Count && next.Members[i] == _configuration.Members[i];
            if (!isUnchanged)
                _feeds[i] = new ChangeFeed();
            _feeds[i].RequestSentMs = null;
        }
        _configuration = next;
        _health = null;
        _reader.DiscardMovedKeys(next);
        foreach (var channel in _channels.All.Where(c => c.Fingerprint != GetFingerprint(c)))
            Restart(channel, nowMs);
        if (!IsIdle)
            CheckWatchQuorum(nowMs);
    }

    /// <summary>Sets the reachable members.</summary>
    public void SetReachable(MemberSet members)
    {
        for (var i = 0; i < _feeds.Length; i++)
        {
            if ((members - _reachable).Contains(i))
                // A request that was sent before the member became reachable may have been lost.
                _feeds[i].RequestSentMs = null;
        }
        _reachable = members;
    }

    /// <summary>Handles a request that starts or continues a watch.</summary>
    public void OnRequest(WatchRequest request, ReplyTarget replyTo, long nowMs, Requester from = default)
    {
        var watcher = new Watcher(replyTo, from);
        if (!_channels.TryAdmit(request, watcher, nowMs))
            return;
        var channel = _channels.Find(request);
        if (IsIdle)
        {
            _startedMs = nowMs;
            _firstToken = request.Token;
        }
        if (channel is null)
        {
            channel = new WatchChannel(request.Prefix, NewChannelId())
            {
                IsExactKey = request.IsExactKey,
                InAllDatabases = request.InAllDatabases,
                Filter = request.Filter,
                OpenedBy = from,
            };
            channel.Fingerprint = GetFingerprint(channel);
            _channels.Add(channel);
        }
        var extraWaitMs = LongPolls.GetExtraWaitMs(request);
        var timeoutAtMs = nowMs + LongPolls.TimeoutMs + extraWaitMs;
        channel.LastRequestMs = Math.Max(channel.LastRequestMs, nowMs + extraWaitMs);
        _channels.Active.Add(channel);
        // A waiting request shares the channel's prefixes, because only the channel is charged for their size.
        if (channel.CanContinueFrom(request.Channel, request.After))
            channel.Waiting.Add((watcher, request with { Prefix = channel.Prefix, Filter = channel.Filter }, timeoutAtMs));
        else
            QueueStart(channel, watcher, request.Token, nowMs);
    }

    /// <summary>Handles a page of a member's change log.</summary>
    public void OnChangesResponse(ChangesResponse response, long nowMs)
    {
        if (IsIdle || response.From >= _configuration.Members.Count)
            return;
        ReplayRecentEntries();
        var feed = _feeds[response.From];
        feed.RequestSentMs = null;
        feed.LastResponseMs = nowMs;
        var knownEntries = feed.Next - response.After;
        if (feed.LogId != response.LogId || knownEntries < 0)
        {
            // This member's change log is new or has skipped entries. It counts toward the quorum only if no watcher needs the
            // missing entries, because the other members' logs may drop the same entries later.
            feed.CountsTowardsQuorum = !HasWatchers || CoversWatch(response, nowMs);
            feed.Reset(response.LogId, response.After);
            knownEntries = 0;
            CheckWatchQuorum(nowMs);
        }
        foreach (var change in response.Changes.Skip((int)Math.Min(knownEntries, int.MaxValue)))
            ProcessLogEntry(feed, feed.Add(change), change);
        // Delay the next poll if none of the changed keys is watched. Otherwise, every batch of unrelated writes would cause a
        // poll and a response for each member.
        if (response is { IsCaughtUp: true, Changes.Count: > 0 } && !response.Changes.Any(c => _channels.IsWatched(c.Key)))
            feed.NextPollMs = nowMs + IdlePollDelayMs;
        if (response.IsCaughtUp)
            feed.CaughtUpNonce = Math.Max(feed.CaughtUpNonce, response.Nonce);
        if (_reader.DiscardIfOverLimit())
            RestartWatchers(nowMs);
    }

    // Returns true if the first page received from a member's log reaches back to the time when the watchers started. If it does
    // not, entries may be missing, and that log cannot be relied on to report every change.
    private bool CoversWatch(ChangesResponse page, long nowMs) =>
        (page.After == 0 && nowMs - page.AgeMs <= _startedMs)
        || _firstToken?.Positions.Contains(new LogPosition(page.From, page.LogId, page.After)) == true;

    /// <summary>Handles the result of a read of a changed key, whether the read succeeded or failed.</summary>
    public void OnReadCompleted(Key key, in OperationResult result, long nowMs)
    {
        if (_reader.OnReadCompleted(key, result, nowMs) is { } state)
            _channels.Publish(state);
    }

    /// <summary>Removes the state of idle watchers, and retries the reads of changed keys that are due.</summary>
    public void OnTick(long nowMs)
    {
        if (IsIdle)
            return;
        _channels.RemoveIdle(nowMs);
        if (_channels.All.Count == 0)
        {
            ResetToIdle();
            return;
        }
        foreach (var feed in _feeds)
            feed.RemoveSettled();
        _reader.RetryDueReads(nowMs);
    }

    /// <summary>Fills the output lists with the reads, poll requests and responses that are due.</summary>
    public void Flush(long nowMs)
    {
        if (IsIdle)
            return;
        _startKeysByPrincipal.Clear();
        ReplayRecentEntries();
        _reader.StartReads(nowMs);
        PollMembers(nowMs);
        var responding = MembersWhere(f => nowMs - f.LastResponseMs < UnresponsiveAfterMs);
        // Restart the watchers if a quorum responds but too few members have complete change logs, because changes could be
        // missed. A member's log is incomplete if the member restarted after the watchers started.
        if (Votes.IsQuorum(responding) && !CanContinueWithoutGap(WatchQuorumMembers & responding))
            RestartWatchers(nowMs);
        var tailed = WatchQuorumMembers & responding;
        var suspension = _configuration.Placement.SuspensionReason;
        var hasNoQuorum = nowMs - _startedMs >= UnresponsiveAfterMs && !Votes.IsQuorum(responding);
        // If reads keep failing, reject only the watchers of the affected keys. A single key can be unreadable while it is locked
        // by a transaction that depends on an unavailable cell.
        var areReadsFailing = nowMs - _reader.FailingSinceMs >= UnresponsiveAfterMs;
        var health = (tailed, suspension is not null || hasNoQuorum, areReadsFailing);
        if (health != _health)
        {
            _health = health;
            foreach (var channel in _channels.All)
                _channels.Active.Add(channel);
        }
        _channels.Active.AddDue(nowMs);
        var maxResponses = Responses.Count + MaxResponsesPerFlush;
        for (var visits = _channels.Active.All.Count; visits > 0 && Responses.Count < maxResponses; visits--)
        {
            var channel = _channels.Active.First;
            if (CanContinueWithoutGap(tailed) && !CanContinueWithoutGap(tailed - channel.ExcludedMembers))
                Restart(channel, nowMs);
            if (suspension is not null)
                _channels.RejectAll(channel, suspension);
            else if (hasNoQuorum || (areReadsFailing && _reader.MayHavePendingKey(channel)))
                RejectWatchers(channel, responding);
            else
                RespondToWatchers(channel, nowMs);
            _channels.Active.EndVisit();
        }
    }

    private void PollMembers(long nowMs)
    {
        for (var i = 0; i < _configuration.Members.Count; i++)
        {
            var feed = _feeds[i];
            if (nowMs < feed.NextPollMs)
                continue;
            feed.NextPollMs = null;
            if (!_reachable.Contains(i) || nowMs - feed.RequestSentMs < UnresponsiveAfterMs)
                continue;
            feed.RequestSentMs = nowMs;
            var startPosition = _firstToken?.Positions.FirstOrDefault(p => p.Member == i) ?? default;
            var (log, next) = feed.LogId == 0 ? (startPosition.LogId, startPosition.Next) : (feed.LogId, feed.Next);
            var hasWaitingStart = _channels.Active.All.Any(c => c.PendingStarts.Exists(o => o.Nonce > feed.CaughtUpNonce));
            PollRequests.Add((i, new ChangesRequest(self, _configuration.Epoch, log, next, ++_nonce, hasWaitingStart)));
        }
    }

    // Replays the recent change log entries for the newly watched keys, because a write that is already logged may commit only
    // after the watcher has started. One pass serves all channels that were opened since the last flush or log page.
    private void ReplayRecentEntries()
    {
        if (!_channels.NeedsReplay)
            return;
        foreach (var feed in _feeds)
        {
            foreach (var (position, change) in feed.EntriesFrom(feed.Next - ChangeLog.LookBack))
            {
                if (_channels.IsNewlyWatched(change.Key) && change.Version > _reader.GetAbandonedVersion(change.Key))
                    ProcessLogEntry(feed, position, change);
            }
        }
        _channels.EndReplay();
    }

    private void QueueStart(WatchChannel channel, Watcher watcher, WatchToken? token, long nowMs)
    {
        channel.PendingStarts.Add(new PendingWatchStart(watcher, token, channel.Next, _nonce + 1, nowMs));
        _channels.Active.Add(channel);
        foreach (var feed in _feeds)
            feed.RequestSentMs = null; // Force a new poll, which requests an immediate response.
    }

    private void ProcessLogEntry(ChangeFeed feed, long position, in Change change)
    {
        // Ignore entries from a log that has gaps, because the members with complete logs form a quorum and report every change.
        // A restarted member's log would only add old changes copied by anti-entropy.
        if (!feed.CountsTowardsQuorum || !_channels.IsWatched(change.Key) || !WatchedShards.IsOwnChange(_configuration, change))
            return;
        if (_reader.OnLogEntry(change, feed.LastResponseMs) is { } pending)
            feed.TrackUnsettled(position, pending);
    }

    private bool CanContinueWithoutGap(MemberSet tailedMembers) =>
        _rules.Watches.CanContinueWithoutGap(_rules.Quorums, Votes, tailedMembers);

    // Restarts all watchers if the members with complete change logs no longer form a quorum, because changes could be missed.
    private void CheckWatchQuorum(long nowMs)
    {
        if (HasWatchers && !CanContinueWithoutGap(WatchQuorumMembers))
            RestartWatchers(nowMs);
    }

    // Restarts all watchers, because changes may have been missed. The watchers read all their keys again, so past gaps in the
    // members' logs no longer matter.
    private void RestartWatchers(long nowMs)
    {
        _startedMs = nowMs;
        foreach (var feed in _feeds)
            feed.CountsTowardsQuorum = feed.LogId != 0;
        foreach (var channel in _channels.All)
            Restart(channel, nowMs);
    }

    private void Restart(WatchChannel channel, long nowMs)
    {
        _channels.Reset(channel, NewChannelId());
        channel.Fingerprint = GetFingerprint(channel);
        foreach (var (watcher, request, _) in channel.Waiting)
            QueueStart(channel, watcher, request.Token, nowMs);
        channel.Waiting.Clear();
    }

    private ulong GetFingerprint(WatchChannel channel) =>
        _configuration.Placement is { HasOtherCells: true } placement
            ? WatchedShards.GetFingerprint(placement.Map, placement.Cell, channel.ExactKey)
            : WatchedShards.Unmoved;

    private void RespondToWatchers(WatchChannel channel, long nowMs)
    {
        CompleteStarts(channel, nowMs);
        if (nowMs < channel.NextResponseMs)
            return;
        Dictionary<long, WatchResponse>? responses = null;
        var waiting = channel.Waiting;
        var kept = 0;
        for (var i = 0; i < waiting.Count; i++)
        {
            var (watcher, request, timeoutAtMs) = waiting[i];
            if (request.After == channel.Next && nowMs < timeoutAtMs)
                waiting[kept++] = waiting[i];
            else if (!channel.CanContinueFrom(request.Channel, request.After))
                // The changes that the watcher needs next are no longer buffered, so restart the watch from its resume token.
                QueueStart(channel, watcher, request.Token, nowMs);
            else
            {
                responses ??= [];
                if (!responses.TryGetValue(request.After, out var response))
                {
                    response = channel.CreateResponse(request.After, CreateToken(channel)) with
                    {
                        ExtraWaitMs = _channels.ExtraWaitMs,
                    };
                    responses[request.After] = response;
                }
                _channels.Reply(watcher, response);
            }
        }
        if (responses is not null)
            channel.NextResponseMs = nowMs + MinResponseIntervalMs + waiting.Count / WatchersPerMs;
        waiting.RemoveRange(kept, waiting.Count - kept);
    }

    private void CompleteStarts(WatchChannel channel, long nowMs)
    {
        foreach (var start in channel.PendingStarts.ToArray())
        {
            if (_startKeysByPrincipal.GetValueOrDefault(GetPrincipal(start)) >= MaxStartKeysPerFlush)
                continue;
            var responded = MembersWhere(f => f.CaughtUpNonce >= start.Nonce && nowMs - f.LastResponseMs < UnresponsiveAfterMs);
            if (!CanContinueWithoutGap(responded & WatchQuorumMembers))
                continue;
            // Wait briefly for all reachable members to respond. The resume token records a log position for each member that
            // responds, so the token then stays usable even if some members fail.
            var waitedMs = nowMs - start.ReceivedMs;
            if (!(_reachable - responded).IsEmpty && waitedMs < StartWaitForMembersMs)
                continue;
            // Delay the start of the watch until earlier writes are published, so that the watcher does not mistake them for new
            // changes.
            if (start.UnsettledKeys is null)
            {
                start.UnsettledKeys = _reader.GetPendingKeys(channel, out var examined);
                CountStartKeys(start, examined);
            }
            if (start.UnsettledKeys.Exists(p => !p.IsSettled) && waitedMs < StartWaitForKeysMs)
                continue;
            channel.HasStartedWatchers = true;
            channel.PendingStarts.Remove(start);
            var missed = start.Token is null ? null : Resume(channel, start, responded);
            var response = new WatchResponse(channel.Id, channel.Next, CreateToken(channel), IsNewChannel: true, null, [])
            {
                Fingerprint = channel.Fingerprint,
                ExtraWaitMs = _channels.ExtraWaitMs,
            };
            _channels.Reply(start.Watcher, missed?.AddTo(response) ?? response);
        }
    }

    // Returns the keys that may have changed since the watcher's resume token, or null if they cannot be determined. The result
    // combines the keys in the change logs of a quorum with the keys published since the watch request arrived.
    private MissedKeys? Resume(WatchChannel channel, PendingWatchStart start, MemberSet responded)
    {
        var covered = MemberSet.Empty;
        var keys = channel.CanContinueFrom(channel.Id, start.After) ? channel.KeysFrom(start.After) : null;
        if (keys is null)
            return null;
        // Tell the watcher to read these keys itself, because this node's reads of them are still pending. Such a read may have
        // started before the watch request, so its result may be older than a value that the watcher has already seen.
        foreach (var pending in start.UnsettledKeys!.Where(p => !p.IsSettled))
            keys.Add(pending.Key, pending.HasLoggedDeletion);
        var counted = WatchQuorumMembers - channel.ExcludedMembers;
        foreach (var position in start.Token!.Positions.Where(p => counted.Contains(p.Member)))
        {
            var feed = _feeds[position.Member];
            if (!_rules.Watches.IsSameLog(position.LogId, feed.LogId) || !feed.RetainsFrom(position.Next))
                continue;
            covered = covered.With(position.Member);
            CountStartKeys(start, feed.Next - position.Next);
            foreach (var (_, change) in feed.EntriesFrom(position.Next))
            {
                if (channel.Covers(change.Key))
                    keys.Add(change.Key, change.MayRemoveValue);
            }
        }
        if (!Votes.IsQuorum(covered & responded) || !keys.FitIntoResponse)
            return null;
        channel.ExcludedMembers = MembersWhere(_ => true) - covered;
        return keys;
    }

    private static string GetPrincipal(PendingWatchStart start) => start.Watcher.From.Principal ?? "";

    private void CountStartKeys(PendingWatchStart start, long count) =>
        CollectionsMarshal.GetValueRefOrAddDefault(_startKeysByPrincipal, GetPrincipal(start), out _) += count;

    private void RejectWatchers(WatchChannel channel, MemberSet responding) =>
        _channels.RejectAll(
            channel,
            $"This node cannot track changes, because too few members are responding or its reads are failing. The responding members have {Votes.CountVotes(responding)} votes ({Votes.Quorum} are required). Use another node."
        );

    private WatchToken CreateToken(WatchChannel channel)
    {
        var positions = new List<LogPosition>();
        for (var i = 0; i < _configuration.Members.Count; i++)
        {
            if (_feeds[i] is { CountsTowardsQuorum: true } feed && !channel.ExcludedMembers.Contains(i))
                positions.Add(new LogPosition(i, feed.LogId, feed.FirstUnsettledPosition));
        }
        return new WatchToken(positions);
    }

    private void ResetToIdle()
    {
        for (var i = 0; i < _feeds.Length; i++)
            _feeds[i] = new ChangeFeed();
        _reader.Reset();
        _startedMs = -1;
        _firstToken = null;
    }

    private MemberSet MembersWhere(Predicate<ChangeFeed> predicate)
    {
        var members = MemberSet.Empty;
        for (var i = 0; i < _configuration.Members.Count; i++)
        {
            if (predicate(_feeds[i]))
                members = members.With(i);
        }
        return members;
    }

    private ulong NewChannelId() => (ulong)random.NextInt64(1, long.MaxValue);
}
