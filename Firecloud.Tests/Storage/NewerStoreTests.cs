// Verifies that data written by a newer version of Firecloud is never mistaken for corruption, and that a new store records when
// it replaces a lost store.
using Firecloud.Actors.Storage;
using RocksDbSharp;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class NewerStoreTests : IDisposable
{
    private readonly StoreFixture _bench = new();

    public void Dispose() => _bench.Dispose();

    [
        Theory,
        InlineData('P', "Promised"),
        InlineData('D', nameof(RocksTable.Dropped)),
        InlineData('L', nameof(RocksTable.Lives)),
        InlineData('J', "Leaves"),
        InlineData('F', "Leaf"),
        InlineData('H', "Header"),
        InlineData('N', "Batch")
    ]
    public async Task A_value_that_is_whole_and_not_understood_is_refused_and_the_folder_kept(char table, string word)
    {
        if (table == 'F')
            _bench.LeavesPerRow = 0; // Store each Merkle tree leaf in its own row.
        await FillAsync();
        _bench.Change(db => Lengthen(db, table));
        var refusal = Assert.Throws<StoreRefusedException>(() => RocksRecordStore.OpenOrBeginAnew(_bench.Options).Dispose());
        Assert.Contains(word, refusal.Message, StringComparison.Ordinal);
        Assert.Contains("newer version of Firecloud", refusal.Message, StringComparison.Ordinal);
        Assert.Empty(StoreFolder.SetAsideFrom(_bench.Folder));
    }

    [Fact]
    public async Task A_record_that_is_not_understood_is_refused_when_it_is_read()
    {
        await FillAsync();
        _bench.Change(db => Lengthen(db, 'R'));
        using var store = _bench.Open();
        var refusal = Assert.Throws<StoreRefusedException>(() =>
            store.Get(StoreFixture.ShardOf(StoreFixture.KeyOf(1)), StoreFixture.KeyOf(1))
        );
        Assert.Contains("key-1", refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_table_of_a_newer_database_is_no_damage()
    {
        const string Words = "Corruption: Unknown Footer version. Maybe this file was created with newer version of RocksDB?";
        Assert.IsType<StoreRefusedException>(RocksErrors.OfOpening("folder", new IOException(Words)));
        Assert.IsType<StoreRefusedException>(RocksErrors.OfReading("place", new IOException(Words)));
    }

    [Fact]
    public async Task A_store_that_begins_where_another_was_lost_keeps_that_in_mind()
    {
        await FillAsync();
        Assert.False(ReplacesLost());
        StoreFolder.MarkDamaged(_bench.Folder, "simulated corruption");
        Assert.True(ReplacesLost());
        // The flag must survive both the deletion of the directory that was moved aside and an interrupted recovery into the new
        // store.
        foreach (var aside in StoreFolder.SetAsideFrom(_bench.Folder))
            Directory.Delete(aside, recursive: true);
        Assert.True(ReplacesLost());
        using (var store = _bench.Open())
        {
            store.Identity = store.Identity with { IsRecovering = true, ReplacesLost = false };
            await store.SyncAsync();
        }
        Assert.True(ReplacesLost());
        Assert.Empty(StoreFolder.LostBefore(_bench.Folder));
    }

    private static void Lengthen(RocksDb db, char table)
    {
        using var rows = db.NewIterator();
        for (rows.Seek([(byte)table]); rows.Valid() && rows.Key()[0] == table; rows.Next())
        {
            byte[] key = rows.Key(),
                content = [.. rows.Value().AsSpan(RocksLayout.SumLength), 0x7F];
            byte[] value = [.. BitConverter.GetBytes(RocksLayout.SumOf(key, content)), .. content];
            db.Put(key, value);
        }
    }

    private bool ReplacesLost()
    {
        using var store = RocksRecordStore.OpenOrBeginAnew(_bench.Options);
        return store.Identity.ReplacesLost;
    }

    private async Task FillAsync()
    {
        using var store = _bench.Open();
        StoreFixture.Put(store, StoreFixture.KeyOf(1), StoreFixture.Value(1, "x"));
        store.Lives = store.Lives.Raised(0, 1);
        store.RaiseDropped(0, Make.Version(1, 1));
        await store.SyncAsync();
    }
}
