namespace Firecloud.Lab.Endurance;

/// <summary>Records the stalls and the saturation of the machine that all nodes share, until it is disposed.</summary>
internal sealed class MachineMonitor : IAsyncDisposable
{
    public const string ProcessorStall = "processor stall";
    public const string Saturation = "saturated processors";
    public const string DiskStall = "disk stall";

    private static readonly TimeSpan MinStall = TimeSpan.FromMilliseconds(50);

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
        var path = Path.Combine(_cluster.Network.Slot.WorkDirectory, "probe");
        using var file = File.OpenHandle(path, FileMode.Create, FileAccess.Write);
        await Task.WhenAll(
            MeasureLoadAsync(),
            ProbeAsync(ProcessorStall, pauseMs: 0, () => _stop.Token.WaitHandle.WaitOne(20)),
            ProbeAsync(DiskStall, pauseMs: 20, () =>
            {
                RandomAccess.Write(file, "probe"u8, 0);
                RandomAccess.FlushToDisk(file);
            })
        );
    }

    // A probe has its own thread, so that it measures the machine and not the thread pool.
    private Task ProbeAsync(string name, int pauseMs, Action probe) =>
        Task.Factory.StartNew(
            () =>
            {
                while (!_stop.Token.WaitHandle.WaitOne(pauseMs))
                {
                    var (from, collections) = (DateTime.UtcNow, GC.GetTotalPauseDuration());
                    probe();
                    var stall = DateTime.UtcNow - from - (GC.GetTotalPauseDuration() - collections);
                    if (stall > MinStall)
                        _log.Add(
                            new RunEvent(from, DateTime.UtcNow, EventKind.Condition, name, $"{stall.TotalMilliseconds:0} ms")
                        );
                }
            },
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );

    private async Task MeasureLoadAsync()
    {
        using var timer = new PeriodicTimer(TimeSpan.FromSeconds(1));
        await using var registration = _stop.Token.Register(timer.Dispose);
        while (await timer.WaitForNextTickAsync(CancellationToken.None))
            DetectSaturation();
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
