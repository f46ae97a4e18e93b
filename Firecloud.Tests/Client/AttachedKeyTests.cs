using Firecloud.Client;
using Firecloud.Client.Locks;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.Testing;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Client;

/// <summary>Tests keys that are attached to a lock or a lease.</summary>
[Collection(nameof(SharedTestCluster))]
public sealed class AttachedKeyTests(TestClusterFixture fixture)
{
    private static readonly TimeSpan Hour = TimeSpan.FromHours(1);

    private readonly string _prefix = $"{Guid.NewGuid():N}/";

    private StoreKey LockName => $"{_prefix}lock";

    private IFirecloudClient Client => field ??= fixture.Cluster.Client.WithPrefix(_prefix);

    private IFirecloudClient Other => field ??= fixture.Other.WithPrefix(_prefix);

    [Fact]
    public async Task Release_removes_the_keys_of_every_kind_of_write_and_their_index()
    {
        var lease = await LockAsync();
        var attached = Expiry.With(lease);
        var version = await Client.PutAsync("put", "1", attached);
        await Client.PutManyAsync([new("many/1", "1"), new("many/2", "1")], attached);
        await Client.GetAndPutAsync("swapped", "1", attached);
        Assert.True(await Client.TryAddAsync("added", "1", attached));
        Assert.False(await Client.TryAddAsync("added", "2", attached));
        await Client.IncrementAsync("counted", 1, attached);
        await Client.HashSetAsync("hash", "field", "1");
        Assert.True(await Client.ExpireAsync("hash", attached));
        await Client.UpdateAsync("updated", _ => EntryChange.Set("1", attached));
        await Client.ExecuteAsync(new Txn().Then(TxnOperation.Put("txn", "1", attached)));
        await Client.TransactAsync(async tx => tx.Put("function", $"{await tx.CountAsync(KeyRange.All)}", attached));

        var entry = await Other.GetAsync("put");
        Assert.Equal(("1", version, null), (entry?.Text, entry?.Version, entry?.ExpiresAt));
        Assert.Equal(10, await Other.CountAsync(KeyRange.All));
        await lease.DisposeAsync();
        Assert.Empty(await Other.KeysAsync(KeyRange.All).ToArrayAsync());
        Assert.Empty(await ListIndexAsync());
    }

    [Fact]
    public async Task Key_stays_attached_exactly_while_its_writes_keep_the_expiration()
    {
        await using var second = await Client.GrantLeaseAsync(Hour);
        await using (var first = await Client.GrantLeaseAsync(Hour))
        {
            string[] keys = ["overwritten", "kept", "incremented", "moved", "recreated"];
            await Client.PutManyAsync(keys.Select(key => new KeyValuePair<StoreKey, StoreValue>(key, "1")), Expiry.With(first));
            await Other.PutAsync("overwritten", "2");
            await Other.PutAsync("kept", "2", Expiry.Keep);
            await Other.IncrementAsync("incremented");
            await Other.PutAsync("moved", "2", Expiry.With(second));
            await Other.DeleteAsync("recreated");
            await Other.PutAsync("recreated", "2", Expiry.Keep);
        }
        Assert.Equal(["moved", "overwritten", "recreated"], await ListAsync());
    }

    [Fact]
    public async Task Write_is_refused_after_the_lock_has_ended_and_changes_nothing()
    {
        var first = await Client.LockAsync("leader");
        await first.DisposeAsync();
        await using var second = await Client.LockAsync("leader");
        var stale = Expiry.With(first);
        Func<Task>[] writes =
        [
            () => Client.PutAsync("key", "1", stale),
            () => Client.ExecuteAsync(new Txn().Then(TxnOperation.Put("plain", "1"), TxnOperation.Put("key", "1", stale))),
            () => Client.TransactAsync(async tx => tx.Put("key", $"{await tx.GetAsync("key")}", stale)),
        ];
        foreach (var write in writes)
            Assert.Equal(RefusalReason.LockLost, (await Assert.ThrowsAsync<FirecloudRefusedException>(write)).Reason);
        Assert.Empty(await ListAsync());
    }

    [Fact]
    public async Task Nodes_remove_the_keys_of_a_crashed_holder_together_when_its_lease_ends()
    {
        var lease = await Client.GrantLeaseAsync(Hour);
        await Client.PutManyAsync(CreateRows(200), Expiry.With(lease));
        ((FirecloudLock)lease).Abandon();
        fixture.Cluster.Clock.Advance(Hour - TimeSpan.FromMinutes(5));
        Assert.Equal(200, (await Other.SnapshotAsync(KeyRange.All)).Count);

        fixture.Cluster.Clock.Advance(TimeSpan.FromMinutes(6));
        await Polling.UntilAsync(async () =>
        {
            var count = (await Other.SnapshotAsync(KeyRange.All)).Count;
            Assert.True(count is 0 or 200, $"A snapshot contains {count} keys.");
            return count == 0;
        });
    }

    [Fact]
    public async Task Next_holder_starts_without_the_keys_of_a_holder_whose_lock_was_broken()
    {
        for (var term = 0; term < 5; term++)
        {
            var leadership = await Client.LockAsync("leader", new LockOptions { Lease = Hour });
            Assert.Empty(await ListAsync());
            await Client.PutAsync($"address of {term}", "1", Expiry.With(leadership));
            Assert.Equal(leadership.FencingToken, (await Other.GetLockHolderAsync("leader"))?.FencingToken);
            ((FirecloudLock)leadership).Abandon();
            await fixture.Other.DeleteAsync(StoreKey.ForLock($"{_prefix}leader"));
        }
        Assert.Null(await Other.GetLockHolderAsync("leader"));
    }

    [Fact]
    public async Task Late_release_of_an_earlier_holder_leaves_the_keys_of_the_current_one()
    {
        var options = new LockOptions { Lease = Hour, Watch = false };
        var first = await Client.LockAsync("leader", options);
        await Client.PutAsync("address", "first", Expiry.With(first));
        await fixture.Other.DeleteAsync(StoreKey.ForLock($"{_prefix}leader"));
        await using var second = await Other.LockAsync("leader", options);
        await Other.PutAsync("address", "second", Expiry.With(second));
        await first.DisposeAsync();
        Assert.Equal("second", (await Client.GetAsync("address"))?.Text);
    }

    [Fact]
    public async Task Renewals_of_a_lease_with_1000_keys_write_only_the_lock()
    {
        await using var lease = await LockAsync();
        var versions = await Client.PutManyAsync(CreateRows(1000), Expiry.With(lease));
        var index = await ListIndexAsync();
        await using var events = Other.WatchAsync("", new WatchOptions { OnlyChanges = true }).GetAsyncEnumerator();
        Assert.True(await events.MoveNextAsync());
        for (var i = 0; i < 4; i++)
        {
            fixture.Cluster.Clock.Advance(Hour * 0.4);
            var renewedUntil = fixture.Cluster.Clock.GetUtcNow() + (Hour * 0.9);
            await Polling.UntilAsync(async () =>
                (await fixture.Other.GetAsync(StoreKey.ForLock(LockName)))?.ExpiresAt > renewedUntil
            );
        }
        Assert.Equal(versions, (await Other.SnapshotAsync(KeyRange.All)).Select(row => row.Value.Version));
        Assert.Equal(index, await ListIndexAsync());
        await Client.PutAsync("last", "1");
        do Assert.True(await events.MoveNextAsync());
        while (events.Current.Kind == WatchEventKind.CaughtUp);
        Assert.Equal("last", events.Current.Key.Text);
    }

    [Fact]
    public async Task Index_of_a_long_lived_lease_does_not_grow_with_the_keys_that_were_deleted()
    {
        await using var lease = await LockAsync();
        var padding = new string('x', 200);
        for (var round = 0; round < 8; round++)
        {
            var rows = CreateRows(100, $"{padding}{round}/");
            await Client.PutManyAsync(rows, Expiry.With(lease));
            await Client.DeleteManyAsync(rows.Select(row => row.Key));
        }
        await Polling.UntilAsync(async () => (await ReadIndexAsync()).Sum(entry => entry.Value.Length) < 400 * 240);
    }

    [Fact]
    public async Task Redis_clients_see_no_expiration_and_their_copy_is_a_plain_key()
    {
        await using (var lease = await Client.GrantLeaseAsync(Hour))
        {
            await Client.PutAsync("key", "1", Expiry.With(lease));
            Assert.Equal(-1, (await fixture.RedisAsync("TTL", $"{_prefix}key")).Number);
            Assert.Equal(1, (await fixture.RedisAsync("COPY", $"{_prefix}key", $"{_prefix}copy")).Number);
        }
        Assert.Equal(["copy"], await ListAsync());
        Assert.Equal(
            0,
            (await fixture.Other.RunAsync($"{_prefix}copy", Operation.Get with { ReturnsExpiry = true }, null, default)).ExpiresAt
        );
    }

    [Fact]
    public async Task Backup_omits_attached_keys()
    {
        await using var source = await FirecloudTestCluster.StartAsync();
        await using var target = await FirecloudTestCluster.StartAsync();
        using var directory = new WorkDirectory();
        await using var lease = await source.Client.GrantLeaseAsync(Hour);
        await source.Client.PutAsync("attached", "1", Expiry.With(lease));
        await source.Client.PutAsync("plain", "1");
        await FirecloudBackup.RestoreAsync(
            target.Client,
            (await FirecloudBackup.BackupAsync(source.Client, directory.Path)).File
        );
        Assert.Equal("plain", Assert.Single(await target.Client.SnapshotAsync(KeyRange.All)).Key.Text);
    }

    [Fact]
    public async Task Another_node_removes_the_keys_when_the_responsible_node_has_stopped()
    {
        await using var cluster = await FirecloudTestCluster.StartAsync(nodeCount: 3);
        var lease = await cluster.Client.GrantLeaseAsync(Hour);
        await cluster.Client.PutManyAsync(CreateRows(20), Expiry.With(lease));
        ((FirecloudLock)lease).Abandon();
        await cluster.StopNodeAsync(0);
        cluster.Clock.Advance(Hour * 2);
        await Polling.UntilAsync(async () => await cluster.Client.CountAsync(KeyRange.All) == 0);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Other_nodes_remove_the_keys_that_the_full_store_of_the_first_node_lacks()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await cluster.CrashAsync(0);
        cluster.StartNode(0, "firecloud.storage.memory-limit = 2 MiB");
        await cluster.UntilAsync(0, Settling.AllVote);
        await using var client = await FirecloudClient.ConnectAsync($"{cluster.GetEndpoint(1)},operationTimeout=30s");
        for (var i = 0; i < 50; i++)
            await client.PutAsync($"filler/{i}", new byte[100_000]);
        var lease = await client.GrantLeaseAsync(TimeSpan.FromSeconds(2));
        await client.PutAsync("attached", "1", Expiry.With(lease));
        ((FirecloudLock)lease).Abandon();
        await Polling.UntilAsync(async () => await client.GetAsync("attached") is null);
    }

    private static KeyValuePair<StoreKey, StoreValue>[] CreateRows(int count, string prefix = "") =>
        [.. Enumerable.Range(0, count).Select(i => new KeyValuePair<StoreKey, StoreValue>($"{prefix}{i:D5}", "1"))];

    private Task<IFirecloudLock> LockAsync() => fixture.Cluster.Client.LockAsync(LockName, new LockOptions { Lease = Hour });

    private async Task<List<string>> ListAsync() => [.. (await Other.SnapshotAsync(KeyRange.All)).Select(row => row.Key.Text)];

    private async Task<RecordVersion[]> ListIndexAsync() => [.. (await ReadIndexAsync()).Select(entry => entry.Version)];

    private async Task<(RecordVersion Version, byte[] Value)[]> ReadIndexAsync()
    {
        var name = LockName.Bytes;
        var keys = Enumerable.Range(0, AttachmentKeys.BucketCount).Select(i => AttachmentKeys.ForBucket(name, i));
        var reads = await Task.WhenAll(
            keys.Append(AttachmentKeys.ForHead(name))
                .Select(key =>
                    fixture.Other.RunAsync(new StoreKey(key.Bytes) { IsInternal = true }, Operation.Get, null, default)
                )
        );
        Assert.All(reads, read => Assert.Equal(ResultKind.Done, read.Kind));
        return [.. reads.Where(read => read.Value is not null).Select(read => (read.Version, read.Value!))];
    }
}
