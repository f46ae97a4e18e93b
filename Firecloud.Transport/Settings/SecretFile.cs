namespace Firecloud.Transport.Settings;

/// <summary>Checks the permissions of a file that contains a secret.</summary>
internal static class SecretFile
{
    private const UnixFileMode Group = UnixFileMode.GroupRead | UnixFileMode.GroupWrite;
    private const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite;

    /// <summary>
    /// Checks that other users cannot read or modify a file, as ssh does for private keys. Group read access is allowed if the
    /// process runs as root. The check is skipped if this process cannot change the permissions, as with a read-only container
    /// mount.
    /// </summary>
    /// <param name="path">The path of the file or of a symbolic link to it.</param>
    /// <returns>
    /// An error message with the command that fixes the permissions, or null if the check passes or is skipped.
    /// </returns>
    /// <exception cref="IOException">The file cannot be opened.</exception>
    /// <exception cref="UnauthorizedAccessException">Access to the file is denied.</exception>
    public static string? GetPermissionError(string path)
    {
        if (OperatingSystem.IsWindows())
            return null;
        using var file = File.OpenHandle(path);
        var mode = File.GetUnixFileMode(file);
        var forbidden = Environment.IsPrivilegedProcess ? Others | UnixFileMode.GroupWrite : Others | Group;
        if ((mode & forbidden) == 0)
            return null;
        try
        {
            // Setting the same mode changes nothing, but tests whether this process can change the permissions.
            File.SetUnixFileMode(file, mode);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
        return $"other users can read or modify the file {path}. Restrict access with: chmod 600 {path}";
    }
}
