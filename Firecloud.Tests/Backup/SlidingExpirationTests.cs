using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Tests.Cluster;
using Firecloud.TestSupport.Clusters;
using Xunit;

namespace Firecloud.Tests.Backup;

/// <summary>Tests that a sliding expiration ends at its stored time after a restore.</summary>
public sealed class SlidingExpirationTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-backup-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task Restore_keeps_the_time_and_the_duration_of_a_sliding_expiration()
    {
        var clock = new ManualWallClock();
        await using var source = await InProcessCluster.StartAsync([1], time: clock);
        await using var before = await FirecloudClient.ConnectAsync(source.GetEndpoint(0));
        await before.PutAsync("idle", "v", Expiry.Sliding(TimeSpan.FromMinutes(20)));
        await before.PutAsync("live", "v", Expiry.Sliding(TimeSpan.FromHours(2)));
        var expiresAt = (await before.GetAsync("live"))!.ExpiresAt;
        var backup = await FirecloudBackup.BackupAsync(before, _directory);

        clock.NowMs += 3_600_000;
        await using var target = await InProcessCluster.StartAsync([1, 1, 1], time: clock);
        await using var after = await FirecloudClient.ConnectAsync(target.GetEndpoint(1));
        await FirecloudBackup.RestoreAsync(after, backup.File, ignoreVersions: true);

        Assert.Null(await after.GetAsync("idle"));
        Assert.Equal(expiresAt, (await after.GetAsync("live"))!.ExpiresAt);
        var renewed = (await after.GetAndRenewAsync("live"))!.ExpiresAt!.Value.ToUnixTimeMilliseconds();
        Assert.InRange(renewed - clock.NowMs, 7_200_000, 7_201_000);
    }
}
