using System.Collections.Concurrent;

namespace Firecloud.Testing;

/// <summary>A temporary directory for server data, which is deleted with its contents on disposal.</summary>
internal sealed class WorkFolder : IDisposable
{
    private static readonly ConcurrentDictionary<string, bool> Folders = [];

    private int _last;

    public WorkFolder() => Folders.TryAdd(Path, true);

    public string Path { get; } = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public string Sub(string name) => Directory.CreateDirectory(System.IO.Path.Combine(Path, name)).FullName;

    /// <summary>Creates a new, empty subdirectory with a unique name that starts with <paramref name="name"/>.</summary>
    public string New(string name) => Sub($"{name}-{Interlocked.Increment(ref _last)}");

    public static void RemoveAll()
    {
        foreach (var folder in Folders.Keys)
            Remove(folder);
    }

    public void Dispose() => Remove(Path);

    private static void Remove(string folder)
    {
        Folders.TryRemove(folder, out _);
        if (Directory.Exists(folder))
            Directory.Delete(folder, recursive: true);
    }
}
