using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Runner;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Applications;

/// <summary>A Node.js process that adds and runs empty BullMQ jobs.</summary>
internal static class BullMqLoad
{
    private static readonly TimeSpan MaxWait = TimeSpan.FromMinutes(1);

    public static string? UnsupportedReason =>
        Directory.Exists(Path.Combine(ClientsDirectory, "node_modules", "bullmq"))
            ? null
            : $"BullMQ is not installed. To install it, run: npm ci --prefix {ClientsDirectory}";

    private static string ClientsDirectory => Path.Combine(Command.Root, "Firecloud.IntegrationTests", "Resp", "Clients");

    public static string GetTitle(int workers) => $"BullMQ jobs, {workers} workers";

    /// <summary>Creates a metric for a store without TLS or passwords.</summary>
    public static Metric CreateMetric(Contender contender, int workers) =>
        Metric.Create<IRespStore>(GetTitle(workers), contender, (store, time) =>
            MeasureAsync($"{store.Ports[0]}", rootFile: null, WorkMeter.ForMaster(store), time, workers)
        ) with
        {
            UnsupportedReason = UnsupportedReason,
        };

    public static Task<Sample> MeasureAsync(SecureEndpoint endpoint, WorkMeter meter, TimeSpan time, int workers) =>
        MeasureAsync(endpoint.Url, endpoint.Pki.RootFile, meter, time, workers);

    private static async Task<Sample> MeasureAsync(string server, string? rootFile, WorkMeter meter, TimeSpan time, int workers)
    {
        var command = Command.Program("node", Path.Combine(ClientsDirectory, "bullmq_jobs.mjs"), server, "measure", $"{workers}");
        command.Environment["NODE_EXTRA_CA_CERTS"] = rootFile;
        command.RedirectStandardError = false;
        using var node = Process.Start(command)!;
        try
        {
            // The first run opens the connections, loads the scripts and warms up Node.js.
            await RunAsync(time / 2);
            return await meter.MeasureAsync(() => RunAsync(time));
        }
        finally
        {
            node.Kill();
        }

        async Task<long> RunAsync(TimeSpan duration)
        {
            await node.StandardInput.WriteLineAsync(duration.TotalMilliseconds.ToString(CultureInfo.InvariantCulture));
            var jobs = await node.StandardOutput.ReadLineAsync().WaitAsync(duration + MaxWait);
            return long.Parse(jobs ?? throw new IOException("Node.js has exited."), CultureInfo.InvariantCulture);
        }
    }
}
