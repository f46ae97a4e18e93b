using System.Security.Cryptography;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.IntegrationTests.Storage;

/// <summary>Tests the behavior of a cluster when another program fills the disks of its nodes.</summary>
[Trait("Category", "Extended")]
public class FullDiskTests
{
    private const string SmallDiskSettings = """
        firecloud.advanced.storage {
          write-buffer = 1 MiB
          reserve = 6 MiB
        }
        """;

    [ConditionalFact(Needs.Mount)]
    public async Task Cluster_refuses_puts_but_serves_gets_and_deletes_while_all_disks_are_full()
    {
        using var disks = new SmallDisks();
        await using var cluster = await InProcessCluster.StartAsync(directory: disks.Mount(4, 48), settings: SmallDiskSettings);
        for (var i = 0; i < 100; i++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(i % 4, $"key-{i}", "value")).Kind);
        foreach (var disk in disks.All)
            disk.FillAllBut(256 << 10);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => s.Store!.Full && s.Members.All(m => m.Full));
        for (var node = 0; node < 4; node++)
        {
            var refused = await cluster.PutAsync(node, $"new-{node}", "value");
            Assert.Equal((ResultKind.Refused, RefusalCode.DiskFull), (refused.Kind, refused.Reason));
            Assert.Contains("Storage is full", refused.Message, StringComparison.Ordinal);
        }
        await using (var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1)))
        {
            var backup = await FirecloudBackup.BackupAsync(client, Path.Combine(Path.GetTempPath(), Path.GetRandomFileName()));
            File.Delete(backup.File);
            Assert.Equal(100, backup.Records);
        }
        for (var i = 0; i < 100; i++)
        {
            Assert.Equal("value"u8.ToArray(), (await cluster.GetAsync(i % 4, $"key-{i}")).Value);
            if (i % 2 == 0)
                Assert.Equal(ResultKind.Done, (await cluster.RunAsync(i % 4, $"key-{i}", Operation.Delete())).Kind);
        }
        foreach (var disk in disks.All)
            disk.FillAllBut(-1);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => !s.Store!.Full && s.Members.All(m => !m.Full));
        for (var node = 0; node < 4; node++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(node, $"new-{node}", "value")).Kind);
        for (var i = 0; i < 100; i++)
            Assert.Equal(i % 2 == 1, (await cluster.GetAsync(i % 4, $"key-{i}")).Value is not null);
    }

    [ConditionalFact(Needs.Mount)]
    public async Task Repair_leaves_some_disk_space_free_when_the_missed_writes_exceed_the_disk_capacity()
    {
        const string Settings = "firecloud.advanced.storage { write-buffer = 2 MiB, reserve = 6 MiB }";
        using var disk = new SmallDisk(40);
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], Settings, onDisk: true);
        var onSmallDisk = $"firecloud.storage.data-dir = \"{disk.DataDirectory}\"";
        await cluster.CrashAsync(2);
        cluster.StartNode(2, onSmallDisk);
        await cluster.UntilAsync(2, s => s.State == "voting");
        await cluster.CrashAsync(2);
        for (var i = 0; i < 1600; i++)
        {
            var put = Operation.Put(RandomNumberGenerator.GetBytes(50_000));
            Assert.Equal(ResultKind.Done, (await cluster.RunAsync(0, $"key-{i}", put, timeoutMs: 30_000)).Kind);
        }

        cluster.StartNode(2, onSmallDisk);

        await cluster.UntilAsync(2, s => s.Store is { Full: true });
        await cluster.UntilAsync(0, s => s.Members[2].Full);
        var status = await cluster.Node(2).StatusAsync(Polling.Timeout);
        Assert.Equal(("voting", false, 0L), (status.State, status.Store!.Exhausted, status.Store.BackgroundErrors));
    }

    [ConditionalFact(Needs.Mount)]
    public async Task Node_with_a_full_disk_does_not_block_writes_and_catches_up_when_space_is_freed()
    {
        using var disk = new SmallDisk(48);
        await using var cluster = await InProcessCluster.StartAsync(onDisk: true, settings: SmallDiskSettings);
        await cluster.CrashAsync(2);
        // Restart node 2 with its data directory on the empty small disk. The node recovers its state from the other nodes.
        cluster.StartNode(2, $"firecloud.storage.data-dir = \"{disk.DataDirectory}\"");
        await cluster.UntilAsync(2, s => s.State == "voting");
        disk.FillAllBut(256 << 10);
        for (var node = 0; node < 4; node++)
            await cluster.UntilAsync(node, s => s.Members[2].Full);
        for (var i = 0; i < 300; i++)
            Assert.Equal(ResultKind.Done, (await cluster.PutAsync(i % 4, $"key-{i}", new string('v', 1000))).Kind);
        Assert.Equal(0, (await cluster.Node(2).StatusAsync(Polling.Timeout)).Counters["storedKeys"]);
        Assert.Equal(1000, (await cluster.GetAsync(2, "key-7")).Value!.Length);
        disk.FillAllBut(-1);
        await cluster.UntilAsync(2, s => !s.Store!.Full && s.Counters["storedKeys"] == 300);
        await cluster.CrashAsync(2);
    }
}
