using System.Text;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Backup;

/// <summary>
/// Tests edge cases of backing up a cluster that has lost a cell, and of restoring that cell. The runbook's test covers the main
/// case.
/// </summary>
public sealed class LostCellTests : IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);
    private static readonly string[] Keys = [.. Enumerable.Range(0, 80).Select(i => $"k{i:00}")];

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact, Trait("Category", "Extended")]
    public async Task Partial_backup_is_not_blocked_by_transactions_of_a_lost_cell_and_a_restore_can_be_retried()
    {
        await using var cluster = await InProcessCluster.StartAsync([1], TestCells.FastMoves, spares: 7);
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        await using var client = await ConnectAsync(cluster, 5);
        var full = await FillAsync(client);
        var map = cluster.GetMap();
        var (lost, kept) = (GetKeys(map, 0), GetKeys(map, 1));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => new CellRestore(client, 0).RunAsync(full, null, default));
        await cluster.CrashAsync(0);
        var slot = (UInt128)(uint)new Key(lost[0]).HashSlot << 96;
        Assert.Equal(0, map.Shards[TransactionKeys.ForSlot(slot).Shard(map.Shards.Count)].Cell);
        var held = new TransactionLock(new TransactionId(slot, 1), (await client.GetAsync(kept[0]))!.Version.Value, 1, 100);
        Assert.Equal(
            Outcome.Applied,
            (await client.RunAsync(kept[0], TransactionStep.CreateLock(held, 1), Timeout, default)).Outcome
        );

        var partial = await FirecloudBackup.WriteAsync(client, _directory, allowsPartial: true, null, default);

        using (var reader = new BackupReader(partial.File))
        {
            Assert.Equal(map.GetShards(0), reader.Header.MissingShards);
            Assert.Equal(kept, reader.ReadRecords().Select(record => Encoding.UTF8.GetString(record.Key)).ToArray());
        }
        cluster.StartNode(0);
        var restore = new CellRestore(client, 0);
        // Before hash slots, a shard with the number of another cell's shard also had keys of this cell.
        var old = OldBackups.Write(_directory, partial.Header with { MissingShards = [.. map.GetShards(1)] });
        foreach (
            var (file, remedy) in new[]
            {
                (partial.File, "--partial"),
                (old, "--partial"),
                (WriteForeignBackup(), "--other-cluster"),
            }
        )
            Assert.Contains(
                remedy,
                (await Assert.ThrowsAsync<FirecloudRefusedException>(() => restore.RunAsync(file, null, default))).Message
            );
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => restore.RunAsync(full, new Interruption(), default));
        Assert.Contains("is being restored", (await cluster.GetAsync(0, lost[^1])).Message);
        Assert.Equal(lost.Length, (await restore.RunAsync(full, null, default)).Records);

        var late = await client.RunAsync(
            lost[0],
            Operation.Put([1]) with
            {
                Restore = new(RecordVersion.None),
            },
            Timeout,
            default
        );
        Assert.Contains("is not being restored", late.Message);
        foreach (var key in lost)
            Assert.Equal("old", (await client.GetAsync(key))?.Text);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Restoring_the_lost_source_cell_of_a_move_adds_only_the_keys_that_the_target_cell_lacks()
    {
        await using var cluster = await InProcessCluster.StartAsync(
            [1],
            "firecloud.advanced.coordinator.tombstone-purge-delay = 10 m",
            spares: 7
        );
        await cluster.AddCellAsync(1);
        await cluster.StartMoveAsync(ShardBalance.Plan(cluster.GetMap(), _ => true)[0]);
        await using var client = await ConnectAsync(cluster, 5);
        var (map, moved) = (cluster.GetMap(), GetKeys(cluster.GetMap(), 1));
        await client.PutAsync(moved[0], "new");
        await client.PutAsync(moved[1], "new"); // Deleting an absent key would write no tombstone.
        Assert.True(await client.DeleteAsync(moved[1]));
        await cluster.CrashAsync(0);
        cluster.StartNode(0);

        // The other keys exist only in the backup file, as if the source cell had not yet copied them to the target cell.
        await new CellRestore(client, 0) { AllowsOtherCluster = true }.RunAsync(WriteForeignBackup(), null, default);

        Assert.Equal("new", (await client.GetAsync(moved[0]))?.Text);
        Assert.Null(await client.GetAsync(moved[1]));
        foreach (var key in moved[2..].Concat(GetKeys(map, 0)))
            Assert.Equal("old", (await client.GetAsync(key))?.Text);
    }

    [Fact, Trait("Category", "Extended")]
    public async Task Restore_of_a_lost_cell_is_refused_without_admin_rights()
    {
        const string Secrets = $$"""
            firecloud.security { secrets = ["{{TestSecrets.Members}}"], client-secrets = ["{{TestSecrets.Clients}}"] }
            """;
        await using var cluster = await InProcessCluster.StartAsync([1], $"{TestCells.FastMoves}\n{Secrets}", spares: 7);
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        await cluster.CrashAsync(0);
        cluster.StartNode(0);
        var options = new FirecloudClientOptions { Secret = TestSecrets.Clients };
        await using var client = await FirecloudClient.ConnectAsync([cluster.GetEndpoint(5)], options);
        var restore = new CellRestore(client, 0) { AllowsOtherCluster = true };

        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            restore.RunAsync(WriteForeignBackup(), null, default)
        );

        Assert.Contains("--secret-file", refusal.Message, StringComparison.Ordinal);
    }

    private static Task<FirecloudClient> ConnectAsync(InProcessCluster cluster, int node) =>
        FirecloudClient.ConnectAsync([cluster.GetEndpoint(node)], new FirecloudClientOptions { OperationTimeout = Timeout });

    private static string[] GetKeys(ClusterMap map, int cell) =>
        Array.FindAll(Keys, key => map.Shards[new Key(key).Shard(map.Shards.Count)].Cell == cell);

    private async Task<string> FillAsync(FirecloudClient client)
    {
        await Task.WhenAll(Keys.Select(key => client.PutAsync(key, "old")));
        return (await FirecloudBackup.BackupAsync(client, _directory)).File;
    }

    private string WriteForeignBackup()
    {
        using var writer = new BackupWriter(_directory);
        writer.WriteHeader(new BackupHeader(1, DateTimeOffset.UtcNow, 1, 256, [("a:1", 1)]));
        foreach (var key in Keys)
            writer.Add(new BackupRecord(Encoding.UTF8.GetBytes(key), "old"u8.ToArray(), default, ExpiresAt: 0));
        return writer.Complete(DateTimeOffset.UtcNow, default).File;
    }

    private sealed class Interruption : IProgress<BulkProgress>
    {
        public void Report(BulkProgress value)
        {
            if (value.Step == "restore")
                throw new IOException("The file cannot be read.");
        }
    }
}
