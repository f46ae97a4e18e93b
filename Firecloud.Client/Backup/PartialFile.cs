namespace Firecloud.Client.Backup;

/// <summary>
/// A file that gets its name when it is whole. Until then it is called firecloud-….partial, in the same folder.
/// </summary>
internal sealed class PartialFile : IDisposable
{
    private const string Pattern = "firecloud-*.partial";
    private static readonly TimeSpan Abandoned = TimeSpan.FromMinutes(10);

    private readonly string _path;

    /// <summary>Begins a file, and deletes what killed processes left in the folder.</summary>
    /// <param name="folder">Where; it exists.</param>
    /// <exception cref="BackupFileException">It can't be written there.</exception>
    public PartialFile(string folder)
    {
        _path = Path.Combine(folder, Pattern.Replace("*", Path.GetRandomFileName(), StringComparison.Ordinal));
        var options = new FileStreamOptions
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            Share = FileShare.None,
            BufferSize = 1 << 16,
        };
        // It holds everything that the cluster holds.
        if (!OperatingSystem.IsWindows())
            options.UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        try
        {
            DeleteAbandoned(folder);
            Stream = new FileStream(_path, options);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException(
                $"{folder} can't be written: {e.Message} Name an existing folder that you may write to.",
                e
            );
        }
    }

    public FileStream Stream { get; }

    /// <summary>Syncs it and gives it its name.</summary>
    /// <exception cref="BackupFileException">The disk is full, or a file of that name is there by now.</exception>
    public void Complete(string path)
    {
        try
        {
            Stream.Flush(flushToDisk: true);
            Stream.Dispose();
            if (File.Exists(path))
                throw Exists(path);
            File.Move(_path, path, overwrite: false);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException($"{path} can't be written: {e.Message}", e);
        }
    }

    /// <summary>Leaves nothing of a file that was not completed.</summary>
    public void Dispose()
    {
        try
        {
            Stream.Dispose();
        }
        catch (IOException)
        {
            // The disk that failed the file fails its last bytes too.
        }
        File.Delete(_path); // nothing, where it has got its name
    }

    /// <summary>The error for a name that is taken.</summary>
    public static BackupFileException Exists(string path) => new($"{path} is there already. Name another file.");

    // Whoever writes one holds its lock, and is never silent for so long.
    private static void DeleteAbandoned(string folder)
    {
        foreach (var path in Directory.GetFiles(folder, Pattern))
        {
            // The file system takes modification times from the system clock.
            if (TimeProvider.System.GetUtcNow().UtcDateTime - File.GetLastWriteTimeUtc(path) < Abandoned)
                continue;
            try
            {
                using (new FileStream(path, FileMode.Open, FileAccess.ReadWrite, FileShare.None)) { }
                File.Delete(path);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // In use, or another user's.
            }
        }
    }
}
