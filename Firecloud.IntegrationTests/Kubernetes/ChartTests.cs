using System.Diagnostics;
using System.Net.Sockets;
using System.Security.Authentication;
using System.Text.Json.Nodes;
using Firecloud.Actors.Settings;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>Runs the pods of the Helm chart, with a client that finds them through Sentinel and uses TLS.</summary>
[Collection("Exclusive"), Trait("Category", "Soak"), Trait("Category", "Latency")]
public sealed class ChartTests(ITestOutputHelper output) : IAsyncLifetime
{
    private static readonly (string Password, PasswordHash Hash) Login = PasswordHash.Generate();

    private static readonly int[] AllMembers = [.. Enumerable.Range(0, PodCluster.Members)];

    private readonly TestPki _pki = new();
    private readonly List<int> _acknowledged = [];
    private PodCluster? _pods;
    private int _nextKey;
    private int _nextSentinel;

    private PodCluster Pods => _pods!;

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        await (_pods?.DisposeAsync() ?? default);
        _pki.Dispose();
    }

    [ConditionalFact(Needs.Helm, Needs.NetworkNamespaces, Needs.Mount)]
    public async Task Cluster_survives_the_loss_of_each_zone_an_update_and_new_pods_and_can_be_restored()
    {
        var chart = await Chart.RenderAsync();
        _pods = await PodCluster.CreateAsync(chart);
        CreateSecrets();
        var bind = await Chart.RenderAsync("--show-only=templates/backup.yaml");
        await Pods.RunAsync(bind.Find("Job")["spec"]!["template"]!);
        await Pods.StartAsync(AllMembers);
        await WriteDuringAsync("No fault", () => Task.Delay(TimeSpan.FromSeconds(3)));
        await Pods.RunAsync(chart.Find("Pod"));
        await using (var redis = await ConnectAsync(member: 1, "redis-cluster"))
            Assert.Contains(Chart.GetHostName(0), $"{await ExecuteAsync(redis, "CLUSTER", "SLOTS")}", StringComparison.Ordinal);

        foreach (var zone in AllMembers.GroupBy(member => PodCluster.Zones[member]))
            await WriteDuringAsync($"Loss of zone {zone.Key}", () => ReplaceAsync([.. zone], Pods.KillAsync));
        await WriteDuringAsync("Rolling update", UpdateAsync);
        await WriteDuringAsync("Replacement of all pods", () => ReplaceAsync(AllMembers, Pods.DeleteAsync), double.MaxValue);
        await AssertNothingIsLostAsync();

        await Pods.RunAsync(chart.Find("CronJob")["spec"]!["jobTemplate"]!["spec"]!["template"]!);
        await Pods.KillAsync(AllMembers);
        Array.ForEach(AllMembers, member => Directory.Delete(Pods.GetVolume($"data-firecloud-{member}"), recursive: true));
        await Pods.StartAsync(AllMembers);
        var file = Path.GetFileName(Assert.Single(Directory.GetFiles(Pods.GetVolume("firecloud-backups"))));
        var restore = await Chart.RenderAsync($"--set=restore.file={file}", "--show-only=templates/restore.yaml");
        await Pods.RunAsync(restore.Find("Job")["spec"]!["template"]!);
        await AssertNothingIsLostAsync();
    }

    [ConditionalFact(Needs.Helm, Needs.NetworkNamespaces, Needs.Mount)]
    public async Task Scaling_job_can_add_a_cell_remove_it_and_add_it_again_with_the_same_volumes()
    {
        int[] added = [4, 5, 6, 7];
        _pods = await PodCluster.CreateAsync(await Chart.RenderAsync("--set=cells=2"));
        CreateSecrets();
        await Pods.StartAsync(AllMembers);

        await WriteDuringAsync("Growth", GrowAsync, double.MaxValue);
        await WriteDuringAsync("Shrinking", () => RunCellsJobAsync(1, "cell 0: active, serving, 256 shards"), double.MaxValue);
        await Pods.KillAsync(added);
        await AssertNothingIsLostAsync();
        await WriteDuringAsync("Second growth", GrowAsync, double.MaxValue);
        await RunCellsJobAsync(2, "cell 2: active, serving, 128 shards");
        await AssertNothingIsLostAsync();

        // Delete all data of cell 0, so that it no longer knows about the other cell. The restarted nodes must not bootstrap a
        // second cluster, and the Job must not delete the other cell.
        await Pods.KillAsync([.. AllMembers, .. added]);
        Array.ForEach(AllMembers, member => Directory.Delete(Pods.GetVolume($"data-firecloud-{member}"), recursive: true));
        await Pods.StartUnreadyAsync(AllMembers);
        var job = await RenderCellsJobAsync(1);
        var apply = job["initContainers"]!.AsArray()[^1]!;
        apply["args"]!.AsArray().Add("--wait=5s");
        await Polling.UntilAsync(async () =>
        {
            var run = await Pods.RunContainerAsync(job, apply);
            output.WriteLine($"{run}");
            Assert.NotEqual(0, run.ExitCode);
            return run.Errors.Contains("suspended", StringComparison.Ordinal);
        });

        Task GrowAsync() => Task.WhenAll(Pods.StartUnreadyAsync(added), RunCellsJobAsync(2, "active, serving, 128 shards"));
    }

    private static async Task<JsonNode> RenderCellsJobAsync(int cells)
    {
        var chart = await Chart.RenderAsync($"--set=cells={cells}", "--show-only=templates/cells.yaml");
        return chart.Find("Job")["spec"]!["template"]!["spec"]!;
    }

    // Runs the Job that adds and removes cells. Its kubectl containers are replaced by a simulated ConfigMap update, because
    // ChartInstallTests covers them.
    private async Task RunCellsJobAsync(int cells, string expected)
    {
        var job = await RenderCellsJobAsync(cells);
        var file = $"{Pods.GetVolume("firecloud-cluster-id")}/cluster-id";
        var log = "";
        foreach (var container in Chart.GetContainers(job))
        {
            var arguments = Chart.GetArguments(container);
            if (arguments[0] == "apply")
                File.Move($"{Pods.GetVolume("tmp-firecloud--1")}/cluster-id", file, overwrite: true);
            if (arguments[0] != "cell")
                continue;
            var run = await Pods.RunContainerAsync(job, container);
            output.WriteLine($"{run}");
            Assert.True(run.ExitCode == 0, $"{run}\n{Pods.Logs}");
            log = run.Output;
        }
        Assert.Contains(expected, log, StringComparison.Ordinal);
    }

    private void CreateSecrets()
    {
        var server = _pki.IssueServer();
        var (secret, tls) = (Pods.GetVolume("firecloud"), Pods.GetVolume("firecloud-tls"));
        File.Copy(_pki.Write("members", TestSecrets.Members), $"{secret}/members");
        File.Copy(_pki.Write("users", $"firecloud.security.users = [\"default {Login.Hash} write\"]"), $"{secret}/users.conf");
        File.Copy(server.ChainFile, $"{tls}/tls.crt");
        File.Copy(server.KeyFile, $"{tls}/tls.key");
    }

    private async Task ReplaceAsync(int[] members, Func<int[], Task> stop)
    {
        await stop(members);
        await Pods.StartAsync(members);
    }

    private async Task UpdateAsync()
    {
        foreach (var member in AllMembers.OrderDescending())
            await ReplaceAsync([member], Pods.DeleteAsync);
    }

    // A gap is a time without an acknowledged write.
    private async Task WriteDuringAsync(string title, Func<Task> action, double maxGapSeconds = 5)
    {
        var running = action();
        var (gap, longestSeconds) = (Stopwatch.StartNew(), 0.0);
        while (!running.IsCompleted)
        {
            try
            {
                await using var redis = await ConnectToMasterAsync();
                for (; !running.IsCompleted; await Task.Delay(10))
                {
                    var key = _nextKey++;
                    await ExecuteAsync(redis, "MSET", $"a{key}", $"{key}", $"b{key}", $"{key}");
                    _acknowledged.Add(key);
                    longestSeconds = Math.Max(longestSeconds, gap.Elapsed.TotalSeconds);
                    gap.Restart();
                }
            }
            catch (Exception e)
                when (e is IOException or SocketException or AuthenticationException or OperationCanceledException)
            {
                output.WriteLine($"{gap.Elapsed.TotalSeconds:0.00} s after the last write: {e.Message}");
                await Task.Delay(100);
            }
        }
        await running;
        longestSeconds = Math.Max(longestSeconds, gap.Elapsed.TotalSeconds);
        output.WriteLine($"{title}: the longest gap was {longestSeconds:0.00} s. Acknowledged writes: {_acknowledged.Count}.");
        LatencyAssert.Below(TimeSpan.FromSeconds(longestSeconds), 1000 * maxGapSeconds, $"{Pods.Logs}\nThe longest gap");
    }

    private async Task AssertNothingIsLostAsync()
    {
        await using var redis = await ConnectAsync(member: 0, "redis");
        foreach (var key in _acknowledged)
            Assert.Equal($"[\"{key}\", \"{key}\"]", $"{await ExecuteAsync(redis, "MGET", $"a{key}", $"b{key}")}");
    }

    private async Task<RespClient> ConnectToMasterAsync()
    {
        await using var sentinel = await ConnectAsync(_nextSentinel++ % PodCluster.Members, "sentinel");
        var master = await ExecuteAsync(sentinel, "SENTINEL", "get-master-addr-by-name", "firecloud");
        return master.IsNull
            ? throw new IOException("The node knows no master.")
            : await ConnectAsync(AllMembers.Single(member => Chart.GetHostName(member) == master.Items[0].Text), "redis");
    }

    private async Task<RespClient> ConnectAsync(int member, string port)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(1));
        var address = Pods.Resolve(member);
        var client = await RespClient.ConnectAsync(address, Pods.GetPort(port), s => _pki.AuthenticateAsync(s), timeout.Token);
        await ExecuteAsync(client, "AUTH", Login.Password);
        return client;
    }

    private static async Task<RespReply> ExecuteAsync(RespClient client, params string[] command)
    {
        using var timeout = new CancellationTokenSource(TimeSpan.FromSeconds(6));
        var reply = await client.ExecuteAsync(command, timeout.Token);
        return reply.IsError ? throw new IOException($"{reply}") : reply;
    }
}
