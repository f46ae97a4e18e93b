using System.Diagnostics;
using Firecloud.Bench.Metrics;
using Firecloud.Bench.Stores;
using Firecloud.Client;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Cells;

/// <summary>The connections and keys of one caller.</summary>
/// <param name="Routed">A connection to the Redis Cluster port of one cell's master.</param>
/// <param name="CellKeys">The keys that CLUSTER SLOTS assigns to that master.</param>
/// <param name="Standalone">A connection to the ordinary Redis port of that master.</param>
/// <param name="Library">A .NET client, which several callers share.</param>
/// <param name="Keys">The keys of all cells.</param>
internal sealed record CellCaller(
    RespClient Routed,
    string[] CellKeys,
    RespClient Standalone,
    FirecloudClient Library,
    string[] Keys
);

/// <summary>A cluster with the same number of keys and callers for each cell.</summary>
internal sealed class CellCluster : IAsyncDisposable
{
    private const int KeysPerCell = 5000;
    private const int LibraryClients = 4;
    private const string Host = "127.0.0.1";

    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(2);

    private readonly ProcessCells _cells;
    private readonly int[] _standalonePorts;
    private readonly int[] _clusterPorts;
    private readonly List<FirecloudClient> _libraries = [];

    private CellCluster(int cells, bool onDisk)
    {
        var nodes = cells * ProcessCells.CellSize;
        var ports = FreePorts.Tcp(2 * nodes);
        _standalonePorts = ports[..nodes];
        _clusterPorts = ports[nodes..];
        var options = new ProcessClusterOptions
        {
            HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
            OnDisk = onDisk,
            Addresses = [.. FreePorts.Udp(nodes).Select(port => $"{Host}:{port}")],
            RespPorts = _standalonePorts,
        };
        _cells = new ProcessCells(options, cells);
        foreach (var (node, port) in _clusterPorts.Index())
            File.AppendAllText(_cells.Nodes.ConfigFile(node), $"firecloud.resp.cluster.listen = \"{Host}:{port}\"\n");
    }

    public List<CellCaller> Callers { get; } = [];

    /// <summary>Gets the number of cores that each node uses without any requests.</summary>
    public double[] IdleCores { get; private set; } = [];

    public static async Task<CellCluster> StartAsync(int cells, bool onDisk)
    {
        var cluster = new CellCluster(cells, onDisk);
        try
        {
            await cluster._cells.StartAsync();
            while (cluster._libraries.Count < LibraryClients)
                cluster._libraries.Add(await FirecloudClient.ConnectAsync(cluster._cells.Seeds, new FirecloudClientOptions()));
            await cluster.GrowAsync(cells);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns a second key in the same hash slot.</summary>
    public static string GetRelatedKey(string key) => $"{{{key}}}:related";

    public static Task PutAsync(FirecloudClient client, IEnumerable<string> keys) =>
        client.PutManyAsync(keys.Select(key => KeyValuePair.Create(key, CommandLoad.Value)), CancellationToken.None);

    /// <summary>Returns the average number of cores that each node uses during an action.</summary>
    public async Task<double[]> MeasureCoresAsync(Func<Task> action)
    {
        double[] before = [.. Enumerable.Range(0, _cells.Nodes.Count).Select(node => _cells.Nodes.Node(node).CpuSeconds)];
        var clock = Stopwatch.StartNew();
        await action();
        return [.. before.Select((seconds, node) => (_cells.Nodes.Node(node).CpuSeconds - seconds) / clock.Elapsed.TotalSeconds)];
    }

    public async ValueTask DisposeAsync()
    {
        await DisconnectCallersAsync();
        foreach (var library in _libraries)
            await library.DisposeAsync();
        await _cells.DisposeAsync();
    }

    private async Task GrowAsync(int count)
    {
        if (count > 1)
            await AddCellsAsync();
        string[] keys = [.. Enumerable.Range(0, count * KeysPerCell).Select(i => $"key:{i}")];
        foreach (var chunk in keys.Concat(keys.Select(GetRelatedKey)).Chunk(1000))
            await PutAsync(_libraries[0], chunk);
        // Use the lower of two samples, because the cleanup after a move must not count as idle time.
        var first = await MeasureCoresAsync(() => Task.Delay(IdleTime));
        var second = await MeasureCoresAsync(() => Task.Delay(IdleTime));
        IdleCores = [.. first.Zip(second, Math.Min)];
        await ConnectCallersAsync(keys, count);
    }

    private async Task AddCellsAsync()
    {
        await _cells.AddCellsAsync();
        while (true)
        {
            var map = await _cells.UntilMovesFinishedAsync();
            if (ShardBalance.Plan(map, _ => true) is not [var move, ..])
                return;
            await _cells.StartMoveAsync(move);
            await _cells.UntilExportedAsync(move.Source, map.GetShards(move.Source).Count() - move.Shards.Count);
        }
    }

    private async Task ConnectCallersAsync(string[] keys, int count)
    {
        var slots = await RespClient.ExecuteOnceAsync(_clusterPorts[0], "CLUSTER", "SLOTS");
        var keysByPort = keys.ToLookup(key => GetMasterPort(slots, new Key(key).HashSlot));
        if (keysByPort.Count != count)
            throw new SetupException($"CLUSTER SLOTS lists {keysByPort.Count} masters instead of {count}: {slots}");
        foreach (var master in keysByPort)
        {
            string[] cellKeys = [.. master];
            var standalonePort = _standalonePorts[Array.IndexOf(_clusterPorts, master.Key)];
            for (var i = 0; i < RequestLoad.Callers; i++)
            {
                var routed = await RespClient.ConnectAsync(Host, master.Key);
                var standalone = await RespClient.ConnectAsync(Host, standalonePort);
                Callers.Add(new CellCaller(routed, cellKeys, standalone, _libraries[i % LibraryClients], keys));
            }
        }
    }

    // Each range consists of its first slot, its last slot and its nodes. The first node is the master: host, port and ID.
    private static int GetMasterPort(RespReply slots, int slot)
    {
        var range = slots.Items.Single(each => each.Items[0].Number <= slot && slot <= each.Items[1].Number);
        return (int)range.Items[2].Items[1].Number;
    }

    private async Task DisconnectCallersAsync()
    {
        foreach (var caller in Callers)
        {
            await caller.Routed.DisposeAsync();
            await caller.Standalone.DisposeAsync();
        }
    }
}
