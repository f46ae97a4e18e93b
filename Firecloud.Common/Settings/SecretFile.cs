namespace Firecloud.Common.Settings;

/// <summary>Checks the path and the permissions of a file that contains a secret.</summary>
internal static class SecretFile
{
    private const UnixFileMode Group = UnixFileMode.GroupRead | UnixFileMode.GroupWrite;
    private const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite;
    private const int MaxPathLength = 4096;

    /// <summary>Returns true if a secret or PEM text was given in place of a path. Such a path must not be printed.</summary>
    public static bool IsContent(string path) =>
        path.Length > MaxPathLength
        || path.Contains("-----BEGIN", StringComparison.Ordinal)
        || (!Path.Exists(path) && path.Split(',', ' ', '\r', '\n').Any(IsSecret));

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

    // A long path without dots is also valid Base64, so text that starts with an existing directory is not treated as a secret.
    private static bool IsSecret(string word) =>
        SecretText.FindWeakness(word) is null && !(word.IndexOf('/', 2) is > 0 and var end && Directory.Exists(word[..end]));
}
