using Microsoft.Extensions.Hosting;

namespace Firecloud.Host.Startup;

/// <summary>Starts a background garbage collection of the whole heap if the runtime has not run one recently.</summary>
/// <remarks>
/// Cached records live long enough to reach generation 2. Under light load, the server collector can leave that generation
/// uncollected for more than an hour, so the process would keep growing although its live data does not.
/// </remarks>
internal sealed class PeriodicCollectionService : BackgroundService
{
    private static readonly TimeSpan Interval = TimeSpan.FromMinutes(2);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        while (true)
        {
            var collections = GC.CollectionCount(GC.MaxGeneration);
            // The interval varies, so that nodes that started together do not pause at the same time.
            await Task.Delay(Interval * (1 + (Random.Shared.NextDouble() / 4)), stoppingToken);
            if (GC.CollectionCount(GC.MaxGeneration) == collections)
                GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: false);
        }
    }
}
