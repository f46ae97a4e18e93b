using Firecloud.Bench.Stores;
using Firecloud.Client;
using Firecloud.Protocol.Cells;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Clusters;
using StackExchange.Redis;

namespace Firecloud.Bench.Cells;

/// <summary>
/// A benchmark cluster with equally sized cells, preloaded keys and rate-limited links (<see cref="LimitedLinks"/>). It provides
/// one .NET client and one Redis client.
/// </summary>
internal sealed class CellCluster : IAsyncDisposable
{
    private const int KeyCount = 1000;
    private const int DataPort = 8808;
    private const int RedisPort = 7379;
    private const int RedisClusterPort = 7579;

    // Raise the threshold at which a member counts as slow. A saturated link delays heartbeats beyond the default threshold,
    // which would demote the master and then each member that took over its load.
    private const string Settings = "firecloud.advanced.health.slow-margin = 200 ms";

    // Substrings of the log messages that report a link failure (F105 and F106).
    private static readonly string[] LinkFailureTexts = ["is down; relaying", "is unreachable over UDP"];

    private readonly ProcessCells _cells;
    private ConnectionMultiplexer? _redis;

    private CellCluster(int cells)
    {
        string[] hosts = [.. Enumerable.Range(0, cells * ProcessCells.CellSize).Select(LimitedLinks.GetHost)];
        var options = new ProcessClusterOptions
        {
            HostDll = FirecloudNodes.GetHostDll(FirecloudNodes.HostVariable),
            Settings = Settings,
            Addresses = [.. hosts.Select(host => $"{host}:{DataPort}")],
            RespPorts = [.. hosts.Select(_ => RedisPort)],
        };
        _cells = new ProcessCells(options, cells);
        foreach (var (node, host) in hosts.Index())
            File.AppendAllText(_cells.Nodes.ConfigFile(node), $"firecloud.resp.cluster.listen = \"{host}:{RedisClusterPort}\"\n");
    }

    /// <summary>Gets the preloaded keys, grouped by the cell that stores them.</summary>
    public string[][] KeysByCell { get; private set; } = [];

    public FirecloudClient Client => _cells.Client;

    /// <summary>Gets a StackExchange.Redis client in cluster mode, with default settings.</summary>
    public IDatabase Redis => _redis!.GetDatabase();

    public static async Task<CellCluster> StartAsync(int cells)
    {
        await LimitedLinks.ResetAsync();
        var cluster = new CellCluster(cells);
        try
        {
            await cluster._cells.StartAsync();
            var map = cells > 1 ? await cluster.AddCellsAsync() : null;
            string[] keys = [.. Enumerable.Range(0, KeyCount).Select(i => $"key:{i}")];
            cluster.KeysByCell = [.. keys.GroupBy(key => map?.Locate(new Key(key)).Cell).Select(cell => cell.ToArray())];
            foreach (var chunk in keys.Chunk(100))
                await Task.WhenAll(chunk.Select(key => CellLoad.PutAsync(cluster, key)));
            cluster._redis = await ConnectionMultiplexer.ConnectAsync($"{LimitedLinks.GetHost(0)}:{RedisClusterPort}");
            await LimitedLinks.LimitAsync(cluster._cells.Nodes.Count);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns how often the nodes have logged a failed link or an unreachable peer since the last call.</summary>
    public int TakeLinkFailures() =>
        Enumerable
            .Range(0, _cells.Nodes.Count)
            .SelectMany(node => _cells.Nodes.Node(node).DrainLog())
            .Count(line => Array.Exists(LinkFailureTexts, text => line.Contains(text, StringComparison.Ordinal)));

    public async ValueTask DisposeAsync()
    {
        if (_redis is not null)
            await _redis.DisposeAsync();
        await _cells.DisposeAsync();
    }

    private async Task<ClusterMap> AddCellsAsync()
    {
        await _cells.AddCellsAsync();
        while (true)
        {
            var map = await _cells.UntilMovesFinishedAsync();
            if (ShardBalance.Plan(map, _ => true) is not [var move, ..])
                return map;
            await _cells.StartMoveAsync(move);
            await _cells.UntilExportedAsync(move.Source, map.GetShards(move.Source).Count() - move.Shards.Count);
        }
    }
}
