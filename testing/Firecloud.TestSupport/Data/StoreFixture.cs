// Test helpers that open in-memory and RocksDB stores in temporary directories, generate random records, and compare stores.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using RocksDbSharp;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.TestSupport.Data;

/// <summary>Manages temporary data directories for record store tests and deletes them on disposal.</summary>
internal sealed class StoreFixture : IDisposable
{
    public const int Shards = 4;
    public const int Members = 4;

    private readonly string _root = Directory.CreateTempSubdirectory("firecloud-store-").FullName;
    private readonly List<IOpenStore> _openStores = [];
    private int _copies;

    public StoreFixture() => DataDirectory = Path.Combine(_root, "store");

    /// <summary>Gets the directory in which the next store is opened.</summary>
    public string DataDirectory { get; private set; }

    public RocksStoreOptions Options =>
        new()
        {
            DataDirectory = DataDirectory,
            Member = 1,
            Votes = [2, 1, 1, 1],
            Shards = Shards,
            BlockCacheBytes = 1 << 20,
            WriteBufferBytes = 1 << 20,
            ReserveBytes = 3 << 20,
            SlowSeek = TimeSpan.Zero,
            LeafRows = LeafRows,
            LeavesPerRow = LeavesPerRow,
        };

    public int LeafRows { get; set; } = 4096;

    public int LeavesPerRow { get; set; } = 128;

    public IOpenStore Open(string kind) => kind == "memory" ? new MemoryRecordStore(Shards, Members) : Open();

    public RocksRecordStore Open(RocksStoreOptions? options = null)
    {
        var store = new RocksRecordStore(options ?? Options);
        _openStores.Add(store);
        return store;
    }

    /// <summary>
    /// Simulates a power loss by copying the data directory and opening later stores in the copy. Data that has not been written
    /// to files is lost.
    /// </summary>
    public void Crash()
    {
        string copy;
        do copy = Path.Combine(_root, $"copy{++_copies}");
        while (!TryCopy(DataDirectory, copy));
        DataDirectory = copy;
    }

    // Copies a data directory. Returns false if the copy may be inconsistent because a background compaction created or deleted
    // files in the meantime.
    private static bool TryCopy(string from, string to)
    {
        Directory.CreateDirectory(to);
        // Copy the sync marker file before the write-ahead log. Otherwise the marker could refer to a write that is missing from
        // the copied log.
        var files = ListFiles();
        try
        {
            foreach (var file in files)
            {
                // Skip the LOCK file. Opening and closing it would release the POSIX lock that this process holds on the
                // database.
                if (Path.GetFileName(file) is not ("LOCK" or DiskSpace.ReserveFileName))
                    File.Copy(file, Path.Combine(to, Path.GetFileName(file)));
            }
        }
        catch (FileNotFoundException)
        {
            return false;
        }
        return files.SequenceEqual(ListFiles());

        List<string> ListFiles() =>
            [
                .. Directory
                    .GetFiles(from)
                    .OrderBy(f => Path.GetFileName(f) != SyncMarker.FileName)
                    .ThenBy(f => f, StringComparer.Ordinal),
            ];
    }

    /// <summary>Switches back to the original data directory.</summary>
    public void UseOriginalDirectory() => DataDirectory = Path.Combine(_root, "store");

    /// <summary>Modifies the database directly, bypassing the record store. RocksDB's own checksums remain valid.</summary>
    public void ModifyDatabase(Action<RocksDb> modify)
    {
        using var db = RocksDb.Open(new DbOptions(), DataDirectory);
        modify(db);
    }

    public string[] Files(string pattern) => Directory.GetFiles(DataDirectory, pattern);

    public void Dispose()
    {
        foreach (var store in _openStores)
            store.Dispose();
        Directory.Delete(_root, recursive: true);
    }

    public static Key KeyOf(int number) => new($"key-{number}");

    public static int ShardOf(Key key) => key.Shard(Shards);

    public static void Put(IRecordStore store, Key key, Record record, bool isUnaccepted = false) =>
        store.StoreRecord(ShardOf(key), key, new StoredRecord(record, isUnaccepted));

    public static Record Value(ulong sequence, string? value) => Make.BlindWriteRecord(Make.Version(1, sequence), value);

    /// <summary>Creates a record with a random combination of optional fields.</summary>
    public static StoredRecord RandomRecord(Random random, RecordVersion version)
    {
        var value = random.Next(3) == 0 ? null : RandomBytes(random);
        var keepsPrevious = random.Next(2) == 0;
        var previous = keepsPrevious && random.Next(2) == 0 ? RandomBytes(random) : null;
        var writers = Enumerable
            .Range(0, random.Next(Record.MaxRecentRequests + 1))
            .Select(i => new DedupEntry(
                new RequestId((ulong)random.NextInt64(), (ulong)i),
                random.Next(2) == 0 ? version : Make.Version(1, (ulong)i + 1, node: 3),
                (Outcome)random.Next(1, 4),
                random.NextInt64(-5, 5)
            ));
        return new StoredRecord(
            new Record
            {
                Version = version,
                Modified = random.Next(2) == 0 ? version : Make.Version(1, 1),
                Value = value,
                ExpiresAt = random.Next(2) == 0 ? 0 : random.NextInt64(),
                RecentRequests = [.. writers],
                DedupWatermark = random.Next(2) == 0 ? RecordVersion.None : Make.Version(1, 7),
                KeepsPrevious = keepsPrevious,
                Previous = previous,
                ValueKind = value is null ? ValueKind.String : (ValueKind)random.Next((int)ValueKinds.Highest + 1),
                PreviousKind = previous is null ? ValueKind.String : (ValueKind)random.Next((int)ValueKinds.Highest + 1),
            },
            random.Next(2) == 0
        );
    }

    public static void AssertSame(IRecordStore expected, IOpenStore actual)
    {
        Assert.Equal(Enumerable.Range(0, Shards).Sum(shard => expected.GetKeys(shard).Count), actual.Count);
        Assert.Equal(expected.CrashVector, actual.CrashVector);
        for (var shard = 0; shard < Shards; shard++)
        {
            Assert.Equal(expected.GetPromised(shard), actual.GetPromised(shard));
            Assert.Equal(expected.GetPurgeWatermark(shard), actual.GetPurgeWatermark(shard));
            Assert.Equal(Sorted(expected.GetKeys(shard)), Sorted(actual.GetKeys(shard)));
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
            {
                // Assert.Equal is too slow to call for every leaf, and almost all leaves are empty.
                if (expected.GetLeafHash(shard, leaf) != actual.GetLeafHash(shard, leaf))
                    Assert.Fail($"The hashes of leaf {leaf} in shard {shard} differ.");
                var expectedKeys = expected.GetKeys(shard, leaf);
                var actualKeys = actual.GetKeys(shard, leaf);
                if (expectedKeys.Count > 0 || actualKeys.Count > 0)
                    Assert.Equal(Sorted(expectedKeys), Sorted(actualKeys));
            }
            foreach (var key in expected.GetKeys(shard))
                AssertSame(expected.Get(shard, key), actual.Get(shard, key));
        }
        AssertSameRanges(expected, actual);
        Assert.Equal(expected.GetTombstones(int.MaxValue).Count, actual.Tombstones.Total);
        Assert.Equal(expected.GetTombstones(int.MaxValue).ToHashSet(), actual.GetTombstones(int.MaxValue).ToHashSet());
        foreach (var until in new[] { long.MaxValue / 3, long.MaxValue / 2, long.MaxValue })
        {
            Assert.Equal(
                Sorted(expected.GetExpiredKeys(until, int.MaxValue)),
                Sorted(actual.GetExpiredKeys(until, int.MaxValue))
            );
        }
    }

    public static void AssertSame(StoredRecord expected, StoredRecord actual)
    {
        var (e, a) = (expected.Record, actual.Record);
        Assert.Equal(
            (expected.IsUnaccepted, e.Version, e.Modified, e.ExpiresAt),
            (actual.IsUnaccepted, a.Version, a.Modified, a.ExpiresAt)
        );
        Assert.Equal((e.DedupWatermark, e.KeepsPrevious), (a.DedupWatermark, a.KeepsPrevious));
        Assert.Equal(e.Value, a.Value);
        Assert.Equal(e.Previous, a.Previous);
        Assert.Equal((e.ValueKind, e.PreviousKind), (a.ValueKind, a.PreviousKind));
        Assert.Equal(e.RecentRequests, a.RecentRequests);
    }

    // The expected keys come from the Merkle tree leaves, so the comparison does not depend on either store's key index.
    private static void AssertSameRanges(IRecordStore expected, IOpenStore actual)
    {
        var keys = Enumerable.Range(0, Shards).SelectMany(shard => expected.GetKeys(shard)).Order(Key.ByBytes).ToArray();
        KeyInterval[] intervals = [KeyInterval.All, KeyInterval.ForPrefix(KeyOf(1).Bytes), new(KeyOf(2).Bytes, KeyOf(5).Bytes)];
        foreach (var interval in intervals)
        {
            var inside = keys.Where(key => interval.Contains(key.Span));
            foreach (var (isReverse, maxCount) in new[] { (false, 3), (true, 3), (false, int.MaxValue), (true, int.MaxValue) })
            {
                var range = actual.GetRange(interval, isReverse, maxCount).ToArray();
                Assert.Equal((isReverse ? inside.Reverse() : inside).Take(maxCount), range.Select(r => r.Key));
                Assert.All(range, r => AssertSame(expected.Get(ShardOf(r.Key), r.Key), r.Stored));
            }
        }
    }

    private static byte[] RandomBytes(Random random)
    {
        var bytes = new byte[random.Next(40)];
        random.NextBytes(bytes);
        return bytes;
    }

    private static IEnumerable<string> Sorted(IEnumerable<Key> keys) =>
        keys.Select(k => k.ToString()).Order(StringComparer.Ordinal);
}
