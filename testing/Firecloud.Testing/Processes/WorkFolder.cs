using System.Collections.Concurrent;

namespace Firecloud.Testing;

/// <summary>A temporary folder for the data of servers, removed with all in it at the end.</summary>
internal sealed class WorkFolder : IDisposable
{
    private static readonly ConcurrentDictionary<string, bool> Folders = [];

    private int _last;

    public WorkFolder() => Folders.TryAdd(Path, true);

    public string Path { get; } = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public string Sub(string name) => Directory.CreateDirectory(System.IO.Path.Combine(Path, name)).FullName;

    /// <summary>Another empty folder at each call.</summary>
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
