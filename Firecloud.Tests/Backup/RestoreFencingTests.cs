// Verifies that fencing tokens continue to increase when data is restored or imported into a new cluster.
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Backup;

public sealed class RestoreFencingTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact, Trait("Category", "Extended")]
    public async Task Restored_cluster_issues_higher_fencing_tokens_than_the_source_cluster_issued_after_the_backup()
    {
        var (backup, lastToken) = (default(string), "");
        for (var generation = 0; generation < 3; generation++)
        {
            await using var cluster = await InProcessCluster.StartAsync();
            await using (var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(2)))
            {
                if (backup is not null)
                    await FirecloudBackup.RestoreAsync(client, backup);
                var summary = await FirecloudBackup.BackupAsync(client, _directory);
                Assert.Equal(0, summary.Records);
                backup = summary.File;
            }
            lastToken = await AcquireLockAndCheckTokenAsync(cluster, previousToken: lastToken);
            if (generation == 2)
                break;
            await cluster.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.MoveMaster, cluster.GetEndpoint(1), ""));
            lastToken = await AcquireLockAndCheckTokenAsync(cluster, previousToken: lastToken);
            await ForceRecoveryAsync(cluster);
            lastToken = await AcquireLockAndCheckTokenAsync(cluster, previousToken: lastToken);
        }
    }

    [Fact]
    public async Task Restoring_the_same_backup_twice_gives_the_second_cluster_a_higher_epoch()
    {
        var backup = WriteBackup(epoch: 1);
        await using var first = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var second = await InProcessCluster.StartAsync([1, 1, 1]);
        var epochs = new List<uint>();
        foreach (var cluster in new[] { first, second })
        {
            await using var client = FirecloudClient.For(cluster.System(0));
            await FirecloudBackup.RestoreAsync(client, backup);
            epochs.Add((await client.PutAsync("key", "value")).Value.Ballot.Epoch);
        }
        Assert.True(
            epochs[1] > epochs[0],
            $"The epoch of the second restore ({epochs[1]}) must be higher than that of the first ({epochs[0]})."
        );
    }

    [Fact]
    public async Task Import_keeps_fencing_tokens_higher_than_those_of_the_source_cluster()
    {
        using var lines = new MemoryStream();
        string lastToken;
        await using (var source = await InProcessCluster.StartAsync([1, 1, 1]))
        {
            await using var exporter = await FirecloudClient.ConnectAsync(source.GetEndpoint(0));
            await exporter.PutAsync("key", "value");
            await FirecloudLines.ExportAsync(exporter, lines);
            await source.ChangeMembersAsync(0, new MemberRequest(MembershipCommand.MoveMaster, source.GetEndpoint(1), ""));
            lastToken = await AcquireLockAndCheckTokenAsync(source, previousToken: "");
        }
        await using var target = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var importer = await FirecloudClient.ConnectAsync(target.GetEndpoint(0));
        lines.Position = 0;
        await TestImport.RunAsync(importer, lines);
        await AcquireLockAndCheckTokenAsync(target, previousToken: lastToken);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Import_is_refused_when_a_restore_of_an_earlier_backup_would_then_issue_lower_tokens(bool isEmptied)
    {
        await using var cluster = await InProcessCluster.StartAsync([1]);
        await using var client = FirecloudClient.For(cluster.System(0));
        await client.PutAsync("key", "value");
        var backup = await FirecloudBackup.BackupAsync(client, _directory);
        await ExportAndImportAsync();
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(ExportAndImportAsync);
        Assert.Contains("already has keys", refused.Message, StringComparison.Ordinal);
        var lastVersion = await client.PutAsync("key", "value");

        await using var replacement = await InProcessCluster.StartAsync([1]);
        await using var restored = FirecloudClient.For(replacement.System(0));
        await FirecloudBackup.RestoreAsync(restored, backup.File);
        Assert.True(await restored.PutAsync("key", "value") > lastVersion, "The restored cluster issued a lower version.");

        async Task ExportAndImportAsync()
        {
            using var lines = new MemoryStream();
            await FirecloudLines.ExportAsync(client, lines);
            if (isEmptied)
                await client.DeleteAsync("key");
            lines.Position = 0;
            await TestImport.RunAsync(client, lines);
        }
    }

    [Fact]
    public async Task Restore_is_refused_when_the_backup_has_already_reached_the_maximum_epoch()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1]);
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        var exhausted = WriteBackup(Epochs.MaxRestored);
        var refused = await Assert.ThrowsAsync<FirecloudRefusedException>(() => FirecloudBackup.RestoreAsync(client, exhausted));
        Assert.Contains("--ignore-versions", refused.Message, StringComparison.Ordinal);
        Assert.Null(await client.GetAsync("key"));
        await FirecloudBackup.RestoreAsync(client, exhausted, ignoreVersions: true);
        Assert.Equal(1u, (await client.GetAsync("key"))!.Version.Value.Ballot.Epoch);

        const uint highEpoch = Epochs.MaxRestored - (2 * Epochs.RestoreJump);
        await cluster.CrashAsync(0);
        await FirecloudBackup.RestoreAsync(client, WriteBackup(highEpoch), overwrite: true);
        var restored = (await client.GetAsync("key"))!;
        Assert.InRange(restored.Version.Value.Ballot.Epoch, highEpoch + Epochs.RestoreJump, Epochs.MaxRestored);
        Assert.True(
            (await client.GetAndRenewAsync("key"))!.Version > restored.Version,
            "The sliding expiration was not restored."
        );
    }

    [Fact]
    public async Task Restore_and_import_can_advance_the_cluster_epoch_when_values_are_limited_to_one_byte()
    {
        await using var cluster = await InProcessCluster.StartAsync([1, 1, 1], "firecloud.limits { key = 3 B, value = 1 B }");
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        await FirecloudBackup.RestoreAsync(client, WriteBackup(epoch: 1));
        var restored = (await client.GetAsync("key"))!.Version.Value.Ballot.Epoch;
        Assert.True(restored > Epochs.RestoreJump, $"The restore raised the epoch only to {restored}.");

        using var lines = new MemoryStream();
        await FirecloudLines.ExportAsync(client, lines);
        await client.DeleteAsync("key");
        lines.Position = 0;
        await TestImport.RunAsync(client, lines);
        var imported = (await client.GetAsync("key"))!.Version.Value.Ballot.Epoch;
        Assert.True(
            imported >= restored + Epochs.RestoreJump,
            $"The import raised the epoch only from {restored} to {imported}."
        );

        // The import can be repeated, although the cluster now has keys.
        lines.Position = 0;
        await TestImport.RunAsync(client, lines);
        Assert.Equal(imported, (await client.GetAsync("key"))!.Version.Value.Ballot.Epoch);
    }

    // Acquires the lock and asserts that its fencing token is higher than previousToken. Uses a new client, so that state cached
    // during the restore cannot affect the result.
    private static async Task<string> AcquireLockAndCheckTokenAsync(InProcessCluster cluster, string previousToken)
    {
        await using var client = await FirecloudClient.ConnectAsync(cluster.GetEndpoint(1));
        // A forced recovery can discard the release, and the next acquisition then waits until the lease ends.
        var options = new LockOptions { Lease = TimeSpan.FromSeconds(3), Wait = TimeSpan.FromSeconds(20) };
        await using var lockHandle = await client.LockAsync("lock", options);
        Assert.True(
            string.CompareOrdinal(lockHandle.FencingToken, previousToken) > 0,
            $"The fencing token {lockHandle.FencingToken} is not greater than the previous token {previousToken}."
        );
        return lockHandle.FencingToken;
    }

    private static async Task ForceRecoveryAsync(InProcessCluster cluster)
    {
        var epoch = 0u;
        await cluster.UntilAsync(2, s => (epoch = s.Epoch) > 0);
        await cluster.CrashAsync(0);
        await cluster.CrashAsync(1);
        cluster.StartNode(0);
        cluster.StartNode(1);
        await cluster.UntilAsync(1, s =>
            s.Epoch == epoch
            && s.State == "recovering"
            && s.NotVotingReason!.Contains("needs the state of other members", StringComparison.Ordinal)
        );
        await cluster.Node(1).ForceRecoveryAsync(TimeSpan.FromSeconds(5));
        for (var node = 0; node < cluster.Count; node++)
            await cluster.UntilAsync(node, s => s.Epoch > epoch && s.Members.All(m => m.Voting));
    }

    private string WriteBackup(uint epoch)
    {
        using var writer = new BackupWriter(Path.Combine(_directory, $"epoch-{epoch}"));
        writer.WriteHeader(new BackupHeader(1, DateTimeOffset.UtcNow, epoch, 256, [("a:1", 1)]));
        writer.Add(new BackupRecord("key"u8.ToArray(), [], default, ExpiresAt: 4_102_444_800_000) { LeaseMs = 600_000 });
        return writer.Complete(DateTimeOffset.UtcNow, new Ballot(epoch, 1, 0, 1)).File;
    }
}
