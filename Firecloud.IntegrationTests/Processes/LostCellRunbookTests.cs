using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Executes the commands of "A cell is lost" in docs/operations/cell-recovery.md.</summary>
[Trait("Category", "Extended")]
public sealed class LostCellRunbookTests : IDisposable
{
    private static readonly string[] Keys = [.. Enumerable.Range(0, 60).Select(i => $"k{i}")];

    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Theory]
    [InlineData(0, true)]
    [InlineData(1, true)]
    public async Task Runbook_procedure_changes_only_the_keys_of_the_lost_cell(int lost, bool hasBackup)
    {
        var (savePartial, restore, acceptLoss, saveAll) = ReadCommands();
        await using var cluster = await InProcessCluster.StartAsync(settings: TestCells.FastMoves, spares: 4);
        var (nodes, survivor) = (TestCells.GetNodes(lost), TestCells.GetNodes(1 - lost)[1]);
        await WriteAllAsync(node: 0, "old");
        var file = "";
        await using (var early = FirecloudClient.For(cluster.System(0)))
            file = (await FirecloudBackup.BackupAsync(early, _directory)).File;
        await cluster.AddCellAsync(1);
        await cluster.BalanceAsync();
        var (before, shards) = (await WriteAllAsync(survivor, "new"), cluster.GetMap().Shards);
        await Task.WhenAll(nodes.Select(cluster.CrashAsync));

        var outputs = await Task.WhenAll(RunAsync(saveAll, exitCode: 3), RunAsync($"{savePartial} --keep 1"));
        Assert.Matches($"cell {lost}.*--partial", outputs[0]);
        Assert.Contains($"Saved {Keys.Count(key => !IsLost(key))} keys", outputs[1]);
        var partial = Assert.Single(Directory.GetFiles(_directory, "*.partial.backup"));
        Assert.Contains("lacks 128 of 256 shards", await RunAsync($"firecloud backup verify {partial}"));
        await using var client = FirecloudClient.For(cluster.System(survivor));
        var refusal = await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            FirecloudBackup.RestoreAsync(client, partial, overwrite: true)
        );
        Assert.Contains("--partial", refusal.Message);
        if (shards[LastBackup.Key.Shard(shards.Count)].Cell != lost)
        {
            var expected = LastBackup.CreateWrite(FirecloudBackup.Verify(file).Header.Begun.ToUnixTimeMilliseconds());
            Assert.Equal(expected.Value, (await client.RunAsync(LastBackup.Key.Bytes, Operation.Get, null, default)).Value);
        }

        Array.ForEach(nodes, cluster.StartCellNode);
        await UntilAsync(reason => reason?.Contains("has lost its data", StringComparison.Ordinal) == true);
        await RunAsync(hasBackup ? restore : acceptLoss);
        await UntilAsync(reason => reason is null);
        await RunAsync($"{saveAll} --keep 2");

        Assert.Equal(3, Directory.GetFiles(_directory).Length);
        var restored = hasBackup ? "old" : null;
        foreach (var key in Keys)
            Assert.Equal(IsLost(key) ? restored : "new", (await client.GetAsync(key))?.Text);
        Assert.All(before.Zip(await WriteAllAsync(survivor, "next")), pair =>
            Assert.True(pair.Second.Version > pair.First.Version)
        );

        bool IsLost(string key) => shards[new Key(key).Shard(shards.Count)].Cell == lost;

        Task UntilAsync(Predicate<string?> condition) =>
            Task.WhenAll(nodes.Select(node => cluster.UntilAsync(node, status => condition(status.SuspensionReason))));

        async Task<OperationResult[]> WriteAllAsync(int node, string value)
        {
            var results = await Task.WhenAll(Keys.Select(key => cluster.PutAsync(node, key, value, 30_000)));
            Assert.All(results, result => Assert.Equal(ResultKind.Done, result.Kind));
            return results;
        }

        async Task<string> RunAsync(string line, int exitCode = 0)
        {
            var arguments = Array.ConvertAll(line.Split(' ')[1..], word => word switch
                {
                    "DIR" => _directory,
                    "FILE" => file,
                    "CELL" => $"{lost}",
                    "NODE" => cluster.GetEndpoint(survivor),
                    _ => word,
                });
            var finished = await Command.RunAsync(Command.Host(arguments), "");
            Assert.True(finished.ExitCode == exitCode, $"{line}: {finished}");
            return finished.Output + finished.Errors;
        }
    }

    [Theory]
    [Trait("Category", "Soak")]
    [InlineData(0)]
    [InlineData(1)]
    public Task Runbook_procedure_without_a_backup_loses_only_the_keys_of_the_lost_cell(int lost) =>
        Runbook_procedure_changes_only_the_keys_of_the_lost_cell(lost, hasBackup: false);

    private static (string, string, string, string) ReadCommands()
    {
        var commands = File.ReadLines(Path.Combine(Command.Root, "docs", "operations", "cell-recovery.md"))
            .SkipWhile(line => line != "## A cell is lost")
            .Skip(1)
            .TakeWhile(line => !line.StartsWith('#'))
            .Select(line => line.Trim())
            .Where(line => line.StartsWith("firecloud ", StringComparison.Ordinal))
            .ToArray();
        Assert.Equal(4, commands.Length);
        return (commands[0], commands[1], commands[2], commands[3]);
    }
}
