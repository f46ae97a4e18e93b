using Firecloud.Protocol.Model;
using Firecloud.Storage.Records;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class EmptyIntervalsTests
{
    [Fact]
    public void Range_read_skips_a_key_interval_that_the_previous_read_found_empty()
    {
        var (intervals, starts) = (new EmptyIntervals(TimeSpan.Zero), new List<string>());
        foreach (var head in new[] { "q3", "q5", "q7" })
        {
            Assert.Single(intervals.Read(KeyInterval.ForPrefix(Make.Bytes("q")), Read));

            IEnumerable<(Key, StoredRecord)> Read(KeyInterval rest)
            {
                starts.Add(new Key(rest.Start).ToString());
                return [(new Key(head), StoredRecord.None)];
            }
        }
        Assert.Equal(["q", "q3", "q5"], starts);
    }

    [Fact]
    public async Task Store_returns_records_that_are_created_in_a_previously_empty_key_interval()
    {
        using var fixture = new StoreFixture();
        var (store, random, keys) = (fixture.Open(), new Random(1), new SortedSet<Key>(Key.ByBytes));
        for (var step = 1ul; step <= 5000; step++)
        {
            var (key, exists) = (NextKey(), random.Next(8) == 0);
            var after = exists ? new StoredRecord(StoreFixture.Value(step, "v"), false) : StoredRecord.None;
            store.SetPromised(StoreFixture.ShardOf(key), Make.Version(1, step).Ballot);
            store.ReplaceUncached(StoreFixture.ShardOf(key), key, store.GetMetadata(StoreFixture.ShardOf(key), key), after);
            _ = exists ? keys.Add(key) : keys.Remove(key);
            if (step % 200 == 0)
                await store.SyncAsync();
            var interval = new KeyInterval(NextKey().Bytes, random.Next(3) == 0 ? null : NextKey().Bytes);
            Assert.Equal(keys.Where(k => interval.Contains(k.Span)), store.GetRange(interval, false, 99).Select(r => r.Key));
        }

        Key NextKey() => StoreFixture.KeyOf(random.Next(30));
    }
}
