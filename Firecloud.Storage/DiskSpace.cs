// This class tracks the free disk space of a store and manages a reserve, which is a preallocated file whose space no other
// process can use. When the disk is nearly full, the file is deleted and the replica stops accepting new values. The freed space
// is used for work that must continue, such as promises, tombstones and RocksDB flushes.
//
// The following thresholds apply to the free space, where W is the size of one write buffer.
//
// The disk counts as full below 3 W plus the pending batch, because two buffers may await a flush while a third is being logged.
// When the free space reaches the reserve size plus 6 W, the reserve is recreated and the disk no longer counts as full. If the
// next compaction is larger than the reserve, both thresholds rise by the difference. They also rise by the space that parallel
// compactions need.
//
// The disk counts as exhausted below 2 W plus the pending batch. The replica then stores no values, because a flush could
// fail, until the free space reaches 3 W plus the pending batch.
//
// Writes of values may use half of the reserve, and locks and commit slots another quarter. The rest is for deletes and for the
// compactions that reclaim their space.
//
// The reserve requires a file system that honors fallocate. On a file system that compresses data or does not support the call,
// the file occupies no space and there is no reserve.
using Firecloud.Protocol.Model;

namespace Firecloud.Storage;

internal sealed class DiskSpace
{
    public const string ReserveFileName = "reserve";
    public const string TemporaryFileName = "reserve.new";

    private readonly Lock _lock = new();
    private readonly string _path;
    private readonly string _temporaryPath;
    private readonly long _reserveBytes;
    private readonly long _writeBufferBytes;
    private readonly long _parallelCompactionBytes;
    private readonly Func<long> _getFreeBytes;
    private long _freeBytes;
    private long _compactionShortfallBytes;
    private long _capacityBytes; // The free space plus the size of the table and blob files, while the disk is full.
    private volatile bool _isFull;
    private volatile bool _isExhausted;

    /// <summary>
    /// Checks the free disk space and, if there is enough, creates a file that reserves space for use when the disk fills up.
    /// Tests can supply a function that simulates the free space.
    /// </summary>
    public DiskSpace(
        string directory,
        long reserveBytes,
        long writeBufferBytes,
        long parallelCompactionBytes,
        Func<long>? free = null
    )
    {
        _path = Path.Combine(directory, ReserveFileName);
        _temporaryPath = Path.Combine(directory, TemporaryFileName);
        _reserveBytes = reserveBytes;
        _writeBufferBytes = writeBufferBytes;
        _parallelCompactionBytes = parallelCompactionBytes;
        _getFreeBytes = free ?? CreateFreeSpaceQuery(directory);
        File.Delete(_temporaryPath);
        if (new FileInfo(_path) is { Exists: true } existing && existing.Length != _reserveBytes)
            existing.Delete();
        // If the file that reserves disk space is missing, treat the disk as full until Refresh has been able to create that
        // file.
        _isFull = !File.Exists(_path);
        Refresh(0);
    }

    /// <summary>Gets the number of free bytes at the most recent check.</summary>
    public long FreeBytes => Interlocked.Read(ref _freeBytes);

    /// <summary>
    /// Gets a value indicating whether the disk is nearly full. In this state, the file that reserves disk space has been
    /// deleted, and new values are refused.
    /// </summary>
    public bool IsFull => _isFull;

    /// <summary>Gets a value indicating whether the disk lacks the space to flush both write buffers.</summary>
    public bool IsExhausted => _isExhausted;

    /// <summary>Gets the number of bytes that can still be written before the disk counts as full.</summary>
    public long HeadroomBytes => _isFull ? 0 : Math.Max(0, FreeBytes - FullThresholdBytes);

    /// <summary>
    /// Gets the maximum size of a write batch, in bytes. The limit is needed because the free-space thresholds assume batches
    /// smaller than one write buffer. A larger batch occupies twice its size until it is flushed, and several batches can be
    /// written between two measurements of the free space.
    /// </summary>
    public long MaxBatchBytes => Math.Max(_writeBufferBytes / 2, HeadroomBytes / 8);

    private long LowThresholdBytes => 3 * _writeBufferBytes;

    private long FullThresholdBytes =>
        LowThresholdBytes + _parallelCompactionBytes + Interlocked.Read(ref _compactionShortfallBytes);

    /// <summary>Returns the size of the disk that holds a directory, or 0 if the disk cannot be queried.</summary>
    public static long GetTotalBytes(string directory) =>
        Query(new DriveInfo(Path.GetFullPath(directory)), disk => disk.TotalSize);

    /// <summary>Keeps enough space free for a compaction of the given size.</summary>
    public void ExpectCompaction(long bytes) =>
        Interlocked.Exchange(ref _compactionShortfallBytes, Math.Max(0, bytes - _reserveBytes));

    /// <summary>
    /// Checks the free space. Deletes the reserve file if space is low, and recreates it when enough space is free again. This
    /// method is thread-safe.
    /// </summary>
    /// <param name="pendingBytes">The number of bytes that are about to be written.</param>
    public void Refresh(long pendingBytes)
    {
        lock (_lock)
        {
            var free = _getFreeBytes();
            if (!_isFull && free < FullThresholdBytes + pendingBytes)
            {
                _isFull = true;
                _capacityBytes = 0;
                File.Delete(_path);
                free = _getFreeBytes();
            }
            else if (_isFull && free >= _reserveBytes + FullThresholdBytes + LowThresholdBytes && TryCreateReserve())
            {
                _isFull = false;
                free = _getFreeBytes();
            }
            _isExhausted = free < (_isExhausted ? LowThresholdBytes : LowThresholdBytes - _writeBufferBytes) + pendingBytes;
            Interlocked.Exchange(ref _freeBytes, free);
        }
    }

    /// <summary>Returns the part of the reserve that writes may still use on a full disk.</summary>
    /// <param name="fileBytes">The size of the table and blob files.</param>
    /// <param name="bufferedBytes">The size of the writes that await a flush.</param>
    /// <param name="isCompacting">True if a compaction is running.</param>
    public ReserveBudget MeasureBudget(long fileBytes, long bufferedBytes, bool isCompacting)
    {
        lock (_lock)
        {
            // The output of a running compaction counts as free space, because its input is about to be deleted.
            _capacityBytes = Math.Max(_freeBytes + fileBytes, isCompacting ? _capacityBytes : 0);
            if (_isExhausted)
                return _freeBytes < bufferedBytes + _writeBufferBytes / 2 ? ReserveBudget.ReadOnly : default;
            var unusedBytes = _capacityBytes - fileBytes - bufferedBytes - FullThresholdBytes;
            return ReserveBudget.RoundDown(unusedBytes - _reserveBytes / 2, unusedBytes - _reserveBytes / 4);
        }
    }

    private static Func<long> CreateFreeSpaceQuery(string directory)
    {
        var disk = new DriveInfo(Path.GetFullPath(directory));
        return () => Query(disk, static disk => disk.AvailableFreeSpace);
    }

    private static long Query(DriveInfo disk, Func<DriveInfo, long> getBytes)
    {
        try
        {
            return getBytes(disk);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return 0; // Treat a disk that cannot be queried as full.
        }
    }

    private bool TryCreateReserve()
    {
        try
        {
            var options = new FileStreamOptions
            {
                Mode = FileMode.Create,
                Access = FileAccess.Write,
                PreallocationSize = _reserveBytes,
            };
            using (var file = new FileStream(_temporaryPath, options))
                file.SetLength(_reserveBytes);
            File.Move(_temporaryPath, _path, overwrite: true);
            return true;
        }
        catch (IOException)
        {
            File.Delete(_temporaryPath); // Another process used the free space first. The next check tries again.
            return false;
        }
    }
}
