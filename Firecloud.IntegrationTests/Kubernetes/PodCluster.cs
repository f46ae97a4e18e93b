using System.Diagnostics;
using System.Text.Json.Nodes;
using Firecloud.Lab.Network;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Kubernetes;

/// <summary>
/// Runs the containers of a chart as processes, in place of Kubernetes. Each pod gets the address that has been free for the
/// longest time, which usually was that of another pod. A hosts file stands in for DNS, and changes only after a delay.
/// </summary>
internal sealed class PodCluster : IAsyncDisposable
{
    /// <summary>The number of members in each cell (replica group).</summary>
    public const int Members = 4;

    /// <summary>The availability zones of a cell's members, with one letter per member.</summary>
    public const string Zones = "abbc";

    private static readonly TimeSpan DnsDelay = TimeSpan.FromSeconds(8);

    private readonly WorkDirectory _directory = new();
    private readonly HttpClient _http = new() { Timeout = TimeSpan.FromSeconds(2) };
    private readonly Queue<int> _freeSlots;
    private readonly (ServerProcess Process, int Slot)[] _pods;
    private readonly string[] _dns;
    private readonly LabNetwork _network;
    private readonly JsonNode[] _cells;

    private PodCluster(LabNetwork network, JsonNode[] cells)
    {
        _network = network;
        _cells = cells;
        _pods = new (ServerProcess, int)[cells.Length * Members];
        _dns = new string[_pods.Length];
        _freeSlots = new(Enumerable.Range(0, JobSlot));
        File.WriteAllText(HostsFile, "");
    }

    private string HostsFile => Path.Combine(_directory.Path, "hosts");

    private int JobSlot => _pods.Length + 1;

    private JsonNode Container => _cells[0]["containers"]![0]!;

    public static async Task<PodCluster> CreateAsync(Chart chart) =>
        new(await LabNetwork.CreateAsync((chart.Pods.Length * Members) + 2), chart.Pods);

    /// <summary>Gets the end of the log of each member's latest pod.</summary>
    public string Logs => string.Join('\n', _pods.Select((pod, member) => $"Pod {member}:\n{pod.Process?.LogTail}"));

    /// <summary>Returns the local directory that simulates a Secret, a ConfigMap or a persistent volume claim.</summary>
    public string GetVolume(string name) => _directory.CreateSubdirectory(name);

    /// <summary>Returns the address that DNS has for a member.</summary>
    public string Resolve(int member) => _dns[member];

    public int GetPort(string name) =>
        int.Parse($"{Container["ports"]!.AsArray().Single(port => $"{port!["name"]}" == name)!["containerPort"]}", null);

    /// <summary>Creates pods, and waits until their probes pass. Fails if one of them exits.</summary>
    public async Task StartAsync(params int[] members)
    {
        await StartUnreadyAsync(members);
        foreach (var probe in (string[])["readinessProbe", "livenessProbe"])
            await Task.WhenAll(members.Select(member => WaitForProbeAsync(member, probe)));
    }

    /// <summary>
    /// Starts the pods of the given members, and waits for their startup probes but not for their readiness probes.
    /// </summary>
    public async Task StartUnreadyAsync(params int[] members)
    {
        foreach (var member in members)
        {
            var slot = _freeSlots.Dequeue();
            var pod = _cells[member / Members];
            _pods[member] = (ServerProcess.Start(CreateCommand(pod, pod["containers"]![0]!, member, slot)), slot);
        }
        await Task.Delay(DnsDelay);
        foreach (var member in members)
            _dns[member] = _network.Address(_pods[member].Slot);
        var hosts = _dns.Select((address, member) => address is null ? "" : $"{address} {Chart.GetHostName(member)}");
        await File.WriteAllLinesAsync(HostsFile, hosts);
        await Task.WhenAll(members.Select(member => WaitForProbeAsync(member, "startupProbe")));
    }

    /// <summary>Deletes pods as the kubelet does, and checks that they exit within their grace period.</summary>
    public async Task DeleteAsync(params int[] members)
    {
        var grace = TimeSpan.FromSeconds(int.Parse($"{_cells[0]["terminationGracePeriodSeconds"]}", null));
        var exits = await Task.WhenAll(members.Select(member => _pods[member].Process.TerminateAsync()))
            .WaitAsync(grace * Polling.TimeFactor);
        Assert.All(exits, exit => Assert.Equal(0, exit.ExitCode));
        Array.ForEach(members, member => _freeSlots.Enqueue(_pods[member].Slot));
    }

    public async Task KillAsync(params int[] members)
    {
        await Task.WhenAll(members.Select(member => _pods[member].Process.KillAsync()));
        Array.ForEach(members, member => _freeSlots.Enqueue(_pods[member].Slot));
    }

    /// <summary>Runs a pod or a pod template to completion, and checks that it succeeds.</summary>
    public async Task RunAsync(JsonNode pod)
    {
        var run = await RunContainerAsync(pod["spec"]!, pod["spec"]!["containers"]![0]!);
        Assert.True(run.ExitCode == 0, $"{run}");
    }

    /// <summary>Runs one container of a pod spec to completion.</summary>
    public Task<ProcessResult> RunContainerAsync(JsonNode pod, JsonNode container) =>
        Command.RunAsync(CreateCommand(pod, container, member: -1, JobSlot));

    public async ValueTask DisposeAsync()
    {
        await _network.DisposeAsync();
        _http.Dispose();
        _directory.Dispose();
    }

    private async Task WaitForProbeAsync(int member, string name)
    {
        var probe = Container[name]!["httpGet"]!;
        var url = $"http://{_dns[member]}:{GetPort($"{probe["port"]}")}{probe["path"]}";
        var process = _pods[member].Process;
        await Polling.UntilAsync(async () => !process.IsRunning || await PassesAsync(url), Describe, timeoutSeconds: 90);
        Assert.True(process.IsRunning, Describe());

        string Describe() => $"{name} of pod {member} fails.\n{process.LogTail}";
    }

    private async Task<bool> PassesAsync(string url)
    {
        try
        {
            using var response = await _http.GetAsync(url);
            return response.IsSuccessStatusCode;
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            return false;
        }
    }

    // The command has its own mount namespace, so only it sees the hosts file.
    private ProcessStartInfo CreateCommand(JsonNode pod, JsonNode container, int member, int slot)
    {
        const string Script = "mount --bind \"$0\" /etc/hosts && exec \"$@\"";
        var arguments = Chart.GetArguments(container).Select(MapPaths);
        var command = _network.Slot.InNamespace(slot, "sh", ["-c", Script, HostsFile, "dotnet", Command.HostDll, .. arguments]);
        foreach (var variable in container["env"]!.AsArray())
        {
            command.Environment[$"{variable!["name"]}"] = $"{variable["valueFrom"]?["fieldRef"]!["fieldPath"]}" switch
            {
                "" => MapPaths($"{variable["value"]}").Replace("$(POD_NAME)", Chart.GetPodName(member), StringComparison.Ordinal),
                "metadata.name" => Chart.GetPodName(member),
                "status.podIP" => _network.Address(slot),
                "metadata.labels['apps.kubernetes.io/pod-index']" => $"{member}",
                "metadata.labels['topology.kubernetes.io/zone']" => $"{Zones[member % Members]}",
                var field => throw new InvalidOperationException($"The test has no value for {field}."),
            };
        }
        return command;

        string MapPaths(string text)
        {
            var mount = container["volumeMounts"]!
                .AsArray()
                .FirstOrDefault(each => text.Contains($"{each!["mountPath"]}", StringComparison.Ordinal));
            if (mount is null)
                return text;
            var volume = pod["volumes"]!.AsArray().SingleOrDefault(each => $"{each!["name"]}" == $"{mount["name"]}");
            var name = volume?["secret"]?["secretName"]
                ?? volume?["configMap"]?["name"]
                ?? volume?["persistentVolumeClaim"]?["claimName"];
            var directory = GetVolume(name?.ToString() ?? $"{mount["name"]}-firecloud-{member}");
            return text.Replace($"{mount["mountPath"]}", directory, StringComparison.Ordinal);
        }
    }
}
