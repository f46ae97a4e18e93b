using System.Text.Json;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

[Collection(nameof(SharedTestCluster))]
public sealed class DurableLogTests(TestClusterFixture fixture)
{
    private readonly string _key = $"log/{Guid.NewGuid():N}";

    private FirecloudClient Client => fixture.Cluster.Client;

    private FirecloudLog<int> Log => field ??= Client.GetLog(_key).As<int>();

    private FirecloudLog<int> OtherLog => field ??= fixture.Other.GetLog(_key).As<int>();

    [Fact]
    public async Task Reader_that_restarts_at_every_entry_receives_each_one_once_and_in_order()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        var writers = Task.WhenAll(
            new[] { Log, OtherLog }.Select(
                async (log, writer) =>
                {
                    for (var i = 0; i < 30; i++)
                        await log.AppendAsync((writer * 100) + i);
                }
            )
        );
        List<int> read = [];
        for (string? position = null; read.Count < 60; )
        {
            var entry = await OtherLog.ReadAsync(position, timeout.Token).FirstAsync();
            position = entry.Position;
            read.Add(entry.Value);
        }
        await writers;
        Assert.Equal([.. Enumerable.Range(0, 30), .. Enumerable.Range(100, 30)], read.OrderBy(value => value / 100));
    }

    [Fact]
    public async Task Reader_follows_a_log_of_many_pages_and_then_waits_for_the_next_entry()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        var positions = await Task.WhenAll(Enumerable.Range(0, 3000).Select(i => Log.AppendAsync(i)));
        await using var reader = OtherLog.ReadAsync(null, timeout.Token).GetAsyncEnumerator();
        HashSet<int> values = [];
        while (values.Count < 3000 && await reader.MoveNextAsync())
        {
            Assert.True(values.Add(reader.Current.Value));
            Assert.Equal(positions[reader.Current.Value], reader.Current.Position);
        }
        Assert.Equal(reader.Current.Position, await Log.GetEndAsync());
        var next = reader.MoveNextAsync();
        await Log.AppendAsync(-1);
        Assert.True(await next);
        Assert.Equal(-1, reader.Current.Value);
    }

    [Fact]
    public async Task Transactions_append_in_the_order_of_their_writes_and_only_when_they_commit()
    {
        var counter = $"{_key}/counter";
        await Task.WhenAll(
            Enumerable
                .Range(0, 24)
                .Select(i =>
                    (i % 2 == 0 ? Client : fixture.Other).TransactAsync(async tx =>
                    {
                        var next = ((await tx.GetJsonAsync<int>(counter))?.Value ?? 0) + 1;
                        tx.PutJson(counter, next);
                        tx.Append(i % 2 == 0 ? Log : OtherLog, next);
                    })
                )
        );
        await Assert.ThrowsAsync<InvalidOperationException>(() =>
            Client.TransactAsync(tx =>
            {
                tx.Append(Log, -1);
                throw new InvalidOperationException();
            })
        );
        Assert.Equal(Enumerable.Range(1, 24), await ReadValuesAsync());
    }

    [Fact]
    public async Task Appends_do_not_make_independent_transactions_run_again()
    {
        var runs = 0;
        await Task.WhenAll(
            Enumerable
                .Range(0, 64)
                .Select(i =>
                    Client.TransactAsync(async tx =>
                    {
                        Interlocked.Increment(ref runs);
                        tx.Put($"{_key}/{i}", $"{await tx.GetAsync($"{_key}/{i}")}");
                        tx.Append(Log, i);
                    })
                )
        );
        Assert.Equal(64, runs);
        Assert.Equal(Enumerable.Range(0, 64), (await ReadValuesAsync()).Order());
    }

    [Fact]
    public async Task Transaction_that_has_read_a_range_also_appends()
    {
        await Client.TransactAsync(async tx => tx.Append(Log, (int)await tx.CountAsync(KeyRange.Prefix($"{_key}/")) + 7));
        Assert.Equal([7], await ReadValuesAsync());
    }

    [Fact]
    public async Task Append_to_a_key_of_another_type_fails_the_whole_transaction()
    {
        await Client.PutAsync(_key, "text");
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            Client.TransactAsync(async tx =>
            {
                tx.Put($"{_key}/order", $"{await tx.GetAsync($"{_key}/order")}");
                tx.Append(Log, 1);
            })
        );
        Assert.Equal(RefusalReason.WrongType, refused.Reason);
        Assert.Null(await Client.GetAsync($"{_key}/order"));
        refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() => Log.ReadAsync().FirstAsync().AsTask());
        Assert.Equal(RefusalReason.WrongType, refused.Reason);
    }

    [Fact]
    public async Task Reader_fails_exactly_if_the_retention_has_removed_an_entry_after_its_position()
    {
        var log = Client.GetLog(_key, new LogOptions { MaxLength = 3 }).As<int>();
        List<string> positions = [await log.GetEndAsync()];
        for (var i = 1; i <= 5; i++)
            positions.Add(await log.AppendAsync(i));
        Assert.Equal([3, 4, 5], await ReadValuesAsync());
        Assert.Equal([3, 4, 5], await ReadValuesAsync(positions[2]));
        await Assert.ThrowsAsync<LogTrimmedException>(() => ReadValuesAsync(positions[1]));
        await Assert.ThrowsAsync<LogTrimmedException>(() => ReadValuesAsync(positions[0]));
    }

    [Fact]
    public async Task Append_removes_the_entries_that_are_older_than_the_retention()
    {
        var log = Client.GetLog(_key, new LogOptions { MaxAge = TimeSpan.FromHours(3) }).As<int>();
        for (var i = 1; i <= 3; i++)
        {
            fixture.Cluster.Clock.Advance(TimeSpan.FromHours(2));
            await log.AppendAsync(i);
        }
        Assert.Equal([2, 3], await ReadValuesAsync());
        var newest = (await log.GetPageAsync(null, 2))[1];
        Assert.InRange(fixture.Cluster.Clock.GetUtcNow() - newest.AppendedAt, TimeSpan.Zero, TimeSpan.FromMinutes(5));
    }

    [Fact]
    public async Task Reader_fails_after_an_entry_or_the_log_has_been_deleted()
    {
        var first = await Log.AppendAsync(1);
        var second = await Log.AppendAsync(2);
        var third = await Log.AppendAsync(3);
        Assert.Equal(1, (await fixture.RedisAsync("XDEL", _key, second.Split('/')[0])).Number);
        await Assert.ThrowsAsync<LogTrimmedException>(() => ReadValuesAsync(first));
        Assert.Equal([3], await ReadValuesAsync(second));

        await Client.DeleteAsync(_key);
        await Assert.ThrowsAsync<LogTrimmedException>(() => ReadValuesAsync(third));
        fixture.Cluster.Clock.Advance(TimeSpan.FromSeconds(1));
        for (var i = 0; i < 4; i++)
            await Log.AppendAsync(i);
        await Assert.ThrowsAsync<LogTrimmedException>(() => ReadValuesAsync(third));
    }

    [Fact]
    public async Task Redis_clients_share_the_entries_and_an_invalid_one_does_not_stop_a_reader()
    {
        await Log.AppendAsync(1);
        await fixture.RedisAsync("XADD", _key, "*", "name", "Zoë", "age", "7");
        await fixture.RedisAsync("XADD", _key, "*", "value", "3");
        var entries = await Log.GetPageAsync(null, 10);
        Assert.Throws<JsonException>(() => entries[1].Value);
        Assert.Equal(3, entries[2].Value);
        var fields = await Client.GetLog(_key).As<Dictionary<string, string>>().GetPageAsync(entries[0].Position, 1);
        Assert.Equal(new() { ["name"] = "Zoë", ["age"] = "7" }, fields[0].Value);
        Assert.Contains("value", $"{await fixture.RedisAsync("XRANGE", _key, "-", "+", "COUNT", "1")}", StringComparison.Ordinal);
    }

    [Fact]
    public async Task Reader_outlasts_a_lost_quorum()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        fixture.Cluster.LoseQuorum();
        var next = OtherLog.ReadAsync(null, timeout.Token).FirstAsync();
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => OtherLog.GetEndAsync());
        await fixture.Cluster.HealAsync();
        await Log.AppendAsync(1);
        Assert.Equal(1, (await next).Value);
    }

    [Fact]
    public async Task Position_of_another_log_is_rejected()
    {
        var position = await Client.GetLog($"{_key}/other").AppendAsync("1");
        Assert.Throws<ArgumentException>(() => Log.ReadAsync(position));
    }

    [Theory]
    [InlineData("")]
    [InlineData("1700000000000-0")]
    [InlineData("1-0/00000000/-1")]
    public void Malformed_position_is_rejected(string position) =>
        Assert.Throws<ArgumentException>(() => Log.ReadAsync(position));

    private async Task<List<int>> ReadValuesAsync(string? after = null) =>
        [.. (await OtherLog.GetPageAsync(after, 1000)).Select(entry => entry.Value)];
}
