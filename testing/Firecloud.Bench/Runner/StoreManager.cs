using Firecloud.Bench.Load;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Runner;

/// <summary>Starts each benchmarked store on first use, and keeps it until the benchmark ends.</summary>
/// <param name="pausesIdleStores">True to pause all clusters except the measured one, because idle processes use CPU.</param>
internal sealed class StoreManager(bool pausesIdleStores) : IAsyncDisposable
{
    // The time that resumed nodes need to reconnect. A pause looks like a link failure, and Firecloud takes one second to switch
    // from relayed routes back to direct links.
    private static readonly TimeSpan SettleTime = TimeSpan.FromSeconds(1);

    private readonly WorkDirectory _directory = new();
    private readonly OrderedDictionary<Contender, IAsyncDisposable> _started = [];

    // The contenders that have served a request since their cluster was started or resumed.
    private readonly HashSet<Contender> _serving = [];
    private Contender? _activeCluster;

    public bool PausesIdleStores => pausesIdleStores;

    /// <summary>Creates a data directory, which is deleted when the benchmark ends.</summary>
    public string CreateDirectory() => _directory.CreateUniqueSubdirectory("store");

    /// <summary>Starts or resumes a store, and waits until it serves the keys of the default workload.</summary>
    public async Task<IAsyncDisposable> ActivateAsync(Contender contender)
    {
        if (pausesIdleStores && _activeCluster != contender.Cluster)
        {
            await ServerProcess.PauseAsync(GetServers(_activeCluster), pause: true);
            await ServerProcess.PauseAsync(GetServers(contender.Cluster), pause: false);
            _activeCluster = contender.Cluster;
            _serving.Clear();
        }
        var instance = await GetOrStartAsync(contender);
        if (instance is not IBenchmarkStore store || contender.StopsAfterEachRun || _serving.Contains(contender))
            return instance;
        await Readiness.WaitAsync(contender.Title, store.Servers, () => ReadinessProbe.IsServingAsync(store));
        if (!_serving.Any(other => other.Cluster == contender.Cluster))
        {
            await Task.Delay(SettleTime);
            // The keys are also rewritten after a pause, because the first operation on each key then needs a Prepare round.
            await Preloader.FillAsync(store, 0, Workload.DefaultKeys, Workload.DefaultBytes);
        }
        _serving.Add(contender);
        return instance;
    }

    public async Task<IAsyncDisposable> GetOrStartAsync(Contender contender)
    {
        if (!_started.TryGetValue(contender, out var instance))
            _started.Add(contender, instance = await contender.StartAsync(this));
        return instance;
    }

    public async Task StopAsync(Contender contender)
    {
        if (_started.Remove(contender, out var instance))
            await instance.DisposeAsync();
    }

    public async ValueTask DisposeAsync()
    {
        // The reverse order closes each client before its servers.
        foreach (var instance in _started.Values.Reverse())
            await instance.DisposeAsync();
        _directory.Dispose();
    }

    private ServerProcess[] GetServers(Contender? cluster)
    {
        var stores = _started.Where(s => s.Key.Cluster == cluster).Select(s => s.Value).OfType<IServerGroup>();
        return [.. stores.SelectMany(store => store.Servers).Distinct()];
    }
}
