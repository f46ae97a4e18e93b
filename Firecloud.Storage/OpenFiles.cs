using System.Globalization;
using Firecloud.Common.Runtime;

namespace Firecloud.Storage;

/// <summary>
/// Reports the process's limit on open file descriptors and reserves a share for the store. Without the reservation, client
/// connections could use all descriptors, the store would fail to open a table file, and the node would stop voting.
/// </summary>
internal static class OpenFiles
{
    private const int MinStoreLimit = 20;
    private const int StoreLimitIfUnknown = 512;

    // RocksDB's reader of an open file takes native memory. This ratio keeps the readers to a few percent of the memory.
    private const int MemoryBytesPerFile = 256 << 10;

    /// <summary>Gets the maximum number of table and blob files that a store keeps open.</summary>
    public static int StoreLimit { get; } = GetStoreLimit(GetLimit(), MemoryPlan.AvailableBytes);

    /// <summary>Returns the store's share of the process's open file limit, which is a quarter if memory allows.</summary>
    public static int GetStoreLimit(long processLimit, long memoryBytes)
    {
        var share = processLimit == int.MaxValue ? StoreLimitIfUnknown : processLimit / 4;
        return (int)Math.Max(MinStoreLimit, Math.Min(share, memoryBytes / MemoryBytesPerFile));
    }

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
