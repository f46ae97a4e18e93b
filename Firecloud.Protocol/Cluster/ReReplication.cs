// Copies every value that was chosen in an earlier epoch to a quorum of the current epoch (see reconfiguration in
// docs/internals/protocol.md). Paged quorum reads list all keys in byte order, including the reserved ones. If no quorum has
// accepted the newest version of a key, the key is read from its owner. That read is sufficient, because an owner completes a get
// only after a quorum of the current epoch has accepted the newest version.
//
// Pages and responses may be delayed, duplicated or lost, so OnTick retries requests. Pages from another epoch are ignored,
// because a member that has not installed the current epoch may still accept writes of the previous one.
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Ranges;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Streaming;

namespace Firecloud.Protocol.Cluster;

/// <summary>Copies every key to a quorum of the new configuration after a membership change.</summary>
/// <param name="configuration">The new configuration, in which a quorum must store every key.</param>
/// <param name="self">The index of the local member.</param>
/// <param name="random">
/// The source of the first nonce. Only the nonce ties a page to its interval, so a late page of an earlier re-replication must
/// never match.
/// </param>
/// <param name="rules">The protocol rules, which tests can override. Null selects the production rules.</param>
internal sealed class ReReplication(Configuration configuration, int self, Random random, Rules? rules = null)
{
    private const int MaxConcurrentGets = 128;
    private const int GetTimeoutMs = 5000;
    private const int RetryIntervalMs = 500;
    private const int MaxRetryIntervalMs = 4000;

    // The members together may store more keys than any one of them reports, so the estimate alone must not signal completion.
    private const double MaxEstimatedProgress = 0.99;

    private readonly Queue<Key> _keysToRead = new();
    private KeyInterval? _remaining = KeyInterval.All;
    private RangeRound? _round;
    private MemberSet _activeMembers;
    private ulong _nonce = (ulong)random.NextInt64();
    private long _listedKeys;
    private int _getsInFlight;
    private long _nowMs;

    /// <summary>Gets the page requests that the caller must send to the members' replicas.</summary>
    public List<(int Member, RangePageRequest Request)> PageRequests { get; } = [];

    /// <summary>Gets the read requests that the caller must submit to the local gateway.</summary>
    public List<PendingRequest> Gets { get; } = [];

    /// <summary>Gets a callback that runs when the completion of a get has added further <see cref="Gets"/>.</summary>
    public Action<ReReplication>? GetsAdded { get; init; }

    /// <summary>Gets a value indicating whether every key has been replicated to a quorum of the current epoch.</summary>
    public bool IsDone => _remaining is null && _keysToRead.Count == 0 && _getsInFlight == 0;

    /// <summary>Gets the estimated fraction of the keys that have been listed, from 0 to 1. It never decreases.</summary>
    public double Progress { get; private set; }

    /// <summary>Updates which members are asked for pages, and repeats the page requests that are overdue.</summary>
    /// <param name="nowMs">The current time of a monotonic clock, in milliseconds.</param>
    /// <param name="activeMembers">The reachable voting members.</param>
    public void OnTick(long nowMs, MemberSet activeMembers)
    {
        _activeMembers = activeMembers & configuration.Votes.AllMembers;
        Advance(nowMs);
    }

    /// <summary>Handles a page from a replica.</summary>
    public void OnPage(RangePage page, long nowMs)
    {
        if (_round is null || page.Nonce != _round.Request.Nonce)
            return;
        _round.Add(page);
        Advance(nowMs);
    }

    private void Advance(long nowMs)
    {
        _nowMs = nowMs;
        // Wait for all active members, not just a quorum. More responses can prove more keys replicated, which saves their gets.
        if (_round is { HasQuorum: true } && (_activeMembers - _round.Responded).IsEmpty)
            CompleteRound(_round);
        while (_getsInFlight < MaxConcurrentGets && _keysToRead.TryDequeue(out var key))
        {
            _getsInFlight++;
            Gets.Add(new ReReplicationGet(this, key));
        }
        if (_remaining is not null && _keysToRead.Count < MaxConcurrentGets)
            RequestPages(_round ??= CreateRound(_remaining));
    }

    private RangeRound CreateRound(KeyInterval interval)
    {
        var request = new RangePageRequest(
            self,
            ++_nonce,
            interval,
            IsReverse: false,
            RangePageServer.MaxEntries,
            RangePageContent.Keys
        )
        {
            Reader = PageReader.Reconfigurator,
        };
        return new RangeRound(request, configuration, rules ?? Rules.Protocol) { StartedMs = _nowMs, RetryAtMs = _nowMs };
    }

    // A retry keeps the nonce, because a slow member's page could otherwise always arrive too late.
    private void RequestPages(RangeRound round)
    {
        if (_nowMs >= round.RetryAtMs)
        {
            round.Selected = [];
            round.RetryAtMs = _nowMs + Math.Min(RetryIntervalMs + _nowMs - round.StartedMs, MaxRetryIntervalMs);
        }
        foreach (var member in _activeMembers - round.Selected - round.Counted)
            PageRequests.Add((member, round.Request));
        round.Selected = _activeMembers;
    }

    private void CompleteRound(RangeRound round)
    {
        var (keys, last) = round.Merge();
        foreach (var key in keys)
        {
            if (!key.IsDecided) // This includes deleted keys, because another member may still have the old value.
                _keysToRead.Enqueue(key.Key);
        }
        _round = null;
        _remaining = last is { } end ? round.Request.Interval.After(end.Span, isReverse: false) : null;
        _listedKeys += keys.Count;
        var estimate = (double)_listedKeys / Math.Max(1, round.GetStatistics().Keys);
        Progress = _remaining is null ? 1 : Math.Clamp(estimate, Progress, MaxEstimatedProgress);
    }

    private void OnGetCompleted(Key key, in OperationResult result)
    {
        _getsInFlight--;
        if (result.Kind != ResultKind.Done)
            _keysToRead.Enqueue(key);
        else if (_getsInFlight == MaxConcurrentGets / 2)
        {
            // A move reads every key, so waiting for the next tick would limit its rate. A failed get waits for the tick.
            Advance(_nowMs);
            GetsAdded?.Invoke(this);
        }
    }

    private sealed class ReReplicationGet(ReReplication reReplication, Key key) : PendingRequest(key, Operation.Get, GetTimeoutMs)
    {
        public override void Complete(in OperationResult result) => reReplication.OnGetCompleted(Key, result);
    }
}
