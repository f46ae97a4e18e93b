using Akka.Event;
using Firecloud.Actors.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Storage;
using Firecloud.Transport.Timing;

namespace Firecloud.Actors.Replica;

/// <summary>Polls the free space of a replica's store, and reports when the store becomes full or has space again.</summary>
internal sealed class DiskSpaceMonitor(
    Firecloud.Protocol.Replicas.Replica replica,
    IOpenStore store,
    NodeContext node,
    ILoggingAdapter log,
    Action<DiskSpaceChanged> onChanged
)
{
    private const int CheckIntervalMs = 200;
    private const int ChecksPerSizeUpdate = 10;
    private const int ErrorLogIntervalMs = 60_000;

    private readonly NodeContext _node = node;
    private readonly IReadOnlyList<string> _movedAsideDirectories = node.Settings.Storage.GetMovedAsideDirectories();
    private long _lastCheckMs;
    private int _checkCount;
    private long _backgroundErrors;
    private long _nextErrorLogMs = long.MinValue;
    private (long SizeBytes, long PendingCompactionBytes) _size;

    public void OnTick(long nowMs)
    {
        if (nowMs - _lastCheckMs >= CheckIntervalMs)
            Check();
    }

    /// <summary>Checks whether an in-memory store is full, because it can fill up between two periodic checks.</summary>
    public void OnFlush()
    {
        if (store is MemoryRecordStore && store.Poll().IsFull != replica.DiskSpace.IsFull)
            Check();
    }

    public void Check()
    {
        _lastCheckMs = _node.Time.MonotonicMs();
        var storage = _node.Settings.Storage;
        var diskSpace = store.Poll();
        var previous = replica.DiskSpace;
        replica.DiskSpace = diskSpace;
        if (_checkCount++ % ChecksPerSizeUpdate == 0 || !storage.IsOnDisk)
        {
            _size = store.GetSize();
            CheckBackgroundErrors();
        }
        var status = new StoreStatus(
            storage.IsOnDisk ? "disk" : "memory",
            storage.IsOnDisk ? storage.DataDirectory : null,
            diskSpace.FreeBytes,
            diskSpace.IsFull,
            _movedAsideDirectories
        )
        {
            Exhausted = diskSpace.IsExhausted,
            SizeBytes = _size.SizeBytes,
            PendingCompactionBytes = _size.PendingCompactionBytes,
            BackgroundErrors = _backgroundErrors,
            MemoryLimitBytes = storage.IsOnDisk ? null : storage.MemoryLimitBytes,
        };
        _node.Counters.Store = status;
        _node.Counters.HeadroomBytes = diskSpace.HeadroomBytes;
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
            _node.Settings.Storage.DataDirectory
        );
    }
}
