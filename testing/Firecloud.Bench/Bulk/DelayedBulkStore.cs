using System.Diagnostics;
using Firecloud.Bench.Latency;
using Firecloud.Bench.Load;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Runner;
using Firecloud.Bench.Stores;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Bulk;

/// <summary>Measures one build with distant members or slow disks, and with more data than its caches hold.</summary>
internal sealed class DelayedBulkStore(DelayedFirecloud store, string directory, string hostDll)
{
    private const int Keys = 200_000;

    // The member whose machine runs the backup. It is not among the members that a backup reads from.
    private const int BackupMember = 3;

    private const string SmallCaches = """
        firecloud.storage.block-cache = 1 MiB
        firecloud.advanced.storage.write-buffer = 4 MiB
        firecloud.advanced.storage.scrub-rate = 0
        firecloud.advanced.coordinator.max-cached-keys = 1000
        """;

    /// <summary>Creates a metric that starts and fills a new cluster for its measurement.</summary>
    public static Metric CreateMetric(string title, string build, string hostVariable, Func<DelayedBulkStore, Task<Sample>> run)
    {
        var contender = new Contender(build, stores => Task.FromResult<IAsyncDisposable>(new Workspace(stores.CreateDirectory())))
        {
            UnsupportedReason = DelayedNetwork.UnsupportedReason,
        };
        return Metric.Create<Workspace>(title, contender, (workspace, _) => MeasureAsync(workspace.Path)) with
        {
            RunsOnce = true,
        };

        async Task<Sample> MeasureAsync(string path)
        {
            var hostDll = FirecloudNodes.GetHostDll(hostVariable);
            await using var store = await DelayedFirecloud.StartAsync(hostDll, SmallCaches, DeploymentProfile.Local);
            await Preloader.FillAsync(store, 0, Keys, new Dataset(Workload.DefaultBytes) { HasDistinctValues = true });
            return await run(new DelayedBulkStore(store, path, hostDll));
        }
    }

    public async Task<Sample> BackUpAsync()
    {
        store.Network.SetProfile(DeploymentProfile.Regions);
        var secretFile = Path.Combine(directory, "secret");
        await TestSecrets.WriteAsync(secretFile, TestSecrets.Members);
        var file = Path.Combine(directory, $"{Guid.NewGuid()}.backup");
        var backup = Command.Dotnet(hostDll, ["backup", file, "--node", store.Addresses[0], "--secret-file", secretFile]);
        var clock = Stopwatch.StartNew();
        var result = await Command.RunAsync(
            store.Network.Slot.InNamespace(BackupMember, backup.FileName, [.. backup.ArgumentList])
        );
        var seconds = clock.Elapsed.TotalSeconds;
        return result.ExitCode == 0
            ? new Sample { [Quantities.Duration] = seconds, [Quantities.KeyRate] = Keys / seconds }
            : throw new InvalidOperationException(result.ToString());
    }

    public Task<Sample> GetAsync(TimeSpan time)
    {
        for (var member = 0; member < store.Servers.Count; member++)
            store.Network.Disks.SetReadDelay(member, TimeSpan.FromMilliseconds(1));
        return LoadMetrics.MeasureAsync(store, LoadMetrics.Gets with { Keys = Keys }, time);
    }

    private sealed record Workspace(string Path) : IAsyncDisposable
    {
        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
