// Injects a scenario's faults into the processes, disks and clocks of Firecloud or etcd nodes. Nodes are started with "ip netns
// exec", which replaces itself with the node process, so signals sent to its process ID reach the node.
using System.Collections.Concurrent;
using Firecloud.Lab.Faults;
using Firecloud.TestSupport.Network;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Stores;

/// <summary>The node processes of one scenario run.</summary>
internal sealed class LabNodes : IAsyncDisposable
{
    private const int DiskMebibytes = 700;
    private const long FreeBytesWhenFull = 1 << 20;

    private readonly LabStore _store;
    private readonly DeploymentProfile _profile;
    private readonly bool _usesFakeClocks;
    private readonly bool _comparesLatencies;
    private readonly ServerProcess?[] _nodes;
    private readonly List<string> _logs = [];
    private readonly HashSet<int> _wiped = [];
    private readonly List<string> _mounts = [];
    private readonly ConcurrentDictionary<int, ProcessThrottle> _throttles = [];

    private LabNodes(LabStore store, Scenario scenario)
    {
        _store = store;
        _profile = scenario.Profile;
        _comparesLatencies = scenario.Diagnosis is not null;
        _usesFakeClocks = scenario.HasFault(FaultKind.Clock);
        _nodes = new ServerProcess?[store.Members];
    }

    /// <summary>Returns the combined output of all processes that ran as the given member.</summary>
    public string LogOf(int member) =>
        string.Concat(_logs.Where(l => l.StartsWith($"[{member}]", StringComparison.Ordinal))) + _nodes[member]?.Log;

    /// <summary>Returns the members that should be running but whose process has exited.</summary>
    public IReadOnlyList<int> GetExitedMembers(Func<int, bool> shouldRun) =>
        [.. Enumerable.Range(0, _nodes.Length).Where(i => shouldRun(i) && _nodes[i] is not { IsRunning: true })];

    /// <summary>Starts all nodes.</summary>
    /// <param name="store">The store whose nodes are started.</param>
    /// <param name="scenario">The scenario, which determines whether the nodes need a size-limited disk or a fake clock.</param>
    public static async Task<LabNodes> StartAsync(LabStore store, Scenario scenario)
    {
        var nodes = new LabNodes(store, scenario);
        try
        {
            for (var i = 0; i < store.Members; i++)
            {
                Directory.CreateDirectory(store.GetDiskDirectory(i));
                if (scenario.HasFault(FaultKind.FillDisk))
                    await nodes.MountAsync(store.GetDiskDirectory(i));
                nodes.GetClock(i).SetOffset(0);
            }
            for (var i = 0; i < store.Members; i++)
                nodes.Start(i);
            return nodes;
        }
        catch
        {
            await nodes.DisposeAsync();
            throw;
        }
    }

    /// <summary>Applies a fault to a member.</summary>
    public async Task ApplyAsync(Fault fault, int member)
    {
        if (fault.Kind is FaultKind.Start or FaultKind.Replace)
            await _store.Network.ReconnectAsync(member);
        switch (fault.Kind)
        {
            case FaultKind.Kill:
                await KillAsync(member);
                break;
            case FaultKind.Vanish:
                await _store.Network.DisconnectAsync(member);
                await KillAsync(member);
                break;
            case FaultKind.Terminate:
                await _nodes[member]!.TerminateAsync();
                break;
            case FaultKind.Start:
                if (_wiped.Remove(member))
                    await _store.PrepareRejoinAsync(member);
                await StopAndSaveLogAsync(member);
                Start(member);
                break;
            case FaultKind.Restart:
                await StopAndSaveLogAsync(member);
                Start(member);
                break;
            case FaultKind.Pause:
                await ServerProcess.PauseAsync([_nodes[member]!], pause: true);
                break;
            case FaultKind.Resume:
                await ServerProcess.PauseAsync([_nodes[member]!], pause: false);
                break;
            case FaultKind.Starve:
                _throttles[member] = ProcessThrottle.StartRandomPauses(_nodes[member]!.Id);
                break;
            case FaultKind.Throttle:
                _throttles[member] = ProcessThrottle.StartQuota(_nodes[member]!.Id);
                break;
            case FaultKind.DelaySyncs:
                _store.Network.Delays!.Disks.SetSyncDelay(member, TimeSpan.FromMilliseconds(fault.Amount));
                break;
            case FaultKind.DelayReads:
                _store.Network.Delays!.Disks.SetReadDelay(member, TimeSpan.FromMilliseconds(fault.Amount));
                break;
            case FaultKind.DelayLinks:
                _store.Network.Delays!.SetExtraDelay(member, TimeSpan.FromMilliseconds(fault.Amount));
                break;
            case FaultKind.Relieve:
                await RelieveAsync(member);
                break;
            case FaultKind.Wipe:
                Directory.Delete(_store.GetDataDirectory(member), recursive: true);
                _wiped.Add(member);
                break;
            case FaultKind.Replace:
                Directory.Delete(_store.GetDataDirectory(member), recursive: true);
                await StopAndSaveLogAsync(member);
                await _store.ReplaceMemberAsync(member);
                Start(member);
                break;
            case FaultKind.Promote:
                await _store.PromoteAsync(member);
                break;
            case FaultKind.Grow:
                await _store.AddExtraMemberAsync(member);
                break;
            case FaultKind.Shrink:
                await _store.RemoveAsync(member, extraMember: true);
                break;
            case FaultKind.Remove:
                await _store.RemoveAsync(member, extraMember: false);
                await _nodes[member]!.WaitForExitAsync();
                break;
            case FaultKind.FillDisk:
                FillDisk(member);
                break;
            case FaultKind.FreeDisk:
                File.Delete(FillerFile(member));
                break;
            case FaultKind.Clock:
                GetClock(member).SetOffset(fault.Amount);
                break;
            default:
                break; // Link faults are applied by LabNetwork.
        }
    }

    public async ValueTask DisposeAsync()
    {
        for (var i = 0; i < _nodes.Length; i++)
            await StopAndSaveLogAsync(i);
        foreach (var mount in _mounts)
            await Command.RunAsync(Command.Program("umount", "-l", mount));
    }

    private FakeClock GetClock(int member) => new(Path.Combine(_store.GetDiskDirectory(member), "clock"));

    private string FillerFile(int member) => Path.Combine(_store.GetDiskDirectory(member), "other");

    private void Start(int member)
    {
        var environment = _usesFakeClocks ? GetClock(member).CreateEnvironment() : [];
        // For their first minutes, four nodes would keep two cores busy with recompilation, which would dominate the latencies.
        if (_comparesLatencies)
            environment["DOTNET_TieredCompilation"] = "0";
        _nodes[member] = _store.Start(member, environment);
    }

    private async Task RelieveAsync(int member)
    {
        if (_throttles.TryRemove(member, out var throttle))
            await throttle.DisposeAsync();
        if (_store.Network.Delays is not { } delays)
            return;
        delays.SetExtraDelay(member, TimeSpan.Zero);
        delays.Disks.SetSyncDelay(member, _profile.SyncDelay);
        delays.Disks.SetReadDelay(member, TimeSpan.Zero);
    }

    private async Task KillAsync(int member)
    {
        await RelieveAsync(member);
        await _nodes[member]!.KillAsync();
    }

    private async Task StopAndSaveLogAsync(int member)
    {
        if (_nodes[member] is not { } node)
            return;
        await KillAsync(member);
        _logs.Add($"[{member}] {node.Log}\n");
        _nodes[member] = null;
    }

    private async Task MountAsync(string directory)
    {
        var finished = await Command.RunAsync(
            Command.Program("mount", "-t", "tmpfs", "-o", $"size={DiskMebibytes}m", "tmpfs", directory)
        );
        if (finished.ExitCode != 0)
            throw new InvalidOperationException($"Failed to mount a size-limited tmpfs: {finished.Errors.Trim()}");
        _mounts.Add(directory);
    }

    private void FillDisk(int member)
    {
        var free = new DriveInfo(_store.GetDiskDirectory(member)).AvailableFreeSpace;
        using var file = new FileStream(
            FillerFile(member),
            new FileStreamOptions
            {
                Mode = FileMode.Create,
                Access = FileAccess.Write,
                PreallocationSize = Math.Max(1, free - FreeBytesWhenFull),
            }
        );
    }
}
