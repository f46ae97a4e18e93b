using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Logs;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Space;
using Firecloud.Storage;

namespace Firecloud.Actors.Replica;

/// <summary>Measures the free space of a replica's store, and reports it to the local actors and to the other members.</summary>
internal sealed class DiskSpaceMonitor(
    Firecloud.Protocol.Replicas.Replica replica,
    IOpenStore store,
    Func<NodeContext> getNode,
    ILoggingAdapter log,
    IActorRef supervisor
)
{
    private const int CheckIntervalMs = 200;

    private readonly IReadOnlyList<string> _movedAsideDirectories = getNode().Settings.Storage.GetMovedAsideDirectories();
    private readonly LogLimiter<int> _warnings = new(intervalMs: 60_000);
    private SpaceReport _space = SpaceReport.None;
    private long _lastCheckMs;
    private long _backgroundErrors;

    private NodeContext Node => getNode();

    public void OnTick(long nowMs)
    {
        if (nowMs - _lastCheckMs >= CheckIntervalMs)
            CheckAndReport();
    }

    /// <summary>Checks whether an in-memory store is full, because it can fill up between two periodic checks.</summary>
    public void OnFlush()
    {
        if (store is not MemoryRecordStore)
            return;
        var space = store.Poll();
        var marginBytes = _space.CacheMarginBytes;
        var wasFullForCaches = SpacePolicy.IsFullForCaches(replica.DiskSpace, marginBytes);
        if (space.IsFull != replica.DiskSpace.IsFull || SpacePolicy.IsFullForCaches(space, marginBytes) != wasFullForCaches)
            CheckAndReport();
    }

    /// <summary>
    /// Reports a full disk immediately if a sync has detected it. Otherwise, a repair could use up the reserved disk space before
    /// the next periodic check. This method can block on the disk.
    /// </summary>
    public void ReportIfFilled()
    {
        if (store is RocksRecordStore { IsFull: true } && !replica.DiskSpace.IsFull)
            CheckAndReport();
    }

    public void Check()
    {
        _lastCheckMs = Node.Time.MonotonicMs();
        var storage = Node.Settings.Storage;
        var diskSpace = store.Poll(_space.CacheMarginBytes);
        var previous = replica.DiskSpace;
        replica.DiskSpace = diskSpace;
        var (sizeBytes, pendingCompactionBytes) = store.GetSize();
        Publish(CreateReport(diskSpace, sizeBytes));
        CheckBackgroundErrors();
        var status = new StoreStatus(
            storage.IsOnDisk ? "disk" : "memory",
            storage.IsOnDisk ? storage.DataDirectory : null,
            diskSpace.HeadroomBytes,
            diskSpace.IsFull,
            _movedAsideDirectories
        )
        {
            Exhausted = diskSpace.IsExhausted,
            CapacityBytes = _space.CapacityBytes,
            SizeBytes = sizeBytes,
            PendingCompactionBytes = pendingCompactionBytes,
            BackgroundErrors = _backgroundErrors,
            MemoryLimitBytes = storage.IsOnDisk ? null : storage.MemoryLimitBytes,
        };
        Node.Counters.Store = status;
        if (status.DescribeLowSpace() is { } lowSpace && _warnings.Admit(224, _lastCheckMs) is not null)
            log.Warning("F224 {Problem} {Remedy}", lowSpace, status.DescribeRemedy());
        if (diskSpace.IsFull != previous.IsFull || diskSpace.Budget != previous.Budget)
            supervisor.Tell(new DiskSpaceChanged(diskSpace.IsFull, diskSpace.Budget), ActorRefs.NoSender);
        if (diskSpace.IsFull != previous.IsFull)
            LogFullChanged(status);
        if (diskSpace.IsExhausted && !previous.IsExhausted)
            log.Warning(
                "F229 {Store} has exhausted its reserve ({Usage}). The node serves reads, but is not ready. {Remedy}",
                status.DescribeLocation(),
                status.DescribeUsage(),
                status.DescribeRemedy()
            );
    }

    // The free space of a disk changes even while the node is idle, so the actors are woken only if they may have work. The
    // first report is always sent, because it replaces the report of an abandoned store.
    private void Publish(SpaceReport space)
    {
        var previous = _space;
        _space = space;
        Node.Shared.Space = space;
        var isFirst = ReferenceEquals(previous, SpaceReport.None);
        if (isFirst || (space != previous && (HasSpaceToReclaim(space) || HasSpaceToReclaim(previous))))
            supervisor.Tell(new StoreSpaceChanged(space), ActorRefs.NoSender);
    }

    private static bool HasSpaceToReclaim(SpaceReport space) =>
        space.GarbagePages > 0
        || SpacePolicy.IsShortOfCacheSpace(space)
        || SpacePolicy.IsFullForCaches(space.Disk, space.CacheMarginBytes);

    private SpaceReport CreateReport(DiskSpaceStatus disk, long sizeBytes)
    {
        var storage = Node.Settings.Storage;
        var capacityBytes = storage.IsOnDisk
            ? sizeBytes + disk.HeadroomBytes + disk.CompactionOutputBytes
            : storage.MemoryLimitBytes;
        var marginBytes = SpacePolicy.GetCacheMarginBytes(capacityBytes, storage.IsOnDisk, storage.StoreOptions.WriteBufferBytes);
        return new SpaceReport(disk, sizeBytes, capacityBytes, storage.Caches.IsEmpty ? 0 : marginBytes)
        {
            IsOnDisk = storage.IsOnDisk,
            Records = store.Count,
            GarbagePages = store.Pages.Garbage,
        };
    }

    private void CheckAndReport()
    {
        Check();
        var space = _space;
        var isFull = SpacePolicy.IsFullForCaches(space.Disk, space.CacheMarginBytes);
        if (!isFull && !SpacePolicy.IsShortOfCacheSpace(space))
            return;
        var report = new CacheSpace(Node.Self, SpacePolicy.GetCacheFreeBytes(space), isFull);
        Node.Peers[Node.Self].Coordinator.Tell(report, ActorRefs.NoSender);
        foreach (var peer in Node.Peers.Others)
            Node.Codec.EncodeToSend(report).SendTo(peer.Coordinator, ActorRefs.NoSender);
    }

    private void LogFullChanged(StoreStatus status)
    {
        if (status.Full)
            log.Warning(
                "F211 {Store} is full ({Usage}). The node does not accept new values. {Remedy}",
                status.DescribeLocation(),
                status.DescribeUsage(),
                status.DescribeRemedy()
            );
        else
            log.Info("F212 {Store} is no longer full ({Usage}).", status.DescribeLocation(), status.DescribeUsage());
    }

    private void CheckBackgroundErrors()
    {
        var previous = _backgroundErrors;
        _backgroundErrors = store.BackgroundErrors;
        if (_backgroundErrors == previous || _warnings.Admit(222, _lastCheckMs) is null)
            return;
        log.Warning(
            "F222 A flush or a compaction has failed (failures: {Count}). The file LOG in {Directory} states the cause.",
            _backgroundErrors,
            Node.Settings.Storage.DataDirectory
        );
    }
}
