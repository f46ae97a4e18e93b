// Replaces a failed node with a new node under write load. The benchmark measures the duration of the state transfer and its
// effect on client throughput.
using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Firecloud.Bench.Load;
using Firecloud.Bench.Report;
using Firecloud.Protocol;
using Firecloud.Testing;
using Command = System.CommandLine.Command;

namespace Firecloud.Bench.Peers;

internal static class ReplaceBench
{
    private const int Place = 3;

    private static readonly TimeSpan Before = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan Step = TimeSpan.FromSeconds(5);

    public static Command Command()
    {
        var keys = new Option<int>("--keys")
        {
            Description = "Number of keys to transfer (1000 to 100000000).",
            DefaultValueFactory = _ => 1_000_000,
        };
        var clients = new Option<int>("--clients")
        {
            Description = "Number of clients that write during the transfer (1 to 1000).",
            DefaultValueFactory = _ => 16,
        };
        var memory = new Option<bool>("--memory") { Description = "Use in-memory storage instead of disk storage." };
        keys.Within(1000, 100_000_000);
        clients.Within(1, 1000);
        var command = new Command("replace", "Measure the replacement of a failed node under write load.")
        {
            keys,
            clients,
            memory,
        };
        command.SetAction(
            (parsed, stop) =>
                Guard.RunAsync(() => RunAsync(parsed.GetValue(keys), parsed.GetValue(clients), !parsed.GetValue(memory), stop))
        );
        return command;
    }

    private static async Task<int> RunAsync(int keys, int clients, bool onDisk, CancellationToken stop)
    {
        using var folder = new WorkFolder();
        await using var servers = await FirecloudServers.StartAsync(folder.Path, onDisk);
        await using var peer = new FirecloudResp(servers, servers.RespPorts[..Place]);
        var load = new Workload { Keys = keys, Clients = clients };
        Say($"Preloading {keys:n0} keys with {load.Bytes} B values…");
        await Filler.FillAsync(peer, 0, keys, load.Bytes);

        await servers.KillLastAsync();
        var before = await LoadRun.RunAsync(peer, load, Step, Before, seed: 1);
        Say($"before: {Shown(before)}, with node {Place} down");

        var (address, respPort) = (
            string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{FreePorts.Udp(1)[0]}"),
            FreePorts.Tcp(1)[0]
        );
        var spare = servers.StartSpare(Place, address, respPort);
        await Patience.UntilAsync("The new node", [spare], async () => await StatusAsync(respPort) is { State: "waiting" });
        // Let the spare node finish starting. In production it runs on another machine, so its startup does not use the CPU of
        // the other nodes.
        await Task.Delay(Before, stop);
        var clock = Stopwatch.StartNew();
        var answer = await RespClient.AskOnceAsync(
            servers.RespPorts[0],
            "FIRECLOUD.MEMBER",
            "REPLACE",
            servers.Addresses[Place],
            address
        );
        if (answer.IsError)
            throw new SetupException($"FIRECLOUD.MEMBER REPLACE: {answer.Text}");

        var (steps, seconds, mostBytes) = (new List<Measured>(), 0.0, 0L);
        var watching = WatchAsync();
        while (seconds == 0 && !stop.IsCancellationRequested)
        {
            steps.Add(await LoadRun.RunAsync(peer, load, TimeSpan.Zero, Step, seed: 2 + steps.Count));
            Say($"{clock.Elapsed.TotalSeconds, 4:f0} s: {Shown(steps[^1])}");
        }
        await watching;
        var taken = (await StatusAsync(respPort)).Members.Sum(m => m.Link?.BytesIn ?? 0);
        var during = Measured.Median(steps);
        var after = await LoadRun.RunAsync(peer, load, Step, Before, seed: 1000);
        Say($"after:  {Shown(after)}");
        Say(
            $"Transferred {keys:n0} keys in {seconds:f1} s. The new node received {taken / 1e6:n0} MB, and its peak memory usage was {mostBytes / 1e6:n0} MB."
        );
        Say(
            $"Put throughput during the transfer was {during.PerSecond / before.PerSecond:f2} of the baseline (target: at least 0.75); {ReportFolder.Machine}"
        );
        return 0;

        async Task WatchAsync()
        {
            while (seconds == 0 && !stop.IsCancellationRequested)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(200), CancellationToken.None);
                mostBytes = Math.Max(mostBytes, spare.ResidentBytes);
                if (await StatusAsync(respPort) is { State: "voting" })
                    seconds = clock.Elapsed.TotalSeconds;
            }
        }
    }

    private static async Task<NodeStatus> StatusAsync(int port) =>
        NodeStatus.FromJson((await RespClient.AskOnceAsync(port, "FIRECLOUD.STATUS")).Bytes)
        ?? throw new SetupException("FIRECLOUD.STATUS returned an empty response.");

    private static string Shown(in Measured measured) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{measured.PerSecond, 6:n0} puts/s, median {measured.P50 / 1000:f1} ms, p99 {measured.P99 / 1000:f1} ms, {measured.NotDone} failed"
        );

    private static void Say(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
