using Firecloud.Bench.Load;
using Firecloud.Protocol.Model;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Peers;

/// <summary>
/// Divides the callers equally between the cells, and lets each caller use only the keys of its cell. The callers of a cell then
/// receive their responses together and form the next batch together, like the callers of a single cell.
/// </summary>
/// <param name="library">The clients of the cluster, which this class does not dispose.</param>
/// <param name="map">The map of the cluster.</param>
/// <param name="keys">The number of keys in the cluster.</param>
internal sealed class CallersByCell(FirecloudLibrary library, ClusterMap map, int keys) : IBenchmarkStore
{
    public IReadOnlyList<ServerProcess> Servers => library.Servers;

    public async Task<IReadOnlyList<IConnection>> ConnectAsync(int connections, Dataset data)
    {
        var cells = Enumerable.Range(0, keys).ToLookup(key => map.Shards[new Key(data.Key(key)).Shard(map.Shards.Count)].Cell);
        List<IConnection> all = [];
        foreach (var numbers in cells.Select(cell => cell.ToArray()))
        {
            var dataOfCell = new Dataset(data.Bytes) { Numbering = key => numbers[key % numbers.Length] };
            all.AddRange(await library.ConnectAsync(connections / cells.Count, dataOfCell));
        }
        return all;
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;
}
