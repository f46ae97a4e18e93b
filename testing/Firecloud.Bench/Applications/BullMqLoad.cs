using System.Diagnostics;
using System.Globalization;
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

    public static async Task<Sample> MeasureAsync(SecureEndpoint endpoint, WorkMeter meter, TimeSpan time, int workers)
    {
        var command = Command.Program(
            "node",
            Path.Combine(ClientsDirectory, "bullmq_jobs.mjs"),
            endpoint.Url,
            "measure",
            $"{workers}"
        );
        command.Environment["NODE_EXTRA_CA_CERTS"] = endpoint.Pki.RootFile;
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
