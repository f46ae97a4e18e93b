using System.Globalization;
using System.IO.Hashing;
using System.Text;
using Firecloud.Common.Runtime;
using Firecloud.Common.Settings;
using Firecloud.Protocol.Model;
using Firecloud.Storage;

namespace Firecloud.Actors.Settings;

/// <summary>Contains the storage settings of a node.</summary>
internal sealed class StorageSettings
{
    private const long MiB = 1 << 20;
    private const long TiB = 1L << 40;

    // A node needs about one processor to receive and to store this many bytes per second.
    private const long CompactionRatePerProcessor = 64 * MiB;

    private const long MemoryBytesPerCompaction = 512 * MiB;
    private const int MaxParallelCompactions = 4;

    private const string AllKeysSuffix = "/all-keys";

    // A spare node has no member index, so {node} in storage.data-dir expands to its address.
    internal StorageSettings(ConfigReader reader, Configuration configuration, int self, bool isSpare)
    {
        IsOnDisk = reader.ReadString("storage.kind") switch
        {
            "disk" => true,
            "memory" => false,
            var kind => throw reader.InvalidSetting(
                "storage.kind",
                kind,
                "must be disk or memory. With memory, the node loses all its data when it stops."
            ),
        };
        var directory = reader
            .ReadPath("storage.data-dir")
            .Replace("{node}", isSpare ? "{address}" : self.ToString(CultureInfo.InvariantCulture), StringComparison.Ordinal)
            .Replace("{address}", configuration.Members[self].ToFileName(), StringComparison.Ordinal);
        if (string.IsNullOrWhiteSpace(directory))
            throw reader.InvalidSetting(
                "storage.data-dir",
                "\"\"",
                "must not be empty. Specify a directory, for example /var/lib/firecloud/node-{node}."
            );
        if (directory.AsSpan().ContainsAny('{', '}'))
            throw reader.InvalidSetting("storage.data-dir", directory, "has an unknown placeholder. Use {node} or {address}.");
        MemoryLimitBytes = reader.ReadMemoryLimit("storage.memory-limit", Memory.RecordBytes);
        var heapBytes = MemoryPlan.IsHeapLimited ? Memory.HeapBytes : MemoryPlan.AvailableBytes;
        if (!IsOnDisk && MemoryLimitBytes >= heapBytes)
            throw reader.InvalidSetting(
                "storage.memory-limit",
                $"{MemoryLimitBytes / MiB} MiB",
                $"must be less than the heap limit of {heapBytes / MiB} MiB. Use 0, or give the process more memory."
            );
        Caches = ReadCaches(reader);
        var cacheEntries = reader.ReadStrings("storage.caches").Distinct().Order(StringComparer.Ordinal);
        CachesChecksum = Crc32.HashToUInt32(Encoding.UTF8.GetBytes(string.Join('\n', cacheEntries)));
        var writeBufferBytes = reader.ReadBytesOrAuto("advanced.storage.write-buffer", MiB, 1 << 30, Memory.WriteBufferBytes);
        var reserveBytes = reader.ReadLongBytes("advanced.storage.reserve", 0, TiB);
        if (reserveBytes != 0 && reserveBytes < 3 * writeBufferBytes)
        {
            throw reader.InvalidSetting(
                "advanced.storage.reserve",
                $"{reserveBytes} B",
                $"too small. Use at least 3 times the write buffer size ({3 * writeBufferBytes} B), or 0 for the default."
            );
        }
        var compactionRate =
            reader.ReadString("advanced.storage.compaction-rate") == "auto"
                ? CompactionRatePerProcessor * Environment.ProcessorCount
                : ReadRate(reader, "advanced.storage.compaction-rate");
        StoreOptions = new RocksStoreOptions
        {
            DataDirectory = ResolveSymbolicLink(Path.GetFullPath(directory)),
            Member = self,
            Votes = configuration.Votes.ToArray(),
            Shards = configuration.Shards,
            BlockCacheBytes = reader.ReadMemoryLimit("storage.block-cache", Memory.BlockCacheBytes),
            WriteBufferBytes = writeBufferBytes,
            ReserveBytes = reserveBytes,
            CompactionBytesPerSecond = compactionRate,
            ParallelCompactions = GetParallelCompactions(Environment.ProcessorCount, MemoryPlan.AvailableBytes),
            ScrubBytesPerSecond = ReadRate(reader, "advanced.storage.scrub-rate"),
        };
    }

    /// <summary>
    /// Gets a value indicating whether records are stored on disk. If false, records are kept in memory and are lost on restart.
    /// </summary>
    public bool IsOnDisk { get; }

    /// <summary>Gets the memory plan for this kind of store.</summary>
    public MemoryPlan Memory => IsOnDisk ? MemoryPlan.OnDisk : MemoryPlan.InMemory;

    /// <summary>Gets the size in bytes at which an in-memory store is full.</summary>
    public long MemoryLimitBytes { get; }

    /// <summary>Gets the keys that may be evicted.</summary>
    public CacheKeys Caches { get; }

    /// <summary>Gets a checksum of <see cref="Caches"/>, which is used to detect nodes with different cache settings.</summary>
    public uint CachesChecksum { get; }

    /// <summary>
    /// Gets the absolute path of the node's data directory. If the configured path is a symbolic link, this is the link's target.
    /// </summary>
    public string DataDirectory => StoreOptions.DataDirectory;

    /// <summary>Gets the options of the store, which apply if it is on disk.</summary>
    public RocksStoreOptions StoreOptions { get; }

    /// <summary>
    /// Returns the directories that hold corrupt stores of this node. The node moves a corrupt store aside instead of deleting
    /// it.
    /// </summary>
    internal IReadOnlyList<string> GetMovedAsideDirectories() => IsOnDisk ? StoreDirectory.GetMovedAside(DataDirectory) : [];

    /// <summary>Returns the maximum number of concurrent compactions, which may use half of the processors.</summary>
    internal static int GetParallelCompactions(int processors, long memoryBytes) =>
        (int)Math.Clamp(Math.Min(processors / 2, memoryBytes / MemoryBytesPerCompaction), 1, MaxParallelCompactions);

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

    private static CacheKeys ReadCaches(ConfigReader reader)
    {
        var entries = reader
            .ReadStrings("storage.caches")
            .ToLookup(entry => entry.EndsWith(AllKeysSuffix, StringComparison.Ordinal));
        var allKeys = entries.Contains(true) ? ParseCaches(reader, entries[true], AllKeysSuffix, allKeys: null) : null;
        return ParseCaches(reader, entries[false], suffix: "", allKeys);
    }

    private static CacheKeys ParseCaches(ConfigReader reader, IEnumerable<string> entries, string suffix, CacheKeys? allKeys)
    {
        List<byte[]> prefixes = [];
        List<int> databases = [];
        foreach (var entry in entries)
        {
            var name = entry[..^suffix.Length];
            if (name.Length > 1 && name.IndexOf('*', StringComparison.Ordinal) == name.Length - 1)
                prefixes.Add(
                    TypedText.FindPrefixMistake(name[..^1]) is { } mistake
                        ? throw reader.InvalidSetting("storage.caches", $"\"{entry}\"", mistake)
                        : Encoding.UTF8.GetBytes(name[..^1])
                );
            else if (int.TryParse(name, CultureInfo.InvariantCulture, out var database) && DatabaseKeys.Exists(database))
                databases.Add(database);
            else
                throw reader.InvalidSetting(
                    "storage.caches",
                    $"\"{entry}\"",
                    $"must be a prefix followed by one asterisk, such as \"cache:*\", or a database from 0 to {DatabaseKeys.Count - 1}. "
                        + $"Only {AllKeysSuffix} may follow."
                );
        }
        return new CacheKeys([.. prefixes], [.. databases]) { AllKeys = allKeys };
    }

    private static long ReadRate(ConfigReader reader, string key) =>
        reader.ReadLongBytes(key, 0, TiB) is var rate && rate is 0 or >= MiB
            ? rate
            : throw reader.InvalidSetting(key, $"{rate} B", $"must be 0, or at least {MiB} B (1 MiB) per second.");
}
