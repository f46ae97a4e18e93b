// Injects a scenario's faults into the processes, disks and clocks of either store. "ip netns exec" replaces itself with the
// node, so a signal to the process ID reaches the node.
using System.Globalization;

namespace Firecloud.Lab;

/// <summary>The node processes of one scenario run.</summary>
internal sealed class LabNodes : IAsyncDisposable
{
    private const int DiskMebibytes = 700;
    private const long LeftWhenFull = 1 << 20;
    private static readonly string[] FakeTimes =
    [
        "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
        "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    ];

    private readonly LabStore _store;
    private readonly bool _clocks;
    private readonly ServerProcess?[] _nodes;
    private readonly List<string> _logs = [];
    private readonly HashSet<int> _wiped = [];
    private readonly List<string> _mounts = [];

    private LabNodes(LabStore store, bool clocks) =>
        (_store, _clocks, _nodes) = (store, clocks, new ServerProcess?[store.Members]);

    /// <summary>Returns the combined output of all processes that ran as the given member.</summary>
    public string LogOf(int member) =>
        string.Concat(_logs.Where(l => l.StartsWith($"[{member}]", StringComparison.Ordinal))) + _nodes[member]?.Log;

    /// <summary>Returns the members that should be running but whose process has exited.</summary>
    public IReadOnlyList<int> Ended(Func<int, bool> shouldRun) =>
        [.. Enumerable.Range(0, _nodes.Length).Where(i => shouldRun(i) && _nodes[i] is not { IsRunning: true })];

    /// <summary>Starts all nodes.</summary>
    /// <param name="store">The store whose nodes are started.</param>
    /// <param name="scenario">The scenario, which determines whether the nodes need a size-limited disk or a fake clock.</param>
    public static async Task<LabNodes> StartAsync(LabStore store, Scenario scenario)
    {
        var nodes = new LabNodes(store, scenario.Has(FaultKind.Clock));
        try
        {
            for (var i = 0; i < store.Members; i++)
            {
                Directory.CreateDirectory(store.DiskOf(i));
                if (scenario.Has(FaultKind.Fill))
                    await nodes.MountAsync(store.DiskOf(i));
                nodes.SetClock(i, 0);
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
    public async Task DoAsync(Fault fault, int member)
    {
        switch (fault.Kind)
        {
            case FaultKind.Kill:
                await KillAsync(member);
                break;
            case FaultKind.Terminate:
                await _nodes[member]!.TerminateAsync();
                break;
            case FaultKind.Start:
                if (_wiped.Remove(member))
                    await _store.ReplaceAsync(member);
                await EndAsync(member);
                Start(member);
                break;
            case FaultKind.Restart:
                await EndAsync(member);
                Start(member);
                break;
            case FaultKind.Pause:
                await ServerProcess.PauseAsync([_nodes[member]!], pause: true);
                break;
            case FaultKind.Resume:
                await ServerProcess.PauseAsync([_nodes[member]!], pause: false);
                break;
            case FaultKind.Wipe:
                Directory.Delete(_store.FolderOf(member), recursive: true);
                _wiped.Add(member);
                break;
            case FaultKind.Renew:
                Directory.Delete(_store.FolderOf(member), recursive: true);
                await EndAsync(member);
                await _store.RenewAsync(member);
                Start(member);
                break;
            case FaultKind.Promote:
                await _store.PromoteAsync(member);
                break;
            case FaultKind.Grow:
                await _store.AddBesideAsync(member);
                break;
            case FaultKind.Shrink:
                await _store.RemoveAsync(member, beside: true);
                break;
            case FaultKind.Remove:
                await _store.RemoveAsync(member, beside: false);
                await _nodes[member]!.EndedAsync();
                break;
            case FaultKind.Fill:
                Fill(member);
                break;
            case FaultKind.Free:
                File.Delete(OtherFile(member));
                break;
            case FaultKind.Clock:
                SetClock(member, fault.Amount);
                break;
            default:
                break; // Link faults are applied by LabNetwork.
        }
    }

    public async ValueTask DisposeAsync()
    {
        for (var i = 0; i < _nodes.Length; i++)
            await EndAsync(i);
        foreach (var mount in _mounts)
            await Command.RunAsync(Command.Program("umount", "-l", mount));
    }

    private string ClockFile(int member) => Path.Combine(_store.DiskOf(member), "clock");

    private string OtherFile(int member) => Path.Combine(_store.DiskOf(member), "other");

    private void Start(int member)
    {
        var environment = new Dictionary<string, string>();
        if (_clocks)
        {
            var library = FakeTimes.FirstOrDefault(File.Exists)
                ?? throw new InvalidOperationException("This scenario requires libfaketime. Install the package faketime.");
            environment["LD_PRELOAD"] = library;
            environment["FAKETIME_TIMESTAMP_FILE"] = ClockFile(member);
            environment["FAKETIME_CACHE_DURATION"] = "1";
            // Fake only the wall clock. The monotonic fix is disabled because it makes timed waits in .NET return immediately.
            environment["FAKETIME_DONT_FAKE_MONOTONIC"] = "1";
            environment["FAKETIME_FORCE_MONOTONIC_FIX"] = "0";
        }
        _nodes[member] = _store.Start(member, environment);
    }

    private void SetClock(int member, double seconds)
    {
        if (!_clocks)
            return;
        // Replace the file atomically, because a node may be reading it.
        File.WriteAllText(ClockFile(member) + ".new", seconds.ToString("+0.###;-0.###", CultureInfo.InvariantCulture) + "\n");
        File.Move(ClockFile(member) + ".new", ClockFile(member), overwrite: true);
    }

    private Task KillAsync(int member) => _nodes[member]!.KillAsync();

    private async Task EndAsync(int member)
    {
        if (_nodes[member] is not { } node)
            return;
        await node.KillAsync();
        _logs.Add($"[{member}] {node.Log}\n");
        _nodes[member] = null;
    }

    private async Task MountAsync(string folder)
    {
        var finished = await Command.RunAsync(
            Command.Program("mount", "-t", "tmpfs", "-o", $"size={DiskMebibytes}m", "tmpfs", folder)
        );
        if (finished.ExitCode != 0)
            throw new InvalidOperationException($"Failed to mount a size-limited tmpfs: {finished.Errors.Trim()}");
        _mounts.Add(folder);
    }

    private void Fill(int member)
    {
        var free = new DriveInfo(_store.DiskOf(member)).AvailableFreeSpace;
        using var file = new FileStream(
            OtherFile(member),
            new FileStreamOptions
            {
                Mode = FileMode.Create,
                Access = FileAccess.Write,
                PreallocationSize = Math.Max(1, free - LeftWhenFull),
            }
        );
    }
}
