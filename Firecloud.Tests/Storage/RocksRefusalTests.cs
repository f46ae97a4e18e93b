// Verifies that the store refuses to open a data directory that does not belong to this member. The store must return a
// descriptive error and leave the directory unmodified.
using System.Runtime.Versioning;
using System.Security.Cryptography;
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using RocksDbSharp;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class RocksRefusalTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Fact]
    public void Store_refuses_the_data_directory_of_another_member() =>
        AssertRefusedOnReopen(o => o with { Member = 2 }, "member 1", "member 2");

    [Fact]
    public void Store_refuses_a_data_directory_with_a_different_shard_count() =>
        AssertRefusedOnReopen(o => o with { Shards = 256 }, "4 shards", "256");

    [LinuxFact, SupportedOSPlatform("linux")]
    public void Store_keeps_the_permissions_of_a_directory_with_unrelated_files()
    {
        var directory = Directory.CreateTempSubdirectory("firecloud-");
        try
        {
            var mode = directory.UnixFileMode |= UnixFileMode.OtherRead;
            File.WriteAllText(Path.Combine(directory.FullName, "notes.txt"), "");
            Assert.Throws<StoreRefusedException>(() => StoreDirectory.Prepare(directory.FullName));
            Assert.Equal(mode, File.GetUnixFileMode(directory.FullName));
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    [Theory, InlineData(2, 1, 1, 1, 1), InlineData(1, 1, 1, 1), InlineData(1, 2, 1, 1)]
    public void Store_refuses_to_open_when_the_configured_vote_weights_differ_from_the_stored_ones(params int[] votes) =>
        AssertRefusedOnReopen(o => o with { Votes = votes }, "[2, 1, 1, 1]", $"[{string.Join(", ", votes)}]");

    [Fact]
    public async Task Store_preserves_its_identity_across_restarts()
    {
        var store = _fixture.Open();
        var initialIdentity = store.Identity;
        Assert.NotEqual(0UL, initialIdentity.Id);
        Assert.False(initialIdentity.IsComplete);
        store.Identity = initialIdentity with { ClusterId = 0xabc, InitialStoreIds = [1, initialIdentity.Id, 3, 4] };
        await store.SyncAsync();
        store.Dispose();
        store = _fixture.Open();
        Assert.Equal(
            (initialIdentity.Id, 0xabcUL, true),
            (store.Identity.Id, store.Identity.ClusterId, store.Identity.IsComplete)
        );
        Assert.Equal([1UL, initialIdentity.Id, 3, 4], store.Identity.InitialStoreIds);
    }

    [Fact]
    public async Task Store_is_recreated_empty_with_a_new_ID_after_an_interrupted_recovery()
    {
        var store = _fixture.Open();
        var initialIdentity = store.Identity;
        store.Identity = initialIdentity with { IsRecovering = true };
        StoreFixture.Put(store, StoreFixture.KeyOf(1), StoreFixture.Value(1, "half"));
        store.SetPromised(0, Make.Ballot(1));
        await store.SyncAsync();
        store.Dispose();
        // Simulate the directory that remains when a node crashes while it is deleting a partially recovered store.
        Directory.CreateDirectory(_fixture.DataDirectory + ".unfinished");
        store = _fixture.Open();
        Assert.Equal((0L, Ballot.None, false), (store.Count, store.GetPromised(0), store.Identity.IsRecovering));
        Assert.NotEqual(initialIdentity.Id, store.Identity.Id);
        Assert.False(Directory.Exists(_fixture.DataDirectory + ".unfinished"));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(RocksLayout.MinFormat - 1)]
    [InlineData(RocksLayout.Format + 1)]
    public void Store_refuses_an_unsupported_format_and_leaves_the_directory_unmodified(ulong format)
    {
        _fixture.Open().Dispose();
        var key = RocksLayout.KeyOf(RocksTable.Header);
        var header = new ByteWriter(0, 0);
        header.WriteVarint(format);
        header.WriteString("The rest of the header has an unknown layout.");
        _fixture.ModifyDatabase(db => db.Put(key, RocksLayout.AddChecksum(key, header)));
        // Another storage format may use a different layout for the sync marker file. The store must not mistake that layout for
        // corruption.
        File.WriteAllText(Path.Combine(_fixture.DataDirectory, SyncMarker.FileName), "unknown layout");

        var remedy =
            format > RocksLayout.Format
                ? "A newer version of Firecloud wrote the directory. Start this node with that version or a later one."
                : "To keep the data, start the version of Firecloud that wrote the directory, run "
                    + "'firecloud backup', and run 'firecloud restore' against a new cluster with empty data directories.";
        AssertRefusedAndUnmodified(
            $"The data directory {_fixture.DataDirectory} has storage format {format}, but this program supports only formats 13 to 14. "
                + $"Nothing was changed. {remedy}"
        );
    }

    [Theory, InlineData(11), InlineData(12)]
    public void Store_leaves_a_directory_with_the_marker_of_an_older_format_unmodified(int format)
    {
        _fixture.Open().Dispose();
        File.Move(_fixture.Files(StoreFormat.MarkerFileName).Single(), Path.Combine(_fixture.DataDirectory, $"format-{format}"));
        AssertRefusedAndUnmodified("run 'firecloud backup', and run 'firecloud restore'");
    }

    [Theory, InlineData(true), InlineData(false)]
    public void Store_leaves_a_directory_in_a_newer_format_unmodified_although_its_files_look_corrupt(bool hasCurrentFile)
    {
        _fixture.Open().Dispose();
        File.Copy(_fixture.Files(StoreFormat.MarkerFileName).Single(), Path.Combine(_fixture.DataDirectory, "format-99"));
        File.WriteAllText(_fixture.Files("MANIFEST-*").Single(), "unknown layout");
        if (!hasCurrentFile)
            File.Delete(_fixture.Files("CURRENT").Single());
        AssertRefusedAndUnmodified("has storage format 99");
    }

    [Fact]
    public void Store_leaves_a_database_with_an_unknown_column_family_unmodified()
    {
        _fixture.Open().Dispose();
        using (var db = RocksDb.Open(new DbOptions(), _fixture.DataDirectory, new ColumnFamilies()))
            db.Put("a", "b", db.CreateColumnFamily(new ColumnFamilyOptions(), "streams"));
        AssertRefusedAndUnmodified("unknown column family 'streams'");
    }

    [Fact]
    public void Store_leaves_a_database_with_a_newer_table_format_unmodified()
    {
        _fixture.Open().Dispose();
        _fixture.Open().Dispose(); // Reopening the store flushes the write-ahead log to an SST file.
        var file = _fixture.Files("*.sst").Single();
        var bytes = File.ReadAllBytes(file);
        // A table file ends with its format version (4 bytes) and a magic number (8 bytes).
        Assert.Equal(7, bytes[^12]);
        bytes[^12] = 99;
        File.WriteAllBytes(file, bytes);
        AssertRefusedAndUnmodified("newer version of Firecloud");
    }

    [Fact]
    public void Store_refuses_a_data_directory_that_is_in_use()
    {
        var store = _fixture.Open();
        AssertRefused(_fixture.Options, "in use");
        store.SetPromised(0, Make.Ballot(1)); // The store that is already open must remain usable.
        Assert.True(store.IsDirty);
    }

    [Fact]
    public void Store_refuses_a_data_directory_path_that_is_a_file()
    {
        File.WriteAllText(_fixture.DataDirectory, "a file");
        AssertRefused(_fixture.Options, "is a file");
    }

    [Fact]
    public void Store_refuses_a_directory_that_contains_unrelated_files()
    {
        Directory.CreateDirectory(_fixture.DataDirectory);
        File.WriteAllText(Path.Combine(_fixture.DataDirectory, "thesis.txt"), "");
        AssertRefused(_fixture.Options, "thesis.txt");
    }

    [Fact]
    public void Store_opens_a_data_directory_whose_creation_was_interrupted()
    {
        Directory.CreateDirectory(_fixture.DataDirectory);
        foreach (var name in new[] { "LOCK", "LOG", "IDENTITY", "MANIFEST-000001", SyncMarker.TemporaryFileName })
            File.WriteAllText(Path.Combine(_fixture.DataDirectory, name), "");
        Assert.Equal(0, _fixture.Open().Count);
    }

    [Fact]
    public void Store_refuses_the_RocksDB_database_of_another_program()
    {
        Directory.CreateDirectory(_fixture.DataDirectory);
        using (var db = RocksDb.Open(new DbOptions().SetCreateIfMissing(), _fixture.DataDirectory))
            db.Put("a"u8, "b"u8);
        AssertRefused(_fixture.Options, "not a Firecloud store");
        File.Delete(Path.Combine(_fixture.DataDirectory, "CURRENT"));
        AssertRefused(_fixture.Options, "no store");
    }

    private void AssertRefusedAndUnmodified(string expectedMessage)
    {
        var before = DescribeFiles();
        var error = Assert.Throws<StoreRefusedException>(() => RocksRecordStore.OpenOrRecreate(_fixture.Options));
        var doctorError = Assert.Throws<StoreRefusedException>(() => RocksDirectory.Inspect(_fixture.Options));
        Assert.Contains(expectedMessage, error.Message, StringComparison.Ordinal);
        Assert.Equal(error.Message, doctorError.Message);
        Assert.Equal(before, DescribeFiles());
    }

    // Returns the path, modification time and hash of each file. The listing starts at the parent of the data directory, so that
    // it includes any renamed copy of the store.
    private string[] DescribeFiles() =>
        [
            .. Directory
                .GetFiles(Path.GetDirectoryName(_fixture.DataDirectory)!, "*", SearchOption.AllDirectories)
                .Order(StringComparer.Ordinal)
                .Select(f => $"{f} {File.GetLastWriteTimeUtc(f):O} {Convert.ToHexString(SHA256.HashData(File.ReadAllBytes(f)))}"),
        ];

    private void AssertRefusedOnReopen(Func<RocksStoreOptions, RocksStoreOptions> change, params string[] expectedFragments)
    {
        _fixture.Open().Dispose();
        AssertRefused(change(_fixture.Options), expectedFragments);
        _fixture.Open().Dispose();
    }

    private void AssertRefused(RocksStoreOptions options, params string[] expectedFragments)
    {
        var error = Assert.Throws<StoreRefusedException>(() => _fixture.Open(options));
        Assert.Contains(_fixture.DataDirectory, error.Message, StringComparison.Ordinal);
        Assert.All(expectedFragments, fragment => Assert.Contains(fragment, error.Message, StringComparison.Ordinal));
    }
}
