using System.Globalization;

namespace Firecloud.Storage;

/// <summary>
/// Reports the process's limit on open file descriptors and reserves a share for the store. Without the reservation, client
/// connections could use all descriptors, the store would fail to open a table file, and the node would stop voting.
/// </summary>
internal static class OpenFiles
{
    /// <summary>
    /// Gets the maximum number of table and blob files that a store keeps open, which is a quarter of the process limit, clamped
    /// to the range 20 to 512.
    /// </summary>
    public static int StoreLimit { get; } = (int)Math.Clamp(GetLimit() / 4, 20, 512);

    /// <summary>
    /// Returns the soft limit on open files (<c>ulimit -n</c>), or <see cref="int.MaxValue"/> if the limit is unknown, as on
    /// systems other than Linux.
    /// </summary>
    public static long GetLimit()
    {
        // The line has the format "Max open files  1024  524288  files", with the soft limit first.
        const string name = "Max open files";
        var line = ReadLinesOrEmpty("/proc/self/limits").FirstOrDefault(l => l.StartsWith(name, StringComparison.Ordinal));
        var soft = line?[name.Length..].Split(' ', StringSplitOptions.RemoveEmptyEntries)[0];
        return long.TryParse(soft, CultureInfo.InvariantCulture, out var limit) ? limit : int.MaxValue;
    }

    /// <summary>Returns the number of open file descriptors, or 0 if the number is unknown.</summary>
    public static int CountOpen()
    {
        try
        {
            return OperatingSystem.IsLinux() ? Directory.GetFileSystemEntries("/proc/self/fd").Length : 0;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return 0;
        }
    }

    private static string[] ReadLinesOrEmpty(string file)
    {
        try
        {
            return OperatingSystem.IsLinux() ? File.ReadAllLines(file) : [];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return [];
        }
    }
}
