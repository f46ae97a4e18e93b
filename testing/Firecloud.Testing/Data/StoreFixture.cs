// Test helpers that open in-memory and RocksDB stores in temporary directories, generate random records, and compare stores.
using Firecloud.Actors.Storage;
using Firecloud.Protocol;
using RocksDbSharp;
using Xunit;
using Record = Firecloud.Protocol.Record;

namespace Firecloud.Testing;

/// <summary>Owns a temporary data directory and its copies, which are deleted when the test ends.</summary>
internal sealed class StoreFixture : IDisposable
{
    public const int Shards = 4;
    public const int Members = 4;

    private readonly string _root = Directory.CreateTempSubdirectory("firecloud-store-").FullName;
    private readonly List<IOpenStore> _open = [];
    private int _copies;

    public StoreFixture() => Folder = Path.Combine(_root, "store");

    /// <summary>Gets the directory in which the next store is opened.</summary>
    public string Folder { get; private set; }

    public RocksStoreOptions Options =>
        new()
        {
            Folder = Folder,
            Member = 1,
            Votes = [2, 1, 1, 1],
            Shards = Shards,
            BlockCacheBytes = 1 << 20,
            WriteBufferBytes = 1 << 20,
            ReserveBytes = 3 << 20,
            LeafRows = LeafRows,
            LeavesPerRow = LeavesPerRow,
        };

    public int LeafRows { get; init; } = 4096;

    public int LeavesPerRow { get; set; } = 512;

    public IOpenStore Open(string kind) => kind == "memory" ? new MemoryRecordStore(Shards, Members) : Open();

    public RocksRecordStore Open(RocksStoreOptions? options = null)
    {
        var store = new RocksRecordStore(options ?? Options);
        _open.Add(store);
        return store;
    }

    /// <summary>
    /// Simulates a power loss by switching to a copy of the data directory. Data that exists only in memory is not in the copy.
    /// </summary>
    public void Crash()
    {
        string copy;
        do copy = Path.Combine(_root, $"copy{++_copies}");
        while (!TryCopy(Folder, copy));
        Folder = copy;
    }

    // Returns false if the file list changed during the copy. A background compaction creates and deletes files, which would make
    // the copy inconsistent.
    private static bool TryCopy(string from, string to)
    {
        Directory.CreateDirectory(to);
        // The sync marker is copied first, so that it never refers to a batch that is missing from the copied log.
        var files = Listed();
        try
        {
            foreach (var file in files)
            {
                // The LOCK file is skipped, because closing any descriptor of it releases the POSIX lock that this process holds.
                if (Path.GetFileName(file) is not ("LOCK" or DiskSpace.Name))
                    File.Copy(file, Path.Combine(to, Path.GetFileName(file)));
            }
        }
        catch (FileNotFoundException)
        {
            return false;
        }
        return files.SequenceEqual(Listed());

        List<string> Listed() =>
            [
                .. Directory
                    .GetFiles(from)
                    .OrderBy(f => Path.GetFileName(f) != SyncedMark.Name)
                    .ThenBy(f => f, StringComparer.Ordinal),
            ];
    }

    /// <summary>Switches back to the original data directory.</summary>
    public void Back() => Folder = Path.Combine(_root, "store");

    /// <summary>Modifies the database directly, bypassing the record store. RocksDB's own checksums remain valid.</summary>
    public void Change(Action<RocksDb> change)
    {
        using var db = RocksDb.Open(new DbOptions(), Folder);
        change(db);
    }

    public string[] Files(string pattern) => Directory.GetFiles(Folder, pattern);

    public void Dispose()
    {
        foreach (var store in _open)
            store.Dispose();
        Directory.Delete(_root, recursive: true);
    }

    public static Key KeyOf(int number) => new($"key-{number}");

    public static int ShardOf(Key key) => key.Shard(Shards);

    public static void Put(IRecordStore store, Key key, Record record, bool heard = false) =>
        store.Keep(ShardOf(key), key, new StoredRecord(record, heard));

    public static Record Value(ulong sequence, string? value) => Make.Written(Make.Version(1, sequence), value);

    /// <summary>Creates a record with a random combination of optional fields.</summary>
    public static StoredRecord Any(Random random, EntryVersion version)
    {
        var value = random.Next(3) == 0 ? null : Bytes(random);
        var keeps = random.Next(2) == 0;
        var writers = Enumerable
            .Range(0, random.Next(Record.WritersKept + 1))
            .Select(i => new Writer(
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
                Writers = [.. writers],
                Forgotten = random.Next(2) == 0 ? EntryVersion.None : Make.Version(1, 7),
                KeepsPrevious = keeps,
                Previous = keeps && random.Next(2) == 0 ? Bytes(random) : null,
            },
            random.Next(2) == 0
        );
    }

    public static void AssertSame(IRecordStore expected, IOpenStore actual)
    {
        Assert.Equal(Enumerable.Range(0, Shards).Sum(shard => expected.Keys(shard).Count), actual.Count);
        Assert.Equal(expected.Lives, actual.Lives);
        for (var shard = 0; shard < Shards; shard++)
        {
            Assert.Equal(expected.GetPromised(shard), actual.GetPromised(shard));
            Assert.Equal(expected.GetDropped(shard), actual.GetDropped(shard));
            Assert.Equal(Sorted(expected.Keys(shard)), Sorted(actual.Keys(shard)));
            for (var leaf = 0; leaf < HashTree.Leaves; leaf++)
            {
                Assert.Equal(expected.LeafHash(shard, leaf), actual.LeafHash(shard, leaf));
                Assert.Equal(Sorted(expected.Keys(shard, leaf)), Sorted(actual.Keys(shard, leaf)));
            }
            foreach (var key in expected.Keys(shard))
                AssertSame(expected.Get(shard, key), actual.Get(shard, key));
        }
        Assert.Equal(expected.Tombstones(int.MaxValue).ToHashSet(), actual.Tombstones(int.MaxValue).ToHashSet());
        foreach (var until in new[] { long.MaxValue / 3, long.MaxValue / 2, long.MaxValue })
        {
            Assert.Equal(Sorted(expected.Expired(until, int.MaxValue)), Sorted(actual.Expired(until, int.MaxValue)));
        }
    }

    public static void AssertSame(StoredRecord expected, StoredRecord actual)
    {
        var (e, a) = (expected.Record, actual.Record);
        Assert.Equal((expected.Heard, e.Version, e.Modified, e.ExpiresAt), (actual.Heard, a.Version, a.Modified, a.ExpiresAt));
        Assert.Equal((e.Forgotten, e.KeepsPrevious), (a.Forgotten, a.KeepsPrevious));
        Assert.Equal(e.Value, a.Value);
        Assert.Equal(e.Previous, a.Previous);
        Assert.Equal(e.Writers, a.Writers);
    }

    private static byte[] Bytes(Random random)
    {
        var bytes = new byte[random.Next(40)];
        random.NextBytes(bytes);
        return bytes;
    }

    private static IEnumerable<string> Sorted(IEnumerable<Key> keys) =>
        keys.Select(k => k.ToString()).Order(StringComparer.Ordinal);
}
