using Firecloud.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Firecloud.Extensions;

/// <summary>
/// A health check that verifies that a key can be read from a quorum. It also reports stalled watches, both of the client and of
/// Firecloud configuration sources.
/// </summary>
internal sealed class FirecloudHealth(IFirecloudClient client, IConfiguration? configuration) : IHealthCheck
{
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(2);

    public async Task<HealthCheckResult> CheckHealthAsync(
        HealthCheckContext context,
        CancellationToken cancellationToken = default
    ) =>
        await client.WithTimeout(ReadTimeout).GetAsync("health", cancellationToken).AsResult().ConfigureAwait(false) switch
        {
            Done<Entry?> => CheckWatches(),
            Refused<Entry?> { Reason: RefusalReason.NoQuorum } refused => new HealthCheckResult(
                context.Registration.FailureStatus,
                $"{refused.Message} Reachable votes: {refused.VotesReachable} of {refused.VotesNeeded} required."
            ),
            Refused<Entry?> refused => new HealthCheckResult(context.Registration.FailureStatus, refused.Message),
            var unknown => new HealthCheckResult(context.Registration.FailureStatus, ((Unknown<Entry?>)unknown).Message),
        };

    private HealthCheckResult CheckWatches()
    {
        var stalls = (client as FirecloudClient)?.Watches.Stalled.Values ?? [];
        string[] errors = [.. stalls, .. FirecloudConfigurationSource.GetErrors(configuration)];
        return errors.Length == 0
            ? HealthCheckResult.Healthy("A quorum is reachable.")
            : HealthCheckResult.Degraded(
                $"{errors.Length} watch(es) are not delivering changes. {string.Join(" ", errors.Take(3))}"
            );
    }
}
