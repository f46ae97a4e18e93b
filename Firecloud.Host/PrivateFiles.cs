using System.Runtime.InteropServices;

namespace Firecloud.Host;

/// <summary>
/// Restricts the files that this process creates to the current user, because data files, backups and exports contain all stored
/// values.
/// </summary>
internal static class PrivateFiles
{
    private const uint GroupAndOthers = 0b000_111_111;

    /// <summary>
    /// Sets the umask so that new files get at most mode 0600 and new directories at most mode 0700. The umask also applies to
    /// files that RocksDB creates.
    /// </summary>
    public static void RestrictUmask()
    {
        if (!OperatingSystem.IsWindows())
            _ = umask(GroupAndOthers);
    }

    [DllImport("libc"), DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern uint umask(uint mask);
}
