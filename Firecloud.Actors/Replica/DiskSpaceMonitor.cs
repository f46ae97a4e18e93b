using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Replica;

/// <summary>Polls the free space of a replica's store, and reports when the store becomes full or has space again.</summary>
internal sealed class DiskSpaceMonitor(
    Firecloud.Protocol.Replicas.Replica replica,
    IOpenStore store,
    Func<NodeContext> getNode,
    ILoggingAdapter log,
    Action<DiskSpaceChanged> onChanged
)
{
    private const int CheckIntervalMs = 200;
    private const int ChecksPerSizeUpdate = 10;
    private const int ErrorLogIntervalMs = 60_000;

    private readonly IReadOnlyList<string> _movedAsideDirectories = getNode().Settings.Storage.GetMovedAsideDirectories();
    private long _lastCheckMs;
    private int _checkCount;
    private long _capacityBytes;
    private long _cacheMarginBytes;
    private long _backgroundErrors;
    private long _nextErrorLogMs = long.MinValue;
    private (long SizeBytes, long PendingCompactionBytes) _size;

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
        if (space.IsFull != replica.DiskSpace.IsFull || IsFullForCaches(space) != IsFullForCaches(replica.DiskSpace))
            CheckAndReport();
    }

    public void Check()
    {
        _lastCheckMs = Node.Time.MonotonicMs();
        var storage = Node.Settings.Storage;
        var diskSpace = store.Poll(_cacheMarginBytes);
        var previous = replica.DiskSpace;
        replica.DiskSpace = diskSpace;
        if (_checkCount++ % ChecksPerSizeUpdate == 0 || !storage.IsOnDisk)
        {
            _size = store.GetSize();
            _capacityBytes = storage.IsOnDisk
                ? _size.SizeBytes + diskSpace.HeadroomBytes + diskSpace.CompactionOutputBytes
                : storage.MemoryLimitBytes;
            _cacheMarginBytes = storage.GetCacheMarginBytes(_capacityBytes);
            CheckBackgroundErrors();
        }
        var status = new StoreStatus(
            storage.IsOnDisk ? "disk" : "memory",
            storage.IsOnDisk ? storage.DataDirectory : null,
            diskSpace.HeadroomBytes,
            diskSpace.IsFull,
            _movedAsideDirectories
        )
        {
            Exhausted = diskSpace.IsExhausted,
            CapacityBytes = _capacityBytes,
            SizeBytes = _size.SizeBytes,
            PendingCompactionBytes = _size.PendingCompactionBytes,
            BackgroundErrors = _backgroundErrors,
            MemoryLimitBytes = storage.IsOnDisk ? null : storage.MemoryLimitBytes,
        };
        Node.Counters.Store = status;
        Node.Counters.HeadroomBytes = diskSpace.HeadroomBytes;
        Node.Counters.CacheSpace = new CacheSpace(
            _capacityBytes - _cacheMarginBytes,
            diskSpace.SettledHeadroomBytes + diskSpace.ReclaimableBytes - _cacheMarginBytes
        );
        if (diskSpace.IsFull != previous.IsFull || diskSpace.Budget != previous.Budget)
            onChanged(new DiskSpaceChanged(diskSpace.IsFull, diskSpace.Budget));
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

    private void CheckAndReport()
    {
        Check();
        if (!IsFullForCaches(replica.DiskSpace))
            return;
        var report = new CachesFull(Node.Self);
        Node.Peers[Node.Self].Coordinator.Tell(report, ActorRefs.NoSender);
        var frame = Node.EncodeToSend(report);
        foreach (var peer in Node.Others)
            frame.TrySendTo(peer.Coordinator, ActorRefs.NoSender, CachesFull.FirstVersion);
    }

    // The output of a running compaction is temporary, so it may occupy most of the cache margin.
    private bool IsFullForCaches(DiskSpaceStatus space) =>
        space.HeadroomBytes + Math.Min(space.CompactionOutputBytes, _cacheMarginBytes * 3 / 4) < _cacheMarginBytes;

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
        if (_backgroundErrors == previous || _lastCheckMs < _nextErrorLogMs)
            return;
        _nextErrorLogMs = _lastCheckMs + ErrorLogIntervalMs;
        log.Warning(
            "F222 A flush or a compaction has failed (failures: {Count}). The file LOG in {Directory} states the cause.",
            _backgroundErrors,
            Node.Settings.Storage.DataDirectory
        );
    }
}
