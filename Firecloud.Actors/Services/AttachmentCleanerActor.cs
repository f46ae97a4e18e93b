// The attachment cleaner removes the keys of the locks whose holders have crashed. Every member runs one.
//
//   Receives               From              Sends
//   MembershipViewChanged  NodeActor         StoreQuery to the replica, if this member has just become usable
//   StoreQueryCompleted    ReplicaActor      StoreQuery, until it has listed all heads and buckets
//   AttachmentStored       ReplicaActor (*)  PendingRequest to the coordinator, to check a lock or prune a bucket
//   Tick                   its timer         PendingRequest to the coordinator, to check the locks that are due
//   CleanupEnded           its own task      nothing
//
// NodeActor forwards the message marked (*).
using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Storage;

namespace Firecloud.Actors.Services;

/// <summary>
/// Runs <see cref="AttachmentCleanup"/> for each lock with attached keys when its lease is due, and for each bucket that has
/// grown. The lowest-numbered responsive member goes first. The others follow, because its store may be full or behind.
/// </summary>
/// <param name="node">The context of the node.</param>
/// <param name="replica">The node's replica actor.</param>
/// <param name="coordinator">The node's coordinator actor.</param>
internal sealed class AttachmentCleanerActor(NodeContext node, IActorRef replica, IActorRef coordinator)
    : UntypedActor,
        IWithTimers
{
    private const int TickMs = 100;
    private const int RetryAfterMs = 250;
    private const int FollowAfterMs = 500;
    private const int TimeoutMs = 10_000;
    private const int MaxConcurrentCleanups = 32;

    private readonly PhaseRunner _runner = new(coordinator, new Flow("(attachment cleaner)", isUser: false));
    private readonly TransactionContext _transactions = new(
        node.Time.MonotonicMs,
        RandomId.Next128,
        () => node.Shared.Limits,
        () => node.OtherCells.Placement.Map
    );

    // The heads and buckets by the cluster time at which they are due. An entry is outdated unless _dueMs has the same time.
    private readonly PriorityQueue<Key, long> _queue = new();
    private readonly Dictionary<Key, long> _dueMs = [];
    private readonly HashSet<Key> _running = [];
    private KeyQuery? _query;
    private bool _isUsable;
    private bool _isFirst;

    public ITimerScheduler Timers { get; set; } = null!;

    private long NowMs => node.Shared.ClusterTime.LatestMs;

    protected override void PostStop() => _runner.Stop();

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case MembershipViewChanged view:
                _isFirst = view.IsFirstResponsive(node.Self);
                SetUsable(view.Usable.Contains(node.Self));
                break;
            case AttachmentStored stored when _isUsable && NeedsCleanup(stored.Key, stored.Value):
                Schedule(stored.Key, NowMs);
                break;
            case StoreQueryCompleted completed when completed.Query == _query:
                OnListed(_query, completed);
                break;
            case KeyQuery query when query == _query:
                replica.Tell(query, Self);
                break;
            case CleanupEnded ended:
                _running.Remove(ended.Key);
                if (_isUsable && ended.NextMs is { } nextMs)
                    Schedule(ended.Key, nextMs);
                break;
            case Status.Failure failure:
                throw new InvalidOperationException("The attachment cleaner has failed.", failure.Cause);
        }
        StartDue();
    }

    private static bool NeedsCleanup(Key key, byte[] value) =>
        AttachmentKeys.IsHead(key.Span) || (AttachmentKeys.Contains(key.Span) && AttachmentBucket.NeedsPruning(value));

    private void SetUsable(bool isUsable)
    {
        if (isUsable == _isUsable)
            return;
        _isUsable = isUsable;
        _queue.Clear();
        _dueMs.Clear();
        _query = isUsable ? new KeyQuery(AttachmentKeys.Interval) : null;
        if (_query is not null)
            replica.Tell(_query, Self);
    }

    private void OnListed(KeyQuery query, StoreQueryCompleted completed)
    {
        foreach (var key in query.Found)
            Schedule(key, NowMs);
        var remaining = completed.HasRead ? query.Remaining : query.Interval;
        _query = remaining is null ? null : new KeyQuery(remaining);
        if (_query is not null)
            Timers.StartSingleTimer(nameof(KeyQuery), _query, completed.Pause ?? TimeSpan.FromMilliseconds(RetryAfterMs));
    }

    private void Schedule(Key key, long dueMs)
    {
        if (_dueMs.TryGetValue(key, out var scheduledMs) && scheduledMs <= dueMs)
            return;
        _dueMs[key] = dueMs;
        _queue.Enqueue(key, dueMs);
    }

    private void StartDue()
    {
        var nowMs = NowMs - (_isFirst ? 0 : FollowAfterMs);
        while (_running.Count < MaxConcurrentCleanups && _queue.TryPeek(out var key, out var dueMs) && dueMs <= nowMs)
        {
            _queue.Dequeue();
            if (_dueMs.GetValueOrDefault(key) != dueMs)
                continue;
            _dueMs.Remove(key);
            if (_running.Add(key))
                _ = CleanAsync(key).PipeTo(Self);
            else
                Schedule(key, nowMs + TickMs); // The running cleanup may have read the key before its latest write.
        }
        // A timer for the next due time would miss a step of the cluster time.
        if (_queue.Count > 0 && !Timers.IsTimerActive(Tick.Instance))
            Timers.StartSingleTimer(Tick.Instance, Tick.Instance, TimeSpan.FromMilliseconds(TickMs));
    }

    private async Task<CleanupEnded> CleanAsync(Key key)
    {
        var lockName = AttachmentKeys.GetLockName(key.Span).ToArray();
        var cleanup = new AttachmentCleanup(_transactions, lockName, TimeoutMs, _transactions.CreatePriority(NowMs));
        var phases = AttachmentKeys.IsHead(key.Span) ? cleanup.RemoveIfEnded() : cleanup.Prune(key);
        await _runner.RunAsync(phases).ConfigureAwait(false);
        // A change of the owner extends a lease beyond its stored time.
        return cleanup.Failure is not null ? new(key, NowMs + RetryAfterMs)
            : cleanup.HeldUntil is { } heldUntil ? new(key, Math.Max(heldUntil, NowMs + TickMs))
            : new CleanupEnded(key, NextMs: null);
    }

    private sealed record CleanupEnded(Key Key, long? NextMs);

    private sealed class KeyQuery(KeyInterval interval) : StoreQuery
    {
        private const int MaxRecords = 256;

        public override bool IsBulk => true;

        public KeyInterval Interval => interval;

        public List<Key> Found { get; } = [];

        public KeyInterval? Remaining { get; private set; }

        protected override void Read(IOpenStore store)
        {
            var count = 0;
            foreach (var (key, stored) in store.GetRange(interval, isReverse: false, MaxRecords))
            {
                if (stored.Record.Value is { } value && NeedsCleanup(key, value))
                    Found.Add(key);
                count++;
                if (count == MaxRecords)
                    Remaining = interval.After(key.Span, isReverse: false);
            }
        }
    }
}
