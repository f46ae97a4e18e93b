using Firecloud.Client;
using Firecloud.Common.Settings;
using Firecloud.Host.Backup;
using Firecloud.Host.Commands.Backups;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Backup;

/// <summary>Tests a cluster with one cell whose members store its ID in a file, and then lose their data directories.</summary>
[Trait("Category", "Extended")]
public sealed class LostClusterTests : IDisposable
{
    private readonly WorkDirectory _directory = new();

    private string Backups => _directory.CreateSubdirectory("backups");

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Cluster_refuses_requests_after_the_loss_of_all_stores_until_it_is_restored()
    {
        await using var cluster = await StartAsync();
        var saved = await FillAndBackUpAsync(cluster);

        // One member has also lost the file, and takes the ID from the others.
        await LoseStoresAsync(cluster, () => File.Delete(GetIdFile(0)));

        await using var client = FirecloudClient.For(cluster.System(1));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => client.PutAsync("key", "new"));
        await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.BackupAsync(client, Backups));
        await FirecloudBackup.RestoreAsync(client, BackupDirectory.ResolveFile(Backups));
        var entry = await client.GetAsync("key");
        Assert.Equal("saved", entry!.Text);
        var version = (await cluster.GetAsync(1, "key")).Version;
        Assert.True(version.Ballot.Epoch >= saved.HighestEpoch + Epochs.RestoreJump, $"{version}");
        var again = await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.RestoreAsync(client, saved.File));
        Assert.Contains("already contains keys", again.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Interrupted_restore_keeps_the_cluster_suspended_and_can_be_repeated()
    {
        await using var cluster = await StartAsync();
        var saved = await FillAndBackUpAsync(cluster);
        await LoseStoresAsync(cluster);
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.StartRestore));
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.ResumeAlone));
        await UntilSuspendedAsync(cluster, "repeat 'firecloud restore FILE'");

        await using var client = FirecloudClient.For(cluster.System(1));
        await FirecloudBackup.RestoreAsync(client, saved.File);

        Assert.Equal("saved", (await client.GetAsync("key"))!.Text);
    }

    [Fact]
    public async Task Backups_after_an_accepted_loss_neither_delete_the_earlier_ones_nor_become_the_latest()
    {
        await using var cluster = await StartAsync();
        var saved = await FillAndBackUpAsync(cluster);
        await LoseStoresAsync(cluster);
        await cluster.ExecuteAsync(cell: 0, new CellRequest(CellCommand.ResumeAlone));
        await cluster.UntilAsync(1, status => status is { Serving: true, SuspensionReason: null });

        await using var client = FirecloudClient.For(cluster.System(1));
        await BackupCommands.BackUpAsync(client, Backups, keep: 1, allowsPartial: false, null, default);
        var empty = await BackupCommands.BackUpAsync(client, Backups, keep: 1, allowsPartial: false, null, default);

        Assert.Equal(new[] { saved.File, empty.File }.Order(), Directory.GetFiles(Backups).Order());
        var error = Assert.Throws<BackupFileException>(() => BackupDirectory.ResolveFile(Backups));
        Assert.Contains(saved.File, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Spare_replaces_a_member_of_a_cluster_that_has_stored_its_ID()
    {
        await using var cluster = await StartAsync(TestSpares.Settings);
        await using var spares = new TestSpares(cluster);
        spares.Start(3);
        await cluster.UntilAsync(1, status => status.ScaleOut?.ControlPlane is { Nodes.Count: 4, BalancerNode: not null });

        await cluster.CrashAsync(2);

        await cluster.UntilAsync(1, status =>
            status.Members[2] is { Reachable: true, Voting: true } member && member.Address == cluster.GetEndpoint(3)
        );
    }

    private static Task UntilSuspendedAsync(InProcessCluster cluster, string reason) =>
        Task.WhenAll(
            cluster.RunningNodes.Select(node =>
                cluster.UntilAsync(node, status =>
                    status.Serving && status.SuspensionReason?.Contains(reason, StringComparison.Ordinal) == true
                )
            )
        );

    private string GetIdFile(int node) => Path.Combine(_directory.Path, $"cluster-id-{node}");

    private async Task<InProcessCluster> StartAsync(string settings = "")
    {
        var cluster = await InProcessCluster.StartAsync([1, 1, 1], settings, onDisk: true, spares: 1);
        var id = (await cluster.Node(0).StatusAsync(Polling.Timeout)).Cluster;
        await RestartAsync(cluster, () => File.WriteAllText(GetIdFile(1), ""));
        await Polling.UntilAsync(() => cluster.RunningNodes.All(node => cluster.Node(node).Reloader.Reloaded is not null));
        Assert.All(cluster.RunningNodes, node => Assert.Equal($"{id}\n", File.ReadAllText(GetIdFile(node))));
        return cluster;
    }

    private async Task RestartAsync(InProcessCluster cluster, Action whileStopped)
    {
        int[] members = [.. Enumerable.Range(0, cluster.Count)];
        await Task.WhenAll(members.Select(cluster.CrashAsync));
        whileStopped();
        foreach (var node in members)
            cluster.StartNode(node, $"firecloud.cluster-id = {Hocon.Quote($"file:{GetIdFile(node)}")}");
    }

    private async Task<BackupSummary> FillAndBackUpAsync(InProcessCluster cluster)
    {
        await using var client = FirecloudClient.For(cluster.System(0));
        await client.PutAsync("key", "saved");
        return await FirecloudBackup.BackupAsync(client, Backups);
    }

    private async Task LoseStoresAsync(InProcessCluster cluster, Action? alsoLose = null)
    {
        await RestartAsync(cluster, () =>
        {
            for (var node = 0; node < cluster.Count; node++)
                cluster.Wipe(node);
            alsoLose?.Invoke();
        });
        await UntilSuspendedAsync(cluster, "has lost its data");
    }
}
