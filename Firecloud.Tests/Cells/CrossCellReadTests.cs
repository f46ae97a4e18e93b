using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;
using Firecloud.Client;
using Firecloud.Client.Ranges;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Cells;

/// <summary>Lists, backs up and restores the keys of two cells whose nodes run in the test process.</summary>
public sealed class CrossCellReadTests(CrossCellReadTests.UnfinishedMove shared)
    : IClassFixture<CrossCellReadTests.UnfinishedMove>,
        IDisposable
{
    private const string Resp = "firecloud.resp { listen = \"127.0.0.1:0\", allow-flushall = on }\n";
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);
    private static readonly string[] Keys = CreateKeys(200);

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Theory]
    [InlineData(1)]
    [InlineData(5)]
    public async Task Listings_return_every_key_once_while_a_move_is_unfinished(int node)
    {
        await using var client = await FirecloudClient.ConnectAsync(shared.Cluster.GetEndpoint(node));
        await using var redis = await shared.Cluster.ConnectAsync(node);

        Assert.Equal(Keys, await ListAsync(client));
        Assert.Equal(Keys, FindKeys(await redis.ExecuteAsync("KEYS", "*")));
        Assert.Equal(Keys, await ScanAsync(shared.Cluster, node));
        Assert.Equal(Keys, await ScanAsync(shared.Cluster, node, "MATCH", "k*"));
        Assert.Contains(Assert.Single(FindKeys(await redis.ExecuteAsync("RANDOMKEY"))), Keys);
        Assert.Equal($":{Keys.Length}", await redis.ExecuteAsync("DBSIZE"));
        Assert.True(shared.Cluster.GetMap().IsMoving(1));
    }

    [Fact]
    public async Task Backup_omits_later_transactions_and_can_be_restored_during_a_shard_move()
    {
        var cluster = shared.Cluster;
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(6));
        var transactions = new OnFirstReport(() => Task.WhenAll(Keys[..24].Chunk(2).Select(pair => WriteAsync(client, pair))));

        var summary = await FirecloudBackup.BackupAsync(client, _directory, transactions);

        using (var reader = new BackupReader(summary.File))
        {
            var saved = reader.ReadRecords().Select(r => (Encoding.UTF8.GetString(r.Key), Encoding.UTF8.GetString(r.Value)));
            Assert.Equal(Keys.Select(key => (key, "v")), saved.ToArray());
        }
        Assert.Equal(cluster.GetMap().ClusterId, summary.Header.ClusterId);
        Assert.True(summary.HighestEpoch >= cluster.RunningNodes.Max(node => cluster.Node(node).Configuration.Epoch));
        await FirecloudBackup.RestoreAsync(client, summary.File, overwrite: true);
        await AssertRestoredAsync(client, summary, Keys);
        Assert.True(cluster.GetMap().IsMoving(1));
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Reads_stay_complete_when_the_cluster_grows_and_fail_when_a_cell_is_down()
    {
        var keys = CreateKeys(1200);
        await using var cluster = await InProcessCluster.StartAsync(settings: Resp + TestCells.FastMoves, spares: 4);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        // The backup cannot buffer all of these values, so it must read the rest after the cluster has grown.
        await PutAsync(cluster, keys, new string('v', 500));
        var growth = new OnFirstReport(async () =>
        {
            await cluster.AddCellAsync(1);
            var moves = cluster.BalanceAsync();
            while (!moves.IsCompleted)
                Assert.Equal(keys[..100], await ListAsync(client, "k00"));
            await moves;
        });
        var summary = await FirecloudBackup.BackupAsync(client, _directory, growth);
        Assert.Equal(keys.Length, summary.Records);

        await cluster.StartRespServerAsync(1);
        await cluster.StartRespServerAsync(5);
        await using var redis = await cluster.ConnectAsync(1);
        Assert.Equal(keys, await ScanAsync(cluster, 1));
        await cluster.UntilAsync(1, status => status.Counters["storedKeys"] < 0.7 * keys.Length);
        Assert.True(
            long.Parse((await redis.ExecuteAsync("DBSIZE")).TrimStart(':'), CultureInfo.InvariantCulture) > 0.9 * keys.Length
        );
        Assert.Matches(@"db0:keys=\d{4}", await redis.ExecuteAsync("INFO", "keyspace"));
        var queued = await redis.PipelineAsync(["MULTI"], ["DBSIZE"], ["DISCARD"]);
        Assert.Equal("-ERR Command not allowed inside a transaction. Send DBSIZE outside MULTI.", queued[1]);
        Assert.Equal("+OK", await redis.ExecuteAsync("FLUSHALL"));
        Assert.Empty(await ListAsync(client));

        var map = cluster.GetMap();
        var inCell1 = keys.First(key => map.Shards[new Key(key).Shard(map.Shards.Count)].Cell == 1);
        await client.PutAsync(inCell1, "not in the backup");
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.RestoreAsync(client, summary.File));
        await client.DeleteAsync(inCell1);
        await FirecloudBackup.RestoreAsync(client, summary.File);
        await AssertRestoredAsync(client, summary, keys);

        foreach (var node in TestCells.GetNodes(1))
            await cluster.CrashAsync(node);
        await cluster.UntilAsync(1, status => status.ScaleOut!.Cells[1].Responsive.Count == 0);
        var cursorInCell1 = map.GetShards(1).First() * MerkleTree.LeafCount;
        foreach (var command in new[] { "KEYS *", "DBSIZE", $"SCAN {cursorInCell1}" })
        {
            var response = await redis.ExecuteAsync(command.Split(' '));
            Assert.Matches(@"^-NOQUORUM .*cell 1\b", response);
        }
    }

    private static string[] CreateKeys(int count) => [.. Enumerable.Range(0, count).Select(i => $"k{i:0000}")];

    private static IEnumerable<string> FindKeys(string response) =>
        Regex.Matches(response, @"k\d{4}").Select(match => match.Value);

    private static async Task PutAsync(InProcessCluster cluster, IEnumerable<string> keys, string value = "v")
    {
        var results = await Task.WhenAll(keys.Select(key => cluster.PutAsync(0, key, value, 30_000)));
        Assert.All(results, result => Assert.Equal(ResultKind.Done, result.Kind));
    }

    private static Task<bool> WriteAsync(FirecloudClient client, string[] keys) =>
        client
            .WithTimeout(Timeout)
            .TransactAsync(transaction =>
            {
                foreach (var key in keys)
                    transaction.Put(key, "later");
                return Task.FromResult(true);
            });

    private static async Task<string[]> ListAsync(FirecloudClient client, string prefix = "k") =>
        await client.WithTimeout(Timeout).KeysAsync(KeyRange.Prefix(prefix)).Select(key => $"{key}").ToArrayAsync();

    // Alternates between the nodes 1 and 5, so that each cursor is passed to another cell. Returns the sorted keys.
    private static async Task<string[]> ScanAsync(InProcessCluster cluster, int node, params string[] options)
    {
        var (cursor, found) = ("0", new List<string>());
        do
        {
            await using var redis = await cluster.ConnectAsync(node);
            var response = await redis.ExecuteAsync(["SCAN", cursor, "COUNT", "60", .. options]);
            Assert.False(response.StartsWith('-'), response);
            (cursor, node) = (response.Split('"')[1], 6 - node);
            found.AddRange(FindKeys(response));
        } while (cursor != "0");
        return [.. found.Order(StringComparer.Ordinal)];
    }

    private static async Task AssertRestoredAsync(FirecloudClient client, BackupSummary summary, string[] keys)
    {
        var pages = FirecloudScans.ReadPagesAsync(client.Operations, KeyRange.All, null, new(RangeExtent.Page));
        var entries = await pages.SelectMany(page => page.Entries).ToListAsync();
        Assert.Equal(keys, entries.Select(entry => $"{entry.Key}"));
        Assert.All(entries, entry => Assert.True(entry.Version.Ballot.Epoch >= summary.HighestEpoch + Epochs.RestoreJump));
    }

    /// <summary>
    /// A two-cell cluster with a shard move that never finishes. Half of the keys were created after the move started, and some
    /// other keys were deleted.
    /// </summary>
    public sealed class UnfinishedMove : IAsyncLifetime
    {
        internal InProcessCluster Cluster { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            string[] deleted = [.. Enumerable.Range(9000, 40).Select(i => $"k{i}")];
            Cluster = await InProcessCluster.StartAsync(
                settings: Resp + "firecloud.advanced.coordinator.tombstone-purge-delay = 10 m",
                spares: 4
            );
            await PutAsync(Cluster, Keys.Where((_, i) => i % 2 == 0).Concat(deleted));
            await Cluster.AddCellAsync(1);
            await Cluster.StartMoveAsync(ShardBalance.Plan(Cluster.GetMap(), _ => true)[0]);
            await PutAsync(Cluster, Keys.Where((_, i) => i % 2 == 1));
            await Cluster.StartRespServerAsync(1);
            await Cluster.StartRespServerAsync(5);
            await using var redis = await Cluster.ConnectAsync(1);
            await redis.ExecuteAsync(["DEL", .. deleted]);
        }

        public async Task DisposeAsync() => await Cluster.DisposeAsync();
    }

    // Pauses a backup after its first key, until an action has completed.
    private sealed class OnFirstReport(Func<Task> action) : IProgress<BulkProgress>
    {
        private Task? _started;

        public void Report(BulkProgress value) => (_started ??= Task.Run(action)).GetAwaiter().GetResult();
    }
}
