using Akka.Persistence;
using Firecloud.Client;

namespace Firecloud.Persistence;

/// <summary>The health check for the persistence plugins. It verifies that a key can be read.</summary>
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
