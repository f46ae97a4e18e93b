// Tests how the store distinguishes a corrupt data directory from other errors, and how it moves a corrupt directory aside.
using Firecloud.Common.Files;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class StoreDirectoryTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose()
    {
        DurableFiles.SyncedDirectories = null;
        _fixture.Dispose();
    }

    [UnixFact("file modes")]
    public async Task StoreDirectory_restricts_permissions_to_the_owner_for_new_and_existing_directories()
    {
        await FillAsync();
        Assert.Equal(FileModes.OwnerOnlyDirectory, FileModes.Get(_fixture.DataDirectory));
        FileModes.Set(_fixture.DataDirectory, FileModes.OwnerOnlyDirectory | UnixFileMode.OtherRead | UnixFileMode.OtherExecute);
        StoreDirectory.Prepare(_fixture.DataDirectory)?.Dispose();
        Assert.Equal(FileModes.OwnerOnlyDirectory, FileModes.Get(_fixture.DataDirectory));
    }

    [Fact]
    public async Task Store_reports_corruption_instead_of_starting_empty_when_the_CURRENT_file_is_missing()
    {
        await FillAsync();
        File.Delete(Path.Combine(_fixture.DataDirectory, "CURRENT"));
        AssertCorrupt("CURRENT");
    }

    [Fact]
    public async Task Store_reports_corruption_when_only_the_sync_marker_file_remains()
    {
        await FillAsync();
        foreach (var file in Directory.GetFiles(_fixture.DataDirectory).Where(f => Path.GetFileName(f) != SyncMarker.FileName))
            File.Delete(file);
        AssertCorrupt("CURRENT", SyncMarker.FileName);
    }

    [Theory, InlineData("*.sst"), InlineData("MANIFEST-*")]
    public async Task Store_reports_corruption_when_an_SST_or_MANIFEST_file_is_missing(string pattern)
    {
        await FillAsync();
        _fixture.ModifyDatabase(db => db.CompactRange((byte[]?)null, null));
        File.Delete(_fixture.Files(pattern).First());
        AssertCorrupt(_fixture.DataDirectory);
    }

    [Theory, InlineData("MANIFEST-*"), InlineData("CURRENT")]
    public async Task Store_detects_a_flipped_byte_in_the_MANIFEST_or_CURRENT_file(string pattern)
    {
        await FillAsync();
        var file = _fixture.Files(pattern).Single();
        var bytes = File.ReadAllBytes(file);
        bytes[bytes.Length / 2] ^= 0x11;
        File.WriteAllBytes(file, bytes);
        AssertCorrupt(_fixture.DataDirectory);
    }

    [Fact]
    public async Task Store_reports_corruption_when_the_header_row_is_missing()
    {
        await FillAsync();
        _fixture.ModifyDatabase(db => db.Remove(RocksLayout.KeyOf(RocksTable.Header)));
        AssertCorrupt("no header");
    }

    [Fact]
    public async Task Store_reports_corruption_when_all_rows_are_missing()
    {
        await FillAsync();
        _fixture.ModifyDatabase(db =>
        {
            using var iterator = db.NewIterator();
            for (iterator.SeekToFirst(); iterator.Valid(); iterator.Next())
                db.Remove(iterator.Key());
        });
        AssertCorrupt("ends with batch 0");
    }

    // These messages use the exact wording of RocksDB.
    [Theory]
    [InlineData("Corruption: block checksum mismatch: stored = 1, computed = 2  in /d/000009.sst offset 0 size 9", true)]
    [InlineData(
        "Corruption: Can't access /000009.sst: IO error: No such file or directory: while stat a file for size: /d/000009.sst",
        true
    )]
    [InlineData("IO error: No such file or directory: While opening a file for sequentially reading: /d/MANIFEST-000005", true)]
    [InlineData("IO error: No space left on device: While appending to file: /d/000012.log", false)]
    [InlineData("IO error: Permission denied: While open a file for random read: /d/000009.sst", false)]
    [InlineData("Corruption: Can't access /000009.sst: IO error: Permission denied", false)]
    [InlineData("Corruption: Can't access /000009.sst: IO error: Access is denied.", false)]
    [InlineData("IO error: Input/output error: While pread offset 0 len 4096: /d/000009.sst", false)]
    [InlineData("Invalid argument: /d: does not exist (create_if_missing is false)", false)]
    public void RocksErrors_distinguishes_corruption_from_environment_errors(string message, bool isCorruption)
    {
        Assert.Equal(isCorruption, RocksErrors.IsCorruption(message));
        var (opening, reading) = (
            RocksErrors.FromOpenError("/d", new IOException(message)),
            RocksErrors.FromReadError("/d", new IOException(message))
        );
        Assert.IsType(isCorruption ? typeof(StoreCorruptedException) : typeof(StoreRefusedException), opening);
        Assert.IsType(isCorruption ? typeof(StoreCorruptedException) : typeof(StoreFailedException), reading);
        Assert.Contains(message, opening.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Store_reports_corruption_that_is_detected_during_a_sync()
    {
        var store = _fixture.Open();
        store.BeforeWrite = () => throw new IOException("Corruption: block checksum mismatch");
        store.SetPromised(0, Make.Ballot(1));
        await Assert.ThrowsAsync<StoreCorruptedException>(async () => await store.SyncAsync());
        Assert.Throws<StoreCorruptedException>(() => store.Count);
    }

    [Fact]
    public async Task Store_does_not_reopen_a_directory_that_is_marked_as_corrupt()
    {
        var store = _fixture.Open();
        DurableFiles.SyncedDirectories = [];
        StoreDirectory.MarkCorrupt(_fixture.DataDirectory, "Record of shard 3 is corrupt.");
        Assert.Equal([_fixture.DataDirectory], DurableFiles.SyncedDirectories);
        store.SetPromised(0, Make.Ballot(1)); // The store that is already open must remain usable.
        await store.SyncAsync();
        store.Dispose();
        AssertCorrupt("Record of shard 3 is corrupt.");
    }

    [Fact]
    public async Task StoreDirectory_moves_a_corrupt_directory_aside_and_records_the_reason()
    {
        await FillAsync();
        StoreDirectory.MarkCorrupt(_fixture.DataDirectory, "x");
        var parent = Path.GetDirectoryName(_fixture.DataDirectory)!;
        var names = Enumerable
            .Range(1, 3)
            .Select(i =>
            {
                Directory.CreateDirectory(_fixture.DataDirectory);
                DurableFiles.SyncedDirectories = [];
                var name = StoreDirectory.MoveAside(_fixture.DataDirectory + "/", $"reason {i}");
                Assert.Equal([_fixture.DataDirectory, parent], DurableFiles.SyncedDirectories);
                Assert.False(Path.Exists(_fixture.DataDirectory));
                Assert.Equal($"reason {i}", File.ReadAllText(Path.Combine(name, StoreDirectory.ReasonFileName)));
                return name;
            })
            .ToList();
        Assert.Equal(3, names.Distinct().Count());
        Assert.All(names, name => Assert.Matches(@"/store\.damaged-\d{8}-\d{6}(-\d+)?$", name));
        Assert.True(File.Exists(Path.Combine(names[0], "CURRENT")));
        Assert.Equal(0, _fixture.Open().Count);
    }

    [Fact]
    public void StoreDirectory_throws_a_descriptive_error_when_the_directory_cannot_be_moved_aside()
    {
        var error = Assert.Throws<StoreRefusedException>(() =>
            StoreDirectory.MoveAside(_fixture.DataDirectory, "The header is corrupt.")
        );
        Assert.Contains("The header is corrupt.", error.Message, StringComparison.Ordinal);
        Assert.Contains(_fixture.DataDirectory, error.Message, StringComparison.Ordinal);
    }

    [Theory, InlineData(false), InlineData(true)]
    public void Store_syncs_a_new_data_directory_and_its_parent_directories(bool exists)
    {
        DurableFiles.SyncedDirectories = [];
        var (parent, grandparent) = (_fixture.DataDirectory, Path.GetDirectoryName(_fixture.DataDirectory)!);
        var directory = Path.Combine(parent, "deep");
        if (exists)
            Directory.CreateDirectory(directory);
        _fixture.Open(_fixture.Options with { DataDirectory = directory });
        Assert.Equal([directory, parent, grandparent], DurableFiles.SyncedDirectories.Distinct().Take(3));
    }

    [Fact]
    public void Store_opens_after_its_creation_was_interrupted_twice()
    {
        StoreDirectory.Prepare(_fixture.DataDirectory)!.Dispose();
        File.WriteAllText(Path.Combine(_fixture.DataDirectory, "LOG"), "");
        File.WriteAllText(Path.Combine(_fixture.DataDirectory, "LOG.old.1700000000000000"), "");
        Assert.False(_fixture.Open().Identity.ReplacesLostStore);
    }

    [Fact]
    public void StoreDirectory_syncs_the_rename_of_an_incomplete_store()
    {
        Directory.CreateDirectory(_fixture.DataDirectory);
        DurableFiles.SyncedDirectories = [];
        StoreDirectory.MoveIncompleteAside(_fixture.DataDirectory);
        Assert.Equal([Path.GetDirectoryName(_fixture.DataDirectory)!], DurableFiles.SyncedDirectories);
    }

    [UnixFact("directory syncs")]
    public void DurableFiles_reports_the_errno_when_a_directory_cannot_be_synced() =>
        Assert.Contains(
            "errno 2",
            Assert.Throws<IOException>(() => DurableFiles.SyncDirectory(_fixture.DataDirectory)).Message,
            StringComparison.Ordinal
        );

    private async Task FillAsync()
    {
        using var store = _fixture.Open();
        store.SetPromised(0, Make.Ballot(1));
        await store.SyncAsync();
    }

    private void AssertCorrupt(params string[] expectedFragments)
    {
        var corruption = Assert.Throws<StoreCorruptedException>(() => _fixture.Open());
        Assert.All(expectedFragments, fragment => Assert.Contains(fragment, corruption.Message, StringComparison.Ordinal));
    }
}
