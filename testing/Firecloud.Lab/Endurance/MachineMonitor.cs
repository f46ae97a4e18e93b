using Firecloud.Lab.Stores;

namespace Firecloud.Lab.Endurance;

/// <summary>Records the stalls and the saturation of the machine that all nodes share, until it is disposed.</summary>
internal sealed class MachineMonitor : IAsyncDisposable
{
    public const string ProcessorStall = "processor stall";
    public const string Saturation = "saturated processors";
    public const string DiskStall = "disk stall";

    private readonly SecureCluster _cluster;
    private readonly RunLog _log;
    private readonly CancellationTokenSource _stop = new();
    private readonly Task _running;
    private (DateTime At, Dictionary<int, double> Seconds) _cpu = (DateTime.UtcNow, []);

    public MachineMonitor(SecureCluster cluster, RunLog log)
    {
        _cluster = cluster;
        _log = log;
        _running = log.TryAsync("monitor", RunAsync);
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _running;
        _stop.Dispose();
    }

    private async Task RunAsync()
    {
        using var probe = new MachineProbe(
            _cluster.Network.Slot.WorkDirectory,
            duration => DetectStall(ProcessorStall, duration),
            duration => DetectStall(DiskStall, duration)
        );
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1));
        await using var registration = _stop.Token.Register(timer.Dispose);
        while (await timer.WaitForNextTickAsync(CancellationToken.None))
            DetectSaturation();
    }

    private void DetectStall(string name, TimeSpan duration)
    {
        var now = DateTime.UtcNow;
        if (duration > MachineProbe.MinStall)
            _log.Add(new RunEvent(now - duration, now, EventKind.Condition, name, $"{duration.TotalMilliseconds:0} ms"));
    }

    // Records whether the nodes and clients have saturated the CPU since the last call.
    private void DetectSaturation()
    {
        var (nodes, previous) = (_cluster.Cells.Nodes, _cpu);
        try
        {
            _cpu = (
                DateTime.UtcNow,
                nodes.RunningNodes.Select(nodes.Node).ToDictionary(node => node.Id, node => node.CpuSeconds)
            );
        }
        catch (IOException)
        {
            return; // A node has just been killed.
        }
        _cpu.Seconds[Environment.ProcessId] = Environment.CpuUsage.TotalTime.TotalSeconds;
        var cores =
            _cpu.Seconds.Sum(p => p.Value - previous.Seconds.GetValueOrDefault(p.Key, p.Value))
            / (_cpu.At - previous.At).TotalSeconds;
        if (cores > 0.8 * Environment.ProcessorCount)
            _log.Add(new RunEvent(previous.At, _cpu.At, EventKind.Condition, Saturation, $"{cores:0.0} cores"));
    }
}
