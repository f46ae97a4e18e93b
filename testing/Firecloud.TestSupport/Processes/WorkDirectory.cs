using System.Collections.Concurrent;

namespace Firecloud.TestSupport.Processes;

/// <summary>A temporary directory for server data, which is deleted with its contents on disposal.</summary>
internal sealed class WorkDirectory : IDisposable
{
    private static readonly ConcurrentDictionary<string, bool> LiveDirectories = [];

    private int _lastSuffix;

    public WorkDirectory() => LiveDirectories.TryAdd(Path, true);

    public string Path { get; } = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public string CreateSubdirectory(string name) => Directory.CreateDirectory(System.IO.Path.Combine(Path, name)).FullName;

    /// <summary>Creates a new, empty subdirectory with a unique name that starts with <paramref name="name"/>.</summary>
    public string CreateUniqueSubdirectory(string name) => CreateSubdirectory($"{name}-{Interlocked.Increment(ref _lastSuffix)}");

    public static void RemoveAll()
    {
        foreach (var directory in LiveDirectories.Keys)
            Remove(directory);
    }

    public void Dispose() => Remove(Path);

    private static void Remove(string directory)
    {
        LiveDirectories.TryRemove(directory, out _);
        if (Directory.Exists(directory))
            Directory.Delete(directory, recursive: true);
    }
}
