using Firecloud.Client;
using Firecloud.Host.Backup;

namespace Firecloud.TestSupport.Clients;

/// <summary>Runs the steps of <c>firecloud import --overwrite</c> in the test process.</summary>
internal static class TestImport
{
    /// <summary>Imports JSON lines, and returns their number.</summary>
    public static async Task<long> RunAsync(
        FirecloudClient client,
        Stream input,
        bool ignoreVersions = false,
        IProgress<BulkProgress>? progress = null
    )
    {
        var cluster = await ClusterView.FetchAsync(client, default);
        var target = new ClusterKeys(client, cluster, default) { IgnoresVersions = ignoreVersions };
        using var transfer = new Transfer(new LinesSource(input, cluster.Limits, default), target, default);
        await transfer.CheckAsync(progress);
        await transfer.WriteAsync("import", deletesExtraKeys: false, progress);
        return transfer.SourceRecords;
    }
}
