namespace Firecloud.IntegrationTests.Storage;

/// <summary>Provides a <see cref="SmallDisk"/> for the data directory of each node of a cluster.</summary>
internal sealed class SmallDisks : IDisposable
{
    private readonly string _root = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public List<SmallDisk> All { get; } = [];

    /// <summary>Mounts one disk per node, and returns the directory of the cluster.</summary>
    public string Mount(int nodes, int mebibytes)
    {
        All.AddRange(Enumerable.Range(0, nodes).Select(node => new SmallDisk(mebibytes, Path.Combine(_root, $"node-{node}"))));
        return _root;
    }

    public void Dispose()
    {
        All.ForEach(disk => disk.Dispose());
        Directory.Delete(_root);
    }
}
