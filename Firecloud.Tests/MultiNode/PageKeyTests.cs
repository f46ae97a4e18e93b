using Firecloud.Actors.Access;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Replicas;
using Firecloud.Protocol.Transactions;
using Firecloud.Storage;
using Firecloud.Tests.Cells;
using Firecloud.Tests.Protocol;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests how a node treats the internal keys that store the B-tree pages of large collections.</summary>
public sealed class PageKeyTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    private static readonly Key Page = PageKeys.Create(Make.Key, 1, 1);

    [Fact]
    public async Task BTree_pages_of_any_size_are_available_to_the_client_library_and_hidden_from_users()
    {
        await StartClusterAsync("""firecloud { limits.key = 64 KiB, resp.listen = "127.0.0.1:0" }""");
        await Cluster.StartRespServerAsync(0);
        await using var redis = await Cluster.ConnectAsync();
        var (client, key) = (RemoteClient(1), new Key(new string('k', 64 << 10)));
        var (longest, value) = (PageKeys.Create(key, 1, 1), new byte[(1 << 20) + 100]);
        var backups = TransactionKeys.ForBackupList(
            key.Shard(Cluster.Node(0).Configuration.Shards),
            Cluster.Node(0).Configuration.Shards
        );
        Phase[] phases =
        [
            new([(backups, Make.Put("postpones garbage collection"))], TimeoutMs),
            new([(longest, Operation.Put(value)), (Page, Make.Put("v"))], TimeoutMs),
            new([(longest, Operation.Get)], TimeoutMs),
        ];

        await client.Transactions.RunAsync(phases, null, CancellationToken.None);

        Assert.Equal(value.Length, phases[^1].Results[0].Value?.Length);
        Assert.Equal(ReservedKeys.Error, new StoreKey(Page.Bytes).ValidationError);
        foreach (var command in new[] { "GET", "DEL", "MGET", "WATCH" })
            Assert.Contains("reserved", await redis.ExecuteAsync([Make.Bytes(command), Page.Bytes]), StringComparison.Ordinal);
        Assert.Equal(await redis.ExecuteAsync("EXISTS", "absent"), await redis.ExecuteAsync("DBSIZE"));
        Assert.Equal(await redis.ExecuteAsync("KEYS", "absent"), await redis.ExecuteAsync("KEYS", "*"));
    }

    [Theory, InlineData("k", true, true, true), InlineData("k", false, true, false), InlineData("\0", true, false, false)]
    public void Access_to_a_BTree_page_requires_permission_for_its_collection_key(
        string prefix,
        bool isWriter,
        bool mayGet,
        bool mayPut
    )
    {
        var caller = new Caller(new("user", isWriter ? AccessLevel.Write : AccessLevel.Read, [Make.Bytes(prefix)]), default);

        Assert.Equal(mayGet, caller.GetDenial(Make.Request(1, Operation.Get, key: Page)) is null);
        Assert.Equal(mayPut, caller.GetDenial(Make.Request(1, Make.Put("v"), key: Page)) is null);
    }

    [Fact]
    public void ChangeLog_omits_BTree_pages()
    {
        var log = new ChangeLog(new Random(1), 0, new ChangeLogLimits());
        log.Add(Page, StoreFixture.Value(1, "v"));
        log.Add(Make.Key, StoreFixture.Value(2, "v"));

        Assert.Equal(Make.Key, Assert.Single(CellWatchTests.ReadChanges(log)).Key);
    }

    [Fact]
    public void Shard_owner_neither_caches_BTree_pages_nor_evicts_other_keys_for_them()
    {
        var owner = new OwnerHarness(limits: OwnerHarness.Limits with { MaxCachedKeys = 20 }).BecomeOwner();
        owner.Run(1, Make.Put("v"));
        var cached = owner.Proposer.CachedKeyCount;

        for (var id = 2UL; id < 100; id++)
            owner.Submit(id, id % 2 == 0 ? Make.Put("v") : Operation.Delete(), PageKeys.Create(Make.Key, 1, id));
        owner.DeliverAll();

        Assert.Equal(cached, owner.Proposer.CachedKeyCount);
        Assert.Equal(ReplicaOperation.Confirm, Assert.Single(owner.Submit(100, Operation.Get)).Operation);
    }

    [Theory, InlineData(true), InlineData(false)]
    public void Owner_throttles_only_BTree_commits_and_only_while_garbage_collection_is_behind(bool isBehind)
    {
        var context = new OwnerHarness().Proposer.Context;
        for (var nowMs = 0; nowMs < 6000; nowMs++)
        {
            context.Node.Throttles.Pages.OnTick(isBehind, context.Node.NowMs = nowMs);
            Assert.Equal(0, GetDelayMs(Page, Operation.Delete()));
        }
        for (var i = 0; i < 500; i++)
            Assert.Equal(0, GetDelayMs(Page, Make.Put("v")));
        var root = new TreeRoot(1, [new TreeChild { PageCount = 1 }]).Encode();
        var finish = TransactionStep.CreateFinish(default, new(Make.Key, default, root, ValueKind.List, 0, 0));

        Assert.InRange(GetDelayMs(Make.Key, finish), isBehind ? 500 : 0, isBehind ? 1000 : 0);
        Assert.Equal(0, GetDelayMs(Make.Key, finish with { ValueKind = ValueKind.String }));

        int GetDelayMs(Key key, Operation write) =>
            context.Throttle(Make.Request(1, write, key: key), null, StoreFixture.Value(1, Make.Text(write.Value)));
    }

    [Fact]
    public void Scan_reads_all_ordinary_keys_but_only_one_BTree_page_per_Merkle_tree_leaf()
    {
        using var store = new MemoryRecordStore(1, 4);
        Key[] keys = [.. Enumerable.Range(0, 200).Select(i => new Key(i % 2 == 0 ? $"\0{i}" : $"{i}"))];
        foreach (var key in keys.Concat(Enumerable.Range(0, 3000).Select(i => PageKeys.Create(Make.Key, 1, (ulong)i))))
            store.StoreRecord(0, key, new StoredRecord(StoreFixture.Value(1, "v"), false));

        List<Key> read = [];
        for (var rest = LeafOrder.GetInterval(0, MerkleTree.LeafCount); rest is not null; )
        {
            var request = new RangeSliceRequest(0, 1, rest, false, 3, RangeSliceContent.Keys) { InLeafOrder = true };
            var page = Make.Slice(store, Make.Configuration(), 0, request, 1 << 20);
            read.AddRange(page.Entries.Select(entry => entry.Key));
            rest = page.End is { } end ? new RangeOrder(false, true, 1).After(rest, end) : null;
        }

        Assert.Empty(keys.Except(read));
        Assert.Equal(keys.Length + MerkleTree.LeafCount, read.Count);
    }
}
