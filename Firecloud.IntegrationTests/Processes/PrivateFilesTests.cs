using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>
/// Checks that only the node's user can access the files that the node creates, regardless of the inherited umask.
/// </summary>
public sealed class PrivateFilesTests
{
    private const UnixFileMode GroupAndOtherPermissions = (UnixFileMode)0b000_111_111;

    [Fact, Trait("Category", "Extended")]
    public async Task Node_creates_data_files_without_permissions_for_group_or_other_users()
    {
        var directory = Directory.CreateTempSubdirectory("firecloud-").FullName;
        var address = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
        var data = Path.Combine(directory, "data");
        await using (ServerProcess.Start(Command.Host("0", address, "--data", data)))
        {
            await using var client = await FirecloudClient.ConnectAsync(
                [address],
                new FirecloudClientOptions { ConnectTimeout = TimeSpan.FromSeconds(30) }
            );
            await client.PutAsync("key", "value");
            var files = new DirectoryInfo(data).EnumerateFileSystemInfos("*", SearchOption.AllDirectories).ToList();
            Assert.Contains(files, f => f.Name.EndsWith(".log", StringComparison.Ordinal));
            Assert.All(files, f =>
                Assert.True((f.UnixFileMode & GroupAndOtherPermissions) == 0, $"{f.FullName}: {f.UnixFileMode}")
            );
        }
        Directory.Delete(directory, recursive: true);
    }
}
