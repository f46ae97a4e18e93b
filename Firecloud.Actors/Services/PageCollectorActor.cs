// The page collector scans the local store for keys with garbage pages, and runs one job per key. Every member runs one.
//
//   Receives                From                   Sends
//   ScanDue                 its timer              GarbageQuery and BackupQuery to the replica
//   Tick                    a test                 as for ScanDue, for the full scan
//   StoreQueryCompleted     ReplicaActor           the next query of a scan, or the next step of a job
//   PhaseCompleted          the local coordinator  the next step of a job
//   GracePeriodEnded        its timer              the next step of a job
//   CancellationCompleted   the local coordinator  nothing; the request that cancels the backups of a shard has ended
//   QueryPauseEnded         its timer              the next waiting query
//   StoreSpaceChanged       NodeActor              nothing
//   MembershipViewChanged   NodeActor              nothing; the view selects the member that collects
//   ConfigurationInstalled  NodeActor              nothing
//
// A step is a ListingQuery to the replica or a list of PendingRequests to the coordinator. The actor also sends
// CollectorBacklogChanged to the coordinator.
using Akka.Actor;
using Firecloud.Actors.Replica;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Space;
using Firecloud.Protocol.Transactions;
using Firecloud.Storage;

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
    private SpaceReport _space = SpaceReport.None;
    private bool _isBehind;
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
        : _space.Disk.HeadroomBytes;

    private bool IsShortOfSpace => SpacePolicy.MustReleasePages(_space, HeadroomBytes);

    protected override void PreStart()
    {
        Rest(_frequentScan);
        Rest(_fullScan);
    }

    protected override void OnReceive(object message)
    {
        switch (message)
        {
            case ScanDue due:
                Start(due.Scan);
                break;
            case StoreQueryCompleted completed:
                OnQueryCompleted(completed);
                break;
            case QueryPauseEnded ended:
                ended.Limiter.Release();
                break;
            case PhaseCompleted completed:
                Advance(completed.Job);
                GetLimiter(completed.Phase).Release();
                break;
            case GracePeriodEnded ended:
                Advance(ended.Job);
                break;
            case CancellationCompleted completed:
                _cancellingShards.Remove(completed.Shard);
                GetLimiter(completed.Phase).Release();
                break;
            case StoreSpaceChanged changed:
                _space = changed.Space;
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
        ReportBacklog();
        node.Counters.GarbagePostponedMs = _hasBackupEnded ? 0 : (node.Time.MonotonicMs() - _postponedSinceMs) ?? 0;
    }

    private void ReportBacklog()
    {
        var isBehind =
            _excessPages > MaxExcessPages
            || Math.Max(_frequentScan.LastRetainedPages, _fullScan.LastRetainedPages) > MaxRetainedPages;
        if (isBehind == _isBehind)
            return;
        _isBehind = isBehind;
        coordinator.Tell(new CollectorBacklogChanged(isBehind), _self);
    }

    private void Start(Scan scan)
    {
        if (scan.IsRunning)
            return;
        if (scan == _frequentScan && (IsShortOfSpace || SpacePolicy.MustCollectPages(_space)))
            Start(_fullScan);
        if (_backupShard is { } shard)
            Query(new BackupQuery(shard, node.Configuration.Shards), priority: 0);
        if (_space.GarbagePages == 0 || (scan == _fullScan && !_hasPostponedSinceFullScan))
            _postponedSinceMs = null;
        if (scan == _fullScan)
        {
            _idleUpTo = [.. _highestSeen];
            _hasPostponedSinceFullScan = false;
            _deferred.Clear();
        }
        scan.IsRunning = true;
        scan.Next = _space.GarbagePages >= scan.MinGarbage ? [] : null;
        Continue(scan);
    }

    private static byte[]? GetBackups(IOpenStore store, int shard, int shards) =>
        store.Get(shard, TransactionKeys.ForBackupList(shard, shards)).Record.Value;

    private void Rest(Scan scan)
    {
        var restMs = scan.IntervalMs + (scan.ReadKeys / KeysPerMsOfRest);
        Timers.StartSingleTimer(scan, new ScanDue(scan), TimeSpan.FromMilliseconds(restMs));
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
        scan.IsReading = true;
        scan.Next = null;
        Query(new GarbageQuery(scan, start, GetCollectedShards()), priority: 0);
    }

    // Selects the shards in which this node collects garbage. Each shard is collected by its preferred owner among the responsive
    // members. If that member's disk is full, it lacks the newest pages, so the preferred member with free space collects too.
    private bool[] GetCollectedShards()
    {
        var isCollector =
            _configuration.GetPreferredOwner(_responsive) == node.Self
            || _configuration.GetPreferredOwner(_responsive - _full) == node.Self;
        var isCollected = new bool[_configuration.Shards];
        for (var shard = 0; shard < isCollected.Length; shard++)
            isCollected[shard] = isCollector && _configuration.GetRole(shard) is ShardRole.Serving or ShardRole.Importing;
        return isCollected;
    }

    private void StartIfDue(Scan scan, Candidate found)
    {
        var shard = found.Key.Shard(_configuration.Shards);
        if (scan == _fullScan)
            _highestSeen[shard] = RecordVersion.Max(_highestSeen[shard], found.Modified);
        if (found.HasBackup)
            scan.RetainedPages += found.ExcessPages;
        var isIdle = scan == _fullScan && found.Modified <= _idleUpTo[shard];
        var isDue = found.IsWorthListing || isIdle || IsShortOfSpace;
        if (!isDue || _deferred.Contains(found.Key))
            return;
        // Also postpone garbage collection while the shard is being imported from another cell. B-tree pages arrive before their
        // roots, so live pages are temporarily counted as garbage.
        var isServing = !_configuration.Placement.IsSuspended && _configuration.GetRole(shard) == ShardRole.Serving;
        if (isServing && found.Backups is { } backups && SpacePolicy.MustCancelBackups(_space, HeadroomBytes))
            CancelBackups(shard, backups);
        if (found.HasBackup || !isServing)
            Postpone(found.HasBackup ? shard : null);
        else if (_running.Add(found.Key))
        {
            var collector = new PageCollector(found.Key, _configuration.Shards, Rules.Protocol, found.ListedPages);
            scan.ListedPages += found.ListedPages;
            _excessPages += found.ExcessPages;
            _lastJobId++;
            Advance(new Job(_lastJobId, scan, found, collector, collector.Run().GetEnumerator()));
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
        Send(delete, priority: 0, new CancellationCompleted(shard, delete));
    }

    private void Advance(Job job)
    {
        if (!job.Phases.MoveNext())
            End(job);
        else if (job.Phases.Current == PageCollector.GracePeriod)
            Timers.StartSingleTimer(job.Id, new GracePeriodEnded(job), TimeSpan.FromMilliseconds(GracePeriodMs));
        else if (job.Phases.Current != PageCollector.Listing)
            Send(job.Phases.Current, job.Id, new PhaseCompleted(job, job.Phases.Current));
        else
            Query(new ListingQuery(job), job.Id);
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
        _postponedSinceMs ??= node.Time.MonotonicMs();
        _hasPostponedSinceFullScan = true;
    }

    private Limiter GetLimiter(Phase phase) => phase.Requests.Count > MaxSmallPhaseRequests ? _largePhases : _smallPhases;

    private Limiter GetLimiter(StoreQuery query) => query.IsBulk ? _bulkQueries : _queries;

    // Sends the requests of a phase. The actor receives the given message when all of them have completed.
    private void Send(Phase phase, long priority, object completed)
    {
        GetLimiter(phase).Acquire(priority, Submit);

        void Submit()
        {
            List<PendingRequest> requests = [];
            phase.Start(requests.Add, _flow, () => _self.Tell(completed, ActorRefs.NoSender));
            coordinator.Tell(requests, ActorRefs.NoSender);
        }
    }

    private void Query(StoreQuery query, long priority) => GetLimiter(query).Acquire(priority, () => replica.Tell(query, _self));

    private void OnQueryCompleted(StoreQueryCompleted completed)
    {
        switch (completed.Query)
        {
            case GarbageQuery garbage:
                garbage.Scan.IsReading = false;
                Continue(garbage.Scan);
                break;
            case ListingQuery listing when completed.HasRead:
                Advance(listing.Job);
                break;
            case ListingQuery listing:
                End(listing.Job);
                break;
            case BackupQuery { HasEnded: true } backup when backup.Shard == _backupShard:
                _backupShard = null;
                _hasBackupEnded = true;
                break;
        }
        var limiter = GetLimiter(completed.Query);
        if (completed.Pause is { } pause && pause > TimeSpan.Zero)
            Timers.StartSingleTimer(limiter, new QueryPauseEnded(limiter), pause);
        else
            limiter.Release();
    }

    private sealed record ScanDue(Scan Scan);

    private sealed record QueryPauseEnded(Limiter Limiter);

    private sealed record PhaseCompleted(Job Job, Phase Phase);

    private sealed record GracePeriodEnded(Job Job);

    private sealed record CancellationCompleted(int Shard, Phase Phase);

    /// <summary>Reads the next keys of a scan that have garbage pages.</summary>
    private sealed class GarbageQuery(Scan scan, byte[] start, bool[] isCollectedByShard) : StoreQuery
    {
        public Scan Scan => scan;

        protected override void Read(IOpenStore store) => scan.Read(store, start, isCollectedByShard);
    }

    /// <summary>Lists the next pages of the key that a job collects.</summary>
    private sealed class ListingQuery(Job job) : StoreQuery
    {
        public Job Job => job;

        public override bool IsBulk => job.Found.IsBulk;

        protected override void Read(IOpenStore store) => job.Collector.List(store);
    }

    /// <summary>Checks whether the backups of a shard have ended.</summary>
    private sealed class BackupQuery(int shard, int shards) : StoreQuery
    {
        public int Shard => shard;

        public bool HasEnded { get; private set; }

        protected override void Read(IOpenStore store) => HasEnded = GetBackups(store, shard, shards) is null;
    }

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

        public void Read(IOpenStore store, byte[] start, bool[] isCollectedByShard)
        {
            var shards = isCollectedByShard.Length;
            var bytes = 0;
            foreach (var (key, garbage) in store.GetGarbage(start))
            {
                var shard = key.Shard(shards);
                if (garbage >= minGarbage && isCollectedByShard[shard])
                {
                    var root = store.GetMetadata(shard, key);
                    Found.Enqueue(new Candidate(key, garbage, root.TreePages, root.Modified, GetBackups(store, shard, shards)));
                    bytes += root.ValueBytes;
                }
                bytes += key.Length;
                ReadKeys++;
                if (ReadKeys % MaxKeysPerQuery != 0 && bytes < MaxBytesPerQuery)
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
            _count++;
            if (_count <= maxInFlight)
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
