using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;

namespace Firecloud.Lab.Endurance;

/// <summary>Measures the nodes, the clients and the machine until the load ends.</summary>
internal sealed class Sampler(LoadRunner load)
{
    /// <summary>The name of the series for the harness process, which hosts all clients.</summary>
    public const string Clients = "clients";

    public const string ProcessorStall = "processor stall";
    public const string Saturation = "saturated processors";
    public const string DiskStall = "disk stall";

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan MinStall = TimeSpan.FromMilliseconds(50);

    private readonly Dictionary<string, (int Process, TimeSpan Cpu, DateTime At)> _previous = [];
    private (DateTime At, Dictionary<int, double> Seconds) _cpu = (DateTime.UtcNow, []);
    private (DateTime At, TimeSpan Total)? _steal;

    public async Task RunAsync()
    {
        using var file = File.OpenHandle(
            Path.Combine(load.Cluster.Network.Slot.WorkDirectory, "probe"),
            FileMode.Create,
            FileAccess.Write
        );
        await Task.WhenAll(
            load.RepeatAsync("sampler", Interval, SampleAsync),
            load.RepeatAsync("sampler", TimeSpan.FromSeconds(1), DetectSaturationAsync),
            ProbeAsync(ProcessorStall, pauseMs: 0, () => load.End.WaitHandle.WaitOne(20)),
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
                while (!load.End.WaitHandle.WaitOne(pauseMs))
                {
                    var (from, collections) = (DateTime.UtcNow, GC.GetTotalPauseDuration());
                    probe();
                    var stall = DateTime.UtcNow - from - (GC.GetTotalPauseDuration() - collections);
                    if (stall > MinStall)
                        load.Log.Add(
                            new RunEvent(from, DateTime.UtcNow, EventKind.Condition, name, $"{stall.TotalMilliseconds:0} ms")
                        );
                }
            },
            CancellationToken.None,
            TaskCreationOptions.LongRunning,
            TaskScheduler.Default
        );

    // Records each second in which the nodes and clients saturate the CPU, which is an artifact of sharing one machine.
    private Task DetectSaturationAsync()
    {
        var (nodes, previous) = (load.Cluster.Cells.Nodes, _cpu);
        try
        {
            _cpu = (
                DateTime.UtcNow,
                nodes.RunningNodes.Select(nodes.Node).ToDictionary(node => node.Id, node => node.CpuSeconds)
            );
        }
        catch (IOException)
        {
            return Task.CompletedTask; // A node has just been killed.
        }
        _cpu.Seconds[Environment.ProcessId] = Environment.CpuUsage.TotalTime.TotalSeconds;
        var cores =
            _cpu.Seconds.Sum(p => p.Value - previous.Seconds.GetValueOrDefault(p.Key, p.Value))
            / (_cpu.At - previous.At).TotalSeconds;
        if (cores > 0.8 * Environment.ProcessorCount)
            load.Log.Add(new RunEvent(previous.At, _cpu.At, EventKind.Condition, Saturation, $"{cores:0.0} cores"));
        return Task.CompletedTask;
    }

    private async Task SampleAsync()
    {
        foreach (var workload in load.DrainLatencies().GroupBy(latency => latency.Workload, latency => latency.Ms))
        {
            double[] sorted = [.. workload.Order()];
            load.Log.Measure(Metric.P99.Name, workload.Key, sorted[sorted.Length * 99 / 100]);
            load.Log.Measure(Metric.Throughput.Name, workload.Key, sorted.Length / Interval.TotalSeconds);
        }
        load.Cluster.CollectLogs();
        SampleStealTime();
        SampleProcess(Clients, Environment.ProcessId);
        foreach (var node in load.Cluster.Cells.Nodes.RunningNodes)
        {
            try
            {
                await SampleNodeAsync(node, $"node {node}");
            }
            catch (Exception e)
                when (e
                        is IOException
                            or HttpRequestException
                            or OperationCanceledException
                            or ArgumentException
                            or InvalidOperationException
                            or Win32Exception
                )
            {
                // The node is starting, paused or has just been killed. The report rejects a series that lacks samples.
            }
        }
    }

    private async Task SampleNodeAsync(int node, string series)
    {
        var nodes = load.Cluster.Cells.Nodes;
        SampleProcess(series, nodes.Node(node).Id);
        var files = new DirectoryInfo(nodes.GetDataDirectory(node)).EnumerateFiles("*", SearchOption.AllDirectories);
        load.Log.Measure(Metric.Disk.Name, series, files.Sum(file => file.Length) / Metric.Mebibyte);
        var lines = (await load.Cluster.GetMetricsAsync(node)).Split('\n').ToLookup(line => line.Split('{', ' ')[0]);
        foreach (var metric in Metric.All.Where(metric => metric.Source is not null && lines.Contains(metric.Source)))
        {
            var sum = lines[metric.Source!].Sum(line => double.Parse(line.Split(' ')[^1], CultureInfo.InvariantCulture));
            load.Log.Measure(metric.Name, series, sum / metric.Unit);
        }
    }

    // The eighth number in /proc/stat is the steal time, in units of 10 ms. See proc_stat(5).
    private void SampleStealTime()
    {
        var ticks = File.ReadLines("/proc/stat").First().Split(' ', StringSplitOptions.RemoveEmptyEntries)[8];
        var (now, total) = (DateTime.UtcNow, TimeSpan.FromMilliseconds(10 * long.Parse(ticks, CultureInfo.InvariantCulture)));
        if (_steal is { } previous)
            load.Log.Measure(Metric.Steal.Name, "machine", (total - previous.Total) / (now - previous.At));
        _steal = (now, total);
    }

    private void SampleProcess(string series, int id)
    {
        using var process = Process.GetProcessById(id);
        var (cpu, now) = (process.TotalProcessorTime, DateTime.UtcNow);
        load.Log.Measure(Metric.Memory.Name, series, process.WorkingSet64 / Metric.Mebibyte);
        load.Log.Measure(Metric.Handles.Name, series, process.HandleCount);
        load.Log.Measure(Metric.Threads.Name, series, process.Threads.Count);
        if (_previous.TryGetValue(series, out var previous) && previous.Process == id)
            load.Log.Measure(Metric.Cpu.Name, series, (cpu - previous.Cpu) / (now - previous.At));
        _previous[series] = (id, cpu, now);
    }
}
