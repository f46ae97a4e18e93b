using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;
using Firecloud.TestSupport.Data;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Protocol.Replicas;

public sealed class BlockIndexTests
{
    [Theory]
    [InlineData(1, 1)]
    [InlineData(2, 3)]
    [InlineData(3, 8)]
    public void Summary_equals_that_of_the_records_after_any_writes_and_reads(int seed, int blockRecords)
    {
        var random = new Random(seed);
        using var store = new MemoryRecordStore(1, 4) { Blocks = new BlockIndex(blockRecords) };
        for (var sequence = 1UL; sequence <= 4000; sequence++)
        {
            var key = new Key(NextKey());
            var record = new Record
            {
                Version = Make.Version(1, sequence),
                Value = random.Next(4) == 0 ? null : [1],
                ExpiresAt = random.Next(3) == 0 ? random.Next(1, 50) : 0,
            };
            if (random.Next(3) == 0)
                store.ReplaceUncached(0, key, store.GetMetadata(0, key), StoredRecord.None);
            else
                store.StoreRecord(0, key, new StoredRecord(record, IsUnaccepted: random.Next(20) == 0));

            var interval = new KeyInterval(random.Next(8) == 0 ? [] : NextKey(), random.Next(8) == 0 ? null : NextKey());
            if (interval.IsEmpty || random.Next(3) > 0)
                continue;
            var entries = store
                .GetRange(interval, isReverse: false, int.MaxValue)
                .Select(row => SliceEntry.FromRecord(row.Key, row.Stored));
            Assert.Equal(RangeSummary.Of(entries), Summarize(store, interval).Summary);
        }

        byte[] NextKey() => Make.Bytes($"k{random.Next(300)}");
    }

    [Fact]
    public void Range_is_indexed_in_steps_and_again_only_after_many_writes_without_a_read()
    {
        using var store = CreateStore(new BlockIndex(blockRecords: 4), keys: 1000);
        Assert.Equal(7, Summarize(store, KeyInterval.All).Calls);
        Overwrite(times: 1000);
        Assert.Equal(1, Summarize(store, KeyInterval.All).Calls);
        Overwrite(times: 70_000);
        Assert.Equal(7, Summarize(store, KeyInterval.All).Calls);

        void Overwrite(int times)
        {
            for (var i = 0; i < times; i++)
                Put(store, "k0500", store.GetMetadata(0, new Key("k0500")).Version.Sequence + 1);
        }
    }

    [Fact]
    public void Range_that_exceeds_the_memory_has_no_summary_and_makes_way_for_another()
    {
        using var store = CreateStore(new BlockIndex(blockRecords: 4, maxBytes: 8000), keys: 1000);
        Assert.Equal(RangeSummary.Unknown, Summarize(store, KeyInterval.All).Summary);
        Assert.Equal(100, Summarize(store, KeyInterval.ForPrefix(Make.Bytes("k09"))).Summary.Keys);
    }

    private static MemoryRecordStore CreateStore(BlockIndex blocks, int keys)
    {
        var store = new MemoryRecordStore(1, 4) { Blocks = blocks };
        for (var i = 0; i < keys; i++)
            Put(store, $"k{i:0000}", sequence: 1);
        return store;
    }

    private static void Put(MemoryRecordStore store, string key, ulong sequence) =>
        store.StoreRecord(0, new Key(key), new StoredRecord(Make.BlindWriteRecord(Make.Version(1, sequence), "v"), false));

    private static (RangeSummary Summary, int Calls) Summarize(MemoryRecordStore store, KeyInterval interval)
    {
        for (var calls = 1; calls <= 100; calls++)
        {
            if (store.Blocks.Summarize(store, [interval]) is { } summary)
                return (summary, calls);
        }
        throw new InvalidOperationException($"The summary of {interval} makes no progress.");
    }
}
