using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Storage;

public sealed class KeyTotalsTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Theory]
    [InlineData(1)]
    [InlineData(1 << 20)] // The cache keeps only the metadata of a large record.
    public async Task Store_excludes_internal_keys_from_its_key_counts_and_keeps_the_counts_across_a_restart(int valueBytes)
    {
        var version = StoreFixture.Value(1, "v").Version;
        var held = new TransactionLock(new TransactionId(1, 1), version, 1, 250) { Version = version, WallMs = 1 };
        string[] names = ["plain", "expiring", "locked"];
        using (var store = _fixture.Open())
        {
            var expiring = new Record
            {
                Version = version,
                Value = new byte[valueBytes],
                ExpiresAt = 5,
            };
            foreach (var name in names)
                StoreFixture.Put(store, new Key(name), expiring);
            StoreFixture.Put(store, new Key("plain"), StoreFixture.Value(2, "v"));
            StoreFixture.Put(store, new Key("locked"), new Record { Version = version with { Sequence = 2 }, Lock = held });
            StoreFixture.Put(store, TransactionKeys.ForBackupList(0, shards: 1), expiring);
            await store.SyncAsync();
        }
        using var reopened = _fixture.Open();
        Assert.Equal(new KeyTotals(2, 1, 1, 0), reopened.Totals with { Digest = 0 });
        foreach (var name in names)
            StoreFixture.Put(reopened, new Key(name), new Record { Version = version with { Sequence = 3 } });
        Assert.Equal(default, reopened.Totals);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Store_counts_each_database_across_a_restart(bool isRowOutdated)
    {
        var row = RocksLayout.KeyOf(RocksTable.Databases);
        await PutAsync(0, 1, 15);
        byte[] outdated = [];
        _fixture.ModifyDatabase(db => outdated = db.Get(row));
        await PutAsync(1, 1, 2);
        if (isRowOutdated)
            _fixture.ModifyDatabase(db => db.Put(row, outdated));

        using var reopened = _fixture.Open();

        long[] expected = [1, 3, 1, .. new long[12], 1];
        Assert.Equal(expected, reopened.Databases.Divide(reopened.Totals).Select(totals => totals.Keys));
    }

    private async Task PutAsync(params int[] databases)
    {
        using var store = _fixture.Open();
        foreach (var database in databases)
            StoreFixture.Put(
                store,
                new Key(DatabaseKeys.ToKey(database, Make.Bytes($"{store.Count}"))),
                StoreFixture.Value(1, "v")
            );
        await store.SyncAsync();
    }
}
