// This class tracks the free disk space of a store and manages a reserve, which is a preallocated file whose space no other
// process can use. When the disk is nearly full, the file is deleted and the replica stops accepting new values. The freed space
// is used for work that must continue, such as promises, tombstones and RocksDB flushes.
//
// The following thresholds apply to the free space, where W is the size of one write buffer.
//
// Below 3 W plus the pending batch, the disk is full, because two buffers may await a flush while a third is being logged. At the
// reserve size plus 6 W, the reserve is recreated and the disk is no longer full.
//
// Below 2 W plus the pending batch, the disk is exhausted and the replica stops all writes, because the next sync could fail. At
// 3 W plus the pending batch, the disk is no longer exhausted.
//
// The reserve requires a file system that honors fallocate. On a file system that compresses data or does not support the call,
// the file occupies no space and there is no reserve.
namespace Firecloud.Actors.Storage;

internal sealed class DiskSpace
{
    public const string Name = "reserve";
    public const string NewName = "reserve.new";

    private readonly Lock _lock = new();
    private readonly string _path;
    private readonly string _newPath;
    private readonly long _reserve;
    private readonly long _buffer;
    private readonly Func<long> _free;
    private long _freeBytes;
    private volatile bool _full;
    private volatile bool _exhausted;

    /// <summary>
    /// Checks the free space and creates the reserve file if there is enough space. Tests can supply a function that simulates
    /// the free space.
    /// </summary>
    public DiskSpace(string folder, long reserveBytes, long writeBufferBytes, Func<long>? free = null)
    {
        (_path, _newPath) = (Path.Combine(folder, Name), Path.Combine(folder, NewName));
        (_reserve, _buffer) = (reserveBytes, writeBufferBytes);
        _free = free ?? FreeOf(folder);
        File.Delete(_newPath);
        if (new FileInfo(_path) is { Exists: true } found && found.Length != _reserve)
            found.Delete();
        // The refresh below clears this flag if there is enough space to create the reserve.
        _full = !File.Exists(_path);
        Look(0);
    }

    /// <summary>Gets the number of free bytes at the most recent check.</summary>
    public long FreeBytes => Interlocked.Read(ref _freeBytes);

    /// <summary>
    /// Gets a value indicating whether the disk is full, which means that the reserve has been released and new values are
    /// refused.
    /// </summary>
    public bool IsFull => _full;

    /// <summary>
    /// Gets a value indicating whether the disk lacks space even for essential writes such as promises and tombstones.
    /// </summary>
    public bool IsExhausted => _exhausted;

    private long Low => 3 * _buffer;

    /// <summary>Checks the free space and releases or recreates the reserve as needed. This method is thread-safe.</summary>
    /// <param name="coming">The number of bytes that are about to be written.</param>
    public void Look(long coming)
    {
        lock (_lock)
        {
            var free = _free();
            if (!_full && free < Low + coming)
            {
                _full = true;
                File.Delete(_path);
                free = _free();
            }
            else if (_full && free >= _reserve + 2 * Low && TryMakeReserve())
            {
                _full = false;
                free = _free();
            }
            _exhausted = free < (_exhausted ? Low : Low - _buffer) + coming;
            Interlocked.Exchange(ref _freeBytes, free);
        }
    }

    private static Func<long> FreeOf(string folder)
    {
        var disk = new DriveInfo(Path.GetFullPath(folder));
        return () =>
        {
            try
            {
                return disk.AvailableFreeSpace;
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                return 0; // Treat a disk that cannot be queried as full.
            }
        };
    }

    private bool TryMakeReserve()
    {
        try
        {
            var options = new FileStreamOptions
            {
                Mode = FileMode.Create,
                Access = FileAccess.Write,
                PreallocationSize = _reserve,
            };
            using (var file = new FileStream(_newPath, options))
                file.SetLength(_reserve);
            File.Move(_newPath, _path, overwrite: true);
            return true;
        }
        catch (IOException)
        {
            File.Delete(_newPath); // Another process used the free space first. The next check tries again.
            return false;
        }
    }
}
