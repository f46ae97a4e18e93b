using Firecloud.Client;
using Firecloud.Tests.Resp;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

[Collection(nameof(RangeServers))]
public sealed class RangeTransactionTests(RangeServerFixture servers)
{
    private readonly string _prefix = $"range:{Guid.NewGuid()}:";

    private FirecloudClient Client => FirecloudClient.For(servers.Cluster.System(0));

    private KeyRange Range => KeyRange.Prefix(_prefix);

    [Fact]
    public async Task Function_sees_its_own_writes_in_a_range()
    {
        await FillAsync("a", "b", "c");
        await Client.TransactAsync(async tx =>
        {
            tx.Delete(_prefix + "a");
            tx.Delete(_prefix + "absent");
            tx.Put(_prefix + "c", "new");
            tx.Put(_prefix + "d", "new");
            Assert.Equal("b=old c=new", Format(await tx.EntriesAsync(Range, limit: 2)));
            Assert.Equal("d=new c=new b=old", Format(await tx.EntriesAsync(Range with { IsReverse = true })));
            Assert.Equal(3, await tx.CountAsync(Range));
            Assert.Equal(3, await tx.DeleteRangeAsync(Range));
            tx.Put(_prefix + "e", "new");
            Assert.Equal(1, await tx.CountAsync(Range));
        });
        Assert.Equal("e=new", Format(await Client.SnapshotAsync(Range)));
    }

    [Fact]
    public async Task Function_runs_again_if_a_key_appears_in_its_range()
    {
        await FillAsync("b");
        var runs = 0;
        await Client.TransactAsync(async tx =>
        {
            var first = (await tx.EntriesAsync(Range, limit: 1))[0].Key;
            if (++runs == 1)
                await FillAsync("a");
            tx.Put(first, "new");
        });
        Assert.Equal("a=new b=old", Format(await Client.SnapshotAsync(Range)));
    }

    [Fact]
    public async Task Txn_tests_the_count_and_runs_its_range_operations_in_order()
    {
        await FillAsync("a", "b");
        var txn = new Txn()
            .If(TxnCondition.CountEquals(Range, 2), TxnCondition.Not(TxnCondition.CountBelow(Range, 2)))
            .Then(
                TxnOperation.Delete(_prefix + "a"),
                TxnOperation.Put(_prefix + "c", "new"),
                TxnOperation.Entries(Range, limit: 2),
                TxnOperation.DeleteRange(Range),
                TxnOperation.Put(_prefix + "d", "new"),
                TxnOperation.Count(Range)
            )
            .Else(TxnOperation.Entries(Range));
        var result = await Client.ExecuteAsync(txn);
        Assert.True(result.Succeeded);
        Assert.Equal([2, 2, 1], result.Ranges.Select(range => range.Count));
        Assert.Equal("b=old c=new", Format(result.Ranges[0].Entries));
        Assert.Equal("d=new", Format(Assert.Single((await Client.ExecuteAsync(txn)).Ranges).Entries));
    }

    [Fact]
    public async Task Range_without_a_start_can_be_read_but_all_keys_cannot_be_deleted()
    {
        await FillAsync("a");
        var result = await Client.ExecuteAsync(
            new Txn().Then(TxnOperation.Entries(KeyRange.Before(_prefix + "b") with { IsReverse = true }, limit: 1))
        );
        Assert.Equal("a=old", Format(result.Ranges[0].Entries));
        Assert.Throws<ArgumentException>(() => TxnOperation.DeleteRange(KeyRange.Prefix("")));
        await Assert.ThrowsAsync<ArgumentException>(() => Client.TransactAsync(tx => tx.DeleteRangeAsync(KeyRange.All)));
    }

    [Fact]
    public async Task Concurrent_writers_of_a_range_take_turns()
    {
        const int Callers = 24;
        var client = Client.WithTimeout(Polling.Timeout);
        var runs = 0;
        var counts = await Task.WhenAll(
            Enumerable
                .Range(0, Callers)
                .Select(caller =>
                    client.TransactAsync(tx =>
                    {
                        Interlocked.Increment(ref runs);
                        tx.Put(_prefix + caller, "taken");
                        return tx.CountAsync(Range);
                    })
                )
        );
        Assert.Equal(Enumerable.Range(1, Callers), counts.Select(count => (int)count).Order());
        Assert.InRange(runs, Callers, 4 * Callers);
    }

    [Fact]
    public async Task Transaction_with_too_many_ranges_is_refused()
    {
        var txn = new Txn().Then(Enumerable.Range(0, 129).Select(i => TxnOperation.Count(KeyRange.Prefix(_prefix + i))));
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() => Client.ExecuteAsync(txn));
        Assert.Contains("129 ranges", refusal.Message, StringComparison.Ordinal);
    }

    private async Task FillAsync(params string[] names) =>
        await Client.PutManyAsync(names.Select(name => KeyValuePair.Create(_prefix + name, "old")));

    private string Format(IEnumerable<KeyValuePair<StoreKey, Entry>> entries) =>
        string.Join(' ', entries.Select(entry => $"{entry.Key.Text[_prefix.Length..]}={entry.Value.Text}"));
}
