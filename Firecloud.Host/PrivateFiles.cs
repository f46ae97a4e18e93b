using System.Runtime.Versioning;
using Firecloud.Common.Runtime;

namespace Firecloud.Host;

/// <summary>
/// Restricts the files that this process creates to the current user, because data files, backups and exports contain all stored
/// values.
/// </summary>
internal static class PrivateFiles
{
    private const uint GroupAndOthers = 0b000_111_111;
    private const int WorkingDirectory = -100; // AT_FDCWD
    private const uint OwnerField = 8; // STATX_UID

    // The size of struct statx and the position of its field stx_uid, in 32-bit words.
    private const int StatusWords = 64;
    private const int OwnerWord = 5;

    /// <summary>
    /// Sets the umask so that new files get at most mode 0600 and new directories at most mode 0700. The umask also applies to
    /// files that RocksDB creates.
    /// </summary>
    public static void RestrictUmask()
    {
        if (!OperatingSystem.IsWindows())
            _ = Libc.umask(GroupAndOthers);
    }

    /// <summary>
    /// Creates a directory that only the current user can access, unless the directory exists. Nothing is created inside a
    /// directory that another user owns, for example when sudo has left HOME unchanged.
    /// </summary>
    /// <param name="path">The full path of the directory. At most the last two components are created.</param>
    /// <returns>True if the directory is private, and the directory and its parent belong to the current user.</returns>
    /// <exception cref="IOException">The directory cannot be created.</exception>
    /// <exception cref="UnauthorizedAccessException">The directory cannot be created.</exception>
    [SupportedOSPlatform("linux")]
    public static bool TryCreateDirectory(string path)
    {
        var parent = Path.GetDirectoryName(path);
        if (!IsOwned(Directory.Exists(parent) ? parent : Path.GetDirectoryName(parent)))
            return false;
        Directory.CreateDirectory(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute);
        return IsOwned(path) && ((uint)File.GetUnixFileMode(path) & GroupAndOthers) == 0;
    }

    private static bool IsOwned(string? path)
    {
        var status = new uint[StatusWords];
        try
        {
            return path is not null
                && Libc.statx(WorkingDirectory, Libc.ToCString(path), 0, OwnerField, status) == 0
                && (status[0] & OwnerField) != 0
                && status[OwnerWord] == Libc.geteuid();
        }
        catch (EntryPointNotFoundException)
        {
            return false; // Older versions of musl have no statx.
        }
    }
}
