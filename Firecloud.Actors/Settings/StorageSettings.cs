using System.Globalization;
using Firecloud.Protocol.Model;
using Firecloud.Storage;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the storage settings of a node, from the <c>firecloud.storage</c> section.</summary>
internal sealed class StorageSettings
{
    private const long MiB = 1 << 20;
    private const long TiB = 1L << 40;

    // A spare has no index, and uses its address instead.
    internal StorageSettings(ConfigReader reader, int? self, Member address)
    {
        IsOnDisk = reader.ReadString("kind") switch
        {
            "disk" => true,
            "memory" => false,
            var kind => throw reader.InvalidSetting(
                "kind",
                kind,
                "must be disk or memory. With memory, the node loses all its data when it stops."
            ),
        };
        var directory = reader
            .ReadString("data-dir")
            .Replace("{node}", self?.ToString(CultureInfo.InvariantCulture) ?? "{address}", StringComparison.Ordinal)
            .Replace("{address}", address.ToFileName(), StringComparison.Ordinal);
        if (string.IsNullOrWhiteSpace(directory))
            throw reader.InvalidSetting(
                "data-dir",
                "\"\"",
                "must not be empty. Specify a directory, for example /var/lib/firecloud/node-{node}."
            );
        DataDirectory = ResolveSymbolicLink(Path.GetFullPath(directory));
        BlockCacheBytes = reader.ReadMemoryLimit("block-cache", 64 * MiB);
        WriteBufferBytes = reader.ReadLongBytes("write-buffer", MiB, 1 << 30);
        ReserveBytes = reader.ReadLongBytes("reserve", 0, TiB);
        if (ReserveBytes != 0 && ReserveBytes < 3 * WriteBufferBytes)
        {
            throw reader.InvalidSetting(
                "reserve",
                $"{ReserveBytes} B",
                $"too small. Use at least 3 times the write buffer size ({3 * WriteBufferBytes} B), or 0 for the default."
            );
        }
        CompactionBytesPerSecond = ValidateRate(reader, "compaction-rate", reader.ReadLongBytes("compaction-rate", 0, TiB));
        ScrubBytesPerSecond = ValidateRate(reader, "scrub-rate", reader.ReadLongBytes("scrub-rate", 0, TiB));
    }

    /// <summary>
    /// Gets a value indicating whether records are stored on disk. If false, records are kept in memory and are lost on restart.
    /// </summary>
    public bool IsOnDisk { get; }

    /// <summary>
    /// Gets the absolute path of the node's data directory. If the configured path is a symbolic link, this is the link's target.
    /// </summary>
    public string DataDirectory { get; }

    /// <summary>Gets the size of the RocksDB block cache, in bytes.</summary>
    public long BlockCacheBytes { get; }

    /// <summary>Gets the size of each of the two RocksDB write buffers, in bytes.</summary>
    public long WriteBufferBytes { get; }

    /// <summary>
    /// Gets the disk space, in bytes, that is reserved for operations that must continue when the disk is full. The value 0
    /// selects the default.
    /// </summary>
    public long ReserveBytes { get; }

    /// <summary>Gets the rate limit for flushes and compactions, in bytes per second. The value 0 means unlimited.</summary>
    public long CompactionBytesPerSecond { get; }

    /// <summary>
    /// Gets the rate at which the background scrub reads the store to detect corruption, in bytes per second. The value 0
    /// disables the scrub.
    /// </summary>
    public long ScrubBytesPerSecond { get; }

    /// <summary>
    /// Returns the directories that hold corrupt stores of this node. The node moves a corrupt store aside instead of deleting
    /// it.
    /// </summary>
    internal IReadOnlyList<string> GetMovedAsideDirectories() => IsOnDisk ? StoreDirectory.GetMovedAside(DataDirectory) : [];

    internal RocksStoreOptions CreateStoreOptions(int self, Configuration configuration) =>
        new()
        {
            DataDirectory = DataDirectory,
            Member = self,
            Votes = configuration.Votes.ToArray(),
            Shards = configuration.Shards,
            BlockCacheBytes = BlockCacheBytes,
            WriteBufferBytes = WriteBufferBytes,
            ReserveBytes = ReserveBytes,
            CompactionBytesPerSecond = CompactionBytesPerSecond,
            ScrubBytesPerSecond = ScrubBytesPerSecond,
        };

    // Resolves a symbolic link. A corrupt store must be renamed and recreated on the disk that the link points to, not next to
    // the link.
    private static string ResolveSymbolicLink(string directory)
    {
        directory = Path.TrimEndingDirectorySeparator(directory);
        var target = new DirectoryInfo(directory) is { LinkTarget: not null } link
            ? link.ResolveLinkTarget(returnFinalTarget: true)
            : null;
        return target is null ? directory : Path.TrimEndingDirectorySeparator(target.FullName);
    }

    private static long ValidateRate(ConfigReader reader, string key, long rate) =>
        rate is 0 or >= MiB
            ? rate
            : throw reader.InvalidSetting(key, $"{rate} B", $"too low. Use 0, or at least {MiB} B (1 MiB) per second.");
}
