// ReplaceBench.cs - a dead node's place is given to a new machine while clients write: how long it takes until that has
// everything, and how much of their pace the clients keep.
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
            Description = "Keys to take over, 1000 to 100000000.",
            DefaultValueFactory = _ => 1_000_000,
        };
        var clients = new Option<int>("--clients")
        {
            Description = "Clients that put meanwhile, 1 to 1000.",
            DefaultValueFactory = _ => 16,
        };
        var memory = new Option<bool>("--memory") { Description = "In memory instead of on disk." };
        keys.Within(1000, 100_000_000);
        clients.Within(1, 1000);
        var command = new Command("replace", "A dead node is replaced by a new one while clients write.")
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
        Say($"{keys:n0} keys with values of {load.Bytes} B are put …");
        await Filler.FillAsync(peer, 0, keys, load.Bytes);

        await servers.KillLastAsync();
        var before = await LoadRun.RunAsync(peer, load, Step, Before, seed: 1);
        Say($"before: {Shown(before)}, with node {Place} dead");

        var (address, respPort) = (
            string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{FreePorts.Udp(1)[0]}"),
            FreePorts.Tcp(1)[0]
        );
        var spare = servers.StartSpare(Place, address, respPort);
        await Patience.UntilAsync("The new node", [spare], async () => await StatusAsync(respPort) is { State: "waiting" });
        await Task.Delay(Before, stop); // it is another machine in truth, whose start costs the others nothing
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
            $"{keys:n0} keys were taken over in {seconds:f1} s, {taken / 1e6:n0} MB came to the new node, which held {mostBytes / 1e6:n0} MB of memory at most."
        );
        Say(
            $"Clients kept {during.PerSecond / before.PerSecond:f2} of their puts (at least 0.75 are wanted); {ReportFolder.Machine}"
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
        ?? throw new SetupException("FIRECLOUD.STATUS answered nothing.");

    private static string Shown(in Measured measured) =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{measured.PerSecond, 6:n0} puts/s, median {measured.P50 / 1000:f1} ms, 99 % {measured.P99 / 1000:f1} ms, {measured.NotDone} not done"
        );

    private static void Say(FormattableString line) => Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}
