using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Data;
using Xunit;
using static Firecloud.TestSupport.Data.StoreFixture;

namespace Firecloud.Tests.Storage;

public sealed class StoreSnapshotTests : IDisposable
{
    private readonly StoreFixture _fixture = new();

    public void Dispose() => _fixture.Dispose();

    [Theory, InlineData("memory"), InlineData("disk")]
    public async Task Snapshot_keeps_synced_and_unsynced_records_and_may_outlive_its_store(string kind)
    {
        using var store = _fixture.Open(kind);
        Put(store, KeyOf(1), Value(1, "erased"));
        Put(store, KeyOf(2), Value(2, "unchanged"));
        await store.SyncAsync();
        Put(store, KeyOf(3), Value(3, "unsynced"));
        using var snapshot = store.CreateSnapshot();

        var (erased, shard) = (KeyOf(1), ShardOf(KeyOf(1)));
        store.ReplaceUncached(shard, erased, store.GetMetadata(shard, erased), StoredRecord.None);
        for (var sequence = 4ul; sequence < 7; sequence++)
        {
            Put(store, KeyOf(0), Value(sequence, "created"));
            Put(store, KeyOf(3), Value(sequence, "overwritten"));
            await store.SyncAsync();
        }

        var records = snapshot.GetRange(KeyInterval.All, 10).Select(row => row.Stored.Record).Where(record => record.Exists);
        Assert.Equal([1ul, 2, 3], records.Select(record => record.Version.Sequence));
        store.Dispose();
    }
}
