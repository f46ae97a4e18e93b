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
    public const int Members = 4;

    /// <summary>The zone of each member.</summary>
    public const string Zones = "abbc";

    private const int JobSlot = Members + 1;

    private static readonly TimeSpan DnsDelay = TimeSpan.FromSeconds(8);

    private readonly WorkDirectory _directory = new();
    private readonly HttpClient _http = new() { Timeout = TimeSpan.FromSeconds(2) };
    private readonly Queue<int> _freeSlots = new(Enumerable.Range(0, JobSlot));
    private readonly (ServerProcess Process, int Slot)[] _pods = new (ServerProcess, int)[Members];
    private readonly string[] _dns = new string[Members];
    private readonly LabNetwork _network;
    private readonly JsonNode _pod;

    private PodCluster(LabNetwork network, JsonNode pod)
    {
        (_network, _pod) = (network, pod);
        File.WriteAllText(HostsFile, "");
    }

    private string HostsFile => Path.Combine(_directory.Path, "hosts");

    private JsonNode Container => _pod["containers"]![0]!;

    public static async Task<PodCluster> CreateAsync(Chart chart) => new(await LabNetwork.CreateAsync(JobSlot + 1), chart.Pod);

    /// <summary>Gets the end of the log of each member's latest pod.</summary>
    public string Logs => string.Join('\n', _pods.Select((pod, member) => $"Pod {member}:\n{pod.Process?.LogTail}"));

    /// <summary>Returns the directory of a Secret or of a volume claim.</summary>
    public string GetVolume(string name) => _directory.CreateSubdirectory(name);

    /// <summary>Returns the address that DNS has for a member.</summary>
    public string Resolve(int member) => _dns[member];

    public int GetPort(string name) =>
        int.Parse($"{Container["ports"]!.AsArray().Single(port => $"{port!["name"]}" == name)!["containerPort"]}", null);

    /// <summary>Creates pods, and waits until their probes pass. Fails if one of them exits.</summary>
    public async Task StartAsync(params int[] members)
    {
        foreach (var member in members)
        {
            var slot = _freeSlots.Dequeue();
            _pods[member] = (ServerProcess.Start(CreateCommand(_pod, member, slot)), slot);
        }
        await Task.Delay(DnsDelay);
        foreach (var member in members)
            _dns[member] = _network.Address(_pods[member].Slot);
        await File.WriteAllLinesAsync(HostsFile, _dns.Select((address, member) => $"{address} {Chart.GetHostName(member)}"));
        foreach (var probe in (string[])["startupProbe", "readinessProbe", "livenessProbe"])
            await Task.WhenAll(members.Select(member => WaitForProbeAsync(member, probe)));
    }

    /// <summary>Deletes pods as the kubelet does, and checks that they exit within their grace period.</summary>
    public async Task DeleteAsync(params int[] members)
    {
        var grace = TimeSpan.FromSeconds(int.Parse($"{_pod["terminationGracePeriodSeconds"]}", null));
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
        var run = await Command.RunAsync(CreateCommand(pod["spec"]!, member: -1, JobSlot));
        Assert.True(run.ExitCode == 0, $"{run}");
    }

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
    private ProcessStartInfo CreateCommand(JsonNode pod, int member, int slot)
    {
        const string Script = "mount --bind \"$0\" /etc/hosts && exec \"$@\"";
        var container = pod["containers"]![0]!;
        var arguments = container["args"]!.AsArray().Select(argument => MapPaths($"{argument}"));
        var command = _network.Slot.InNamespace(slot, "sh", ["-c", Script, HostsFile, "dotnet", Command.HostDll, .. arguments]);
        foreach (var variable in container["env"]!.AsArray())
        {
            command.Environment[$"{variable!["name"]}"] = $"{variable["valueFrom"]?["fieldRef"]!["fieldPath"]}" switch
            {
                "" => MapPaths($"{variable["value"]}"),
                "status.podIP" => _network.Address(slot),
                "metadata.labels['apps.kubernetes.io/pod-index']" => $"{member}",
                "metadata.labels['topology.kubernetes.io/zone']" => $"{Zones[member]}",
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
            var name = volume?["secret"]?["secretName"] ?? volume?["persistentVolumeClaim"]?["claimName"];
            var directory = GetVolume(name?.ToString() ?? $"{mount["name"]}-firecloud-{member}");
            return text.Replace($"{mount["mountPath"]}", directory, StringComparison.Ordinal);
        }
    }
}
