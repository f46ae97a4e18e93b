using System.ComponentModel;
using System.Diagnostics;
using System.Globalization;

namespace Firecloud.Lab.Endurance;

/// <summary>Measures the nodes, the clients and the machine until the load ends.</summary>
internal sealed class Sampler(LoadRunner load)
{
    /// <summary>The name of the series for the harness process, which hosts all clients.</summary>
    public const string Clients = "clients";

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);

    private readonly Dictionary<string, (int Process, TimeSpan Cpu, DateTime At)> _previous = [];
    private readonly ControlLoad _control = new();
    private (DateTime At, TimeSpan Total)? _steal;

    public Task RunAsync() => load.RepeatAsync("sampler", Interval, SampleAsync);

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
        load.Log.Measure(Metric.Control.Name, "machine", _control.MeasureMs());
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
