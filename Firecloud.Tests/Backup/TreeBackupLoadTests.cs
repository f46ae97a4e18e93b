using System.Collections.Concurrent;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Safety;
using Firecloud.Protocol.Transactions;
using Firecloud.Storage;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Record = Firecloud.Protocol.Model.Record;

namespace Firecloud.Tests.Backup;

/// <summary>
/// Tests a backup while Redis clients modify collections and obsolete B-tree pages are garbage-collected without delay.
/// </summary>
public sealed class TreeBackupLoadTests : IAsyncLifetime
{
    private const int Count = 600;

    // The script moves a job from one list to the other, and removes it from the other collections.
    private const string TakeJob = """
        local job = redis.call('LMOVE', KEYS[1], KEYS[5], 'LEFT', 'RIGHT')
        return redis.call('HDEL', KEYS[2], job) + redis.call('SREM', KEYS[3], job) + redis.call('ZREM', KEYS[4], job)
        """;

    private static readonly string[] Keys = ["pending", "hash", "set", "zset", "done"];

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;
    private readonly ConcurrentQueue<Key> _seenPages = new();
    private InProcessCluster _cluster = null!;
    private FirecloudClient _client = null!;

    public async Task InitializeAsync()
    {
        _cluster = await InProcessCluster.StartWithRespAsync(
            "",
            $"{TreeSamples.SmallPages}\nfirecloud.request-timeout = 10 s",
            [1, 1, 1]
        );
        _client = await FirecloudClient.ConnectAsync($"{_cluster.GetEndpoint(0)},operationTimeout=30s");
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _cluster.DisposeAsync();
        Directory.Delete(_directory, recursive: true);
    }

    [Fact]
    public async Task Backup_under_load_restores_collections_that_agree_with_each_other()
    {
        await TreeSamples.ImportAsync(
            _client,
            TreeSamples.Kinds.SelectMany((kind, i) => TreeSamples.Create(Keys[i], kind, Count))
        );
        Assert.Equal(0, await CollectAsync());
        await TakeJobsAsync(node: 0, 20);
        Assert.True(await CollectAsync() > 0);

        var load = Task.WhenAll(TakeJobsAsync(node: 1, 60), TakeJobsAsync(node: 2, 60), CollectAsync());
        var interruption = new StepInterruption(async step =>
        {
            // This list is deleted after the snapshot, but before the backup reads its pages.
            if (step != "backup")
                await _client.DeleteAsync("read");
            await TakeJobsAsync(node: 0, 20);
            Assert.Equal(0, await CollectAsync());
        });
        await TreeSamples.ImportAsync(_client, TreeSamples.Create("read", ValueKind.List, Count));
        var summary = await FirecloudBackup.BackupAsync(_client, _directory, interruption);
        await load;
        Assert.True(await CollectAsync() > 0);
        await Task.WhenAll(
            FirecloudBackup.RestoreAsync(_client, summary.File, overwrite: true, ignoreVersions: true),
            CollectAsync()
        );
        await CollectAsync();

        Assert.Empty(summary.CorruptKeys);
        var (done, pending) = (await ReadAsync("LRANGE", "done", "0", "-1"), await ReadAsync("LRANGE", "pending", "0", "-1"));
        Assert.InRange(done.Length, 20, 140);
        Assert.Equal(Enumerable.Range(0, Count).Select(i => $"e{i}"), done.Concat(pending));
        Assert.Equal(done.Concat(pending), await ReadAsync("LRANGE", "read", "0", "-1"));
        Assert.Equal(pending, await ReadAsync("ZRANGE", "zset", "0", "-1"));
        Assert.Equal(pending.ToHashSet(), [.. await ReadAsync("SMEMBERS", "set")]);
        Assert.Equal(pending.ToHashSet(), [.. await ReadAsync("HKEYS", "hash")]);
        Assert.Equal(3, (await ExecuteAsync(0, ["EVAL", TakeJob, "5", .. Keys])).Number);
    }

    private async Task<RespReply> ExecuteAsync(int node, params string[] command)
    {
        var reply = await RespClient.ExecuteOnceAsync(_cluster.RespPort(node), command);
        Assert.False(reply.IsError, reply.Text);
        return reply;
    }

    private async Task<string[]> ReadAsync(params string[] command) =>
        [.. (await ExecuteAsync(0, command)).Items.Select(item => item.Text)];

    private async Task TakeJobsAsync(int node, int count)
    {
        for (var i = 0; i < count; i++)
            await ExecuteAsync(node, ["EVAL", TakeJob, "5", .. Keys]);
    }

    // Records the pages of the key's current B-tree. The test must track them itself, because a client cannot list them.
    private async Task AddSeenPagesAsync(string key)
    {
        if (await TreeSamples.GetRootAsync(_client, key) is not { } record)
            return;
        var root = TreeRoot.Decode(record.ValueKind, record.Value);
        foreach (var gets in root.Indexes.SelectMany(index => new TreeScan(new Key(key), root.Id, index, 30_000).Run()))
        {
            await _client.Transactions.RunAsync([gets], null, default);
            foreach (var (page, _) in gets.Requests)
                _seenPages.Enqueue(page);
        }
    }

    // Garbage-collects B-tree pages without the usual grace period, and returns the number of deleted pages.
    private async Task<long> CollectAsync()
    {
        var (shards, deleted) = (_cluster.Node(0).Configuration.Shards, 0L);
        var listing = new MemoryRecordStore(shards, 3) { AllowsBallotAbovePromise = true };
        var record = new StoredRecord(new Record { Version = new(new Ballot(1, 1, 0, 1), 1), Value = [] }, false);
        await Task.WhenAll(Keys.Append("read").Select(AddSeenPagesAsync));
        foreach (var page in _seenPages.Distinct())
            listing.Replace(page.Shard(shards), page, listing.GetMetadata(page.Shard(shards), page), record);
        foreach (var collector in Keys.Append("read").Select(key => new PageCollector(new Key(key), shards, Rules.Protocol)))
        {
            foreach (var phase in collector.Run())
            {
                if (phase == PageCollector.Listing)
                    collector.List(listing);
                else if (phase != PageCollector.GracePeriod)
                    await _client.Transactions.RunAsync([phase], null, default);
            }
            deleted += collector.DeletedPages;
        }
        return deleted;
    }

    // Blocks the backup in the first progress report of each step.
    private sealed class StepInterruption(Func<string, Task> action) : IProgress<BulkProgress>
    {
        private readonly HashSet<string> _steps = [];

        public void Report(BulkProgress value)
        {
            if (_steps.Add(value.Step))
                Task.Run(() => action(value.Step)).GetAwaiter().GetResult();
        }
    }
}
