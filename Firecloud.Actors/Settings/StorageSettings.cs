using System.Globalization;
using Firecloud.Actors.Storage;
using Firecloud.Protocol;

namespace Firecloud.Actors.Settings;

/// <summary>Where a node keeps its records: the section <c>firecloud.storage</c>.</summary>
public sealed class StorageSettings
{
    private const long MiB = 1 << 20;
    private const long TiB = 1L << 40;

    internal StorageSettings(ConfigReader reader, int self, Member address)
    {
        IsOnDisk = reader.Text("kind") switch
        {
            "disk" => true,
            "memory" => false,
            var kind => throw reader.Wrong(
                "kind",
                kind,
                "unknown; use disk, or memory for a node that forgets everything when it ends."
            ),
        };
        var folder = reader
            .Text("data-dir")
            .Replace("{node}", self.ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal)
            .Replace("{address}", $"{address.Host}-{address.Port}", StringComparison.Ordinal);
        if (string.IsNullOrWhiteSpace(folder))
            throw reader.Wrong("data-dir", "\"\"", "empty; name a folder, for example /var/lib/firecloud/node-{node}.");
        Folder = Target(Path.GetFullPath(folder));
        BlockCacheBytes = reader.MemoryBytes("block-cache", 64 * MiB);
        WriteBufferBytes = reader.LongBytes("write-buffer", MiB, 1 << 30);
        ReserveBytes = reader.LongBytes("reserve", 0, TiB);
        if (ReserveBytes != 0 && ReserveBytes < 3 * WriteBufferBytes)
        {
            throw reader.Wrong(
                "reserve",
                $"{ReserveBytes} B",
                $"too small; at least 3 write buffers ({3 * WriteBufferBytes} B), or 0 for the default."
            );
        }
        CompactionBytesPerSecond = Rate(reader, "compaction-rate", reader.LongBytes("compaction-rate", 0, TiB));
        ScrubBytesPerSecond = Rate(reader, "scrub-rate", reader.LongBytes("scrub-rate", 0, TiB));
    }

    /// <summary>False: in memory only, a restart loses it.</summary>
    public bool IsOnDisk { get; }

    /// <summary>The node's own folder: an absolute path, where a link leads to.</summary>
    public string Folder { get; }

    /// <summary>Bytes for blocks that were read.</summary>
    public long BlockCacheBytes { get; }

    /// <summary>Bytes of one of the two write buffers.</summary>
    public long WriteBufferBytes { get; }

    /// <summary>Bytes kept free for what must go on when the disk is full; 0 is the default.</summary>
    public long ReserveBytes { get; }

    /// <summary>Bytes per second of flushes and merges; 0: as many as the disk takes.</summary>
    public long CompactionBytesPerSecond { get; }

    /// <summary>Bytes per second that are read to find damage; 0: none.</summary>
    public long ScrubBytesPerSecond { get; }

    /// <summary>Folders with damaged stores of this node that were set aside and are still there.</summary>
    internal IReadOnlyList<string> SetAside() => IsOnDisk ? StoreFolder.SetAsideFrom(Folder) : [];

    internal RocksStoreOptions OptionsFor(int self, Configuration configuration) =>
        new()
        {
            Folder = Folder,
            Member = self,
            Votes = configuration.Votes.ToArray(),
            Shards = configuration.Shards,
            BlockCacheBytes = BlockCacheBytes,
            WriteBufferBytes = WriteBufferBytes,
            ReserveBytes = ReserveBytes,
            CompactionBytesPerSecond = CompactionBytesPerSecond,
            ScrubBytesPerSecond = ScrubBytesPerSecond,
        };

    // A damaged store is renamed, and the new one takes its place: both on the disk that a link was made for.
    private static string Target(string folder)
    {
        folder = Path.TrimEndingDirectorySeparator(folder);
        var target = new DirectoryInfo(folder) is { LinkTarget: not null } link
            ? link.ResolveLinkTarget(returnFinalTarget: true)
            : null;
        return target is null ? folder : Path.TrimEndingDirectorySeparator(target.FullName);
    }

    private static long Rate(ConfigReader reader, string key, long rate) =>
        rate is 0 or >= MiB
            ? rate
            : throw reader.Wrong(key, $"{rate} B", $"too slow; 0, or at least {MiB} B (1 MiB) per second.");
}
