using System.Diagnostics;
using Firecloud.Lab.Clients;
using Firecloud.Lab.Network;
using Firecloud.Lab.Stores;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Lab.Bottleneck;

/// <summary>Offers a rising write load to a new cluster whose uplinks are limited, and then measures its recovery.</summary>
internal sealed class BottleneckRun
{
    private const int DefaultStepSeconds = 10;
    private const int BaselineProbes = 21;
    private const int NormalProbes = 10;
    private const double ProbeNoiseMs = 10;
    private static readonly TimeSpan ProbePause = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan WarmUp = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan RecoveryTimeout = TimeSpan.FromSeconds(30);

    private readonly LabStore _store;
    private readonly ServerProcess[] _nodes;
    private readonly BottleneckOptions _options;
    private readonly int _owner;
    private readonly CancellationToken _stop;
    private int _probes;

    private BottleneckRun(LabStore store, ServerProcess[] nodes, BottleneckOptions options, int owner, CancellationToken stop)
    {
        _store = store;
        _nodes = nodes;
        _options = options;
        _owner = owner;
        _stop = stop;
    }

    // The owner's uplink carries one copy of each value for every other member.
    private double CapacityPerSecond => (double)_options.BytesPerSecond / (_store.Members - 1) / _options.ValueBytes;

    /// <summary>Measures one store, and saves the logs of its nodes.</summary>
    public static async Task<BottleneckResult> RunAsync(string storeName, LabArguments arguments, CancellationToken stop)
    {
        var members = arguments.Members;
        await using var network = await LabNetwork.CreateAsync(2 * members);
        await Uplinks.LimitAsync(network.Slot, members, arguments.Bottleneck);
        await using var store = LabStore.Create(storeName, network, members, arguments.Settings, FirecloudStore.MetricsSettings);
        ServerProcess[] nodes = [.. Enumerable.Range(0, members).Select(i => store.Start(i, new Dictionary<string, string>()))];
        try
        {
            await store.WaitUntilReadyAsync().WaitAsync(stop);
            var run = new BottleneckRun(store, nodes, arguments.Bottleneck, await store.GetMasterAsync(), stop);
            return await run.MeasureAsync(storeName, TimeSpan.FromSeconds(arguments.Seconds ?? DefaultStepSeconds));
        }
        finally
        {
            await Task.WhenAll(nodes.Select(node => node.KillAsync()));
            foreach (var (member, node) in nodes.Index())
                File.WriteAllText(Path.Combine(arguments.Out, $"{storeName}-{member}.log"), node.Log);
        }
    }

    private async Task<BottleneckResult> MeasureAsync(string storeName, TimeSpan stepDuration)
    {
        var other = (_owner + 1) % _store.Members;
        var gateway = _options.IsForwarded ? other : _owner;
        await using var writer = new OpenLoopWriter(() => _store.CreateNodeClient(gateway), _options);
        await using var probe = _store.CreateNodeClient(gateway);
        await writer.OfferAsync(CapacityPerSecond / 4, WarmUp, _stop);
        await writer.DrainAsync(_stop);
        var normalMs = (2 * await MeasureBaselineMsAsync(probe)) + ProbeNoiseMs;
        await _store.ReadEventsAsync(_nodes); // The first request compiles code in the nodes.

        using var competitor = _options.HasCompetitor ? await TcpCompetitor.StartAsync(_store.Network.Slot, _owner, other) : null;
        // The counters are read while the next step runs, so that the load has no pauses.
        List<Task<Counters>> counters = [ReadCountersAsync(competitor)];
        List<WriteTally> tallies = [];
        foreach (var offered in _options.Steps)
        {
            tallies.Add(await writer.OfferAsync(offered * CapacityPerSecond, stepDuration, _stop));
            counters.Add(ReadCountersAsync(competitor));
        }
        competitor?.Dispose();
        var recovery = MeasureRecoveryAsync(probe, normalMs);
        tallies.Add(await writer.DrainAsync(_stop));
        await recovery;
        counters.Add(ReadCountersAsync(competitor));

        var totals = await Task.WhenAll(counters);
        LoadStep[] steps = [.. _options.Steps.Append(0).Select((load, i) => ToStep(load, tallies[i], totals[i], totals[i + 1]))];
        return new BottleneckResult(storeName, steps[..^1], steps[^1], await recovery);
    }

    private async Task<double> MeasureBaselineMsAsync(ILabClient probe)
    {
        var latenciesMs = new double[BaselineProbes];
        for (var i = 0; i < latenciesMs.Length; i++)
            latenciesMs[i] = await ProbeAsync(probe) ?? throw new InvalidOperationException("A write failed before the load.");
        return latenciesMs.Order().ElementAt(BaselineProbes / 2);
    }

    // Returns the time until the first of several consecutive small writes that have a normal latency.
    private async Task<TimeSpan?> MeasureRecoveryAsync(ILabClient probe, double normalMs)
    {
        var clock = Stopwatch.StartNew();
        while (clock.Elapsed < RecoveryTimeout)
        {
            var start = clock.Elapsed;
            var normal = 0;
            while (normal < NormalProbes && await ProbeAsync(probe) <= normalMs)
                normal++;
            if (normal == NormalProbes)
                return start;
        }
        return null;
    }

    // Returns the latency of a small write in milliseconds, or null if the write failed.
    private async Task<double?> ProbeAsync(ILabClient probe)
    {
        await Task.Delay(ProbePause, _stop);
        var start = Stopwatch.GetTimestamp();
        var result = await probe.RunAsync(Operation.Put(0, $"probe/{_probes++}", "1"), OpenLoopWriter.Timeout);
        return result.Error is null ? Stopwatch.GetElapsedTime(start).TotalMilliseconds : null;
    }

    private async Task<Counters> ReadCountersAsync(TcpCompetitor? competitor)
    {
        var cpuTime = Environment.CpuUsage.TotalTime;
        var competitorBytes = competitor?.ReceivedBytes ?? 0;
        var (sent, dropped) = await Uplinks.ReadPacketsAsync(_store.Network.Slot, _store.Members, _owner);
        return new Counters(cpuTime, competitorBytes, sent + dropped, dropped, await _store.ReadEventsAsync(_nodes));
    }

    private LoadStep ToStep(double offered, WriteTally writes, Counters before, Counters after) =>
        new()
        {
            Offered = offered,
            Goodput = writes.LatenciesMs.Count / writes.Duration.TotalSeconds / CapacityPerSecond,
            DroppedShare = (double)(after.Dropped - before.Dropped) / Math.Max(1, after.Packets - before.Packets),
            CompetitorShare =
                (after.CompetitorBytes - before.CompetitorBytes) / writes.Duration.TotalSeconds / _options.BytesPerSecond,
            GeneratorCores = (after.CpuTime - before.CpuTime) / writes.Duration,
            Writes = writes,
            Events = after.Events.Since(before.Events),
        };

    private sealed record Counters(TimeSpan CpuTime, long CompetitorBytes, long Packets, long Dropped, StoreEvents Events);
}
