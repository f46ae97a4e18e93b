using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Transactions;
using Firecloud.Storage;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Services;

/// <summary>
/// Garbage-collects the unreferenced B-tree pages of large collections, by running a <see cref="PageCollector"/> for each key
/// that has such pages in the local store. See "Garbage collection" in docs/internals/collections.md.
/// </summary>
/// <param name="node">The context of the node.</param>
/// <param name="replica">The node's replica actor.</param>
/// <param name="coordinator">The node's coordinator actor.</param>
internal sealed class PageCollectorActor(NodeContext node, IActorRef replica, IActorRef coordinator) : UntypedActor, IWithTimers
{
    private const int GracePeriodMs = 2000;
    private const int MaxKeysPerQuery = 128;
    private const int MaxBytesPerQuery = 1 << 20;
    private const int MaxSmallPhaseRequests = 16;

    // The pause between scans grows by 1 ms per this many keys read, which limits the load on the replica.
    private const int KeysPerMsOfRest = 10;

    // The minimum number of B-tree pages that one collector may list, and the budget that all collectors of a scan share.
    // Together, these limits bound memory usage and allow at most 4,096 collectors per scan.
    private const int MinListedPages = 128;
    private const int MaxListedPagesPerScan = 8 * PageCollector.MaxListedPages;

    // Writes are throttled while, in the keys being collected, garbage pages outnumber live pages by more than this number.
    private const int MaxExcessPages = 32_768;

    // The write throttling threshold for excess garbage pages that must be kept until a backup ends. It is higher than
    // MaxExcessPages, so that a short backup does not delay writes.
    private const int MaxRetainedPages = 4 * MaxExcessPages;

    // The fixed cost of garbage-collecting one key, expressed as an equivalent number of page deletions.
    private const int PagesPerKey = 16;

    private const int CancellationTimeoutMs = 5000;

    private readonly IActorRef _self = Context.Self;
    private readonly Flow _flow = new("(page collector)", isUser: false);
    private readonly Scan _frequentScan = new(minGarbage: 256, intervalMs: 1000);
    private readonly Scan _fullScan = new(minGarbage: 1, intervalMs: 30_000);
    private readonly Limiter _queries = new(2);
    private readonly Limiter _bulkQueries = new(1);
    private readonly Limiter _smallPhases = new(64);
    private readonly Limiter _largePhases = new(4);
    private readonly HashSet<Key> _running = [];
    private readonly HashSet<int> _cancellingShards = [];

    // The keys whose last garbage collection deleted no pages. They are skipped until the next full scan.
    private readonly HashSet<Key> _deferred = [];

    // The highest record version seen in each shard. Versions only increase, so a key at or below the value from the previous
    // full scan has not been written since.
    private readonly RecordVersion[] _highestSeen = new RecordVersion[node.Configuration.Shards];
    private RecordVersion[] _idleUpTo = new RecordVersion[node.Configuration.Shards];
    private Configuration _configuration = node.Configuration;
    private MemberSet _responsive;
    private MemberSet _full;
    private bool _areWritesRefused;
    private long _lastJobId;
    private long _excessPages;
    private long? _postponedSinceMs;
    private bool _hasPostponedSinceFullScan;

    // The shard in which a running backup last postponed garbage collection, or null once that backup has ended. The postponement
    // metric then reports 0, but its start time is kept in case another backup starts before the work is done.
    private int? _backupShard;
    private bool _hasBackupEnded;

    public ITimerScheduler Timers { get; set; } = null!;

    // The space that remains for writers. One full member does not stop them.
    private long HeadroomBytes =>
        _areWritesRefused ? 0
        : _full.Contains(node.Self) ? long.MaxValue
        : node.Space.Disk.HeadroomBytes;

    private bool IsShortOfSpace => SpacePolicy.MustReleasePages(node.Space, HeadroomBytes);

    protected override void PreStart()
    {
        Rest(_frequentScan);
        Rest(_fullScan);
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case Action continuation:
                continuation();
                break;
            case Tick:
                Start(_fullScan);
                break;
            case MembershipViewChanged view:
                _responsive = view.Usable - view.Avoided - view.WarmingUp;
                _full = view.Full;
                _areWritesRefused = !_full.IsEmpty && !_configuration.Votes.IsQuorum(view.Usable - _full);
                break;
            case ConfigurationInstalled installed:
                _configuration = installed.Record.Configuration;
                break;
            default:
                Unhandled(message);
                break;
        }
        node.IsPageCollectorBehind =
            _excessPages > MaxExcessPages
            || Math.Max(_frequentScan.LastRetainedPages, _fullScan.LastRetainedPages) > MaxRetainedPages;
        node.Counters.GarbagePostponedMs = _hasBackupEnded ? 0 : (node.Time.MonotonicMs() - _postponedSinceMs) ?? 0;
    }

    private void Start(Scan scan)
    {
        if (scan.IsRunning)
            return;
        if (scan == _frequentScan && (IsShortOfSpace || SpacePolicy.MustCollectPages(node.Space)))
            Start(_fullScan);
        if (_backupShard is { } shard)
            CheckBackup(shard);
        if (node.Space.GarbagePages == 0 || (scan == _fullScan && !_hasPostponedSinceFullScan))
            _postponedSinceMs = null;
        if (scan == _fullScan)
        {
            _idleUpTo = [.. _highestSeen];
            _hasPostponedSinceFullScan = false;
            _deferred.Clear();
        }
        scan.IsRunning = true;
        scan.Next = node.Space.GarbagePages >= scan.MinGarbage ? [] : null;
        Continue(scan);
    }

    private void CheckBackup(int shard)
    {
        var hasBackup = true;
        Query(
            priority: 0,
            isBulk: false,
            store => hasBackup = GetBackups(store, shard, node.Configuration.Shards) is not null,
            _ =>
            {
                if (!hasBackup && _backupShard == shard)
                {
                    _backupShard = null;
                    _hasBackupEnded = true;
                }
            }
        );
    }

    private static byte[]? GetBackups(IOpenStore store, int shard, int shards) =>
        store.Get(shard, TransactionKeys.ForBackupList(shard, shards)).Record.Value;

    private void Rest(Scan scan)
    {
        Delay(scan, TimeSpan.FromMilliseconds(scan.IntervalMs + (scan.ReadKeys / KeysPerMsOfRest)), () => Start(scan));
        scan.IsRunning = false;
        scan.ReadKeys = 0;
        scan.LastRetainedPages = scan.RetainedPages;
        scan.RetainedPages = 0;
    }

    private void Continue(Scan scan)
    {
        if (!scan.IsRunning || scan.IsReading)
            return;
        while (scan.ListedPages < MaxListedPagesPerScan && scan.Found.TryDequeue(out var found))
            StartIfDue(scan, found);
        if (scan.Found.Count > 0)
            return;
        if (scan.Next is not { } start)
        {
            Rest(scan);
            return;
        }
        var isCollected = GetShardFilter();
        scan.IsReading = true;
        scan.Next = null;
        Query(
            priority: 0,
            isBulk: false,
            store => scan.Read(store, start, node.Configuration.Shards, isCollected),
            _ =>
            {
                scan.IsReading = false;
                Continue(scan);
            }
        );
    }

    // Selects the shards in which this node collects garbage. Each shard is collected by its preferred owner among the responsive
    // members. If that member's disk is full, it lacks the newest pages, so the preferred member with free space collects too.
    private Predicate<int> GetShardFilter()
    {
        var configuration = _configuration;
        var isCollector =
            configuration.GetPreferredOwner(_responsive) == node.Self
            || configuration.GetPreferredOwner(_responsive - _full) == node.Self;
        return shard => isCollector && configuration.GetRole(shard) is ShardRole.Serving or ShardRole.Importing;
    }

    private void StartIfDue(Scan scan, Candidate found)
    {
        var shard = found.Key.Shard(_configuration.Shards);
        if (scan == _fullScan)
            _highestSeen[shard] = RecordVersion.Max(_highestSeen[shard], found.Modified);
        scan.RetainedPages += found.HasBackup ? found.ExcessPages : 0;
        var isIdle = scan == _fullScan && found.Modified <= _idleUpTo[shard];
        var isDue = found.IsWorthListing || isIdle || IsShortOfSpace;
        if (!isDue || _deferred.Contains(found.Key))
            return;
        // Also postpone garbage collection while the shard is being imported from another cell. B-tree pages arrive before their
        // roots, so live pages are temporarily counted as garbage.
        var isServing = !_configuration.Placement.IsSuspended && _configuration.GetRole(shard) == ShardRole.Serving;
        if (isServing && found.Backups is { } backups && SpacePolicy.MustCancelBackups(node.Space, HeadroomBytes))
            CancelBackups(shard, backups);
        if (found.HasBackup || !isServing)
            Postpone(found.HasBackup ? shard : null);
        else if (_running.Add(found.Key))
        {
            var collector = new PageCollector(found.Key, _configuration.Shards, Rules.Protocol, found.ListedPages);
            scan.ListedPages += found.ListedPages;
            _excessPages += found.ExcessPages;
            Advance(new Job(++_lastJobId, scan, found, collector, collector.Run().GetEnumerator()));
        }
    }

    // Deletes the shard's list of running backups, as if its lease had expired. The backups fail when they next renew it.
    private void CancelBackups(int shard, byte[] backups)
    {
        if (RunningBackup.Decode(backups).Exists(backup => backup.IsRestore) || !_cancellingShards.Add(shard))
            return;
        var delete = new Phase(
            [(TransactionKeys.ForBackupList(shard, _configuration.Shards), Operation.CompareAndSet(backups, null))],
            CancellationTimeoutMs
        );
        Send(delete, priority: 0, () => _cancellingShards.Remove(shard));
    }

    private void Advance(Job job)
    {
        if (!job.Phases.MoveNext())
            End(job);
        else if (job.Phases.Current == PageCollector.GracePeriod)
            Delay(job.Id, TimeSpan.FromMilliseconds(GracePeriodMs), () => Advance(job));
        else if (job.Phases.Current != PageCollector.Listing)
            Send(job.Phases.Current, job.Id, () => Advance(job));
        else
            Query(job.Id, job.Found.IsBulk, job.Collector.List, hasRead =>
            {
                if (hasRead)
                    Advance(job);
                else
                    End(job);
            });
    }

    private void End(Job job)
    {
        var scan = job.Scan;
        var found = job.Found;
        scan.ListedPages -= found.ListedPages;
        _excessPages -= found.ExcessPages;
        _running.Remove(found.Key);
        if (job.Collector.DeletedPages == 0 && found.Garbage >= _frequentScan.MinGarbage)
            _deferred.Add(found.Key);
        if (!job.Collector.IsComplete)
            Postpone();
        Continue(scan);
    }

    private void Postpone(int? backupShard = null)
    {
        _backupShard = backupShard;
        _hasBackupEnded = false;
        _postponedSinceMs = _postponedSinceMs ?? node.Time.MonotonicMs();
        _hasPostponedSinceFullScan = true;
    }

    private void Send(Phase phase, long priority, Action completed)
    {
        var limiter = phase.Requests.Count > MaxSmallPhaseRequests ? _largePhases : _smallPhases;
        limiter.Acquire(priority, () =>
        {
            List<PendingRequest> requests = [];
            phase.Start(requests.Add, _flow, () => Post(OnCompleted));
            coordinator.Tell(requests, ActorRefs.NoSender);
        });

        void OnCompleted()
        {
            completed();
            limiter.Release();
        }
    }

    private void Query(long priority, bool isBulk, Action<IOpenStore> read, Action<bool> completed)
    {
        var limiter = isBulk ? _bulkQueries : _queries;
        var query = new StoreQuery(read, isBulk, pause => Post(() => OnCompleted(pause)));
        limiter.Acquire(priority, () => replica.Tell(query, ActorRefs.NoSender));

        void OnCompleted(TimeSpan? pause)
        {
            completed(pause is not null);
            if (pause > TimeSpan.Zero)
                Delay(limiter, pause.Value, limiter.Release);
            else
                limiter.Release();
        }
    }

    private void Post(Action continuation) => _self.Tell(continuation, ActorRefs.NoSender);

    private void Delay(object timer, TimeSpan delay, Action continuation) => Timers.StartSingleTimer(timer, continuation, delay);

    private sealed record Job(long Id, Scan Scan, Candidate Found, PageCollector Collector, IEnumerator<Phase> Phases);

    private sealed record Candidate(Key Key, long Garbage, long Live, RecordVersion Modified, byte[]? Backups)
    {
        public bool HasBackup => Backups is not null;

        // Finding garbage requires listing all pages of the key, which pays off only if at least a third of them are garbage.
        public bool IsWorthListing => 2 * Garbage >= Live;

        public bool IsBulk => !IsWorthListing && Live > MinListedPages;

        // Twice the current page count, to allow for pages that are written during the listing.
        public int ListedPages => (int)Math.Clamp(2 * (Garbage + Live), MinListedPages, PageCollector.MaxListedPages);

        public long ExcessPages => Garbage > Live ? Garbage - Live + PagesPerKey : 0;
    }

    /// <summary>A periodic scan for keys that have at least a given number of garbage pages.</summary>
    private sealed class Scan(int minGarbage, int intervalMs)
    {
        public int MinGarbage => minGarbage;

        public int IntervalMs => intervalMs;

        public bool IsRunning { get; set; }

        // While this is true, only the replica's thread may use Next, ReadKeys and Found.
        public bool IsReading { get; set; }

        public byte[]? Next { get; set; }

        public long ReadKeys { get; set; }

        public Queue<Candidate> Found { get; } = new();

        public int ListedPages { get; set; }

        // The number of excess garbage pages that cannot be deleted until a backup ends, as counted by the current scan.
        // LastRetainedPages holds the count from the previous scan.
        public long RetainedPages { get; set; }

        public long LastRetainedPages { get; set; }

        public void Read(IOpenStore store, byte[] start, int shards, Predicate<int> isCollected)
        {
            var bytes = 0;
            foreach (var (key, garbage) in store.GetGarbage(start))
            {
                var shard = key.Shard(shards);
                if (garbage >= minGarbage && isCollected(shard))
                {
                    var root = store.GetMetadata(shard, key);
                    Found.Enqueue(new Candidate(key, garbage, root.TreePages, root.Modified, GetBackups(store, shard, shards)));
                    bytes += root.ValueBytes;
                }
                bytes += key.Length;
                if (++ReadKeys % MaxKeysPerQuery != 0 && bytes < MaxBytesPerQuery)
                    continue;
                Next = [.. key.Span, 0];
                break;
            }
        }
    }

    /// <summary>
    /// Limits the number of concurrent garbage collection steps. The oldest collector has priority, so that only a few collectors
    /// hold a B-tree root in memory at a time.
    /// </summary>
    private sealed class Limiter(int maxInFlight)
    {
        private readonly PriorityQueue<Action, long> _waiting = new();
        private int _count;

        public void Acquire(long priority, Action start)
        {
            if (++_count <= maxInFlight)
                start();
            else
                _waiting.Enqueue(start, priority);
        }

        public void Release()
        {
            _count--;
            if (_waiting.TryDequeue(out var start, out _))
                start();
        }
    }
}
