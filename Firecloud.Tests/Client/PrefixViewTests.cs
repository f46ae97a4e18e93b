using System.Text.Json;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests the views that <c>WithPrefix</c> and <c>As</c> return.</summary>
[Collection(nameof(SharedTestCluster))]
public sealed class PrefixViewTests(TestClusterFixture fixture)
{
    private readonly string _tenant = $"{Guid.NewGuid():N}/";

    private FirecloudClient Client => fixture.Cluster.Client;

    private TypedClient<Flag> Flags => field ??= Client.WithPrefix(_tenant).WithPrefix("flags/").As<Flag>();

    [Fact]
    public async Task No_operation_of_a_view_changes_a_key_outside_its_prefix()
    {
        var before = await Client.SnapshotAsync(KeyRange.All);
        var view = Client.WithPrefix(_tenant);
        foreach (var (name, call) in ClientCalls.All)
            await call(view, name, CancellationToken.None);
        Assert.NotEqual(0, await view.CountAsync(KeyRange.All));
        var outside = (await Client.SnapshotAsync(KeyRange.All)).Where(row =>
            !row.Key.Text.StartsWith(_tenant, StringComparison.Ordinal)
        );
        Assert.Subset(
            before.Select(row => (row.Key, row.Value.Version)).ToHashSet(),
            outside.Select(row => (row.Key, row.Value.Version)).ToHashSet()
        );
    }

    [Fact]
    public async Task Typed_view_reads_and_pages_only_its_own_keys_in_both_directions()
    {
        await Client.PutManyAsync([new($"{_tenant}flags.", "before"), new($"{_tenant}flags0", "after")]);
        await Flags.PutManyAsync("abcde".Select((name, i) => new KeyValuePair<StoreKey, Flag>($"{name}", new Flag(i))));
        Assert.Equal("""{"percent":1}""", (await Client.GetAsync($"{_tenant}flags/b"))?.Text);
        Assert.Equal([new Flag(2), null], (await Flags.GetManyAsync(["c", "x"])).Select(entry => entry?.Value));
        Assert.Equal("abcde", await ListAsync(KeyRange.All));
        Assert.Equal("edcba", await ListAsync(KeyRange.All with { IsReverse = true }));
        Assert.Equal("cde", await ListAsync(KeyRange.From("c")));
        Assert.Equal("bc", await ListAsync(KeyRange.Between("b", "d")));

        async Task<string> ListAsync(KeyRange range)
        {
            var names = "";
            for (string? cursor = null; names.Length == 0 || cursor is not null; )
            {
                var page = await Flags.GetPageAsync(range with { After = cursor }, limit: 2);
                names += string.Concat(page.Entries.Select(row => row.Key.Text));
                cursor = page.Cursor;
            }
            Assert.Equal(names, string.Concat(await Flags.EntriesAsync(range).Select(row => row.Key.Text).ToArrayAsync()));
            Assert.Equal(names, string.Concat((await Flags.SnapshotAsync(range)).Select(row => row.Key.Text)));
            return names;
        }
    }

    [Fact]
    public async Task One_transaction_uses_several_views_but_none_outside_its_own_prefix()
    {
        var tenant = Client.WithPrefix(_tenant);
        var counts = tenant.WithPrefix("counts/").As<long>();
        await tenant.TransactAsync(async tx =>
        {
            Flags.In(tx).Put("a", new Flag(1));
            counts.In(tx).Put("flags", await Flags.In(tx).CountAsync());
            Assert.Throws<ArgumentException>(() => Client.WithPrefix("other/").As<long>().In(tx));
        });
        Assert.Equal("1", (await Client.GetAsync($"{_tenant}counts/flags"))?.Text);
    }

    [Fact]
    public async Task Typed_watch_reports_relative_keys_and_continues_after_an_invalid_value()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        await Flags.Client.PutAsync("a", "not JSON");
        await Flags.PutAsync("b", new Flag(5));
        var events = await Flags.WatchAsync("", null, timeout.Token).Take(2).ToDictionaryAsync(change => change.Key.Text);
        Assert.Throws<JsonException>(() => events["a"].Entry);
        Assert.Equal(new Flag(5), events["b"].Entry?.Value);
    }

    [Fact]
    public async Task Dictionary_of_a_view_has_relative_keys_and_follows_a_lease()
    {
        using var timeout = new CancellationTokenSource(Polling.Timeout);
        var services = Client.WithPrefix(_tenant);
        var lease = await services.GrantLeaseAsync(TimeSpan.FromHours(1));
        await services.PutAsync("api", "10.0.0.7", Expiry.With(lease));
        await using var registry = services.WatchDictionaryAsync("", timeout.Token).GetAsyncEnumerator();
        Assert.True(await registry.MoveNextAsync());
        Assert.Equal("10.0.0.7", registry.Current["api"].Text);
        await lease.DisposeAsync();
        while (registry.Current.Count > 0)
            Assert.True(await registry.MoveNextAsync());
    }

    private sealed record Flag(int Percent);
}
