using System.Globalization;
using System.Text.RegularExpressions;
using Firecloud.Common.Files;

namespace Firecloud.Storage;

/// <summary>Creates and validates the data directory of a store, and moves the directory aside if it is corrupt.</summary>
internal static partial class StoreDirectory
{
    /// <summary>The name of the file that marks a data directory as corrupt. The file contains the reason.</summary>
    internal const string CorruptionMarkerFileName = "DAMAGED";

    /// <summary>The name of the file that records why a data directory was moved aside.</summary>
    internal const string ReasonFileName = "REASON";

    private const string MovedAsideSuffix = ".damaged-";

    // The files that can exist if store creation was interrupted before RocksDB wrote its CURRENT file. A directory that has any
    // other file but no CURRENT file must be rejected. Otherwise, RocksDB would create a new database, and the replica would not
    // notice that it had lost its state.
    private static readonly string[] NewStoreFileNames =
    [
        "LOCK",
        "LOG",
        "IDENTITY",
        "MANIFEST-000001",
        "000000.dbtmp",
        "000001.dbtmp",
        StoreFormat.MarkerFileName,
        StoreFormat.OldMarkerFileName,
        SyncMarker.FileName,
        SyncMarker.TemporaryFileName,
    ];

    /// <summary>
    /// Renames the directory of a corrupt store, so that a new store can be created in its place. The store must be closed.
    /// </summary>
    /// <param name="directory">The path of the data directory.</param>
    /// <param name="reason">A description of the corruption, which is saved in the file REASON.</param>
    /// <returns>
    /// The new path, which is the old path followed by ".damaged-", the UTC time as yyyyMMdd-HHmmss, and a counter if that name
    /// already exists.
    /// </returns>
    /// <exception cref="StoreRefusedException">
    /// The directory cannot be renamed, for example because it does not exist, is a mount point, or is not writable.
    /// </exception>
    public static string MoveAside(string directory, string reason)
    {
        directory = Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));
        var now = TimeProvider.System.GetUtcNow();
        var stem = $"{directory}{MovedAsideSuffix}{now.ToString("yyyyMMdd-HHmmss", CultureInfo.InvariantCulture)}";
        var name = stem;
        for (var i = 2; Path.Exists(name); i++)
            name = $"{stem}-{i}";
        try
        {
            DurableFiles.Write(Path.Combine(directory, ReasonFileName), reason);
            // Delete the old store's reserve file, so that the new store can use the disk space that the file preallocated.
            File.Delete(Path.Combine(directory, DiskSpace.ReserveFileName));
            DurableFiles.SyncDirectory(directory);
            Directory.Move(directory, name);
            DurableFiles.SyncDirectory(Path.GetDirectoryName(directory)!);
            return name;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StoreRefusedException(
                $"The store in {directory} is corrupt and cannot be renamed to {name}: {e.Message} Move the directory away manually. Details of the corruption: {reason}",
                e
            );
        }
    }

    /// <summary>
    /// Renames the directory of a closed store whose recovery never completed. The directory is kept until the new store has been
    /// created, as evidence that the member has lost its state.
    /// </summary>
    internal static void MoveIncompleteAside(string directory)
    {
        DeleteIncomplete(directory);
        Directory.Move(Path.TrimEndingDirectorySeparator(directory), GetIncompletePath(directory));
        // Sync the rename first, or a power loss could undo it but keep later deletions, and leave a partial store.
        DurableFiles.SyncDirectory(Path.GetDirectoryName(Path.GetFullPath(GetIncompletePath(directory)))!);
        // Delete the old store's reserve file, so that the new store can use the disk space that the file preallocated.
        File.Delete(Path.Combine(GetIncompletePath(directory), DiskSpace.ReserveFileName));
    }

    /// <summary>Deletes the directory that <see cref="MoveIncompleteAside"/> created, if it exists.</summary>
    internal static void DeleteIncomplete(string directory)
    {
        if (Directory.Exists(GetIncompletePath(directory)))
            Directory.Delete(GetIncompletePath(directory), recursive: true);
    }

    /// <summary>Returns the existing directories that <see cref="MoveAside"/> created for a data directory.</summary>
    /// <param name="directory">The path of the data directory, which does not need to exist.</param>
    internal static IReadOnlyList<string> GetMovedAside(string directory)
    {
        directory = Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));
        var parent = Path.GetDirectoryName(directory);
        return !Directory.Exists(parent)
            ? []
            :
            [
                .. Directory
                    .GetDirectories(parent, Path.GetFileName(directory) + MovedAsideSuffix + "*")
                    .Order(StringComparer.Ordinal),
            ];
    }

    /// <summary>
    /// Returns the directories of this member's previous stores that still exist on disk. A non-empty result means that the
    /// member has lost its state before.
    /// </summary>
    internal static IReadOnlyList<string> GetPreviousStores(string directory) =>
        Directory.Exists(GetIncompletePath(directory))
            ? [GetIncompletePath(directory), .. GetMovedAside(directory)]
            : GetMovedAside(directory);

    private static string GetIncompletePath(string directory) => Path.TrimEndingDirectorySeparator(directory) + ".unfinished";

    /// <summary>
    /// Marks a data directory as corrupt, so that every later attempt to open it throws <see cref="StoreCorruptedException"/>.
    /// The store may still be open.
    /// </summary>
    /// <param name="directory">The path of the data directory.</param>
    /// <param name="reason">A description of the corruption.</param>
    /// <exception cref="IOException">The marker file could not be written.</exception>
    public static void MarkCorrupt(string directory, string reason)
    {
        DurableFiles.Write(Path.Combine(directory, CorruptionMarkerFileName), reason);
        DurableFiles.SyncDirectory(directory);
    }

    /// <summary>
    /// Creates the data directory if it does not exist, and performs the checks that are possible before the database is opened.
    /// </summary>
    /// <param name="directory">The data directory.</param>
    /// <param name="isReadOnly">If true, the directory must exist and is only checked.</param>
    /// <returns>The sync marker that records the last synced batch, or null if the directory has no marker file.</returns>
    internal static SyncMarker? Prepare(string directory, bool isReadOnly = false)
    {
        if (File.Exists(directory))
            throw new StoreRefusedException($"{directory} is a file, but the store requires a directory.");
        try
        {
            if (!isReadOnly)
                Directory.CreateDirectory(directory);
            var hasDatabase = HasDatabase(directory);
            if (hasDatabase && !isReadOnly)
                RestrictToOwner(directory);
            var corruptionMarker = Path.Combine(directory, CorruptionMarkerFileName);
            if (File.Exists(corruptionMarker))
                throw new StoreCorruptedException(
                    $"The store in {directory} was marked as corrupt: {File.ReadAllText(corruptionMarker)}"
                );
            return hasDatabase ? SyncMarker.Open(directory) : PrepareNew(directory, isReadOnly);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StoreRefusedException($"The data directory {directory} cannot be used: {e.Message}", e);
        }
    }

    /// <summary>Returns true if the directory contains a RocksDB database.</summary>
    internal static bool HasDatabase(string directory) => File.Exists(Path.Combine(directory, "CURRENT"));

    /// <summary>Returns true if another process holds RocksDB's lock on the directory. Only Linux supports this check.</summary>
    internal static bool IsLocked(string directory)
    {
        if (!OperatingSystem.IsLinux())
            return false;
        try
        {
            using var file = new FileStream(Path.Combine(directory, "LOCK"), FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
            file.Lock(0, 1);
            return false;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            const int WouldBlock = 11; // This is the value of EAGAIN on Linux.
            return e.HResult == WouldBlock;
        }
    }

    // Restricts the directory to its owner, because anyone who can read the store's files can read every value.
    private static void RestrictToOwner(string directory)
    {
        if (OperatingSystem.IsWindows())
            return;
        const UnixFileMode ownerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
        try
        {
            if (File.GetUnixFileMode(directory) != ownerOnly)
                File.SetUnixFileMode(directory, ownerOnly);
        }
        catch (UnauthorizedAccessException)
        {
            // The directory belongs to another user, who is responsible for its permissions.
        }
    }

    private static SyncMarker? PrepareNew(string directory, bool isReadOnly)
    {
        var names = Directory.EnumerateFileSystemEntries(directory).Select(f => Path.GetFileName(f)).ToList();
        // Allow LOG.old.* files, because each retry of creating the database renames the LOG file of the previous attempt.
        var unexpectedFile = names.Find(f =>
            !NewStoreFileNames.Contains(f) && !f.StartsWith("LOG.old.", StringComparison.Ordinal)
        );
        var syncMarker = SyncMarker.Open(directory);
        if (unexpectedFile is null && syncMarker is null or { Number: 0 })
        {
            if (isReadOnly)
                return syncMarker;
            RestrictToOwner(directory); // A directory with unrelated files is refused below, and keeps its permissions.
            StoreFormat.Mark(directory);
            syncMarker ??= SyncMarker.Create(directory);
            DurableFiles.SyncDirectoryAndAncestors(directory);
            return syncMarker;
        }
        syncMarker?.Dispose();
        if (syncMarker is { Number: > 0 } || (syncMarker is not null && names.Exists(DatabaseFileRegex().IsMatch)))
        {
            throw new StoreCorruptedException(
                $"The file CURRENT is missing from {directory}, although the directory contains {unexpectedFile ?? SyncMarker.FileName}."
            );
        }
        throw new StoreRefusedException(
            $"{directory} contains {unexpectedFile} but no store (the file CURRENT is missing). Specify an empty data directory."
        );
    }

    [GeneratedRegex(@"^(\d{6,}\.(log|sst|blob)|(MANIFEST|OPTIONS)-\d{6,})$")]
    private static partial Regex DatabaseFileRegex();
}
