#pragma warning disable RS0030 // File I/O shared by the store and the client. Protocol state machines must not use it.
using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Common.Runtime;

namespace Firecloud.Common.Files;

/// <summary>
/// Makes files survive a power loss. Syncing a file covers only its contents. Its name is durable after its directory is synced.
/// </summary>
internal static class DurableFiles
{
    private const int NotPermitted = 1; // EPERM
    private const int Interrupted = 4; // EINTR
    private const int AccessDenied = 13; // EACCES
    private const int InvalidArgument = 22; // EINVAL
    private const int ReadOnlyFileSystem = 30; // EROFS

    /// <summary>If not null, collects the directories that the current thread syncs. Only tests set this field.</summary>
    [ThreadStatic]
    internal static List<string>? SyncedDirectories;

    private static int NotSupported => OperatingSystem.IsLinux() ? 95 : 45; // ENOTSUP

    /// <summary>Creates or overwrites a file, and syncs its contents.</summary>
    public static void Write(string path, ReadOnlySpan<byte> contents)
    {
        using var file = File.Create(path);
        file.Write(contents);
        Sync(file);
    }

    /// <summary>Creates or overwrites a UTF-8 text file, and syncs its contents.</summary>
    public static void Write(string path, string text) => Write(path, Encoding.UTF8.GetBytes(text));

    /// <summary>Makes the contents of a file durable.</summary>
    /// <exception cref="IOException">The contents may be lost, even if a later sync succeeds.</exception>
    public static void Sync(FileStream file)
    {
        file.Flush();
        // Call fsync directly on Unix, because Flush(flushToDisk: true) in .NET 10 does not report a failed fsync.
        if (!OperatingSystem.IsWindows())
            ThrowIfFailed(file.Name, SyncDescriptor((int)file.SafeFileHandle.DangerousGetHandle()));
        // Windows needs this flush, and so does macOS, where fsync leaves the data in the drive's cache.
        if (!OperatingSystem.IsLinux())
            file.Flush(flushToDisk: true);
        GC.KeepAlive(file);
    }

    /// <summary>Makes the entries of a directory durable, except on Windows, which has no equivalent call.</summary>
    public static void SyncDirectory(string directory) => ThrowIfFailed(directory, TrySyncDirectory(directory));

    /// <summary>Syncs a directory and its ancestors, which another process may have created without syncing them.</summary>
    public static void SyncDirectoryAndAncestors(string directory)
    {
        SyncDirectory(directory);
        var path = Path.TrimEndingDirectorySeparator(Path.GetFullPath(directory));
        while ((path = Path.GetDirectoryName(path)) is not null)
        {
            var error = TrySyncDirectory(path);
            if (error is not (NotPermitted or AccessDenied or ReadOnlyFileSystem))
                ThrowIfFailed(path, error);
        }
    }

    private static int TrySyncDirectory(string directory)
    {
        SyncedDirectories?.Add(directory);
        if (OperatingSystem.IsWindows())
            return 0;
        var descriptor = Libc.open(Libc.ToCString(directory), 0);
        if (descriptor < 0)
            return Marshal.GetLastPInvokeError();
        var error = SyncDescriptor(descriptor);
        // Only F_FULLFSYNC empties the cache of the drive on macOS. Not every file system supports it.
        const int FullSync = 51;
        const int IOError = 5;
        if (OperatingSystem.IsMacOS() && Libc.fcntl(descriptor, FullSync) != 0 && Marshal.GetLastPInvokeError() == IOError)
            error = IOError;
        _ = Libc.close(descriptor);
        return error;
    }

    private static int SyncDescriptor(int descriptor)
    {
        while (Libc.fsync(descriptor) != 0)
        {
            // Treat "not supported" as success, because some network file systems cannot sync, especially directories.
            if (Marshal.GetLastPInvokeError() is not Interrupted and var error)
                return error == InvalidArgument || error == NotSupported ? 0 : error;
        }
        return 0;
    }

    private static void ThrowIfFailed(string path, int error)
    {
        if (error != 0)
            throw new IOException($"{path} cannot be synced: {Marshal.GetPInvokeErrorMessage(error)} (errno {error}).");
    }
}
