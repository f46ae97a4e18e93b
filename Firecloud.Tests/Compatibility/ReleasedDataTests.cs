// Each directory in Fixtures has the files that one version wrote:
//   node-0/store   the data directory of a single node, with a table file, a blob file and a write-ahead log to replay
//   spare          the data directory and the assignment of a member that joined later, with the rows that a single node lacks
//   keys.*         a backup and an export of the node
// The versions whose storage format is not supported have only the backup and the export.
// To record a new table or field before its release, run these tests with FIRECLOUD_FIXTURE=unreleased.
using System.Reflection;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Spare;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.Tests.Backup;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Compatibility;

/// <summary>Verifies that this build reads the data of every released version.</summary>
public sealed class ReleasedDataTests : IDisposable
{
    private const int Shards = SampleData.Shards;

    private static readonly string Fixtures = Path.Combine(Command.Root, "Firecloud.Tests", "Compatibility", "Fixtures");
    private static readonly Configuration Members = new(
        [new("192.0.2.1", 8808), new("192.0.2.2", 8808) { JoinedInEpoch = 2 }],
        Make.Votes(2, 1),
        Shards,
        epoch: 3
    );

    private readonly WorkDirectory _work = new();

    public static TheoryData<string> Versions => [.. GetVersions()];

    public static TheoryData<string> StoreVersions => [.. GetStoreVersions()];

    private string BackupFile => Path.Combine(_work.Path, "keys.backup");

    private string ExportFile => Path.Combine(_work.Path, "keys.jsonl");

    private string AssignmentFile => SpareStore.DataDirectory + ".assignment";

    private RocksStoreOptions NodeStore =>
        new()
        {
            DataDirectory = Path.Combine(_work.Path, "node-0", "store"),
            Member = 0,
            Votes = [1],
            Shards = Shards,
            BlockCacheBytes = 1 << 20,
            WriteBufferBytes = 1 << 20,
            ReserveBytes = 3 << 20,
        };

    // A one-row ring buffer of Merkle tree updates overflows quickly, so the store also writes rows to the Leaf table.
    private RocksStoreOptions SpareStore =>
        NodeStore with
        {
            DataDirectory = Path.Combine(_work.Path, "spare", "store"),
            Member = 1,
            Votes = [2, 1],
            LeafRows = 1,
            LeavesPerRow = 1,
        };

    public void Dispose() => _work.Dispose();

    [Theory, MemberData(nameof(StoreVersions))]
    public async Task Node_serves_a_data_directory_written_by_a_released_version(string version)
    {
        Load(version);
        await using var node = await SampleData.StartAsync(_work.Path);
        await node.VerifyAsync();
        Assert.Equal(await node.ExecuteAsync("GET token"), await node.RenewLockAsync());
    }

    [Theory, MemberData(nameof(Versions))]
    public async Task Node_restores_a_backup_from_a_released_version_but_refuses_a_newer_format(string version)
    {
        Load(version);
        await using var node = await SampleData.StartAsync();
        var (newerFile, newer) = (BackupFile + ".newer", await File.ReadAllBytesAsync(BackupFile));
        newer[8] = 99;
        await File.WriteAllBytesAsync(newerFile, newer);
        var error = await Assert.ThrowsAsync<BackupFileException>(() => FirecloudBackup.RestoreAsync(node.Client, newerFile));
        Assert.Contains("has format 99", error.Message, StringComparison.Ordinal);
        Assert.Equal(newer, await File.ReadAllBytesAsync(newerFile));
        Assert.Equal(0, await node.Client.CountAsync(KeyRange.All));

        await FirecloudBackup.RestoreAsync(node.Client, BackupFile);
        await node.VerifyAsync(hasStream: GetStoreVersions().Contains(version));
        var token = await node.ExecuteAsync("FIRECLOUD.LOCK job successor 1000");
        Assert.True(string.CompareOrdinal(token, await node.ExecuteAsync("GET token")) > 0);
    }

    [Fact]
    public async Task Node_restores_an_old_partial_backup_with_more_shards_unless_a_key_has_the_database_prefix()
    {
        await using var node = await SampleData.StartAsync();
        var header = new BackupHeader(1, DateTimeOffset.UnixEpoch, 1, 65536, [("a:1", 1)]) { MissingShards = [65535] };
        var error = await Assert.ThrowsAsync<FirecloudRefusedException>(() => RestoreAsync("a", "\0db\01\0a"));
        Assert.Contains("reserved for numbered databases", error.Message, StringComparison.Ordinal);
        Assert.Equal(0, await node.Client.CountAsync(KeyRange.All));

        await RestoreAsync("a", "\0db");
        Assert.Equal(2, await node.Client.CountAsync(KeyRange.All));

        Task RestoreAsync(params string[] keys)
        {
            var records = Array.ConvertAll(keys, key => new BackupRecord(Make.Bytes(key), [1], Make.Version(1, 1), 0));
            return FirecloudBackup.RestoreAsync(node.Client, OldBackups.Write(_work.Path, header, records), allowsPartial: true);
        }
    }

    [Theory, MemberData(nameof(Versions))]
    public async Task Node_imports_an_export_from_a_released_version(string version)
    {
        Load(version);
        await using var node = await SampleData.StartAsync();
        await using var lines = File.OpenRead(ExportFile);
        await TestImport.RunAsync(node.Client, lines);
        await node.VerifyAsync(hasStream: GetStoreVersions().Contains(version));
    }

    [Theory, MemberData(nameof(StoreVersions))]
    public void Store_reads_member_state_written_by_a_released_version(string version)
    {
        Load(version);
        using var store = new RocksRecordStore(SpareStore);
        Assert.Equal((0xabcUL, 2u), (store.Identity.ClusterId, store.Identity.JoinedInEpoch));
        Assert.Equal(5, store.CrashVector[1]);
        Assert.Equal((Make.Ballot(6), Make.Version(1, 7)), (store.GetPromised(0), store.GetPurgeWatermark(0)));
        Assert.Equal(Members.Members, store.Configuration!.Configuration.Members);
        Assert.Equal((8u, 0xabcUL), (store.Configuration.Revision, store.Configuration.Configuration.Placement.Map.ClusterId));
        Assert.Equal((new Key("dropped"), 1L), Assert.Single(store.GetGarbage([])));
        Assert.Equal(
            store.GetRange(DatabaseKeys.Interval, false, int.MaxValue).Count(),
            store.Databases.Divide(store.Totals)[3].Keys
        );
        Assert.Equal(Members.Members[1], Assignment.Decode(File.ReadAllBytes(AssignmentFile)).Address);
    }

    // Members of different versions compare these hashes, which depend on the shard, the leaf and the digest of each record.
    [Theory, MemberData(nameof(StoreVersions))]
    public void Merkle_tree_hashes_match_those_of_released_versions(string version)
    {
        Load(version);
        using var store = new RocksRecordStore(NodeStore);
        using var rebuilt = new MemoryRecordStore(Shards, 1);
        foreach (var row in store.GetRange(KeyInterval.All, false, int.MaxValue))
            rebuilt.StoreRecord(row.Key.Shard(Shards), row.Key, row.Stored);
        for (var shard = 0; shard < Shards; shard++)
        {
            for (var leaf = 0; leaf < MerkleTree.LeafCount; leaf++)
                Assert.Equal(store.GetLeafHash(shard, leaf), rebuilt.GetLeafHash(shard, leaf));
        }
    }

    [Fact]
    public void Fixtures_contain_every_table_value_kind_and_record_field()
    {
        var (tables, records, saved) = (
            new List<RocksTable>(),
            new List<(Key Key, StoredRecord Stored)>(),
            new List<BackupRecord>()
        );
        foreach (var version in GetStoreVersions())
        {
            Load(version);
            Assert.All(["*.sst", "*.blob", "*.log"], files =>
                Assert.NotEmpty(Directory.GetFiles(NodeStore.DataDirectory, files))
            );
            foreach (var options in new[] { NodeStore, SpareStore })
            {
                using var directory = new RocksDirectory(options, isReadOnly: true);
                tables.AddRange(directory.Scan([]).Select(row => (RocksTable)row.Key[0]));
            }
            using var store = new RocksRecordStore(NodeStore);
            records.AddRange(store.GetRange(KeyInterval.All, false, int.MaxValue).Select(row => (row.Key, row.Stored)));
            using var backup = new BackupReader(BackupFile);
            saved.AddRange(backup.ReadRecords());
        }

        Assert.Empty(Enum.GetValues<RocksTable>().Except(tables));
        Assert.Empty(Enum.GetValues<ValueKind>().Except(records.Select(row => row.Stored.Record.ValueKind)));
        Assert.Empty(Enum.GetValues<ValueKind>().Except(saved.Select(record => record.ValueKind)));
        Assert.Empty(GetUnusedFields([.. records.Select(row => row.Stored.Record)]));
        Assert.Empty(GetUnusedFields(saved));
        Assert.Contains(records, row => row.Stored.IsUnaccepted);
        Assert.Contains(records, row => row.Stored.Record.IsTombstone);
        Assert.Contains(records, row => PageKeys.Contains(row.Key.Span));
        Assert.Contains(records, row => TransactionKeys.IsSlot(row.Key.Span) && CommitRecord.IsCommit(row.Stored.Record.Value));

        static IEnumerable<string> GetUnusedFields<T>(List<T> values) =>
            typeof(T)
                .GetProperties(BindingFlags.Instance | BindingFlags.Public)
                .Where(field => field.CanWrite && values.Select(value => field.GetValue(value)).Distinct().Count() < 2)
                .Select(field => field.Name);
    }

    [Fact, Trait("Category", "Soak")]
    public async Task Build_writes_a_fixture_that_it_can_serve()
    {
        await using (var writer = await SampleData.StartAsync(_work.Path))
        {
            await writer.WriteAsync();
            await FirecloudBackup.BackupAsync(writer.Client, BackupFile);
            await using var lines = File.Create(ExportFile);
            await FirecloudLines.ExportAsync(writer.Client, lines);
        }
        using (var store = new RocksRecordStore(NodeStore))
        {
            AddTransientRecords(store);
            await store.SyncAsync();
            await WriteSpareAsync(Read(store, "tree:list"));
        }
        using var copy = new WorkDirectory();
        Copy(_work.Path, copy.Path);
        await using var node = await SampleData.StartAsync(copy.Path);
        await node.VerifyAsync();
        var name = StableSurfaceTests.IsRelease
            ? NodeContext.ProgramVersion
            : Environment.GetEnvironmentVariable("FIRECLOUD_FIXTURE");
        if (name is not null && !GetVersions().Contains(name))
            Copy(_work.Path, Path.Combine(Fixtures, name));
    }

    private static IEnumerable<string> GetVersions() => new DirectoryInfo(Fixtures).GetDirectories().Select(d => d.Name);

    private static IEnumerable<string> GetStoreVersions() => GetVersions().Except(["1.0.0-rc.1", "1.0.0-rc.2"]);

    // Copies a directory without the files that hold no data, such as RocksDB's diagnostic log, which contains local paths.
    private static void Copy(string from, string to)
    {
        foreach (var file in Directory.GetFiles(from, "*", SearchOption.AllDirectories))
        {
            if (Path.GetFileName(file).Split('.', '-')[0] is "LOG" or "LOCK" or "OPTIONS" or DiskSpace.ReserveFileName)
                continue;
            var target = Path.Combine(to, Path.GetRelativePath(from, file));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            File.Copy(file, target);
        }
    }

    private static Record Read(RocksRecordStore store, string key) => store.Get(new Key(key).Shard(Shards), new Key(key)).Record;

    private static void Write(RocksRecordStore store, Key key, Record record, bool isUnaccepted = false) =>
        store.StoreRecord(key.Shard(Shards), key, new StoredRecord(record, isUnaccepted));

    // Adds the kinds of records that exist only briefly on a running node. They do not change the results of reads.
    private static void AddTransientRecords(RocksRecordStore store)
    {
        Write(store, new Key("copied"), Read(store, "copied"), isUnaccepted: true);
        var deleted = new Key("deleted");
        Write(
            store,
            deleted,
            new Record
            {
                Version = GetVersion(deleted, 0),
                KeepsPrevious = true,
                Previous = Read(store, "hash").Value,
                PreviousKind = ValueKind.Hash,
            }
        );
        AddTransaction(new Key("committed"), slotNumber: 1, isCommitted: true);
        AddTransaction(new Key("aborted"), slotNumber: 2, isCommitted: false);

        void AddTransaction(Key key, ulong slotNumber, bool isCommitted)
        {
            var id = new TransactionId(new UInt128((ulong)key.HashSlot << 32, slotNumber), Attempt: 1);
            var (created, locked) = (GetVersion(key, slotNumber * 10), GetVersion(key, slotNumber * 10 + 1));
            var commit = new CommitRecord(1, [new TransactionWrite(key, locked, Make.Bytes("new"), ValueKind.String, 0, 0)]);
            Write(
                store,
                key,
                new Record
                {
                    Version = locked,
                    Modified = store.Get(key.Shard(Shards), key).Record.Modified,
                    Value = Make.Bytes("old"),
                    Lock = new TransactionLock(id, created, Priority: 1, TimeoutMs: 1) { Version = locked, WallMs = 1 },
                }
            );
            var slot = isCommitted
                ? new Record { Version = GetVersion(key, slotNumber * 10 + 2), Value = commit.Encode() }
                : new Record { Version = created, Value = CommitRecord.Empty };
            Write(store, TransactionKeys.ForSlot(id.Slot), slot);
        }

        RecordVersion GetVersion(Key key, ulong step) => new(store.GetPromised(key.Shard(Shards)), 1_000_000 + step);
    }

    private async Task WriteSpareAsync(Record rootWithoutPages)
    {
        var placement = new Placement(0, ClusterMap.Create(0xabc, 0, Members));
        using var store = new RocksRecordStore(SpareStore);
        store.Identity = store.Identity with { ClusterId = 0xabc, JoinedInEpoch = 2 };
        store.CrashVector = store.CrashVector.WithIncarnation(1, 5);
        store.SetPromised(0, Make.Ballot(6));
        store.RaisePurgeWatermark(0, Make.Version(1, 7));
        store.Configuration = new ConfigurationRecord(Members.WithPlacement(placement)) { Revision = 8 };
        Write(store, new Key("tree:list"), rootWithoutPages);
        Write(store, PageKeys.Create(new Key("dropped"), 1, 1), StoreFixture.Value(9, "page"));
        Write(store, new Key(DatabaseKeys.ToKey(3, Make.Bytes("cached"))), StoreFixture.Value(10, "a"));
        await store.SyncAsync();
        await File.WriteAllBytesAsync(AssignmentFile, new Assignment(placement, Slot: 1).Encode());
    }

    private void Load(string version)
    {
        Directory.Delete(_work.Path, recursive: true);
        Copy(Path.Combine(Fixtures, version), _work.Path);
    }
}
