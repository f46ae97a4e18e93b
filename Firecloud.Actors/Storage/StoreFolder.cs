// A file or directory name that must survive a power loss is made durable by syncing its parent directory.
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.RegularExpressions;

namespace Firecloud.Actors.Storage;

/// <summary>Creates, validates, marks and renames the data directory of a store.</summary>
internal static partial class StoreFolder
{
    /// <summary>The name of the file that marks a data directory as corrupt. The file contains the reason.</summary>
    internal const string DamageName = "DAMAGED";

    /// <summary>The name of the file that records why a data directory was moved aside.</summary>
    internal const string ReasonName = "REASON";

    private const string AsideSuffix = ".damaged-";

    // These are the only files that an interrupted store creation can leave behind, because data files are written after CURRENT.
    // Any other file in a directory without CURRENT must be rejected, because RocksDB would create a new database and the replica
    // would not notice that it had lost its state.
    private static readonly string[] NewFolder =
    [
        "LOCK",
        "LOG",
        "IDENTITY",
        "MANIFEST-000001",
        "000000.dbtmp",
        "000001.dbtmp",
        SyncedMark.Name,
        SyncedMark.NewName,
    ];

    /// <summary>If not null, collects the directories that the current thread syncs. Only tests set this field.</summary>
    [ThreadStatic]
    internal static List<string>? Synced;

    /// <summary>
    /// Renames the directory of a corrupt store, so that a new store can be created in its place. The store must be closed.
    /// </summary>
    /// <param name="folder">The path of the data directory.</param>
    /// <param name="reason">A description of the corruption, which is saved in the file REASON.</param>
    /// <returns>
    /// The new path, which is the old path followed by ".damaged-", the UTC time as yyyyMMdd-HHmmss, and a counter if that name
    /// already exists.
    /// </returns>
    /// <exception cref="StoreRefusedException">
    /// The directory cannot be renamed, for example because it does not exist, is a mount point, or is not writable.
    /// </exception>
    public static string SetAside(string folder, string reason)
    {
        folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(folder));
        var now = TimeProvider.System.GetUtcNow();
        var stem = $"{folder}{AsideSuffix}{now.ToString("yyyyMMdd-HHmmss", CultureInfo.InvariantCulture)}";
        var name = stem;
        for (var i = 2; Path.Exists(name); i++)
            name = $"{stem}-{i}";
        try
        {
            WriteSynced(Path.Combine(folder, ReasonName), reason);
            File.Delete(Path.Combine(folder, DiskSpace.Name)); // Release the reserved disk space for the new store.
            SyncFolder(folder);
            Directory.Move(folder, name);
            SyncFolder(Path.GetDirectoryName(folder)!);
            return name;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StoreRefusedException(
                $"The store in {folder} is corrupt and cannot be renamed to {name}: {e.Message} Move the directory away manually. ({reason})",
                e
            );
        }
    }

    /// <summary>
    /// Renames a closed store whose recovery never completed. The renamed directory is kept until the new store has been created,
    /// as evidence that the member had an earlier store.
    /// </summary>
    internal static void SetUnfinishedAside(string folder)
    {
        DeleteUnfinished(folder);
        Directory.Move(Path.TrimEndingDirectorySeparator(folder), Unfinished(folder));
        // Release the reserved disk space for the new store.
        File.Delete(Path.Combine(Unfinished(folder), DiskSpace.Name));
    }

    /// <summary>Deletes the directory that <see cref="SetUnfinishedAside"/> created, if it exists.</summary>
    internal static void DeleteUnfinished(string folder)
    {
        if (Directory.Exists(Unfinished(folder)))
            Directory.Delete(Unfinished(folder), recursive: true);
    }

    /// <summary>Returns the corrupt directories that were moved aside from a data directory path and still exist.</summary>
    /// <param name="folder">The path of the data directory, which does not need to exist.</param>
    internal static IReadOnlyList<string> SetAsideFrom(string folder)
    {
        folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(folder));
        var parent = Path.GetDirectoryName(folder);
        return !Directory.Exists(parent)
            ? []
            : [.. Directory.GetDirectories(parent, Path.GetFileName(folder) + AsideSuffix + "*").Order(StringComparer.Ordinal)];
    }

    /// <summary>
    /// Returns the remaining directories of this member's earlier stores. A non-empty result means that the member has lost its
    /// state before.
    /// </summary>
    internal static IReadOnlyList<string> LostBefore(string folder) =>
        Directory.Exists(Unfinished(folder)) ? [Unfinished(folder), .. SetAsideFrom(folder)] : SetAsideFrom(folder);

    private static string Unfinished(string folder) => Path.TrimEndingDirectorySeparator(folder) + ".unfinished";

    /// <summary>
    /// Marks a data directory as corrupt, so that every later attempt to open it throws <see cref="DamagedStoreException"/>. The
    /// store may still be open.
    /// </summary>
    /// <param name="folder">The path of the data directory.</param>
    /// <param name="reason">A description of the corruption.</param>
    /// <exception cref="IOException">The marker file could not be written.</exception>
    public static void MarkDamaged(string folder, string reason)
    {
        WriteSynced(Path.Combine(folder, DamageName), reason);
        SyncFolder(folder);
    }

    /// <summary>
    /// Creates the data directory if it does not exist, and performs the checks that are possible before the database is opened.
    /// </summary>
    /// <param name="folder">The data directory.</param>
    /// <param name="isReadOnly">If true, the directory must exist and is only checked.</param>
    /// <returns>The sync marker that records the last synced batch, or null if the directory has no marker file.</returns>
    internal static SyncedMark? Prepare(string folder, bool isReadOnly = false)
    {
        if (File.Exists(folder))
            throw new StoreRefusedException($"{folder} is a file, but the store requires a directory.");
        try
        {
            if (!isReadOnly)
            {
                if (!Directory.Exists(folder))
                    Create(folder);
                KeepPrivate(folder);
            }
            var damage = Path.Combine(folder, DamageName);
            if (File.Exists(damage))
                throw new DamagedStoreException($"The store in {folder} was marked as corrupt: {File.ReadAllText(damage)}");
            return HasDatabase(folder) ? SyncedMark.Open(folder) : PrepareNew(folder, isReadOnly);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StoreRefusedException($"The data directory {folder} cannot be used: {e.Message}", e);
        }
    }

    /// <summary>Returns true if the directory contains a RocksDB database.</summary>
    internal static bool HasDatabase(string folder) => File.Exists(Path.Combine(folder, "CURRENT"));

    /// <summary>Returns true if another process holds RocksDB's lock on the directory. Only Linux supports this check.</summary>
    internal static bool IsLocked(string folder)
    {
        if (!OperatingSystem.IsLinux())
            return false;
        try
        {
            using var file = new FileStream(Path.Combine(folder, "LOCK"), FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
            file.Lock(0, 1);
            return false;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            const int WouldBlock = 11; // This is the value of EAGAIN on Linux.
            return e.HResult == WouldBlock;
        }
    }

    /// <summary>
    /// Makes the entries of a directory durable. This method does nothing on Windows, which has no equivalent call.
    /// </summary>
    internal static void SyncFolder(string folder)
    {
        Synced?.Add(folder);
        if (OperatingSystem.IsWindows())
            return;
        var descriptor = Libc.open(Encoding.UTF8.GetBytes(folder + '\0'), 0);
        if (descriptor < 0)
            throw new IOException($"The directory {folder} cannot be opened for syncing (errno {Marshal.GetLastPInvokeError()}).");
        var result = Libc.fsync(descriptor);
        var error = Marshal.GetLastPInvokeError();
        _ = Libc.close(descriptor);
        if (result != 0)
            throw new IOException($"The directory {folder} cannot be synced (errno {error}).");
    }

    private static void Create(string folder)
    {
        var parent = Path.GetDirectoryName(Path.TrimEndingDirectorySeparator(Path.GetFullPath(folder)));
        if (parent is null)
        {
            Directory.CreateDirectory(folder);
            return;
        }
        if (!Directory.Exists(parent))
            Create(parent);
        Directory.CreateDirectory(folder);
        SyncFolder(parent);
    }

    // Restricts the directory to its owner, because anyone who can read the store's files can read every value.
    private static void KeepPrivate(string folder)
    {
        if (OperatingSystem.IsWindows())
            return;
        const UnixFileMode own = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute;
        try
        {
            if (File.GetUnixFileMode(folder) != own)
                File.SetUnixFileMode(folder, own);
        }
        catch (UnauthorizedAccessException)
        {
            // The directory belongs to another user, who is responsible for its permissions.
        }
    }

    private static SyncedMark? PrepareNew(string folder, bool isReadOnly)
    {
        var names = Directory.EnumerateFileSystemEntries(folder).Select(f => Path.GetFileName(f)).ToList();
        var foreign = names.Find(f => !NewFolder.Contains(f));
        var mark = SyncedMark.Open(folder);
        if (foreign is null && mark is null or { Number: 0 })
        {
            if (isReadOnly)
                return mark;
            mark ??= SyncedMark.Create(folder);
            SyncFolder(folder);
            return mark;
        }
        mark?.Dispose();
        if (mark is { Number: > 0 } || (mark is not null && names.Exists(OfDatabase().IsMatch)))
        {
            throw new DamagedStoreException($"The file CURRENT is missing from {folder}, although the directory contains {foreign ?? SyncedMark.Name}.");
        }
        throw new StoreRefusedException(
            $"{folder} contains {foreign} but no store (the file CURRENT is missing). Specify an empty data directory."
        );
    }

    private static void WriteSynced(string path, string text)
    {
        using var file = File.Create(path);
        file.Write(Encoding.UTF8.GetBytes(text));
        file.Flush(flushToDisk: true);
    }

    [GeneratedRegex(@"^(\d{6,}\.(log|sst)|(MANIFEST|OPTIONS)-\d{6,})$")]
    private static partial Regex OfDatabase();

    private static class Libc
    {
        [DllImport("libc", SetLastError = true), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
        public static extern int open(byte[] path, int flags);

        [DllImport("libc", SetLastError = true), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
        public static extern int fsync(int descriptor);

        [DllImport("libc"), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
        public static extern int close(int descriptor);
    }
}
