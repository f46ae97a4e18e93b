using Firecloud.Lab.Network;
using Firecloud.TestSupport.Network;

namespace Firecloud.Lab.Endurance;

/// <summary>Runs mixed workloads under random faults for a long time (see docs/internals/endurance.md).</summary>
internal static class EnduranceRun
{
    /// <summary>Writes the events, the samples and the logs of a run to the output directory.</summary>
    public static async Task RunAsync(LabArguments arguments, CancellationToken stop)
    {
        var log = new RunLog(arguments.Out);
        await log.TryAsync("run", () => RunAsync(arguments, log, stop));
        stop.ThrowIfCancellationRequested();
    }

    private static async Task RunAsync(LabArguments arguments, RunLog log, CancellationToken stop)
    {
        var (seed, duration) = (arguments.Seed ?? Random.Shared.Next(1_000_000), TimeSpan.FromMinutes(arguments.Minutes));
        var profile = arguments.Profile ?? DeploymentProfile.Zones;
        var startedAt = DateTime.UtcNow;
        await using var network = await LabNetwork.CreateAsync(SecureCluster.Nodes, profile);
        await using var cluster = new SecureCluster(network, arguments.Settings, log, stop);
        await using var monitor = new MachineMonitor(cluster, log);
        await cluster.StartAsync();
        await cluster.RecoverAsync();
        log.Add(new RunEvent(startedAt, DateTime.UtcNow, EventKind.Fault, FaultInjector.Startup, "four members"));

        await using var client = await cluster.ConnectAsync();
        using var end = CancellationTokenSource.CreateLinkedTokenSource(stop);
        var load = new LoadRunner(cluster, client, log, arguments.Rate, end.Token);
        var workloads = new Workloads(load, arguments.Keys, seed);
        List<Task> running = [log.TryAsync("sampler", new Sampler(load).RunAsync)];
        try
        {
            await workloads.PreloadAsync();
            var text =
                $"{arguments.Minutes} minutes, {profile.Name} profile, seed {seed}, {arguments.Keys} keys, "
                + $"{arguments.Rate} steps per second";
            log.Add(new RunEvent(DateTime.UtcNow, DateTime.UtcNow + duration, EventKind.Load, "run", text));
            running.Add(workloads.RunAsync(backupInterval: TimeSpan.FromMinutes(Math.Min(10, arguments.Minutes / 3.0))));
            running.Add(workloads.FillChangeLogsAsync(duration));
            using var faults = new FaultInjector(cluster, log, duration, profile);
            var moves = arguments.Cells > 1 ? faults.MoveAsync() : Task.CompletedTask;
            await Task.WhenAll(faults.InjectAllAsync(seed), moves, Task.Delay(duration, stop));
        }
        finally
        {
            await end.CancelAsync();
            await Task.WhenAll(running);
        }
        await workloads.CheckFinalStateAsync();
        await cluster.RunCommandAsync("status");
    }
}
