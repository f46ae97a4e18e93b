// Verifies that data written by a newer version of Firecloud is never mistaken for corruption. Also verifies that a store that
// replaces a corrupt store remembers the data loss.
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using RocksDbSharp;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class NewerStoreTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [
        Theory,
        InlineData('P', "Promised"),
        InlineData('D', nameof(RocksTable.PurgeWatermark)),
        InlineData('L', nameof(RocksTable.CrashVector)),
        InlineData('J', "Leaves"),
        InlineData('F', "Leaf"),
        InlineData('H', "Header"),
        InlineData('N', "Batch")
    ]
    public async Task Store_refuses_to_open_when_a_row_has_a_valid_checksum_but_an_unknown_format(char table, string tableName)
    {
        if (table == 'F')
            (_fixture.LeafRows, _fixture.LeavesPerRow) = (1, 1); // Store all Merkle leaves but the last as separate rows.
        await FillAsync();
        _fixture.ModifyDatabase(db => AppendUnknownByte(db, table));
        var error = Assert.Throws<StoreRefusedException>(() => RocksRecordStore.OpenOrRecreate(_fixture.Options).Dispose());
        Assert.Contains(tableName, error.Message, StringComparison.Ordinal);
        Assert.Contains("newer version of Firecloud", error.Message, StringComparison.Ordinal);
        Assert.Empty(StoreDirectory.GetMovedAside(_fixture.DataDirectory));
    }

    [Fact]
    public async Task Store_refuses_to_read_a_record_in_an_unknown_format()
    {
        await FillAsync();
        _fixture.ModifyDatabase(db => AppendUnknownByte(db, (char)RocksTable.Record));
        using var store = _fixture.Open();
        var error = Assert.Throws<StoreRefusedException>(() =>
            store.Get(StoreFixture.ShardOf(StoreFixture.KeyOf(1)), StoreFixture.KeyOf(1))
        );
        Assert.Contains("key-1", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void RocksErrors_does_not_treat_a_file_from_a_newer_RocksDB_version_as_corruption()
    {
        const string RocksDbMessage =
            "Corruption: Unknown Footer version. Maybe this file was created with newer version of RocksDB?";
        Assert.IsType<StoreRefusedException>(RocksErrors.FromOpenError("folder", new IOException(RocksDbMessage)));
        Assert.IsType<StoreRefusedException>(RocksErrors.FromReadError("place", new IOException(RocksDbMessage)));
    }

    [Fact]
    public async Task Store_remembers_across_restarts_that_it_replaced_a_corrupt_store()
    {
        await FillAsync();
        Assert.False(ReplacesLost());
        StoreDirectory.MarkCorrupt(_fixture.DataDirectory, "simulated corruption");
        Assert.True(ReplacesLost());
        // ReplacesLostStore must stay set after the corrupt directory is deleted, and after a recovery into the new store is
        // interrupted.
        foreach (var movedAside in StoreDirectory.GetMovedAside(_fixture.DataDirectory))
            Directory.Delete(movedAside, recursive: true);
        Assert.True(ReplacesLost());
        using (var store = _fixture.Open())
        {
            store.Identity = store.Identity with { IsRecovering = true, ReplacesLostStore = false };
            await store.SyncAsync();
        }
        Assert.True(ReplacesLost());
        Assert.Empty(StoreDirectory.GetPreviousStores(_fixture.DataDirectory));
    }

    private static void AppendUnknownByte(RocksDb db, char table)
    {
        using var rows = db.NewIterator();
        for (rows.Seek([(byte)table]); rows.Valid() && rows.Key()[0] == table; rows.Next())
        {
            byte[] key = rows.Key(),
                content = [.. rows.Value().AsSpan(RocksLayout.ChecksumLength), 0x7F];
            byte[] value = [.. BitConverter.GetBytes(RocksLayout.ComputeChecksum(key, content)), .. content];
            db.Put(key, value);
        }
    }

    private bool ReplacesLost()
    {
        using var store = RocksRecordStore.OpenOrRecreate(_fixture.Options);
        return store.Identity.ReplacesLostStore;
    }

    private async Task FillAsync()
    {
        using var store = _fixture.Open();
        StoreFixture.Put(store, StoreFixture.KeyOf(1), StoreFixture.Value(1, "x"));
        StoreFixture.Put(store, StoreFixture.KeyOf(2), StoreFixture.Value(2, "x"));
        store.CrashVector = store.CrashVector.WithIncarnation(0, 1);
        store.RaisePurgeWatermark(0, Make.Version(1, 1));
        await store.SyncAsync();
    }
}
