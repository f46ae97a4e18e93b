namespace Firecloud.Lab.PowerLoss;

/// <summary>Replays file operations and computes the files after a power loss. docs/internals/testing.md has the rules.</summary>
/// <param name="random">The source of the decisions about unsynced changes.</param>
/// <param name="count">Receives the name of each kind of damage that occurs.</param>
internal sealed class SimulatedDisk(Random random, Action<string> count)
{
    public const int SectorBytes = 512;

    private readonly Inode _root = new(isDirectory: true);
    private FileOperation? _last;

    /// <summary>Gets or sets a pattern for the MANIFEST files in which a torn append can leave holes.</summary>
    public string ManifestsWithHoles { get; set; } = "";

    public bool IsSynced => IsTreeSynced(_root);

    public void Apply(FileOperation operation)
    {
        _last = operation;
        switch (operation.Kind)
        {
            case FileOperationKind.Write or FileOperationKind.Truncate:
                Find(operation.Path).Add(new Change(operation));
                break;
            case FileOperationKind.Sync:
                var synced = Find(operation.Path);
                synced.Persist(synced.Unsynced);
                break;
            case FileOperationKind.FailedSync:
                // After a failed sync, Linux marks the pages as clean, so reads still return the data but no later sync writes
                // it.
                if (Find(operation.Path) is { IsDirectory: false } failed)
                    failed.Persist(SelectWrites(failed));
                break;
            default:
                var target = operation.Kind switch
                {
                    FileOperationKind.Delete => null,
                    FileOperationKind.Rename => Find(operation.OldPath),
                    _ => new Inode(operation.Kind == FileOperationKind.CreateDirectory),
                };
                Find(Path.GetDirectoryName(operation.Path)!).Add(new Change(operation, target));
                break;
        }
    }

    public void LosePower() => LosePower(_root, losesAll: random.Next(3) == 0);

    /// <summary>Replaces a real directory with the files that a process would see.</summary>
    public void CopyTo(string directory)
    {
        Directory.Delete(directory, recursive: true);
        Copy(_root, directory);
    }

    private static bool IsTreeSynced(Inode inode) => inode.Unsynced.Count == 0 && inode.Entries.Values.All(IsTreeSynced);

    private static void Copy(Inode inode, string path)
    {
        if (inode.IsDirectory)
        {
            Directory.CreateDirectory(path);
            foreach (var (name, child) in inode.Entries)
                Copy(child, Path.Combine(path, name));
            return;
        }
        using var file = File.OpenHandle(path, FileMode.CreateNew, FileAccess.Write);
        foreach (var (operation, _) in inode.Visible)
        {
            if (operation.Kind == FileOperationKind.Truncate)
                RandomAccess.SetLength(file, operation.Offset);
            else
                RandomAccess.Write(file, operation.Data.Span, operation.Offset);
        }
    }

    private static IEnumerable<Change> SplitIntoSectors(Change change)
    {
        var rest = change.Operation;
        while (SectorBytes - (int)(rest.Offset % SectorBytes) is var length && length < rest.Data.Length)
        {
            yield return new Change(rest with { Data = rest.Data[..length] });
            rest = rest with { Offset = rest.Offset + length, Data = rest.Data[length..] };
        }
        yield return new Change(rest);
    }

    private Inode Find(string path) =>
        path.Split('/', StringSplitOptions.RemoveEmptyEntries).Aggregate(_root, (directory, name) => directory.Entries[name]);

    private bool IsBeingWritten(Inode inode) =>
        !inode.IsDirectory && inode.Unsynced is [.., var change] && ReferenceEquals(change.Operation, _last);

    private void LosePower(Inode inode, bool losesAll)
    {
        var kept =
            losesAll && !IsBeingWritten(inode) ? []
            : inode.IsDirectory ? SelectEntries(inode)
            : SelectWrites(inode);
        foreach (var kind in inode.Unsynced.Except(kept).Select(change => change.Operation.Kind).Distinct())
            count($"Lost{kind}");
        inode.Persist(kept);
        inode.DropCache();
        foreach (var child in inode.Entries.Values)
            LosePower(child, losesAll);
    }

    // RocksDB requires the entries of its directory to become durable in order, as they do on a journaling file system.
    private List<Change> SelectEntries(Inode directory) =>
        directory.Entries.ContainsKey("LOCK")
            ? directory.Unsynced[..random.Next(directory.Unsynced.Count + 1)]
            : directory.Unsynced.FindAll(_ => random.Next(2) == 0);

    private List<Change> SelectWrites(Inode file)
    {
        var changes = file.Unsynced;
        if (changes.Count == 0)
            return [];
        var isWriting = IsBeingWritten(file);
        if (!isWriting && random.Next(2) == 0)
            return random.Next(2) == 0 ? [] : changes;
        var index = isWriting ? changes.Count - 1 : random.Next(changes.Count);
        var (torn, sectors) = (changes[index].Operation, SplitIntoSectors(changes[index]).ToList());
        if (sectors.Count == 1)
            return changes[..(index + random.Next(2))];
        count(torn.Matches("*.log") && torn.Offset < file.DurableLength ? "TornLogOverwrite" : "TornAppend");
        if (random.Next(2) == 0 || (torn.Matches("*/MANIFEST-*") && !torn.Matches(ManifestsWithHoles)))
            return [.. changes[..index], new Change(torn with { Data = torn.Data[..random.Next(1, torn.Data.Length)] })];
        count("ReorderedSectors");
        sectors.RemoveAt(random.Next(sectors.Count));
        return [.. changes[..index].Concat(sectors).Where(_ => random.Next(4) != 0)];
    }

    private sealed record Change(FileOperation Operation, Inode? Target = null);

    // A file or a directory, which is represented by the changes that produce it.
    private sealed class Inode(bool isDirectory)
    {
        private readonly List<Change> _durable = [];

        public bool IsDirectory => isDirectory;

        public List<Change> Visible { get; } = [];

        public List<Change> Unsynced { get; } = [];

        public Dictionary<string, Inode> Entries { get; } = [];

        public long DurableLength =>
            _durable
                .Select(change => change.Operation)
                .Aggregate(0L, (length, next) => next.Kind == FileOperationKind.Write ? Math.Max(length, next.End) : next.Offset);

        public void Add(Change change)
        {
            Unsynced.Add(change);
            MakeVisible(change);
        }

        public void Persist(List<Change> changes)
        {
            _durable.AddRange(changes);
            Unsynced.Clear();
        }

        public void DropCache()
        {
            Visible.Clear();
            Entries.Clear();
            _durable.ForEach(MakeVisible);
        }

        private void MakeVisible(Change change)
        {
            Visible.Add(change);
            var (operation, target) = change;
            // Firecloud and RocksDB rename files only within a directory.
            if (operation.Kind == FileOperationKind.Rename)
                Entries.Remove(Path.GetFileName(operation.OldPath));
            if (operation.Kind == FileOperationKind.Delete)
                Entries.Remove(Path.GetFileName(operation.Path));
            if (target is not null)
                Entries[Path.GetFileName(operation.Path)] = target;
        }
    }
}
