using Akka.Persistence;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>The health check of the plugins, which reads one key.</summary>
internal static class PersistenceHealth
{
    public static async Task<PersistenceHealthCheckResult> CheckAsync(
        IFirecloudClient client,
        PersistenceKeys keys,
        CancellationToken cancellationToken
    )
    {
        try
        {
            await client.GetAsync(keys.Heads, cancellationToken);
            return new(PersistenceHealthStatus.Healthy, "Firecloud is available.");
        }
        catch (FirecloudException e)
        {
            return new(PersistenceHealthStatus.Unhealthy, e.Message, e);
        }
    }
}
