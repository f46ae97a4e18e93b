using Firecloud.Common.Files;

namespace Firecloud.Host.Backup;

/// <summary>
/// A temporary file named <c>firecloud-*.partial</c> in the target directory, which is renamed to its final name when it is
/// complete.
/// </summary>
internal sealed class PartialFile : IDisposable
{
    private const string Pattern = "firecloud-*.partial";
    private static readonly TimeSpan AbandonedAfter = TimeSpan.FromMinutes(10);

    private readonly string _path;

    /// <summary>Creates the temporary file, and deletes temporary files that killed processes left in the directory.</summary>
    /// <param name="directory">The existing directory in which to create the file.</param>
    /// <exception cref="BackupFileException">The file cannot be created in the directory.</exception>
    public PartialFile(string directory)
    {
        _path = Path.Combine(directory, Pattern.Replace("*", Path.GetRandomFileName(), StringComparison.Ordinal));
        var options = new FileStreamOptions
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            Share = FileShare.None,
            BufferSize = 1 << 16,
        };
        // Restrict access to the current user, because a backup contains all data of the cluster.
        if (!OperatingSystem.IsWindows())
            options.UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        try
        {
            DeleteAbandoned(directory);
            Stream = new FileStream(_path, options);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException(
                $"The directory {directory} cannot be written: {e.Message} Specify an existing directory for which you have write permission.",
                e
            );
        }
    }

    public FileStream Stream { get; }

    /// <summary>Gives the file its final name. The contents and the name are durable when the method returns.</summary>
    /// <exception cref="BackupFileException">
    /// The disk is full or has failed, or a file with the final name was created in the meantime.
    /// </exception>
    public void Complete(string path)
    {
        try
        {
            DurableFiles.Sync(Stream);
            Stream.Dispose();
            if (File.Exists(path))
                throw AlreadyExistsError(path);
            File.Move(_path, path, overwrite: false);
            DurableFiles.SyncDirectoryAndAncestors(Path.GetDirectoryName(_path)!);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new BackupFileException($"{path} cannot be written: {e.Message}", e);
        }
    }

    /// <summary>Closes the file so that it can be read, and returns its temporary path.</summary>
    /// <exception cref="BackupFileException">The disk is full.</exception>
    public string Close()
    {
        try
        {
            Stream.Dispose();
            return _path;
        }
        catch (IOException e)
        {
            throw new BackupFileException($"{_path} cannot be written: {e.Message}", e);
        }
    }

    /// <summary>Closes the temporary file, and deletes it if it was not completed.</summary>
    public void Dispose()
    {
        try
        {
            Stream.Dispose();
        }
        catch (IOException)
        {
            // Flushing the buffer fails if an earlier write already failed. The error is ignored because the file is deleted
            // next.
        }
        File.Delete(_path); // This call has no effect if the file was already renamed.
    }

    /// <summary>Creates the exception for a target file that already exists.</summary>
    public static BackupFileException AlreadyExistsError(string path) =>
        new($"{path} already exists. Specify a different file name.");

    // Deletes temporary files that are unlocked and have not been modified for 10 minutes. A running backup keeps its file locked
    // and modifies it more often than that.
    private static void DeleteAbandoned(string directory)
    {
        foreach (var path in Directory.GetFiles(directory, Pattern))
        {
            // Use the system clock instead of an injected TimeProvider, because file modification times come from that clock.
            if (TimeProvider.System.GetUtcNow().UtcDateTime - File.GetLastWriteTimeUtc(path) < AbandonedAfter)
                continue;
            try
            {
                using (new FileStream(path, FileMode.Open, FileAccess.ReadWrite, FileShare.None)) { }
                File.Delete(path);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // Skip the file, because it is in use or belongs to another user.
            }
        }
    }
}
